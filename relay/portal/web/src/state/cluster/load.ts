// Fetches and verifies what the forms of a cluster need besides the verified site.

import { ApiError, get } from '../../api/client.ts';
import type { ClusterView, ManifestView } from '../../api/schema.ts';
import { listSigner, readHead, signedCopy } from '../../signed/backups.ts';
import type { VerifiedBundle, VerifiedSite } from '../../signed/site.ts';
import type { Software } from '../../signed/software.ts';
import { visibleIn } from '../../signed/strict.ts';
import type { SiteData } from '../data.ts';
import { backupId } from '../format.ts';

export interface LoadedCluster {
  signed: Software;
  /** The door's view, whose version is one that admins ordered. It may refuse an order, or narrow a verified choice. */
  view: ClusterView;
}

export interface NamedBundle extends VerifiedBundle {
  /** The driver, or `addon-NAME`. */
  name: string;
  arch: string;
  bytes: number;
}

/** A backup whose time and digest its node has signed. */
export interface Snapshot {
  id: string;
  node: string;
  host: string;
  taken: number;
  digest: string;
  /** Not signed. */
  version: string | null;
}

export interface Copy {
  id: string;
  cluster: string;
  taken: number;
}

const refusal = (detail: string): ApiError => new ApiError({ type: 'unverified', status: 0, title: 'This page cannot sign here', detail, remedy: null });

/** Throws an `ApiError` if the signed history lacks the cluster, or the door contradicts it. */
export async function loadCluster(d: SiteData, site: VerifiedSite, { cluster }: { cluster: string }): Promise<LoadedCluster> {
  const signed = site.fold.software.find((each) => each.cluster === cluster);
  if (!signed) throw refusal(`The cluster ${cluster} is being deleted, or is missing from the site's signed history. Reload the page.`);
  const view = visibleIn(await get<ClusterView>(`${d.base}/clusters/${cluster}`));
  if (!signed.versions.includes(view.version)) throw refusal(`This door shows a version of ${cluster} that nobody ordered. Use another door.`);
  return { signed, view };
}

async function loadHeads(d: SiteData): Promise<string[]> {
  try {
    return (await get<ManifestView[]>(`${d.base}/manifests`)).map(({ head }) => head);
  } catch (e) {
    if (!(e instanceof ApiError) || e.problem.status !== 404) throw e;
    throw refusal('This door serves no signed manifests of bundles and backups. Upgrade the agents and the relay to 0.3.0.');
  }
}

/** The bundles that the site's publishers signed, largest first: those have both architectures. A door can hide one. */
export async function loadNamedBundles(d: SiteData, site: VerifiedSite): Promise<NamedBundle[]> {
  const describe = async (head: string): Promise<NamedBundle[]> => {
    const bundle = await site.bundle(head);
    if (!bundle) return [];
    const { name, arch, artifacts } = readHead(head).manifest;
    return [{ ...bundle, name, arch, bytes: artifacts.reduce((sum, { size }) => sum + size, 0) }];
  };
  const all = (await Promise.all([...new Set(await loadHeads(d))].map(describe))).flat();
  return all.sort((a, b) => b.bytes - a.bytes || (a.digest < b.digest ? 1 : -1));
}

/** The copies that a present or former node signed, newest first. */
export async function loadCopies(d: SiteData, site: VerifiedSite): Promise<Copy[]> {
  const nodes = new Set([...Object.keys(site.fold.nodes), ...site.fold.formerNodes]);
  const byId = new Map<string, Copy>();
  for (const copy of (await loadHeads(d)).map((head) => signedCopy(head, nodes))) {
    const id = copy && (await backupId(copy.cluster, copy.taken));
    if (copy && id) byId.set(id, { ...copy, id });
  }
  return [...byId.values()].sort((a, b) => b.taken - a.taken);
}

/** The backups on a cluster's nodes, newest first. Throws an `ApiError` unless each node has signed its list. */
export async function verifySnapshots(site: VerifiedSite, { signed, view }: LoadedCluster): Promise<Snapshot[]> {
  const all: Snapshot[] = [];
  for (const { node, upkeep } of view.members) {
    const host = site.host(node);
    if (host === null || !upkeep?.backups.length) continue;
    if (!upkeep.backups_signature) throw refusal(`The list of backups of ${host} is not signed. Upgrade the agents and the relay to 0.3.0, or restore with qb.`);
    const signer = listSigner(site.trust.site, signed.cluster, upkeep.backups, upkeep.backups_signature);
    if (signer !== node) throw refusal(`This door lists other backups of ${host} than that node has signed. Use another door.`);
    for (const { taken, digest, version } of upkeep.backups) all.push({ id: await backupId(signed.cluster, taken), node, host, taken, digest, version });
  }
  return all.sort((a, b) => b.taken - a.taken);
}
