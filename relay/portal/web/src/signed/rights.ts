// What a key may sign by a site's verified trust log. The site decides; this only chooses between signing and proposing.

import type { Role } from './actions.ts';
import type { Action } from './intent.ts';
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
