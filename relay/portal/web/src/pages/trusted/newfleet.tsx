// A new fleet at a relay: its name, whether to trust this portal, and recovery words.

import { useRef, useState } from 'preact/hooks';
import { Picker } from '../../dialogs/controls.tsx';
import { go } from '../../state/app.ts';
import { fleets } from '../../state/data.ts';
import { registerFleet, signFounding } from '../../state/fleet/entries.ts';
import { type BrowserKey, browserKey } from '../../state/keys.ts';
import type { Names } from '../../state/newsite.ts';
import type { RecoveryWords } from '../../state/trusted/recovery.ts';
import { Card } from '../../ui/card.tsx';
import { Cmd, PageHead } from '../../ui/parts.tsx';
import { useFounding } from './founding.tsx';
import { Failure } from './parts.tsx';

const ANSWERS = [
  { value: 'trusted', label: 'Trust this portal', note: 'You create the fleet and start rollouts here, with a passkey.' },
  { value: 'locked', label: 'Do not trust it', note: 'You create the fleet with the program qb on your computer.' },
];

/** `orgs` are those of the session's key. */
export function NewTrustedFleet({ orgs }: { orgs: string[] }) {
  const { work, org, check, nameFields, wordFields } = useFounding('fleet', orgs);
  const [[answer], setAnswer] = useState<readonly string[]>([]);
  // After a failure, the same entry is sent again, so that there is no second fleet.
  const signed = useRef({ typed: '', entry: '' });
  const passkey = browserKey.value?.class === 'passkey' ? browserKey.value : null;

  const create = async (fleet: Names, words: RecoveryWords, key: BrowserKey, inOrg: string): Promise<void> => {
    const signedFor = JSON.stringify([fleet, key.public]);
    if (signed.current.typed !== signedFor) signed.current = { typed: signedFor, entry: await signFounding({ ...fleet, recovery: words.key }, key) };
    const id = await registerFleet(signed.current.entry, inOrg);
    await fleets.load();
    go(`/?fleet=${id}&tab=manage`, true);
  };
  const submit = (event: Event): void => {
    event.preventDefault();
    const ready = check();
    if (ready && passkey && org && answer === 'trusted') work.start(() => create(ready.names, ready.recovery, passkey, org));
  };
  return (
    <>
      <PageHead title="New fleet" sub="A fleet gives many sites the same people, orders and rollouts" />
      <Card title="Do you trust this portal?">
        <form class="cb" onSubmit={submit}>
          <p class="fld">
            If you do, the passkeys of the fleet's owners may order everything except a shell. <b>Whoever controls the pages of {location.host} could
            then become root on the machines of all its sites.</b> So only sites that trust this portal can join. You can lock the fleet later, but that
            cannot undo what was done before.
          </p>
          <div class="answers"><Picker label="Your answer" options={ANSWERS} value={answer ? [answer] : []} set={setAnswer} /></div>
          {answer === 'locked' ? (
            <>
              <p>Your key then stays on your computer, and this relay cannot command the fleet. This opens a portal there; choose Create or add a fleet:</p>
              <Cmd on="your computer">qb portal</Cmd>
            </>
          ) : null}
          {answer !== 'trusted' ? null : !passkey || !org ? (
            <p class="t-act">This takes a passkey that belongs to an org at this relay, such as the one with which you created a site here. Log in with it.</p>
          ) : (
            <>
              {nameFields('Usually that of your company. It cannot be changed.')}
              {wordFields("If your passkey is gone, they make you the fleet's owner again. They do not replace the words of your sites.")}
              <button type="submit" class="btn p" disabled={work.isBusy}>Create the fleet</button>
            </>
          )}
          <Failure work={work} />
        </form>
      </Card>
    </>
  );
}
