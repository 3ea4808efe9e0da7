// What a key may sign by a site's verified trust log. The site decides; this only chooses between signing and proposing.

import { BY_QUORUM, type Role } from './actions.ts';
import { type Action, baseName } from './intent.ts';
import { HOUR } from './members.ts';
import { call } from './module.ts';
import { type Credential, handleOf } from './sso/credential.ts';
import type { Trust } from './trust.ts';

const about = (action: Action): { role: Role; isProposable: boolean; subject: string | null } => call('action.about', [action]);

/** The least role that may sign an action for somebody else. */
export const roleFor = (action: Action): Role => about(action).role;

/** Whether `proposal.open` can carry an action. */
export const isProposable = (action: Action): boolean => about(action).isProposable;

/** The admin whose role, key or grant an action changes or removes. They cannot decline a proposal of it. */
export const subjectOf = (action: Action): string | null => about(action).subject;

/** Why a key, or a login by single sign-on, may not sign an action, as a sentence; null if it may. Further signatures can still be needed. */
export const whyNotSign = (trust: Trust, key: string, action: Action, login?: Credential, now = Date.now()): string | null =>
  call('trust.obstacle', [trust.handle, action, now, key, login ? handleOf(login) : null]);

/** Whether an action only takes rights away. */
export const revokesRights = (trust: Trust, action: Action): boolean => call('trust.takes_rights', [trust.handle, action]);

/** How long an intent is valid, in milliseconds: longer if other admins must sign it too. */
export function lifetime({ policy }: Pick<Trust, 'policy'>, action: Action): number {
  const name = baseName(action);
  if (policy.owners_needed > 1 && (BY_QUORUM.includes(name) || policy.cosigned.includes(name)) && !name.startsWith('time.')) return 7 * 24 * HOUR;
  return 'policy.set' in action && action['policy.set'].policy.owners_needed > 1 ? 24 * HOUR : HOUR / 4;
}
