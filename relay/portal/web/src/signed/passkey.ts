// WebAuthn assertions as signatures. consensus/model/src/signing/passkey.rs describes the format and has the same rules.

import { base64url, type Bytes, concat, equal, sha256, utf8 } from './bytes.ts';
import { clearCofactor, isGoodKey, verifyBytes } from './ed25519.ts';
import { verifyEs256 } from './p256.ts';
import { strict } from './strict.ts';

/** The first byte of an EdDSA credential. */
export const EDDSA = 0xed;
/** The first byte of an RS256 credential. */
export const RS256 = 0x52;
/** The most bytes of `clientDataJSON`, and of a signature without RS256. */
export const SIGNATURE_BYTES = 512;
const PRESENT_AND_VERIFIED = 0x05;

/** The key under which sites list a credential (33 bytes) that is used on the pages of `origin`. */
export async function passkeyKey(credential: Bytes, origin: string): Promise<string> {
  for (let attempt = 0; ; attempt++) {
    const key = clearCofactor(await sha256(utf8('qb/passkey/1\0'), Uint8Array.of(attempt), credential, utf8(origin)));
    if (key) return base64url(key);
  }
}

/** The origin in `clientDataJSON`, if a page that no other origin embeds asked for an assertion of `digest`; else empty. */
function checkedOrigin(client: Bytes, digest: Bytes): string {
  try {
    const { type, challenge, origin, crossOrigin, topOrigin } = strict(client, SIGNATURE_BYTES, true);
    const isTop = (crossOrigin ?? false) === false && (topOrigin ?? null) === null;
    return type === 'webauthn.get' && challenge === base64url(digest) && isTop && typeof origin === 'string' ? origin : '';
  } catch {
    return '';
  }
}

/** `signed` is the modulus of 256 bytes, and then the signature. */
async function verifyRs256(hash: Bytes, message: Bytes, signed: Bytes): Promise<boolean> {
  const [modulus, algorithm] = [signed.slice(0, 256), { name: 'RSASSA-PKCS1-v1_5', hash: 'SHA-256' }];
  if ((modulus[0] ?? 0) < 0x80 || !equal(hash, await sha256(modulus))) return false;
  const key = crypto.subtle.importKey('jwk', { kty: 'RSA', n: base64url(modulus), e: 'AQAB' }, algorithm, false, ['verify']);
  return key.then((imported) => crypto.subtle.verify(algorithm, imported, signed.slice(256), message)).catch(() => false);
}

/** The key of the passkey that signed `digest`; null if `assertion` is not a valid signature of it. */
export async function passkeySigner(digest: Bytes, assertion: Bytes): Promise<string | null> {
  const at = assertion[0] === RS256 ? 545 : 97;
  const [credential, sig, end] = [assertion.slice(0, 33), assertion.slice(33, at), at + 1 + (assertion[at] ?? 0)];
  const [authenticator, client] = [assertion.slice(at + 1, end), assertion.slice(end)];
  const origin = checkedOrigin(client, digest);
  const [, scheme, host = ''] = /^(https?):\/\/([^:]*)/.exec(origin) ?? [];
  if (scheme !== 'https' && host !== 'localhost') return null;
  if (authenticator.length < 37 || ((authenticator[32] ?? 0) & PRESENT_AND_VERIFIED) !== PRESENT_AND_VERIFIED) return null;
  if (!equal(authenticator.slice(0, 32), await sha256(utf8(host)))) return null;
  const [key, message] = [credential.slice(1), concat(authenticator, await sha256(client))];
  const isSigned = credential[0] === EDDSA ? isGoodKey(key) && verifyBytes(key, message, sig) : credential[0] === RS256 ? verifyRs256(key, message, sig) : verifyEs256(credential, message, sig);
  return (await isSigned) ? passkeyKey(credential, origin) : null;
}
