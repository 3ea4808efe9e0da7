// The key that this page signs with: a passkey, or else a browser key that cannot be exported. IndexedDB holds the browser
// key and the public part of the passkey.

import { signal } from '@preact/signals';
import { asProblem } from '../api/client.ts';
import type { Problem } from '../api/schema.ts';
import { base64url, unbase64url, type Bytes } from '../signed/bytes.ts';
import { type CHARTER, type FLEET_ENTRY, type GRANT, INTENT, LOGIN, pae } from '../signed/dsse.ts';
import { writeEnvelope } from '../signed/envelope.ts';
import { parseIntent } from '../signed/intent.ts';
import { generateKeyPair, hasEd25519 } from '../signed/keypair.ts';
import { parseLogin } from '../signed/login.ts';
import { fingerprint, words } from '../signed/names.ts';
import { passkeyKey } from '../signed/passkey.ts';
import { ssoLogin } from './sso/login.ts';
import type { Passkey } from './webauthn.ts';

/** Longer origins leave no room in a signature for what browsers add to `clientDataJSON`. */
const PASSKEY_ORIGIN_LENGTH = 128;

type Stored = { public: string; made: number } & ({ id: 'browser'; pair: CryptoKeyPair } | ({ id: 'passkey' } & Passkey));

export type BrowserKey = Stored & {
  class: 'browser' | 'passkey';
  fingerprint: string;
  words: string[];
  /** Whether the browser promised to keep it. */
  kept: boolean;
};

/** Why this page can sign or not. */
export type Able = 'unknown' | 'yes' | 'insecure' | 'old';
export const able = signal<Able>('unknown');
/** undefined: not read yet, or reading failed. */
export const browserKey = signal<BrowserKey | null | undefined>(undefined);
/** Why nobody knows whether there is a key. */
export const unread = signal<Problem | null>(null);

function open(): Promise<IDBDatabase> {
  return new Promise((resolve, reject) => {
    const request = indexedDB.open('qb', 1);
    request.onupgradeneeded = () => request.result.createObjectStore('keys', { keyPath: 'id' });
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error ?? new Error('cannot open IndexedDB'));
  });
}

/** Runs one request in a transaction on the store of keys. */
export async function run<T>(mode: IDBTransactionMode, act: (store: IDBObjectStore) => IDBRequest<T>): Promise<T> {
  const db = await open();
  try {
    return await new Promise((resolve, reject) => {
      const transaction = db.transaction('keys', mode);
      const request = act(transaction.objectStore('keys'));
      transaction.oncomplete = () => resolve(request.result);
      // It comes after every error, also after one of the end alone, as when the disk is full.
      transaction.onabort = () => reject(transaction.error ?? new Error('the IndexedDB transaction was aborted'));
    });
  } finally {
    db.close();
  }
}

async function withFingerprint(stored: Stored): Promise<BrowserKey> {
  const raw = unbase64url(stored.public, 32);
  const kept = (await navigator.storage?.persisted?.()) ?? false;
  return { ...stored, class: stored.id, fingerprint: await fingerprint(raw), words: await words(raw), kept };
}

/** Looks whether this page can sign, and for a key that was made here. */
export async function loadKey(): Promise<void> {
  if (!isSecureContext) able.value = 'insecure';
  else able.value = (await hasEd25519()) ? 'yes' : 'old';
  if (able.value !== 'yes') {
    browserKey.value = null;
    return;
  }
  try {
    await readStoredKey();
    unread.value = null;
  } catch (e) {
    unread.value = asProblem(e);
  }
}

/** Takes the key that is kept, if there is one. */
async function readStoredKey(): Promise<void> {
  const stored = ((await run('readonly', (s) => s.get('passkey'))) ?? (await run('readonly', (s) => s.get('browser')))) as Stored | undefined;
  browserKey.value = stored ? await withFingerprint(stored) : null;
}

/** Makes a key where there is none. Another tab may have made one: it stays, since sites may know it already. */
export async function makeKey(): Promise<void> {
  await readStoredKey();
  if (browserKey.value) return;
  const pair = await generateKeyPair('Ed25519');
  const raw = new Uint8Array(await crypto.subtle.exportKey('raw', pair.publicKey));
  const stored: Stored = { id: 'browser', pair, public: base64url(raw), made: Date.now() };
  await run('readwrite', (s) => s.add(stored));
  await select(stored);
}

