// What the forms for a new site and a new fleet at a relay share: names, the org and recovery words.

import type { ComponentChildren } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { CheckField, SelectField, TextField } from '../../dialogs/controls.tsx';
import { readNames } from '../../state/newsite.ts';
import { newRecoveryWords, type RecoveryWords } from '../../state/trusted/recovery.ts';
import { useWork, Words } from './parts.tsx';

/** The state of such a form, and its fields. `orgs` are those that can be chosen. */
export function useFounding(what: 'site' | 'fleet', orgs: readonly string[]) {
  const [typed, setTyped] = useState({ name: '', admin: '', person: '' });
  const [chosenOrg, setOrg] = useState('');
  const [recovery, setRecovery] = useState<RecoveryWords | null>(null);
  const [isWritten, setWritten] = useState(false);
  const [showsErrors, setShowsErrors] = useState(false);
  const work = useWork();
  const { names, errors } = readNames(typed);
  const org = chosenOrg || orgs[0];
  useEffect(() => work.start(() => newRecoveryWords().then(setRecovery)), []);

  /** Shows what is missing. Returns the names and the words if nothing is. */
  const check = () => {
    setShowsErrors(true);
    return names && recovery && isWritten ? { names, recovery } : null;
  };
  const field = (name: keyof typeof typed) => ({ value: typed[name], set: (value: string) => setTyped((all) => ({ ...all, [name]: value })), error: showsErrors ? errors[name] : null });
  const nameFields = (help: string) => (
    <>
      <TextField label={`Name of the ${what}`} {...field('name')} help={help} />
      <div class="field-pair">
        <TextField label="Your user name" {...field('admin')} help={`You become the ${what}'s owner.`} />
        <TextField label="Your full name (optional)" {...field('person')} />
      </div>
      {orgs.length > 1 ? <SelectField label="Org" value={org ?? ''} set={setOrg} options={orgs.map((value) => ({ value }))} /> : null}
    </>
  );
  const wordFields = (purpose: ComponentChildren) => (
    <>
      {recovery ? <Words words={recovery.words}>{purpose}</Words> : null}
      <CheckField label="I have written the words down" value={isWritten} set={setWritten} error={showsErrors && !isWritten ? 'Write the words down first.' : null} />
    </>
  );
  return { work, org, check, nameFields, wordFields };
}
