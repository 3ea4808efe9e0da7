// The tab People of a fleet: who has which role and keys by the verified log, and the forms that change that.

import { useState } from 'preact/hooks';
import { CheckField, Picker, SelectField, TextField } from '../../dialogs/controls.tsx';
import type { KeyClass, Role } from '../../signed/actions.ts';
import type { FleetLog } from '../../signed/fleet/log.ts';
import type { People } from '../../signed/fleet/people.ts';
import { keyText, keyWords } from '../../signed/keytext.ts';
import { isName } from '../../signed/names.ts';
import { utc } from '../../signed/sentence.ts';
import { visible } from '../../signed/strict.ts';
import { route } from '../../state/app.ts';
import type { Difference } from '../../state/differences/rows.ts';
import { NAME_RULE } from '../../state/newsite.ts';
import type { NewKey, PersonChange, RoleAt } from '../../state/operations.ts';
import { Rows } from '../../ui/card.tsx';
import { Empty, Link } from '../../ui/parts.tsx';
import { canSign, type Fleet } from '../rollouts/parts.tsx';
import { ROLES } from './connect.tsx';
import { OperationForm } from './parts.tsx';

type Verb = keyof PersonChange;

const VERBS: Record<Verb, string> = { add: 'Add a person', role: 'Change the role', 'add-key': 'Add a key', 'revoke-key': 'Revoke a key', remove: 'Remove the person' };
const BUTTONS: [Verb, string][] = [['role', 'Role'], ['add-key', 'Add key'], ['revoke-key', 'Revoke key'], ['remove', 'Remove']];
const CLASSES = [
  { value: 'cli', note: 'a key file, or ssh-agent' },
  { value: 'hardware', note: "a security key, by its holder's word" },
  { value: 'passkey', note: "made on the relay's page" },
  { value: 'browser', note: "made on the relay's page" },
  { value: 'automation', note: 'a CI pipeline' },
];

export const FLEET_KEY = 'a locked fleet accepts no signature from a page that its relay delivers';

/** Why a relay's page does not manage this fleet. */
export const whyNotHere = (log: FleetLog): string => (log.people?.trustsPortal ? "the relay's pages only add sites and run rollouts, with an owner's passkey" : FLEET_KEY);

const peoplePath = (log: FleetLog, more: Record<string, string> = {}): string => `/?${new URLSearchParams({ fleet: log.id, tab: 'people', ...more })}`;
const rolesText = (roles: readonly RoleAt[]): string => roles.map(({ role, sites }) => `${role} at ${sites || 'all sites'}`).join('; ');

export const KEY_RULE = 'A public key has 43 letters, digits, hyphens and underscores.';

/** Whether a text is a public key as `qb` prints it. */
export const isKey = (text: string): boolean => /^[\w-]{42}[AEIMQUYcgkosw048]$/.test(text);

