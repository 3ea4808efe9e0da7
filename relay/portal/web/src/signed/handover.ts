// A browser keeps its key for one origin. To log in at another door, it asks the page of that origin for a login and
// brings it back. Both travel after the `#` of an address, which no server gets.

import { text, utf8, type Bytes } from './bytes.ts';

/** What a door wants signed. */
export interface Wanted {
  origin: string;
  server_key: string;
  nonce: string;
}

/** The origin of a door as people type it; null if it is none, or not https. */
export function doorOrigin(typed: string): string | null {
  const bare = typed.trim().replace(/^relay:/i, '');
  try {
    const url = new URL(bare.includes('://') ? bare : `https://${bare}`);
    const local = url.protocol === 'http:' && ['localhost', '127.0.0.1', '[::1]'].includes(url.hostname);
    return url.protocol === 'https:' || local ? url.origin : null;
  } catch {
    return null;
  }
}

export const askLink = (holder: string, wanted: Wanted): string =>
  `${holder}/#${new URLSearchParams({ 'login-for': wanted.origin, key: wanted.server_key, nonce: wanted.nonce })}`;

export function readAsk(hash: string): Wanted | null {
  const fields = new URLSearchParams(hash.slice(1));
  const [origin, server_key, nonce] = ['login-for', 'key', 'nonce'].map((name) => fields.get(name));
  return origin && server_key && nonce && doorOrigin(origin) === origin ? { origin, server_key, nonce } : null;
}

/** A login goes only to the origin that it is signed for, so whoever makes up a request gets nothing for another door. */
export const answerLink = (wanted: Wanted, envelope: Bytes): string => `${wanted.origin}/#${new URLSearchParams({ login: text(envelope) })}`;

export function readAnswer(hash: string): Bytes | null {
  const envelope = new URLSearchParams(hash.slice(1)).get('login');
  return envelope ? utf8(envelope) : null;
}
