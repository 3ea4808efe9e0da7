// The login: an admin opens a session at a door by signing its challenge. It needs no module, so that pages do not wait for that.

import { type Bytes, byteLength, text, utf8 } from './bytes.ts';
import { is32 } from './names.ts';
import { isPlain } from './strict.ts';

/** Longest life of a login. */
export const LOGIN_MS = 2 * 60_000;

export interface Login {
  origin: string;
  server_key: string;
  nonce: string;
  issued_ms: number;
  expires_ms: number;
  session_key: string;
}

/** Throws unless a door would read it. */
export function loginPayload({ origin, server_key, nonce, issued_ms, expires_ms, session_key }: Login): Bytes {
  if (![server_key, nonce, session_key].every(is32)) throw new Error("the login's keys and its nonce must be 32 bytes as base64url");
  if (!isPlain(origin) || origin.length < 8 || byteLength(origin) > 256) throw new Error('login.origin must be 8 to 256 bytes of text');
  const life = expires_ms - issued_ms;
  if (!Number.isSafeInteger(issued_ms) || !(life > 0 && life <= LOGIN_MS)) throw new Error('login.expires_ms is not within 2 min after issued_ms');
  return utf8(JSON.stringify({ origin, server_key, nonce, issued_ms, expires_ms, session_key }));
}

/** Throws unless `loginPayload` writes these very bytes. */
export function parseLogin(payload: Uint8Array): Login {
  const login = JSON.parse(text(payload)) as Login;
  if (text(loginPayload(login)) !== text(payload)) throw new Error('it is not a login of this portal');
  return login;
}
