// Keys for tests. Sites accept only valid Ed25519 keys, also as the ids of nodes.

import { base64url } from '../src/signed/bytes.ts';
import { isGoodKey } from '../src/signed/verify.ts';
import { keyFrom, publicOf } from './cluster/signed.ts';

/** The secret of `id(1)`. */
export const FIRST = keyFrom(Uint8Array.of(0, 138, ...new Uint8Array(30)));

const known = new Map([[1, publicOf(FIRST)]]);

/** A valid key whose first byte is `n`, so that keys sort like their numbers. */
export function id(n: number): string {
  for (let attempt = 0; !known.has(n); attempt++) {
    const key = new Uint8Array(32).fill(n).fill(attempt, 30, 31).fill(1, 31);
    if (isGoodKey(key)) known.set(n, base64url(key));
  }
  return known.get(n) as string;
}
