// Has a node download a release of Kubernetes. It follows agent/cli/src/cmd/bundle/on_site.rs.
//
// The bundle is signed by a key that the owner's passkey makes a publisher of the site. That key is never stored, so a page that
// turns dishonest later, such as after a lock, cannot sign software with it.

import { ApiError, post } from '../../api/client.ts';
import type { DownloadableView, DownloadView, NodeView } from '../../api/schema.ts';
import { base64url, type Bytes, text, utf8 } from '../../signed/bytes.ts';
import { BUNDLE, DOWNLOAD, pae } from '../../signed/dsse.ts';
import { writeEnvelope } from '../../signed/envelope.ts';
import { generateKeyPair } from '../../signed/keypair.ts';
import type { VerifiedSite } from '../../signed/site.ts';
import { visibleIn } from '../../signed/strict.ts';
import { loadNamedBundles, type NamedBundle } from '../cluster/load.ts';
import type { SiteData } from '../data.ts';
import { size } from '../format.ts';
import { failure, order, pause, verifiedWhen } from './orders.ts';

/** In milliseconds: the life of a request, the pause between two, and how long the site may be out of reach. */
const [LIFE_MS, POLL_MS, AWAY_MS] = [15 * 60_000, 1_000, 90_000];
/** The most publishers of a site. */
const PUBLISHERS = 32;
const ARCHITECTURES: Record<string, string> = { x86_64: 'amd64', aarch64: 'arm64' };

interface Publisher {
  pair: CryptoKeyPair;
  public: string;
}

export interface Wanted {
  release: DownloadableView;
  /** `amd64` or `arm64`. */
  arch: string;
}

/** The architectures of these machines, the most frequent first. */
export function architecturesOf(nodes: readonly Pick<NodeView, 'facts'>[]): string[] {
  const all = nodes.flatMap(({ facts }) => ARCHITECTURES[facts?.arch ?? ''] ?? []);
  const count = (arch: string): number => all.filter((one) => one === arch).length;
  return [...new Set(all)].sort((a, b) => count(b) - count(a));
}

/** Why a manifest that a node made must not be signed; null if it is that of the wanted release. Throws if it is not JSON. */
export function manifestFault(json: string, { release, arch }: Wanted): string | null {
  const manifest = JSON.parse(json) as { driver: string; version: string; arch: string; artifacts: { kind: string | { file?: { path: string } } }[] };
  if (manifest.driver !== 'kubeadm' || manifest.version !== release.version || (ARCHITECTURES[manifest.arch] ?? manifest.arch) !== arch)
    return 'The node built something other than the release that you chose. Do not use that node.';
  const isUnverified = manifest.artifacts.some(({ kind }) => typeof kind === 'object' && kind.file?.path === 'unverified-images');
  return isUnverified ? 'The node downloaded images that it could not verify; its log names them. Choose another version.' : null;
}

const publisherName = (version: string): string => `download-${version.toLowerCase().replace(/[^a-z0-9]/g, '-')}`;

/** The key of the oldest publisher of an earlier download, unless a cluster runs its version or ran it last. Undefined if there is none. */
export function sparePublisher(publishers: ReadonlyMap<string, string>, clusters: readonly { versions: string[] }[]): string | undefined {
  const inUse = clusters.flatMap(({ versions }) => versions.slice(-2).map(publisherName));
  return [...publishers].find(([, name]) => /^download-\d/.test(name) && !inUse.includes(name))?.[0];
}

/** The keys of downloads that have not ended, by the name of their publisher. A further attempt then needs no further publisher. */
const unfinished = new Map<string, Publisher>();

