// A kubeconfig whose key is made in this page. A node signs its certificate on a grant, as for `qb cluster kubeconfig`.

import { post } from '../../api/client.ts';
import type { CertificateView } from '../../api/schema.ts';
import { type Bytes, base64, base64url, concat, random, sha256, text, unbase64url, utf8 } from '../../signed/bytes.ts';
import { GRANT } from '../../signed/dsse.ts';
import { generateKeyPair } from '../../signed/keypair.ts';
import type { SiteData } from '../data.ts';
import { signPayload } from '../keys.ts';
import { signingKey } from '../session.ts';
import { loadVerified } from '../verified.ts';

/** How long the grant is valid, in milliseconds: the most that sites accept, since clocks differ. */
const GRANT_MS = 15 * 60_000;
/** How long the door may take to reach a node, in milliseconds. */
const ANSWER_MS = 60_000;
/** Tags of DER. */
const [INTEGER, BIT_STRING, OBJECT_ID, SEQUENCE, ATTRIBUTES] = [0x02, 0x03, 0x06, 0x30, 0xa0];
/** The object id 1.2.840.10045.4.3.2. */
const ECDSA_WITH_SHA256 = Uint8Array.of(0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03, 0x02);

/** One value of DER. Nothing in a request for P-256 has more than 255 bytes. */
function der(tag: number, ...parts: Uint8Array[]): Bytes {
  const content = concat(...parts);
  return concat(Uint8Array.of(tag, ...(content.length < 0x80 ? [] : [0x81]), content.length), content);
}

/** A number that is not negative, from big-endian bytes. */
function integer(bytes: Uint8Array): Bytes {
  const first = bytes.findIndex((byte) => byte !== 0);
  const digits = bytes.subarray(first < 0 ? -1 : first);
  return der(INTEGER, new Uint8Array((digits[0] ?? 0) >= 0x80 ? 1 : 0), digits);
}

/** A PKCS #10 request for a P-256 key. It has no subject, since the site decides on name and groups. */
export async function certificateRequest({ publicKey, privateKey }: CryptoKeyPair): Promise<Bytes> {
  const key = new Uint8Array(await crypto.subtle.exportKey('spki', publicKey));
  const info = der(SEQUENCE, integer(Uint8Array.of(0)), der(SEQUENCE), key, der(ATTRIBUTES));
  const raw = new Uint8Array(await crypto.subtle.sign({ name: 'ECDSA', hash: 'SHA-256' }, privateKey, info));
  const signature = der(SEQUENCE, integer(raw.subarray(0, 32)), integer(raw.subarray(32)));
  return der(SEQUENCE, info, der(SEQUENCE, der(OBJECT_ID, ECDSA_WITH_SHA256)), der(BIT_STRING, Uint8Array.of(0), signature));
}

async function privatePem(key: CryptoKey): Promise<string> {
  const lines = base64(new Uint8Array(await crypto.subtle.exportKey('pkcs8', key))).match(/.{1,64}/g) ?? [];
  const label = 'PRIVATE KEY';
  return `-----BEGIN ${label}-----\n${lines.join('\n')}\n-----END ${label}-----\n`;
}

export interface Kubeconfig {
  /** A name for its file. */
  file: string;
  /** JSON, which kubectl reads as YAML. It holds the private key. */
  content: string;
  /** When its certificate expires, in milliseconds since 1970. */
  expires: number;
}

/** Prompts for the signature of a grant, and gets a certificate with it. `endpoint` is the API server's address. */
export async function newKubeconfig(d: SiteData, cluster: string, endpoint: string): Promise<Kubeconfig> {
  const { trust } = await loadVerified(d);
  const pair = await crypto.subtle.generateKey({ name: 'ECDSA', namedCurve: 'P-256' }, true, ['sign']);
  const request = await certificateRequest(pair);
  // The door opens the tunnel with this key. It is good for nothing but this one certificate.
  const tunnel = await crypto.subtle.exportKey('jwk', (await generateKeyPair('X25519', { extractable: true })).privateKey);
  const now = Date.now();
  const grant = {
    v: 1,
    site: trust.site,
    scope: { cluster },
    target: { certificate: base64url(await sha256(request)) },
    admin_key: signingKey(),
    client_key: tunnel.x,
    issued_ms: now,
    expires_ms: now + GRANT_MS,
    nonce: base64url(random(16)),
  };
  const body = { grant: text(await signPayload(GRANT, utf8(JSON.stringify(grant)))), request: base64(request), tunnel_secret: base64(unbase64url(tunnel.d ?? '', 32)) };
  const issued = await post<CertificateView>(`${d.base}/clusters/${encodeURIComponent(cluster)}/certificate`, body, ANSWER_MS);
  const [name, data] = [`${cluster}@${trust.name}`, (pem: string): string => base64(utf8(pem))];
  const config = {
    apiVersion: 'v1',
    kind: 'Config',
    clusters: [{ name, cluster: { server: `https://${endpoint.replace(/^https:\/\//, '')}`, 'certificate-authority-data': data(issued.authority) } }],
    users: [{ name, user: { 'client-certificate-data': data(issued.certificate), 'client-key-data': data(await privatePem(pair.privateKey)) } }],
    contexts: [{ name, context: { cluster: name, user: name } }],
    'current-context': name,
  };
  return { file: `${trust.name}-${cluster}.kubeconfig`, content: `${JSON.stringify(config, null, 2)}\n`, expires: issued.expires_ms };
}
