// Signatures and keys, by the model's rules, which are stricter than WebCrypto's.

import { base64, base64url, type Bytes } from './bytes.ts';
import { call } from './module.ts';

/** How a key signs; the prefix of its id in an envelope. */
export type KeyKind = 'ed25519' | 'sk-ed25519' | 'passkey';

/** Whether `sig`, as in an envelope, is one by a key of this kind for type and body. */
export const verify = (kind: KeyKind, key: string, type: string, body: Uint8Array, sig: Bytes): boolean => call('key.verify', [`${kind}:${key}`, type, base64(sig)], body);

/** Whether an Ed25519 key is canonical, not weak, and free of torsion. */
export const isGoodKey = (key: Uint8Array): boolean => call('key.check', [base64url(key)]);
