// Changing a role, revoking a key, and removing a person.

import type { RevokeReason } from '../../signed/actions.ts';
import { keyText } from '../../signed/keytext.ts';
import { plural } from '../../state/format.ts';
import { signingKey } from '../../state/session.ts';
import { InlineCmd } from '../../ui/parts.tsx';
import { Confirmation, Picker, unconfirmed } from '../controls.tsx';
import { defineForm } from '../form.ts';
import { expectPerson, idArgument, personFault, RoleField, roleOf, viewOf } from './fields.tsx';

const REASONS: readonly { value: RevokeReason; note: string }[] = [
  { value: 'retired', note: 'no longer needed; past orders stay in force' },
  { value: 'compromised', note: 'lost or stolen; unfinished orders are put on hold' },
];

/** There is no default, because a retired key cannot be marked as compromised later. */
const reasonOf = (typed: string | undefined): RevokeReason | undefined => REASONS.find(({ value }) => value === typed)?.value;
const reasonFlag = (reason: RevokeReason | undefined): string => (reason === 'compromised' ? ' --compromised' : '');

function ReasonField({ value, set }: { value: RevokeReason | undefined; set(reason: string): void }) {
  const help = value === 'compromised'
    ? <>Finished changes stay in force. <InlineCmd>qb admin review</InlineCmd> lists them.</>
    : 'A retired key cannot be marked as compromised later.';
  return <Picker label="Reason" options={REASONS} value={value ? [value] : []} set={([reason = '']) => set(reason)} help={help} />;
}

export const changeRole = defineForm<'person-role'>(
  { withoutHistory: true, covers: { 'admin.role': { needs: 'admin', open: ({ admin = '', role = '' }) => ({ kind: 'person-role', admin, role }) } } },
  ({ admin, role: typed }, { site, edit }) => {
    const current = site.trust.admins.get(admin)?.role;
    const role = roleOf(typed) ?? current;
    const change = role && role !== current ? { action: { 'admin.role': { admin, role } }, expect: expectPerson(admin) } : 'Choose another role.';
    return {
      title: `Change the role of ${admin}`,
      icon: 'key-round',
      ...viewOf(personFault(site, admin) ?? change),
      command: `qb admin role ${idArgument(admin)} ${role ?? 'ROLE'}`,
      left: (
        <>
          {current ? <p class="muted bottom">{admin} has the role {current}.</p> : null}
          <RoleField value={role} set={(next) => edit({ role: next })} />
        </>
      ),
    };
  },
);

export const revokeKey = defineForm<'key-revoke'>(
  {
    withoutHistory: true,
    covers: { 'key.revoke': { needs: 'admin', open: ({ admin = '', key = '', reason = '' }) => ({ kind: 'key-revoke', admin, key, reason }) } },
  },
  ({ admin, key: chosen, reason: typed, confirmation }, { site, edit }) => {
    const keys = [...(site.trust.admins.get(admin)?.keys.values() ?? [])];
    const [key, reason] = [keys.find((held) => held.key === chosen)?.key, reasonOf(typed)];
    const isOwn = key === signingKey();
    const outcome = key && reason ? { action: { 'key.revoke': { admin, key, reason } } } : `Choose a ${key ? 'reason' : 'key'}.`;
    const { change, blocked } = viewOf(personFault(site, admin) ?? outcome);
    const options = keys.map((held) => ({ value: held.key, label: keyText(held.key), note: held.class }));
    return {
      title: `Revoke a key of ${admin}`,
      icon: 'octagon-x',
      danger: true,
      change,
      blocked: blocked ?? (isOwn ? unconfirmed(admin, confirmation) : null),
      command: `qb admin revoke-key ${idArgument(admin)} ${key ? keyText(key) : 'KEY'}${reasonFlag(reason)}`,
      left: (
        <>
          <Picker label="Key" options={options} value={key ? [key] : []} set={([next = '']) => edit({ key: next })} empty={`${admin} has no key.`} />
          <ReasonField value={reason} set={(next) => edit({ reason: next })} />
          {isOwn ? <p class="t-act bottom">You use this key now. Unless you have another one, only an owner can restore your access.</p> : null}
          {isOwn ? <Confirmation name={admin} value={confirmation} set={(text) => edit({ confirmation: text })} /> : null}
        </>
      ),
    };
  },
);

export const removePerson = defineForm<'person-remove'>(
  { withoutHistory: true, covers: { 'admin.remove': { needs: 'admin', open: ({ admin = '', reason = '' }) => ({ kind: 'person-remove', admin, reason }) } } },
  ({ admin, reason: typed, confirmation }, { site, edit }) => {
    const [person, reason] = [site.trust.admins.get(admin), reasonOf(typed)];
    const { change, blocked } = viewOf(personFault(site, admin) ?? (reason ? { action: { 'admin.remove': { admin, reason } } } : 'Choose a reason.'));
    return {
      title: `Remove ${admin}`,
      icon: 'octagon-x',
      danger: true,
      change,
      blocked: blocked ?? unconfirmed(admin, confirmation),
      command: `qb admin remove ${idArgument(admin)}${reasonFlag(reason)}`,
      left: (
        <>
          {person ? <p class="muted bottom">{admin} loses the role {person.role} and {plural(person.keys.size, 'key')} at this site.</p> : null}
          {person?.keys.has(signingKey()) ? <p class="t-act bottom">You are removing yourself. Only an owner can restore your access.</p> : null}
          <ReasonField value={reason} set={(next) => edit({ reason: next })} />
          <Confirmation name={admin} value={confirmation} set={(text) => edit({ confirmation: text })} />
        </>
      ),
    };
  },
);
