// The intent: one action that an admin wants, bound to a site, a time, a chain head that the signer saw, and the generations that
// the signer looked at.

import type { Action, ActionName } from './actions.ts';
import { text } from './bytes.ts';
import { call } from './module.ts';

export type * from './actions.ts';

export type Expect = { object: string; generation: number } | { object: 'trust'; hash: string };

export interface Intent {
  v: 1;
  site: string;
  id: string;
  by: string;
  issued_ms: number;
  expires_ms: number;
  anchor: { index: number; hash: string };
  after?: string[];
  expect: Expect[];
  action: Action;
  note?: string;
}

export function ensure(isValid: unknown, error: string): asserts isValid {
  if (!isValid) throw new Error(error);
}

export const actionName = (action: Action): ActionName => Object.keys(action)[0] as ActionName;

/** The action inside a wrapper, whose name and rights the wrapper has; any other action itself. Inside `with.fields` it is only a part of a value. */
export function baseAction(action: Action): Action {
  if ('with.fields' in action) return action['with.fields'].order;
  if ('with.drain' in action) return action['with.drain'].order;
  return 'with.deletion' in action ? action['with.deletion'].order : action;
}

/** The name by which rights are judged. */
export const baseName = (action: Action): ActionName => actionName(baseAction(action));

/** Reads a payload. Throws unless it meets every rule that needs no state. */
export function parseIntent(payload: Uint8Array): Intent {
  call('intent.check', [], payload);
  return JSON.parse(text(payload));
}
