// Signs what only publishers and the nodes of a running Kubernetes cluster would: bundles, copies and lists of backups.

import assert from 'node:assert/strict';
import { createPrivateKey, createPublicKey, type KeyObject, sign } from 'node:crypto';
import type { BackupView, UpkeepView } from '../../src/api/schema.ts';
import { base64, base64url, concat, sha256, u64, unbase64url, utf8 } from '../../src/signed/bytes.ts';
import { BUNDLE, digestOf, pae } from '../../src/signed/dsse.ts';
import { writeEnvelope } from '../../src/signed/envelope.ts';
import { siteBytes } from '../../src/signed/names.ts';

const REPORT = 'application/vnd.qb.report.v1';
const PKCS8_ED25519 = Buffer.from('302e020100300506032b657004220420', 'hex');

export const keyFrom = (seed: Uint8Array): KeyObject => createPrivateKey({ key: Buffer.concat([PKCS8_ED25519, seed]), format: 'der', type: 'pkcs8' });
export const publicOf = (key: KeyObject): string => createPublicKey(key).export({ format: 'jwk' }).x ?? assert.fail();

/** A bundle that holds one small file. */
export async function bundleFile(key: KeyObject, label: { name: string; driver: string; version: string; created_ms: number }) {
  const content = utf8(label.name);
  const table = await sha256(content);
  const artifact = { name: 'data', kind: { file: { path: 'data', executable: false } }, sha256: base64url(table), size: content.length, unpacked: content.length };
  const chunks = { size: table.length, sha256: base64url(await sha256(table)) };
  const payload = utf8(JSON.stringify({ v: 2, ...label, channel: 'stable', arch: 'any', min_agent: '0.2.0', chunks, artifacts: [artifact] }));
  const signatures = [{ keyid: `ed25519:${publicOf(key)}`, sig: concat(sign(null, pae(BUNDLE, payload), key)) }];
  const envelope = writeEnvelope({ type: BUNDLE, payload, signatures });
  return { digest: base64url(await digestOf(BUNDLE, payload)), bytes: concat(u64(envelope.length).subarray(4), envelope, table, content) };
}

/** What a control plane node with these backups reports. */
export async function upkeepWith(key: KeyObject, site: string, cluster: string, list: Pick<BackupView, 'digest' | 'taken' | 'version'>[]): Promise<UpkeepView> {
  const hash = await sha256(utf8(`qb/backups/1\0${cluster}\0`), ...list.flatMap(({ taken, digest }) => [u64(taken), unbase64url(digest, 32)]));
  const node = unbase64url(publicOf(key), 32);
  const body = concat(Uint8Array.of(1), siteBytes(site) ?? assert.fail(), node, Uint8Array.of(0, 0), hash);
  const signature = base64(concat(Uint8Array.of(body.length), body, node, sign(null, pae(REPORT, body), key)));
  const backups = list.map((one) => ({ ...one, asked: null, bytes: 4_000_000, keys: 900, revision: 7 }));
  return { backups, backups_signature: signature, certificate: '', ends: 0, remedy: '', trouble: '' };
}
