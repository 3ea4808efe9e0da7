// Verifies a signature of an envelope, by the kind of its key.

import { concat, sha256, unbase64url, utf8, type Bytes } from './bytes.ts';
import { digestOf, pae } from './dsse.ts';
import { isGoodKey, type KeyCheck, verifyBytes } from './ed25519.ts';
import type { KeyClass } from './intent.ts';
import { passkeySigner } from './passkey.ts';

export { hasEd25519, isGoodKey, isStrongPoint, type KeyCheck } from './ed25519.ts';

/** How a key signs; the prefix of its id in an envelope. */
export type KeyKind = 'ed25519' | 'sk-ed25519' | 'passkey';

/** Whether `sig`, as in an envelope, is one by a key of this kind for type and body. */
export async function verify(kind: KeyKind, key: string, type: string, body: Uint8Array, sig: Bytes, accepts: KeyCheck = isGoodKey): Promise<boolean> {
  if (kind === 'passkey') return (await passkeySigner(await digestOf(type, body), sig)) === key;
  let raw: Bytes;
  try {
    raw = unbase64url(key, 32);
  } catch {
    return false;
  }
  if (!accepts(raw)) return false;
  if (kind === 'ed25519') return verifyBytes(raw, pae(type, body), sig);
  if (sig.length !== 69 || ((sig[0] as number) & 1) === 0) return false;
  const message = concat(await sha256(utf8('ssh:qb')), sig.subarray(0, 5), await digestOf(type, body));
  return verifyBytes(raw, message, sig.slice(5));
}

/** The class of a signer. An owner's passkey is `trusted-passkey` while the site trusts its portal. */
export type SignerClass = KeyClass | 'trusted-passkey';

/** Whether a web page that nobody trusts chooses what keys of this class sign. The policy's `browser_actions` limit them. */
export const isBrowserClass = (keyClass: SignerClass): boolean => keyClass === 'browser' || keyClass === 'passkey';

/** Whether keys of this class may sign `portal.set`: no page can use them. */
export const mayLock = (keyClass: SignerClass): boolean => keyClass === 'cli' || keyClass === 'hardware';

export const kindOf = (keyClass: SignerClass): KeyKind => (keyClass === 'hardware' ? 'sk-ed25519' : keyClass.endsWith('passkey') ? 'passkey' : 'ed25519');
