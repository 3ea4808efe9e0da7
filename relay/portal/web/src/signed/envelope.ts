// The DSSE envelope: exact payload bytes, their type, and signatures.

import { base64, type Bytes, unbase64, utf8 } from './bytes.ts';
import { digestOf } from './dsse.ts';
import { call } from './module.ts';

export interface Signature {
  keyid: string;
  sig: Bytes;
}

export interface Envelope {
  type: string;
  payload: Bytes;
  signatures: Signature[];
  /** For an intent that a site derived from a fleet order. The signatures are then over that order. */
  isDerived?: boolean;
}

/** Verifies no signature. Throws if it is malformed. */
export function parseEnvelope(bytes: Uint8Array): Envelope {
  const read = call<{ type: string; payload: string; signatures: Record<'keyid' | 'sig', string>[]; isDerived: boolean }>('envelope.parse', [], bytes);
  return { ...read, payload: unbase64(read.payload), signatures: read.signatures.map(({ keyid, sig }) => ({ keyid, sig: unbase64(sig) })) };
}

/** Needs no module, so that a login does not wait for it. */
export const writeEnvelope = ({ type, payload, signatures }: Envelope): Bytes =>
  utf8(JSON.stringify({ payload: base64(payload), payloadType: type, signatures: signatures.map(({ keyid, sig }) => ({ keyid, sig: base64(sig) })) }));

export const digest = (envelope: Envelope): Promise<Bytes> => digestOf(envelope.type, envelope.payload);
