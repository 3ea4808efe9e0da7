// The DSSE envelope: exact payload bytes, their type, 1 to 16 signatures.

import { base64, type Bytes, equal, unbase64, utf8 } from './bytes.ts';
import { CHARTER, digestOf, INTENT, LOGIN, TYPES } from './dsse.ts';
import { type Form, obj, set, str } from './schema.ts';
import { text } from './names.ts';
import { strict, type Json } from './strict.ts';

const ENVELOPE_BYTES = 96 * 1024;
const PAYLOAD_BYTES = 64 * 1024;
const SIGNATURES = 16;
/** A signature by single sign-on carries a site and an ID token. */
const SSO_SIGNATURE_BYTES = 64 + 32 + 16 * 1024;
const DERIVED_START = utf8('{"derived":');
export const DERIVED_BYTES = 3 * ENVELOPE_BYTES;

export interface Signature {
  keyid: string;
  sig: Bytes;
}

export interface Envelope {
  type: string;
  payload: Bytes;
  signatures: Signature[];
  /** For an intent that a site derived from a fleet order. The signatures are then over that order. */
  derived?: Derivation;
}

export interface Derivation {
  /** The payload of the order. */
  order: Bytes;
  /** The proof of the site's part, as JSON; empty if the order has no parts. */
  part: Bytes;
  /** A join token's signatures for the nodes that the intent authorizes. */
  tokenUses: Bytes[];
}

const b64: Form = str((v) => unbase64(v) !== null, 'base64');
/** `parseEnvelope` refuses a payload that is not base64 when it decodes it. */
const decodedLater: Form = str(() => true, 'base64');
const line = obj({ keyid: text(0, 128), sig: b64 });
const lines: Form = {
  check: (v, where) => {
    if (!Array.isArray(v) || v.length < 1 || v.length > SIGNATURES) throw new Error(`${where} must be 1 to ${SIGNATURES}`);
    v.forEach((e, i) => line.check(e, `${where}[${i}]`));
  },
  write: (v) => `[${(v as Json[]).map((e) => line.write(e)).join(',')}]`,
};
const FORM = obj({ 'derived?': obj({ order: b64, part: b64, token_uses: set(b64, 0, Infinity, null) }), payload: decodedLater, payloadType: str((v) => TYPES.has(v), 'a known payload type'), signatures: lines });

export function parseEnvelope(bytes: Uint8Array): Envelope {
  const isDerived = equal(bytes.subarray(0, DERIVED_START.length), DERIVED_START);
  const wire = strict(bytes, isDerived ? DERIVED_BYTES : ENVELOPE_BYTES, false);
  FORM.check(wire, 'envelope');
  const payload = unbase64(wire['payload'] as string);
  if (payload.length < 1 || payload.length > PAYLOAD_BYTES) throw new Error('envelope.payload is out of its bounds');
  const signatures = (wire['signatures'] as { keyid: string; sig: string }[]).map((s) => ({ keyid: s.keyid, sig: unbase64(s.sig) }));
  const type = wire['payloadType'] as string;
  const takesSso = !isDerived && (type === INTENT || type === LOGIN);
  const most = (keyid: string): number => (takesSso && keyid.startsWith('sso:') ? SSO_SIGNATURE_BYTES : (takesSso || type === CHARTER) && keyid.startsWith('passkey:') ? 1024 : 512);
  if (signatures.some((s) => s.sig.length > most(s.keyid))) throw new Error('envelope.sig is out of its bounds');
  const from = wire['derived'] as { order: string; part: string; token_uses: string[] } | undefined;
  if (!from) return { type, payload, signatures };
  if (!isDerived || type !== INTENT) throw new Error('envelope.derived must come first, and only with an intent');
  return { type, payload, signatures, derived: { order: unbase64(from.order), part: unbase64(from.part), tokenUses: from.token_uses.map(unbase64) } };
}

export function writeEnvelope(envelope: Envelope): Bytes {
  const wire = {
    payload: base64(envelope.payload),
    payloadType: envelope.type,
    signatures: envelope.signatures.map((s) => ({ keyid: s.keyid, sig: base64(s.sig) })),
  };
  return utf8(FORM.write(wire));
}

export const digest = (envelope: Envelope): Promise<Bytes> => digestOf(envelope.type, envelope.payload);

