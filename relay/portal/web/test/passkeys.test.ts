// Passkeys: the vectors that the model verifies, too, and the prompts against an authenticator made of Node's crypto.

import './window.ts';
import assert from 'node:assert/strict';
import { sign as ecdsa, generateKeyPairSync } from 'node:crypto';
import { readFileSync } from 'node:fs';
import test from 'node:test';
import { base64url, type Bytes, concat, sha256, unbase64, utf8 } from '../src/signed/bytes.ts';
import { INTENT } from '../src/signed/dsse.ts';
import { fromDer } from '../src/signed/es256.ts';
import { toBytes } from '../src/signed/field.ts';
import { N } from '../src/signed/p256.ts';
import { verify } from '../src/signed/verify.ts';
import { type BrowserKey, choosePasskey, passkeyLink, whyNoPasskey } from '../src/state/keys.ts';
import { create, discover, sign } from '../src/state/webauthn.ts';

const PAYLOAD = utf8('{}');
const { QB_VECTORS = '' } = process.env;

function answerWith(credentials: object): void {
  Object.defineProperty(globalThis, 'navigator', { value: { credentials }, configurable: true });
}

/** Plugs in an authenticator with a new key, by default for ES256. */
function plugIn({ flags = 5, extra = '', algorithm = -7 } = {}): void {
  const { publicKey, privateKey } =
    algorithm === -7 ? generateKeyPairSync('ec', { namedCurve: 'P-256' }) : algorithm === -8 ? generateKeyPairSync('ed25519') : generateKeyPairSync('rsa', { modulusLength: 2048 });
  const rawId = Uint8Array.of(1);
  Object.assign(globalThis, { location: new URL('https://relay.example') });
  answerWith({
    create: async () => ({ rawId, response: { getPublicKeyAlgorithm: () => algorithm, getPublicKey: () => publicKey.export({ type: 'spki', format: 'der' }) } }),
    get: async ({ publicKey: { challenge } }: { publicKey: { challenge: Bytes } }) => {
      const clientDataJSON = utf8(JSON.stringify({ type: 'webauthn.get', challenge: base64url(challenge), origin: 'https://relay.example', extra }));
      const authenticatorData = concat(await sha256(utf8('relay.example')), Uint8Array.of(flags, 0, 0, 0, 0));
      const signature = ecdsa(algorithm === -8 ? null : 'sha256', concat(authenticatorData, await sha256(clientDataJSON)), privateKey);
      return { rawId, response: { clientDataJSON, authenticatorData, signature } };
    },
  });
}

test('only unaltered assertions of the document are valid', async () => {
  const file = readFileSync(QB_VECTORS.replace('vectors.json', 'passkeys.json'), 'utf8');
  for (const { name, valid, key, sig } of JSON.parse(file) as { name: string; valid: boolean; key: string; sig: string }[]) {
    const holds = (bytes: Bytes): boolean => verify('passkey', key, INTENT, utf8('{}'), bytes);
    const bytes = unbase64(sig);
    assert.equal(holds(bytes), valid, name);
    for (const at of name.endsWith('plain') ? bytes.keys() : []) {
      const altered = bytes.map((byte, index) => byte ^ Number(index === at));
      assert.deepEqual([holds(altered), holds(bytes.slice(0, at))], [false, false], `${name}, byte ${at}`);
    }
  }
});

test('another browser finds the public key from two assertions', async () => {
  for (let round = 0; round < 16; round++) {
    plugIn();
    assert.deepEqual((await sign(await discover(), INTENT, PAYLOAD)).credential, (await create('mira')).credential);
  }
});

test('another browser takes the public key of EdDSA and RS256 from a link, and only if the passkey fits it', async () => {
  for (const algorithm of [-8, -257]) {
    plugIn({ algorithm });
    const { handle, credential } = await create('mira');
    const link = passkeyLink({ id: 'passkey', handle, candidates: [credential] } as BrowserKey) ?? assert.fail();
    const signAt = async (address: string) => {
      Object.assign(globalThis, { location: new URL(address) });
      return sign(await choosePasskey(), INTENT, PAYLOAD);
    };
    await assert.rejects(signAt('https://relay.example'), /needs its link/);
    assert.deepEqual((await signAt(link)).credential, credential);
    for (const cut of [1, 4, 30]) await assert.rejects(signAt(link.slice(0, -cut)), /link for this passkey is incomplete/);
    plugIn({ algorithm });
    await assert.rejects(signAt(link), /signature is not valid/);
  }
});

test('DER with a short r and a padded high s is converted, and a truncated one is not', () => {
  const der = concat(Uint8Array.of(0x30, 38, 2, 1, 9, 2, 33, 0), toBytes(N - 3n));
  assert.deepEqual(fromDer(der), concat(toBytes(9n), toBytes(3n)));
  for (const length of der.keys()) assert.equal(fromDer(der.slice(0, length)), null);
});

test('a signature that a site would refuse is not sent', async () => {
  plugIn({ flags: 1 });
  await assert.rejects(sign(await discover(), INTENT, PAYLOAD), /without a PIN/);
  plugIn({ extra: 'x'.repeat(300) });
  await assert.rejects(sign(await discover(), INTENT, PAYLOAD), /sites accept 512/);
});

test('a failed prompt says why', async () => {
  for (const [name, message, expected] of [
    ['NotAllowedError', 'timed out', /cancelled or timed out/],
    ['NotAllowedError', 'TLS certificate errors', /certificate that this browser trusts/],
    ['SecurityError', 'insecure', /certificate that this browser trusts/],
    ['UnknownError', 'unplugged', /reported "unplugged"/],
  ] as const) {
    answerWith({ get: () => Promise.reject(new DOMException(message, name)) });
    await assert.rejects(discover(), expected);
  }
});

test('passkeys are offered only at addresses where they work', () => {
  for (const [address, expected] of [
    ['https://10.0.0.1:8443', /IP address/],
    ['https://[fd00::1]', /IP address/],
    ['http://a.localhost', /https/],
    [`https://${'a.'.repeat(60)}example`, /at most 128/],
    ['https://1.relay.example', /^$/],
    ['http://localhost:8080', /^$/],
  ] as const) {
    Object.assign(globalThis, { location: new URL(address), PublicKeyCredential: {} });
    assert.match(whyNoPasskey() ?? '', expected, address);
  }
});
