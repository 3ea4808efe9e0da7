// Identifiers and their text forms.

import { groups, sha256, unbase64url, type Bytes } from './bytes.ts';
import { WORDS } from './wordlist.ts';

export const BASE32 = 'abcdefghijklmnopqrstuvwxyz234567';
export const CROCKFORD = '0123456789abcdefghjkmnpqrstvwxyz';

export const is32 = (v: string): boolean => {
  try {
    return unbase64url(v, 32).length === 32;
  } catch {
    return false;
  }
};

export const isName = (v: string): boolean => /^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/.test(v);
export const isHost = (v: string): boolean => v.length <= 63 && v.split('.').every(isName);
export const isVersion = (v: string): boolean => v.length <= 32 && /^\d{1,6}(\.\d{1,6}){2}(-[A-Za-z0-9.-]+)?$/.test(v);
/** The last character holds one bit of the digest and four zeros. */
const isSiteId = (v: string): boolean => /^qb1[a-z2-7]{51}[aq]$/.test(v);

export function siteBytes(id: string): Bytes | null {
  if (!isSiteId(id)) return null;
  const out = new Uint8Array(32);
  Array.from(id.slice(3), (c) => BASE32.indexOf(c)).forEach((value, at) => {
    for (let bit = 0; bit < 5; bit++) {
      const to = at * 5 + bit;
      if (to < 256 && (value >> (4 - bit)) & 1) out[to >> 3] = (out[to >> 3] as number) | (1 << (7 - (to & 7)));
    }
  });
  return out;
}

/** Six words of a SHA-256: what people compare. */
export const wordsOf = (hash: Uint8Array): string[] => groups(hash, 11, 6).map((i) => WORDS[i] as string);

export const words = async (bytes: Uint8Array): Promise<string[]> => wordsOf(await sha256(bytes));

/** `dk4v-81qs-mz6n-3xtp`: the first 80 bits of a SHA-256. */
export const fingerprintOf = (hash: Uint8Array): string =>
  groups(hash, 5, 16).map((i) => CROCKFORD[i]).join('').replace(/(.{4})(?=.)/g, '$1-');

export const fingerprint = async (bytes: Uint8Array): Promise<string> => fingerprintOf(await sha256(bytes));

/** A label, by the rules of Kubernetes. Returns the rule that it breaks. */
export function labelFault(labelKey: string, value: string): string | null {
  const part = (t: string): boolean => t.length <= 63 && /^([A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?)?$/.test(t);
  const at = labelKey.indexOf('/');
  const [prefix, rest] = at < 0 ? [null, labelKey] : [labelKey.slice(0, at), labelKey.slice(at + 1)];
  if (rest === '' || !part(rest) || (prefix !== null && (prefix.length > 253 || !prefix.split('.').every(isName))))
    return 'has an invalid key: use letters, digits, -, _ and ., optionally a DNS name and / before it';
  return part(value) ? null : 'has an invalid value: use at most 63 letters, digits, -, _ and .';
}
