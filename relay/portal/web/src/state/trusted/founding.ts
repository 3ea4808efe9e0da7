// What a passkey signs for a new site before the site exists: the charter and the registration at this relay.

import { ApiError, asProblem, get, post } from '../../api/client.ts';
import type { JoinedView, LoginChallenge } from '../../api/schema.ts';
import { base64url, random, sha256, text, utf8 } from '../../signed/bytes.ts';
import { CHARTER, INTENT } from '../../signed/dsse.ts';
import { SiteReader } from '../../signed/reader.ts';
import type { VerifiedSite } from '../../signed/site.ts';
import { Trust } from '../../signed/trust.ts';
import { type BrowserKey, signPayload } from '../keys.ts';
import { payloadOf } from '../sign.ts';

/** In localStorage, before a digest of an invitation's token and of the key that used it: their org. */
const ACCEPTED = 'qb.org.';

export interface NewSite {
  name: string;
  admin: string;
  person: string;
  /** The public key of the recovery words. */
  recovery: string;
}

/** Adds a key to the org of an invitation, and returns the org. A token works once, so this browser remembers the answer. */
export async function acceptInvitation(token: string, key: string): Promise<string> {
  const mark = ACCEPTED + base64url(await sha256(utf8(`${token} ${key}`)));
  const org = localStorage.getItem(mark) ?? (await post<JoinedView>('/v1/invitations', { token, key })).org;
  localStorage.setItem(mark, org);
  return org;
}

/** Prompts for the signature of a charter whose founder has this passkey, and whose relay is this one. Returns the envelope. */
export async function signCharter({ name, admin, person, recovery }: NewSite, passkey: BrowserKey): Promise<string> {
  const { server_key: relayKey } = await get<LoginChallenge>('/v1/login');
  const charter = {
    v: 1,
    name,
    nonce: base64url(random(16)),
    founders: [{ admin, name: person, keys: [{ key: passkey.public, class: 'passkey', expires_ms: null }] }],
    recovery: { threshold: 1, keys: [recovery] },
    relays: [{ url: location.origin, key: relayKey }],
    issued_ms: Date.now(),
  };
  return text(await signPayload(CHARTER, utf8(JSON.stringify(charter))));
}

/** A site before its first audit record. Throws if the charter is not valid. */
export async function unfounded(charter: string): Promise<VerifiedSite> {
  return SiteReader.begin(await Trust.replay(charter)).site();
}

/** Prompts for the registration of a charter to an org, and sends both. Returns the site's id. Doing it twice is harmless. */
export async function register(charter: string, org: string): Promise<string> {
  const site = await unfounded(charter);
  const [key = ''] = site.trust.relays.keys();
  const intent = await signPayload(INTENT, payloadOf(site, { action: { 'relay.register': { org, key } } }));
  await post('/v1/register', { v: 1, charter, trust: [], intent: text(intent) }).catch((e: unknown) => {
    const problem = asProblem(e);
    const remedy = 'A passkey that only locked sites of the org list cannot add sites. Use qb portal, or make a new passkey with a new invitation.';
    throw new ApiError(problem.type === 'registration' ? { ...problem, remedy } : problem);
  });
  return site.trust.site;
}
