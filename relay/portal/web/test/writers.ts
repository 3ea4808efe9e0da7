// Writes ids and payloads that the pages only read.

import { type Bytes, groups, utf8 } from '../src/signed/bytes.ts';
import type { Intent } from '../src/signed/intent.ts';
import { call } from '../src/signed/module.ts';
import { BASE32, CROCKFORD } from '../src/signed/names.ts';

export const siteText = (digest: Uint8Array): string =>
  `qb1${groups(digest, 5, 52).map((i) => BASE32[i]).join('')}`;

/** A new label for an intent: time, then 16 digits of five bits, by default random ones. */
export function newUlid(now: number, digits: Iterable<number> = crypto.getRandomValues(new Uint8Array(16))): string {
  const out: string[] = [];
  for (let i = 9, t = now; i >= 0; i--, t = Math.floor(t / 32)) out[i] = CROCKFORD[t % 32] as string;
  for (const b of digits) out.push(CROCKFORD[b & 31] as string);
  return out.join('').toUpperCase();
}

/** The bytes to sign. Throws for what no site would read. */
export const toPayload = (intent: Intent): Bytes => utf8(call('intent.payload', [intent]));
