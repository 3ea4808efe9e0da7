// What a key may sign by a site's verified admins and policy. It follows consensus/model/src/judgement/trust/authority.rs.
// The site decides; this only chooses between signing and proposing.

import { AUTOMATED, BROWSER_SET, BY_OWNERS, BY_QUORUM, PORTAL_SET, type Role } from './actions.ts';
import { type Action, type Actions, baseName } from './intent.ts';
import { HOUR, LEVEL, signatory } from './members.ts';
import type { Trust } from './trust.ts';
import { isBrowserClass, mayLock } from './verify.ts';

type Rights = Pick<Trust, 'admins' | 'policy'>;

/** The least role that may sign an action for somebody else. */
export const roleFor = (action: Action): Role => (BY_OWNERS.includes(baseName(action)) ? 'owner' : 'operator');

const takesMany = ({ policy }: Pick<Rights, 'policy'>, action: Action): boolean => BY_QUORUM.includes(baseName(action)) || policy.cosigned.includes(baseName(action));

function browsersMaySign({ policy }: Rights, action: Action): boolean {
  const [name, listed] = [baseName(action), policy.browser_actions];
  const order: Partial<Actions> = action;
  const added = order['key.add'] ? [order['key.add'].key] : (order['admin.add']?.keys ?? []);
  if (order['with.drain'] || order['with.deletion'] || added.some((key) => !isBrowserClass(key.class))) return false;
  return listed.includes(name) || (BROWSER_SET.includes(name) && !PORTAL_SET.includes(name) && listed.includes('node.label'));
}

/** Why a key may not sign an action, as a sentence; null if it may. Further signatures can still be needed. */
export function whyNotSign(trust: Rights, key: string, action: Action, who = signatory(trust.admins, key, Date.now())): string | null {
  const name = baseName(action);
  if (!who) return 'The site does not know this key, or it has expired.';
  if (name.startsWith('proposal.')) return null;
  const order: Partial<Actions> = action;
  const isOwn = (order['key.add'] ?? order['key.revoke'])?.admin === who.admin;
  if (!isOwn && LEVEL[who.role] < LEVEL[roleFor(action)]) return `This needs the role ${roleFor(action)}, and your role is ${who.role}.`;
  if (who.class === 'automation' && !AUTOMATED.includes(name)) return 'An automation key may not sign this.';
  if (name === 'portal.set' && !mayLock(who.class)) return 'Only a key of qb may sign this.';
  if (who.username && trust.policy.owners_needed > 1 && takesMany(trust, action)) return 'This needs several signatures, and none of them can be by single sign-on.';
  if (!isBrowserClass(who.class) || browsersMaySign(trust, action)) return null;
  return `${who.username ? 'A login in a browser' : who.class === 'browser' ? 'A browser key' : 'A passkey'} may not sign this.`;
}

/** How long an intent is valid, in milliseconds: longer if other admins must sign it too. */
export function lifetime({ policy }: Rights, action: Action): number {
  const name = baseName(action);
  if (policy.owners_needed > 1 && takesMany({ policy }, action) && !name.startsWith('time.')) return 7 * 24 * HOUR;
  return 'policy.set' in action && action['policy.set'].policy.owners_needed > 1 ? 24 * HOUR : HOUR / 4;
}

/** The admin whose role, key or grant an action changes or removes. They cannot decline a proposal of it. */
export function subjectOf(order: Partial<Actions>): string | undefined {
  return (order['admin.remove'] ?? order['admin.role'] ?? order['key.revoke'] ?? order['cluster.ungrant'])?.admin ?? order['sso.revoke']?.person;
}

/** Whether an action only takes rights away from an admin. */
export function revokesRights({ admins }: Rights, order: Partial<Actions>): boolean {
  const change = order['admin.role'];
  return change ? LEVEL[change.role] < LEVEL[admins.get(change.admin)?.role ?? 'viewer'] : subjectOf(order) !== undefined || 'sso.remove' in order;
}
