// Adding a person or a key by pasting the public key.

import type { KeyClass, NewKey } from '../../signed/actions.ts';
import { keyText, keyWords } from '../../signed/keytext.ts';
import type { VerifiedSite } from '../../signed/site.ts';
import type { KeyFields } from '../../state/forminput.ts';
import { SelectField, TextField } from '../controls.tsx';
import { defineForm } from '../form.ts';
import { IdField, idArgument, keyAddition, LifeField, lifeFlag, NameField, newKey, personAddition, personFlags, RoleField, viewOf } from './fields.tsx';

const CLASSES: readonly { value: KeyClass; note: string }[] = [
  { value: 'cli', note: 'key file or ssh-agent' },
  { value: 'hardware', note: 'security key in ssh-agent' },
  { value: 'automation', note: 'pipeline, limited rights' },
  { value: 'passkey', note: 'limited by the policy' },
  { value: 'browser', note: 'limited by the policy' },
];

/** A pasted key in base64url; null if it is none. Like qb, it accepts line breaks and standard base64. */
function parseKey(typed = ''): string | null {
  const key = typed.replace(/\s/g, '').replace(/=+$/, '').replaceAll('+', '-').replaceAll('/', '_');
  // The last character holds four bits of the key and two zeros.
  return /^[\w-]{42}[AEIMQUYcgkosw048]$/.test(key) ? key : null;
}

const classOf = ({ keyClass = 'cli' }: KeyFields): KeyClass | undefined => CLASSES.find(({ value }) => value === keyClass)?.value;

function typedKey(site: VerifiedSite, typed: KeyFields, opened: number): NewKey | string {
  const [key, keyClass] = [parseKey(typed.key), classOf(typed)];
  if (!key) return 'Paste the public key.';
  return keyClass ? newKey(site, key, keyClass, typed.expires ?? '', opened) : 'Choose the class of the key.';
}

const keyArguments = (typed: KeyFields): string => `${parseKey(typed.key) ?? 'KEY'} --class ${classOf(typed) ?? 'CLASS'}${lifeFlag(typed.expires)}`;

function KeyControls({ typed, edit }: { typed: KeyFields; edit(typed: KeyFields): void }) {
  const key = parseKey(typed.key);
  return (
    <>
      <TextField
        label="Public key"
        value={typed.key ?? ''}
        set={(text) => edit({ key: text })}
        help={<>As <code>qb key export-public</code> prints it on their computer.</>}
        error={typed.key?.trim() && !key ? 'A public key has 43 letters, digits, - and _.' : null}
      />
      {key ? (
        <div class="fld">
          <p class="words6" translate={false}>{keyWords(key).join(' ')}<br />{keyText(key)}</p>
          <p class="faint">Compare these with what the person sees, in case the key was replaced on its way.</p>
        </div>
      ) : null}
      <SelectField label="Class" value={typed.keyClass ?? 'cli'} set={(keyClass) => edit({ keyClass })} options={CLASSES} />
      <LifeField value={typed.expires} set={(expires) => edit({ expires })} />
    </>
  );
}

export const addPerson = defineForm<'person-add'>(
  { withoutHistory: true, covers: { 'admin.add': { open: () => ({ kind: 'person-add' }) } } },
  (input, { site, opened, edit }) => ({
    title: 'Add a person',
    icon: 'key-round',
    ...viewOf(personAddition(site, input, typedKey(site, input, opened))),
    command: `qb admin add ${idArgument(input.admin)}${personFlags(input)} --public-key ${keyArguments(input)}`,
    left: (
      <>
        <IdField value={input.admin} set={(admin) => edit({ admin })} help="It names them in commands and in the audit log." />
        <NameField value={input.name} set={(name) => edit({ name })} />
        <RoleField value={input.role} set={(role) => edit({ role })} />
        <KeyControls typed={input} edit={edit} />
      </>
    ),
  }),
);

export const addKey = defineForm<'key-add'>(
  { withoutHistory: true, covers: { 'key.add': { needs: 'admin', open: ({ admin = '' }) => ({ kind: 'key-add', admin }) } } },
  (input, { site, opened, edit }) => ({
    title: `Add a key to ${input.admin}`,
    icon: 'key-round',
    ...viewOf(keyAddition(site, input.admin, typedKey(site, input, opened))),
    command: `qb admin add-key ${idArgument(input.admin)} ${keyArguments(input)}`,
    left: <KeyControls typed={input} edit={edit} />,
  }),
);
