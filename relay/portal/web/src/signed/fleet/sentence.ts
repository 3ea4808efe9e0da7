// What a people entry of a fleet does, made from the signed bytes. The pages only show these, and never sign one.

import type { RevokeReason } from '../actions.ts';
import { keyText } from '../keytext.ts';
import { list } from '../sentence.ts';
import type { Binding, Body } from './entry.ts';

export const sitesText = (selector: string): string => (selector ? `sites with ${selector}` : 'all sites');
const rolesText = (roles: readonly Binding[]): string => roles.map(({ role, sites }) => `${role} of ${sitesText(sites)}`).join(' and ');
const reasonText = (reason: RevokeReason): string => (reason === 'compromised' ? ' as compromised' : '');

export function peopleSentence({ found, recover, people = {} }: Body): string {
  const { add, remove, roles, key_add, key_revoke, policy, recovery } = people;
  if (found) return `create fleet ${found.name}, owned by ${list(found.founders.map(({ admin }) => admin))}`;
  if (recover) return `replace the fleet's owners with ${list(recover.owners.map(({ admin }) => admin))}`;
  if (add) return `add ${add.admin} (${add.name}) to the fleet as ${rolesText(add.roles)}`;
  if (remove) return `remove ${remove.admin} from the fleet${reasonText(remove.reason)}`;
  if (roles) return `make ${roles.admin} ${rolesText(roles.roles)}`;
  if (key_add) return `add key ${keyText(key_add.key.key)} to ${key_add.admin} in the fleet`;
  if (key_revoke) return `revoke key ${keyText(key_revoke.key)} of ${key_revoke.admin} in the fleet${reasonText(key_revoke.reason)}`;
  if (policy) return `require ${policy.owners_needed} of the fleet's owners to sign`;
  return `${recovery?.recovery ? 'set' : 'remove'} the fleet's recovery keys`;
}