/** A key that the site accepts as a publisher. It prompts for that, and before it to make room if the site has none. */
async function acceptedPublisher(d: SiteData, name: string): Promise<{ key: Publisher; site: string }> {
  const pair = await generateKeyPair('Ed25519');
  const key = unfinished.get(name) ?? { pair, public: base64url(new Uint8Array(await crypto.subtle.exportKey('raw', pair.publicKey))) };
  unfinished.set(name, key);
  let site = await verifiedWhen(d);
  if (site.trust.publishers.has(key.public)) return { key, site: site.trust.site };
  const spare = site.hasHistory && site.trust.publishers.size >= PUBLISHERS ? sparePublisher(site.trust.publishers, site.fold.software) : undefined;
  if (spare) {
    await order(d, site, { action: { 'publisher.remove': { key: spare } } });
    site = await verifiedWhen(d, ({ trust }) => !trust.publishers.has(spare));
  }
  await order(d, site, { action: { 'publisher.add': { publisher: name, key: key.public } } });
  await verifiedWhen(d, ({ trust }) => trust.publishers.has(key.public));
  return { key, site: site.trust.site };
}

async function signed({ pair, public: key }: Publisher, type: string, payload: Bytes): Promise<string> {
  const sig = new Uint8Array(await crypto.subtle.sign('Ed25519', pair.privateKey, pae(type, payload)));
  return text(writeEnvelope({ type, payload, signatures: [{ keyid: `ed25519:${key}`, sig }] }));
}

/** Starts or continues the download, and says how far it is. Waits while the site is out of reach for a moment. */
async function ask(d: SiteData, site: string, key: Publisher, { release, arch }: Wanted, manifest?: string): Promise<DownloadView> {
  for (const end = Date.now() + AWAY_MS; ; await pause(POLL_MS)) {
    const now = Date.now();
    const body = { v: 1, site, version: release.version, arch, entry: release.entry, publisher: key.public, issued_ms: now, expires_ms: now + LIFE_MS };
    try {
      return await post<DownloadView>(`${d.base}/downloads`, { request: await signed(key, DOWNLOAD, utf8(JSON.stringify(body))), manifest });
    } catch (e) {
      if (!(e instanceof ApiError && [0, 503].includes(e.problem.status)) || Date.now() > end) throw e;
    }
  }
}

/** The site's bundle of a version for an architecture, if a trusted publisher has signed one. */
export async function storedBundle(d: SiteData, site: VerifiedSite, version: string, arch: string): Promise<NamedBundle | undefined> {
  const fits = (bundle: NamedBundle): boolean => bundle.arch === 'any' || bundle.arch.split(/\W+/).some((one) => (ARCHITECTURES[one] ?? one) === arch);
  return (await loadNamedBundles(d, site)).find((bundle) => bundle.name === 'kubeadm' && bundle.version === version && fits(bundle));
}

/** What a node is doing. It learns the total only from the first answers of the servers. */
export function downloadText({ state, done, total }: Pick<DownloadView, 'state' | 'done' | 'total'>): string {
  if (state === 'downloading' && total === 0) return 'Starting the download';
  return state === 'downloading' && done < total ? `Downloading: ${size(done)} of ${size(total)}` : 'Checking and storing Kubernetes';
}

/** Gets a release onto the site. The passkey prompts. After an interruption, the same call continues. */
export async function download(d: SiteData, wanted: Wanted, report: (view: DownloadView) => void): Promise<void> {
  const name = publisherName(wanted.release.version);
  const { key, site } = await acceptedPublisher(d, name);
  for (let manifest: string | undefined; ; ) {
    const view = await ask(d, site, key, wanted, manifest);
    report(view);
    if (view.state === 'stored') return void unfinished.delete(name);
    if (view.state === 'failed') {
      const { node, error, remedy } = visibleIn(view);
      throw failure(`${node} could not download Kubernetes: ${error}`, remedy);
    }
    const isDue = view.state === 'built' && manifest === undefined;
    const fault = isDue ? manifestFault(view.manifest ?? '', wanted) : null;
    if (fault) throw failure(fault);
    manifest = isDue ? await signed(key, BUNDLE, utf8(view.manifest ?? '')) : undefined;
    if (!isDue) await pause(POLL_MS);
  }
}
