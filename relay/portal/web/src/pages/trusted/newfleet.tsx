// A new fleet at a relay: its name, whether to trust this portal, and recovery words.

import { useEffect, useRef, useState } from 'preact/hooks';
import { CheckField, Picker, SelectField, TextField } from '../../dialogs/controls.tsx';
import { go } from '../../state/app.ts';
import { fleets } from '../../state/data.ts';
import { registerFleet, signFounding } from '../../state/fleet/entries.ts';
import { type BrowserKey, browserKey } from '../../state/keys.ts';
import { readNames } from '../../state/newsite.ts';
import { newRecoveryWords, type RecoveryWords } from '../../state/trusted/recovery.ts';
import { Card } from '../../ui/card.tsx';
import { Cmd, PageHead } from '../../ui/parts.tsx';
import { Failure, useWork, Words } from './parts.tsx';

const ANSWERS = [
  { value: 'trusted', label: 'Trust this portal', note: 'You create the fleet and start rollouts here, with a passkey.' },
  { value: 'locked', label: 'Do not trust it', note: 'You create the fleet with the program qb on your computer.' },
];

/** `orgs` are those of the session's key. */
export function NewTrustedFleet({ orgs }: { orgs: string[] }) {
  const [typed, setTyped] = useState({ name: '', admin: '', person: '' });
  const [[answer], setAnswer] = useState<readonly string[]>([]);
  const [chosenOrg, setOrg] = useState('');
  const [recovery, setRecovery] = useState<RecoveryWords | null>(null);
  const [isWritten, setWritten] = useState(false);
  const [showsErrors, setShowsErrors] = useState(false);
  // After a failure, the same entry is sent again, so that there is no second fleet.
  const [work, signed] = [useWork(), useRef({ typed: '', entry: '' })];
  const { names, errors } = readNames(typed);
  const [org, passkey] = [chosenOrg || orgs[0], browserKey.value?.class === 'passkey' ? browserKey.value : null];
  useEffect(() => work.start(() => newRecoveryWords().then(setRecovery)), []);

  const create = async (fleet: NonNullable<typeof names>, words: RecoveryWords, key: BrowserKey, inOrg: string): Promise<void> => {
    const signedFor = JSON.stringify([fleet, key.public]);
    if (signed.current.typed !== signedFor) signed.current = { typed: signedFor, entry: await signFounding({ ...fleet, recovery: words.key }, key) };
    const id = await registerFleet(signed.current.entry, inOrg);
    await fleets.load();
    go(`/?fleet=${id}&tab=manage`, true);
  };
  const submit = (event: Event): void => {
    event.preventDefault();
    setShowsErrors(true);
    if (names && recovery && isWritten && passkey && org && answer === 'trusted') work.start(() => create(names, recovery, passkey, org));
  };
  const field = (name: keyof typeof typed) => ({ value: typed[name], set: (value: string) => setTyped((all) => ({ ...all, [name]: value })), error: showsErrors ? errors[name] : null });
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
              <TextField label="Name of the fleet" {...field('name')} help="Usually that of your company. It cannot be changed." />
              <div class="field-pair">
                <TextField label="Your user name" {...field('admin')} help="You become the fleet's owner." />
                <TextField label="Your full name (optional)" {...field('person')} />
              </div>
              {orgs.length > 1 ? <SelectField label="Org" value={org} set={setOrg} options={orgs.map((value) => ({ value }))} /> : null}
              {recovery ? <Words words={recovery.words}>If your passkey is gone, they make you the fleet's owner again. They do not replace the words of your sites.</Words> : null}
              <CheckField label="I have written the words down" value={isWritten} set={setWritten} error={showsErrors && !isWritten ? 'Write the words down first.' : null} />
              <button type="submit" class="btn p" disabled={work.isBusy}>Create the fleet</button>
            </>
          )}
          <Failure work={work} />
        </form>
      </Card>
    </>
  );
}
