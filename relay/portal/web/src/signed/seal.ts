// Seals a secret to a machine, as agent/backup/src/secret.rs does: HPKE (RFC 9180) in base mode with X25519, HKDF-SHA256
// and AES-256-GCM. WebCrypto does everything that touches a secret; only the public key is converted here.

import type { Holder } from './actions.ts';
import { base64, type Bytes, concat, unbase64url, utf8 } from './bytes.ts';
import { generateKeyPair } from './keypair.ts';
import { keyText } from './keytext.ts';
import { isGoodKey } from './verify.ts';

const P = (1n << 255n) - 19n;
const EMPTY = new Uint8Array(0);
const VERSION = utf8('HPKE-v1');
const KEM = concat(utf8('KEM'), Uint8Array.of(0, 0x20));
const SUITE = concat(utf8('HPKE'), Uint8Array.of(0, 0x20, 0, 1, 0, 2));
const INFO = utf8('qb/backup/1');

/** The X25519 form of an Ed25519 public key: u = (1 + y) / (1 - y), with the inverse by Fermat's little theorem. */
function montgomery(key: Bytes): Bytes {
  const y = key.reduceRight((sum, byte) => (sum << 8n) | BigInt(byte), 0n) & ((1n << 255n) - 1n);
  let u = 1n + y;
  for (let base = P + 1n - y, exponent = P - 2n; exponent > 0n; exponent >>= 1n) {
    if (exponent & 1n) u = (u * base) % P;
    base = (base * base) % P;
  }
  return Uint8Array.from({ length: 32 }, (_, at) => Number((u >> BigInt(8 * at)) & 255n));
}

async function hmac(key: Bytes, ...parts: Bytes[]): Promise<Bytes> {
  const imported = await crypto.subtle.importKey('raw', key, { name: 'HMAC', hash: 'SHA-256' }, false, ['sign']);
  return new Uint8Array(await crypto.subtle.sign('HMAC', imported, concat(...parts)));
}

/** LabeledExtract. WebCrypto refuses an empty key; HMAC pads with zeros, so zeros are the same salt. */
const extract = (suite: Bytes, label: string, input: Bytes, salt = new Uint8Array(32)): Promise<Bytes> =>
  hmac(salt, VERSION, suite, utf8(label), input);

/** LabeledExpand, for at most 32 bytes. */
const expand = async (suite: Bytes, key: Bytes, label: string, info: Bytes, length: number): Promise<Bytes> =>
  (await hmac(key, Uint8Array.of(0, length), VERSION, suite, utf8(label), info, Uint8Array.of(1))).slice(0, length);

async function encapsulate(recipient: Bytes): Promise<{ encapsulated: Bytes; shared: Bytes }> {
  const pair = await generateKeyPair('X25519').catch(() => {
    throw new Error('This browser cannot encrypt the secret, because it lacks X25519. Update the browser.');
  });
  const peer = await crypto.subtle.importKey('raw', recipient, 'X25519', false, []);
  const agreed = new Uint8Array(await crypto.subtle.deriveBits({ name: 'X25519', public: peer }, pair.privateKey, 256));
  const encapsulated = new Uint8Array(await crypto.subtle.exportKey('raw', pair.publicKey));
  const shared = await expand(KEM, await extract(KEM, 'eae_prk', agreed), 'shared_secret', concat(encapsulated, recipient), 32);
  return { encapsulated, shared };
}

/** The secret in a form that only `node` can open, and only for this site and address. Throws if the key is invalid. */
export async function sealSecret(site: string, address: string, node: string, secret: string): Promise<Holder> {
  const recipient = unbase64url(node, 32);
  if (!isGoodKey(recipient)) throw new Error(`The key ${keyText(node)} cannot be used for encryption. Choose another machine.`);
  const { encapsulated, shared } = await encapsulate(montgomery(recipient));
  const context = concat(Uint8Array.of(0), await extract(SUITE, 'psk_id_hash', EMPTY), await extract(SUITE, 'info_hash', INFO));
  const schedule = await extract(SUITE, 'secret', EMPTY, shared);
  const key = await crypto.subtle.importKey('raw', await expand(SUITE, schedule, 'key', context, 32), 'AES-GCM', false, ['encrypt']);
  const iv = await expand(SUITE, schedule, 'base_nonce', context, 12);
  const additionalData = utf8(`secret of ${site} for ${address}`);
  const ciphertext = new Uint8Array(await crypto.subtle.encrypt({ name: 'AES-GCM', iv, additionalData }, key, utf8(secret)));
  return { node, sealed: base64(concat(encapsulated, ciphertext)).match(/.{1,256}/g) ?? [] };
}
