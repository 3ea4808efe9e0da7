// A provider's JSON Web Key Set.

import type { SsoKey } from '../actions.ts';
import { utf8 } from '../bytes.ts';
import { call, Refusal } from '../module.ts';

/** The signing keys, sorted, or a sentence that says why there are none. Keys for other uses and algorithms are left out. */
export function parseJwks(text: string): SsoKey[] | string {
  try {
    return call<SsoKey[]>('sso.keys', [], utf8(text.trim()));
  } catch (e) {
    if (e instanceof Refusal) return e.message;
    throw e;
  }
}
