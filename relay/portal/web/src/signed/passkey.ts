// WebAuthn assertions as signatures. consensus/model/src/signing/passkey.rs describes the format.

import type { Bytes } from './bytes.ts';
import { call, loadModule } from './module.ts';

/** The first byte of an EdDSA credential. */
export const EDDSA = 0xed;
/** The first byte of an RS256 credential. */
export const RS256 = 0x52;
/** The most bytes of `clientDataJSON`, and of a signature without RS256. */
export const SIGNATURE_BYTES = 512;

/** The key under which sites list a credential (33 bytes) that is used on the pages of `origin`. */
export async function passkeyKey(credential: Bytes, origin: string): Promise<string> {
  await loadModule();
  return call('passkey.key', [origin], credential);
}