function PersonForm({ fleet, people, verb, known }: { fleet: Fleet; people: People; verb: Verb; known: string }) {
  const { log } = fleet.snapshot;
  const [typed, setTyped] = useState({ admin: known, name: '', role: '', sites: '', key: '', class: 'cli', expires: '', revoked: '', add: false, compromised: false });
  const bind = <K extends keyof typeof typed>(name: K) => ({ value: typed[name], set: (value: (typeof typed)[K]) => setTyped((all) => ({ ...all, [name]: value })) });
  const { admin, compromised } = typed;
  const [hasRole, hasKey, isRemoval] = [verb === 'add' || verb === 'role', verb === 'add' || verb === 'add-key', verb === 'remove' || verb === 'revoke-key'];
  const role: RoleAt = { role: typed.role as Role, sites: typed.sites.trim() || null };
  const key: NewKey = { key: typed.key.trim(), class: typed.class as KeyClass, expires: typed.expires.trim() || null };
  const changes: Required<PersonChange> = {
    add: { name: typed.name.trim() || null, role, key },
    role: { role, add: typed.add },
    remove: { compromised },
    'add-key': { key },
    'revoke-key': { key: typed.revoked, compromised },
  };
  const missing = !isName(admin) ? "Fill in the person's id."
    : hasRole && !typed.role ? 'Choose a role.'
    : hasKey && !isKey(key.key) ? 'Fill in the public key.'
    : verb === 'revoke-key' && !typed.revoked ? 'Choose a key.' : null;
  const [old, keys] = [people.rolesOf(admin), [...(people.admins.get(admin)?.keys.values() ?? [])]];
  const roles = verb === 'remove' ? [] : hasRole ? [...old.filter(({ sites }) => typed.add && sites !== (role.sites ?? '')), role] : old;
  const gone = keys.filter((one) => verb === 'remove' || one.key === typed.revoked);
  const differences: Difference[] = [
    ...(roles === old ? [] : [{ field: 'roles', old: rolesText(old) || undefined, new: rolesText(roles) || undefined }]),
    ...(hasKey && !missing ? [{ field: `key ${keyText(key.key)}`, old: undefined, new: key.class }] : []),
    ...gone.map((one) => ({ field: `key ${keyText(one.key)}`, old: one.class, new: compromised ? 'revoked as stolen' : 'revoked' })),
  ];
  return (
    <>
      <div class="sec"><h2>{VERBS[verb]}{known ? `: ${known}` : ''}</h2></div>
      <OperationForm
        kind="person" owner={log.id} verb={VERBS[verb]} differences={differences} confirm={isRemoval ? admin : undefined}
        request={missing ?? { person: { fleet: log.id, admin, change: { [verb]: changes[verb] } } }} onDone={() => void fleet.refresh()}
        done={<><p>Each site applies it when it is connected to the relay.</p><Link to={peoplePath(log)} class="btn">See the people</Link></>}
      >
        {verb === 'add' ? (
          <div class="field-pair">
            <TextField label="Id" {...bind('admin')} error={admin && !isName(admin) ? NAME_RULE : null} help="At sites, it gets the prefix fleet-." />
            <TextField label="Full name (optional)" {...bind('name')} />
          </div>
        ) : null}
        {hasRole ? (
          <div class="field-pair">
            <SelectField label="Role" {...bind('role')} options={ROLES} />
            <TextField label="Sites (optional)" {...bind('sites')} placeholder="all sites" help="Labels, such as region=south." />
          </div>
        ) : null}
        {verb === 'role' ? <CheckField label="Keep the roles for other sites" {...bind('add')} help="Where several match, the highest counts." /> : null}
        {hasKey ? (
          <>
            <TextField
              label="Public key" {...bind('key')} error={key.key && !isKey(key.key) ? KEY_RULE : null}
              help={isKey(key.key) ? `Compare with the words that its holder sees: ${keyWords(key.key).join(' ')}.` : 'Get it from its holder.'}
            />
            <div class="field-pair">
              <SelectField label="Class of the key" {...bind('class')} options={CLASSES} />
              <TextField label="Valid for (optional)" {...bind('expires')} placeholder="90d" />
            </div>
          </>
        ) : null}
        {verb === 'revoke-key' ? (
          <Picker label="Key" options={keys.map((one) => ({ value: one.key, label: keyText(one.key), note: one.class }))} value={[typed.revoked]} set={([one = '']) => bind('revoked').set(one)} />
        ) : null}
        {isRemoval ? <CheckField label={verb === 'remove' ? 'Their keys were stolen' : 'The key was stolen'} {...bind('compromised')} help="Sites then also put the changes on hold that were signed with it." /> : null}
      </OperationForm>
    </>
  );
}

export function FleetPeople(fleet: Fleet) {
  const { log } = fleet.snapshot;
  const { people } = log;
  const [verb, person] = [route.value.query.get('change') ?? '', route.value.query.get('person') ?? ''];
  if (!people) return <Empty title="The fleet's log names no people" />;
  if (canSign(log) && Object.hasOwn(VERBS, verb)) return <PersonForm key={`${verb} ${person}`} fleet={fleet} people={people} verb={verb as Verb} known={isName(person) ? person : ''} />;
  const rows = [...people.admins].map(([admin, { name, keys }]) => [
    <div key="name"><b>{admin}</b>{name === admin ? null : <span class="sub2 block">{visible(name)}</span>}</div>,
    rolesText(people.rolesOf(admin)),
    [...keys.values()].map((one) => <p key={one.key}><code>{keyText(one.key).slice(0, 9)}</code> {one.class}{one.expires_ms === null ? '' : `, until ${utc(one.expires_ms)}`}</p>),
    ...(canSign(log) ? [<p key="change" class="row wrap">{BUTTONS.map(([change, text]) => <Link key={change} to={peoplePath(log, { change, person: admin })} class="btn sm" label={`${text}: ${admin}`}>{text}</Link>)}</p>] : []),
  ]);
  return (
    <section class="card">
      <div class="ch"><h2>People</h2>{canSign(log) ? <Link to={peoplePath(log, { change: 'add' })} class="btn p end">Add a person</Link> : null}</div>
      <Rows heads={['Person', 'Roles', 'Keys', ...(canSign(log) ? ['Change'] : [])]} rows={rows} none="The fleet has no people." />
      {canSign(log) ? null : <p class="pad muted">Only qb portal on your computer can change them, because {whyNotHere(log)}.</p>}
    </section>
  );
}
