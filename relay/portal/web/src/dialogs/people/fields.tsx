// Fields and checks that the forms for people share.

import type { KeyClass, NewKey, Role } from '../../signed/actions.ts';
import { byteLength } from '../../signed/bytes.ts';
import { ADMIN_PREFIX } from '../../signed/fleet/entry.ts';
import { isName } from '../../signed/names.ts';
import type { Change } from '../../signed/orders.ts';
import type { VerifiedSite } from '../../signed/site.ts';
import { visible } from '../../signed/strict.ts';
import type { PersonFields } from '../../state/forminput.ts';
import { durationText } from '../../state/units.ts';
import { Picker, TextField } from '../controls.tsx';
import type { FormView } from '../form.ts';
import { parseDuration } from '../times.ts';

const NAME_BYTES = 128;
const LONGEST_KEY_MS = 3_650 * 86_400_000;
const ROLES: readonly { value: Role; note: string }[] = [
  { value: 'viewer', note: 'reads the site' },
  { value: 'operator', note: 'also changes nodes and clusters, as root on all machines' },
  { value: 'owner', note: 'also decides who may sign' },
];

/** A change, or the sentence that says what is missing for one. */
export type Outcome = Change | string;

/** The members of a form's view for an outcome. */
export const viewOf = (outcome: Outcome): Pick<FormView, 'change' | 'blocked'> =>
  typeof outcome === 'string' ? { change: null, blocked: outcome } : { change: outcome, blocked: null };

/** The role with this name, if there is one. */
export const roleOf = (typed: string | undefined): Role | undefined => ROLES.find(({ value }) => value === typed)?.value;

/** Why a text cannot be the id of one of the site's own people; null if it can. */
export function idFault(admin: string): string | null {
  if (admin === '') return 'Type the id of the person.';
  if (!isName(admin)) return 'An id has up to 63 lowercase letters, digits and inner hyphens, such as ana-ruiz.';
  return admin.startsWith(ADMIN_PREFIX) ? `Ids that begin with ${ADMIN_PREFIX} belong to a fleet, which manages their roles and keys.` : null;
}

/** Why an existing person cannot be changed at this site; null if they can. */
export const personFault = (site: VerifiedSite, admin: string): string | null =>
  idFault(admin) ?? (site.trust.admins.has(admin) ? null : `The site has no person with the id ${admin}.`);

/** The precondition that a person has not changed since the site was verified. */
export const expectPerson = (admin: string): string[] => [`admin/${admin}`];

function lifeFault(typed: string): string | null {
  const life = parseDuration(typed) ?? 0;
  return typed.trim() === '' || (life > 0 && life <= LONGEST_KEY_MS) ? null : 'Give a time such as 12h or 90d, at most 3650d.';
}

/** A key that expires `life` after the time `opened`, or why it cannot be added. */
export function newKey(site: VerifiedSite, key: string, keyClass: KeyClass, life: string, opened: number): NewKey | string {
  const holder = site.adminOf(key);
  if (holder) return `This key already belongs to ${holder}.`;
  const ms = parseDuration(life);
  return lifeFault(life) ?? { key, class: keyClass, expires_ms: ms === null ? null : opened + ms };
}

/** `admin.add` for an id that is not in use. */
export function personAddition(site: VerifiedSite, typed: PersonFields, key: NewKey | string): Outcome {
  const admin = typed.admin?.trim() ?? '';
  const [name, role] = [typed.name?.trim() || admin, roleOf(typed.role)];
  const fault = idFault(admin);
  if (fault) return fault;
  if (site.trust.admins.has(admin)) return `The id ${admin} is in use. Choose another one, or add a key to that person.`;
  if (byteLength(name) > NAME_BYTES || visible(name) !== name) return `A name has at most ${NAME_BYTES} bytes, and no invisible characters.`;
  if (typeof key === 'string') return key;
  return role ? { action: { 'admin.add': { admin, name, role, keys: [key] } } } : 'Choose a role.';
}

/** `key.add` for an existing person. */
export const keyAddition = (site: VerifiedSite, admin: string, key: NewKey | string): Outcome =>
  personFault(site, admin) ?? (typeof key === 'string' ? key : { action: { 'key.add': { admin, key } }, expect: expectPerson(admin) });

/** An id as a word of a command; a placeholder while it is not valid. */
export const idArgument = (typed = ''): string => (isName(typed.trim()) ? typed.trim() : 'ID');

/** The flags of qb for a new person, quoted for a shell. */
export const personFlags = ({ name = '', role }: PersonFields): string =>
  `${name.trim() ? ` --name '${name.trim().replaceAll("'", "'\\''")}'` : ''} --role ${roleOf(role) ?? 'ROLE'}`;

/** The flag of qb for the life of a key; empty without a limit. */
export function lifeFlag(typed = ''): string {
  const life = parseDuration(typed);
  return life ? ` --expires ${durationText(life)}` : '';
}

interface Editable {
  value: string | undefined;
  set(value: string): void;
}

export const IdField = ({ value = '', set, help }: Editable & { help: string }) => (
  <TextField label="Id" value={value} set={set} help={help} error={value.trim() ? idFault(value.trim()) : null} />
);

export const NameField = ({ value = '', set }: Editable) => <TextField label="Full name (optional)" value={value} set={set} />;

export const RoleField = ({ value, set }: Editable) => <Picker label="Role" options={ROLES} value={value ? [value] : []} set={([role = '']) => set(role)} />;

export const LifeField = ({ value = '', set }: Editable) => (
  <TextField label="The key expires after (optional)" value={value} set={set} help="For example 90d." error={lifeFault(value)} />
);
