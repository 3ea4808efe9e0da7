// What nodes sign about backups, as in consensus/model/src/orders/statement/observation.rs and agent/drivers/src/bundle.

import { text, unbase64 } from './bytes.ts';
import { BUNDLE } from './dsse.ts';
import { parseEnvelope } from './envelope.ts';
import { call } from './module.ts';
import { verify } from './verify.ts';

/** The node that signed this list of a cluster's backups; null if none did. */
export const listSigner = (site: string, cluster: string, backups: readonly { taken: number; digest: string }[], signature: string): string | null =>
  call('backups.signer', [site, cluster, backups.map(({ taken, digest }) => [taken, digest]), signature]);

interface Manifest {
  name: string;
  driver: string;
  arch: string;
  created_ms: number;
  artifacts: { size: number }[];
}

/** The beginning of a bundle or of a backup's copy (base64), parsed but not verified. Throws if it is malformed. */
export function readHead(head: string) {
  const bytes = unbase64(head);
  const envelope = parseEnvelope(bytes.subarray(4, 4 + new DataView(bytes.buffer, bytes.byteOffset).getUint32(0)));
  return { envelope, manifest: JSON.parse(text(envelope.payload)) as Manifest };
}

/** Cluster and time of the copy with this beginning; null unless it is a backup that one of `nodes` signed. */
export function signedCopy(head: string, nodes: ReadonlySet<string>): { cluster: string; taken: number } | null {
  const { envelope, manifest } = readHead(head);
  if (envelope.type !== BUNDLE || manifest.driver !== 'backup') return null;
  for (const { keyid, sig } of envelope.signatures) {
    const key = keyid.slice(keyid.lastIndexOf(':') + 1);
    if (nodes.has(key) && verify('ed25519', key, BUNDLE, envelope.payload, sig)) return { cluster: manifest.name, taken: manifest.created_ms };
  }
  return null;
}
