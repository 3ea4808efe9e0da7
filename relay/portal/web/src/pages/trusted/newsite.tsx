// A new site at a relay: its name, whether to trust this portal, and recovery words.

import { useRef, useState } from 'preact/hooks';
import { token as session } from '../../api/client.ts';
import { CheckField, Picker } from '../../dialogs/controls.tsx';
import { go } from '../../state/app.ts';
import { closeJoinLink } from '../../state/joinlink.ts';
import { browserKey, createPasskey, whyNoPasskey } from '../../state/keys.ts';
import type { Names } from '../../state/newsite.ts';
import { door, logIn, loginProblem, logout } from '../../state/session.ts';
import { acceptInvitation, register, signCharter } from '../../state/trusted/founding.ts';
import { failure } from '../../state/trusted/orders.ts';
import type { RecoveryWords } from '../../state/trusted/recovery.ts';
import { Card } from '../../ui/card.tsx';
import { Cmd, Copy, PageHead } from '../../ui/parts.tsx';
import { setupPath } from '../../ui/setuplinks.tsx';
import { useFounding } from './founding.tsx';
import { Failure } from './parts.tsx';

const ANSWERS = [
  { value: 'trusted', label: 'Trust this portal', note: 'You create and run the site here, with a passkey.' },
  { value: 'locked', label: 'Do not trust it', note: 'You create the site with the program qb on your computer.' },
];

/** What a failed attempt has achieved, so that the next one makes no second site. */
interface Made {
  /** The values and the key that the charter was signed for. */
  typed?: string;
  charter?: string;
  site?: string;
}

function Locked({ invitation }: { invitation: string | null }) {
  const link = `${location.origin}/join#${invitation}`;
  return (
    <>
      <p>Your key then stays on your computer, and this relay cannot command the site. This opens a portal there that guides you:</p>
      <Cmd on="your computer">qb portal</Cmd>
      {invitation ? <p class="row wrap gap">When it asks for your invitation, paste this link: <Copy text={link} label="Copy the invitation link" /></p> : null}
    </>
  );
}

/** `invitation` is the token of an invitation to an org; without one, the session's passkey must belong to one of `orgs`. */
export function NewTrustedSite({ invitation, orgs = [] }: { invitation: string | null; orgs?: string[] }) {
  const { work, org, check, nameFields, wordFields } = useFounding('site', orgs);
  const [answer, setAnswer] = useState<readonly string[]>([]);
  const [wantsNewKey, setWantsNewKey] = useState(false);
  const [hadPasskey] = useState(browserKey.value?.class === 'passkey');
  const made = useRef<Made>({});
  const lacksOrg = invitation === null && (browserKey.value?.class !== 'passkey' || orgs.length === 0);
  const obstacle = whyNoPasskey() ?? (lacksOrg ? "Your key cannot add sites to an org at this relay. Ask an owner of the org, or the relay's operator, for an invitation link." : null);

  const create = async (site: Names, words: RecoveryWords): Promise<void> => {
    const passkey = browserKey.value?.class === 'passkey' && !wantsNewKey ? browserKey.value : await createPasskey(`${site.admin} at ${location.hostname}`);
    setWantsNewKey(false);
    const joined = invitation === null ? (org ?? '') : await acceptInvitation(invitation, passkey.public);
    const signedFor = JSON.stringify([site, passkey.public]);
    if (!made.current.site && made.current.typed !== signedFor) made.current = { typed: signedFor, charter: await signCharter({ ...site, recovery: words.key }, passkey) };
    made.current.site ??= await register(made.current.charter ?? '', joined);
    if (invitation !== null) {
      // The tab may have a session of another key.
      if (session.value !== null) await logout();
      await logIn();
      if (door.value !== 'in') throw failure(`The site is created, but you are not logged in. ${loginProblem.value?.detail ?? ''}`);
    }
    go(setupPath(made.current.site), true);
    closeJoinLink();
  };
  const submit = (event: Event): void => {
    event.preventDefault();
    const ready = check();
    if (ready && !obstacle && answer[0] === 'trusted') work.start(() => create(ready.names, ready.recovery));
  };
  return (
    <>
      <PageHead title="New site" sub="A site is a group of machines, usually in one building" />
      <Card title="Do you trust this portal?">
        <form class="cb" onSubmit={submit}>
          <p class="fld">
            If you do, the passkeys of the site's owners may order everything except a shell. <b>Whoever controls the pages of {location.host} could
            then become root on your machines.</b> You can lock the site later, but that cannot undo what was done before.
          </p>
          <div class="answers"><Picker label="Your answer" options={ANSWERS} value={answer} set={setAnswer} /></div>
          {answer[0] === 'locked' ? <Locked invitation={invitation} /> : null}
          {answer[0] !== 'trusted' ? null : obstacle ? <p class="t-act">{obstacle}</p> : (
            <>
              {nameFields('Usually that of its building or city. It cannot be changed.')}
              {hadPasskey && invitation !== null ? (
                <CheckField label="Make a new passkey" value={wantsNewKey} set={setWantsNewKey} help="Choose this if a locked site of the same org lists the passkey of this browser, which then cannot add sites." />
              ) : null}
              {wordFields('If your passkey or this relay is gone, they make you the owner again. They also open backups.')}
              <button type="submit" class="btn p" disabled={work.isBusy}>Create the site</button>
              <p class="faint gap">Your browser asks for your passkey up to four times: to make it, to create the site, to register it, and to log in.</p>
            </>
          )}
          <Failure work={work} />
        </form>
      </Card>
    </>
  );
}
