// The one signature rule: ed25519 over the DSSE pre-authentication encoding of a type and a body.

import { byteLength, concat, sha256, utf8, type Bytes } from './bytes.ts';

const of = <T extends string>(name: T): `application/vnd.qb.${T}` => `application/vnd.qb.${name}`;

export const INTENT = of('intent.v1+json');
export const CHARTER = of('charter.v1+json');
export const LOGIN = of('login.v1+json');
export const BUNDLE = of('bundle.v2+json');
export const DOWNLOAD = of('download.v1+json');
export const GRANT = of('grant.v1+json');
export const FLEET_ENTRY = of('fleet-entry.v1+json');
export const SITE_REPORT = of('site-report.v1+json');

/** `"DSSEv1" SP LEN(type) SP type SP LEN(body) SP body`. */
export function pae(type: string, body: Uint8Array): Bytes {
  return concat(utf8(`DSSEv1 ${byteLength(type)} ${type} ${body.length} `), body);
}

/** SHA-256 of the PAE: the digest by which a signed thing is known. */
export const digestOf = (type: string, body: Uint8Array): Promise<Bytes> => sha256(pae(type, body));