/** Signs with this key from now on. */
async function select(stored: Stored): Promise<BrowserKey> {
  const held = await withFingerprint(stored);
  browserKey.value = held;
  if (isRecoverable(held)) return held;
  // Firefox asks the person first, who may never answer: the key is there all the same.
  void navigator.storage?.persist?.().then((kept) => {
    if (browserKey.value?.public === stored.public) browserKey.value = { ...browserKey.value, kept };
  });
  return held;
}

/** Whether the key can be used without this browser's storage, as an ES256 passkey can. */
export const isRecoverable = (held: BrowserKey): boolean => held.id === 'passkey' && (held.candidates[0]?.[0] ?? 0) <= 3;

/** The address at which another browser learns the public key of a passkey with EdDSA or RS256; null for other keys. */
export const passkeyLink = (held: BrowserKey): string | null =>
  held.id === 'passkey' && !isRecoverable(held) ? `${location.origin}/#passkey=${[held.handle, ...held.candidates].map(base64url).join('.')}` : null;

/** Whether the page was opened by such a link. */
export const hasPasskeyLink = (): boolean => location.hash.startsWith('#passkey=');

/** Why passkeys cannot work on this page, or null. An untrusted certificate shows only when a prompt fails. */
export function whyNoPasskey(): string | null {
  const { hostname, origin, protocol } = location;
  if (/^[\d.]+$|^\[/.test(hostname)) return "Passkeys do not work at an IP address. They need a host name with a trusted certificate, such as a relay's.";
  if (protocol !== 'https:' && hostname !== 'localhost') return 'Passkeys need https.';
  if (origin.length > PASSKEY_ORIGIN_LENGTH) return `Passkeys need an address of at most ${PASSKEY_ORIGIN_LENGTH} characters.`;
  return 'PublicKeyCredential' in globalThis ? null : 'This browser does not support passkeys.';
}

const webauthn = () => import('./webauthn.ts').catch(() => Promise.reject(new Error('The code for passkeys cannot be loaded. Reload the page.')));

async function rememberPasskey(handle: Bytes, credential: Bytes): Promise<BrowserKey> {
  const stored: Stored = { id: 'passkey', handle, candidates: [credential], public: await passkeyKey(credential.slice(0, 33), location.origin), made: Date.now() };
  await run('readwrite', (s) => s.put(stored));
  return select(stored);
}

/** Prompts for a new passkey labelled `name`, and signs with it from now on. A browser key stays stored. */
export async function createPasskey(name: string): Promise<BrowserKey> {
  const { handle, credential } = await (await webauthn()).create(name);
  return rememberPasskey(handle, credential);
}

/** The passkey that the page's address names, or else prompts for one. Pass it to `signPayload`, which remembers it once it has signed. */
export async function choosePasskey(): Promise<Passkey> {
  const prompts = await webauthn();
  return hasPasskeyLink() ? prompts.fromLink(location.hash) : prompts.discover();
}

/** Forgets the key in use. After a passkey, a stored browser key is used again. */
export async function forgetKey(): Promise<void> {
  await run('readwrite', (s) => s.delete(browserKey.value?.id ?? 'browser'));
  await readStoredKey();
}

/**
 * Signs a charter, a fleet entry, a grant, or a well-formed intent or login, and returns the envelope. The caller checks the site's policy.
 * A passkey prompts, so call it only after a click; it rejects if the prompt is cancelled.
 */
export async function signPayload(type: typeof CHARTER | typeof FLEET_ENTRY | typeof GRANT | typeof INTENT | typeof LOGIN, payload: Bytes, chosen?: Passkey): Promise<Bytes> {
  if (type === INTENT) parseIntent(payload);
  if (type === LOGIN) parseLogin(payload);
  if (type === INTENT && ssoLogin.value) return ssoLogin.value.sign(type, payload);
  const held = chosen ?? browserKey.value;
  if (!held) throw new Error('this browser has no key');
  if ('pair' in held) {
    const sig = new Uint8Array(await crypto.subtle.sign('Ed25519', held.pair.privateKey, pae(type, payload)));
    return writeEnvelope({ type, payload, signatures: [{ keyid: `ed25519:${held.public}`, sig }] });
  }
  const { credential, key, sig } = await (await webauthn()).sign(held, type, payload);
  if (chosen) await rememberPasskey(chosen.handle, credential);
  return writeEnvelope({ type, payload, signatures: [{ keyid: `passkey:${key}`, sig }] });
}
