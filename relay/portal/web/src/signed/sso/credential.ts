// A key with the ID token that names it. consensus/model/src/orders/sso/credential.rs describes the format.

import type { KeyClass, Role } from '../actions.ts';
import { base64url, type Bytes, concat, sha256, unbase64url, utf8 } from '../bytes.ts';
import { pae } from '../dsse.ts';
import type { Signature } from '../envelope.ts';
import type { Signer } from '../members.ts';
import { call, Handle, loadModule, Refusal } from '../module.ts';
import type { Trust } from '../trust.ts';

const SIGNATURE_TYPE = 'application/vnd.qb.sso-signature.v1';
/** In place of a site: the logins of pages are for every site that trusts the provider. */
const ANY_SITE = new Uint8Array(32);

/** It proves nothing until a site's trust log has accepted it. */
export interface Credential {
  key: string;
  token: string;
  issuer: string;
}

export interface Person {
  /** Their name in intents. Only its last part identifies them, since user names change. */
  admin: string;
  username: string;
  /** The site's groups that they are in. Never empty. */
  groups: string[];
  /** Null if they have only grants in clusters. */
  role: Role | null;
  class: KeyClass;
  key: string;
  /** In milliseconds since 1970. */
  expires: number;
}

/** The nonce with which the holder of `key` logs in at the provider. */
export const nonceOf = async (key: string): Promise<string> => base64url(await sha256(utf8('qb/sso/1\0'), unbase64url(key, 32), ANY_SITE));

/** The module remembers that a token's signature is valid. */
const handles = new WeakMap<Credential, Handle>();

export function handleOf(credential: Credential): Handle {
  const handle = handles.get(credential) ?? new Handle(call<{ handle: number }>('sso.credential', [credential.key, credential.token]).handle);
  handles.set(credential, handle);
  return handle;
}

/** Checks that a token's nonce names this key, but not its signature. Rejects with a `Refusal` whose code is that of the API. */
export async function readCredential(key: string, token: string): Promise<Credential> {
  await loadModule();
  const { issuer, handle } = call<{ issuer: string; handle: number }>('sso.credential', [key, token]);
  const credential = { key, token, issuer };
  handles.set(credential, new Handle(handle));
  return credential;
}

/** Whom a credential stands for at a site, at the time `now`. Throws such a `Refusal`, too. */
export const personOf = (trust: Trust, credential: Credential, now: number): Person => call('sso.person', [trust.handle, handleOf(credential), now]);

/** The signer that a login is at a site, or a sentence that says why it is none. */
export function loginSigner(trust: Trust, credential: Credential, now: number): Signer | string {
  if (!trust.sso) return 'This site has no single sign-on. Log out, and use your own key.';
  try {
    const { key, admin, role, class: keyClass, username } = personOf(trust, credential, now);
    return role ? { key, admin, role, class: keyClass, username } : 'Your groups have no role at this site. Ask an owner.';
  } catch (e) {
    if (e instanceof Refusal) return e.message;
    throw e;
  }
}

/** Signs the document with this digest. */
export async function signWith({ key, token }: Credential, secret: CryptoKey, digest: Bytes): Promise<Signature> {
  const proof = concat(ANY_SITE, utf8(token));
  const signature = await crypto.subtle.sign('Ed25519', secret, pae(SIGNATURE_TYPE, concat(digest, await sha256(proof))));
  return { keyid: `sso:${key}`, sig: concat(new Uint8Array(signature), proof) };
}
