// Restoring a cluster's etcd from a backup on one of its control plane nodes.

import { byKey, sorted } from '../../signed/schema.ts';
import type { VerifiedSite } from '../../signed/site.ts';
import { sitePath } from '../../state/app.ts';
import { backupKey, restoreFault } from '../../state/cluster/backups.ts';
import { type LoadedCluster, loadCluster, type Snapshot, verifySnapshots } from '../../state/cluster/load.ts';
import { age, clock, shortId } from '../../state/format.ts';
import { Confirmation, SelectField, unconfirmed } from '../controls.tsx';
import { defineForm } from '../form.ts';
import { commandLine, Notice } from './parts.tsx';

/** Where the signed history does not prove the members, the door names them. The site refuses any list but the right one. */
function controlPlane(site: VerifiedSite, { signed: { cluster }, view }: LoadedCluster): string[] {
  if (site.cluster(cluster)?.isExact) return site.nodes.filter((n) => n.cluster === cluster && n.role === 'control-plane').map(({ id }) => id);
  return view.members.filter((m) => m.role === 'control-plane' && m.done !== 'none' && site.node(m.node)).map(({ node }) => node);
}

export const restore = defineForm<'restore', LoadedCluster & { siteName: string; snapshots: Snapshot[] }>(
  {
    covers: { 'cluster.restore': { needs: 'cluster', open: ({ cluster = '' }) => ({ kind: 'restore', cluster }) } },
    load: async (d, site, input) => {
      const cluster = await loadCluster(d, site, input);
      return { ...cluster, siteName: d.name, snapshots: await verifySnapshots(site, cluster) };
    },
  },
  ({ cluster, backup = '', confirmation }, { site, loaded, opened, edit }) => {
    const planes = controlPlane(site, loaded);
    const snapshots = loaded.snapshots.filter(({ node }) => planes.includes(node));
    const chosen = snapshots.find(({ taken, host }) => backupKey(taken, host) === backup);
    const others = sorted(planes.filter((node) => node !== chosen?.node), byKey());
    const none = snapshots.length > 0 ? 'Choose a backup.' : `No reachable control plane node of ${cluster} has a backup.`;
    const fault = chosen ? restoreFault(chosen.version, loaded.view.version) : none;
    const action = chosen && !fault && { 'cluster.restore': { cluster, node: chosen.node, backup: chosen.digest, others } };
    // Sites of one company often have clusters of the same name.
    const fullName = `${loaded.siteName}/${cluster}`;
    // Only control planes of 1, 3 or 5 nodes are formed again.
    const fate = others.length % 2 === 0 ? 'join again' : 'return to the pool';
    return {
      title: `Restore ${cluster} at site ${loaded.siteName}`,
      icon: 'octagon-x',
      danger: true,
      change: action ? { action, expect: [`cluster/${cluster}`] } : null,
      blocked: fault ?? unconfirmed(fullName, confirmation),
      command: commandLine('qb', 'cluster', 'restore', cluster, chosen?.id ?? 'BACKUP', chosen && `--on=${site.node(chosen.node)?.name}`),
      follow: [sitePath('clusters', cluster, 'progress'), 'Follow the restore'],
      warn: chosen && (
        <Notice tone="bad">
          <b>
            {cluster} at site {loaded.siteName} loses every change to its Kubernetes objects and Secrets since {clock(chosen.taken, opened)},{' '}
            {age(Math.max(0, opened - chosen.taken))} ago.
          </b>
          <p>The API is unavailable meanwhile. Workers keep running, and the contents of volumes are not restored.</p>
          {others.length > 0 ? <p>{others.map((node) => site.host(node)).sort().join(', ')} will be reset and {fate}.</p> : null}
        </Notice>
      ),
      left: (
        <>
          <SelectField
            label="Backup"
            value={backup}
            set={(key) => edit({ backup: key, confirmation: '' })}
            options={snapshots.map(({ id, taken, host }) => ({ value: backupKey(taken, host), label: clock(taken, opened), note: `${id} on ${host}` }))}
            help={chosen && `It contains snapshot ${shortId(chosen.digest)}. This browser has verified the signature of ${chosen.host}.`}
          />
          <Confirmation name={fullName} value={confirmation} set={(text) => edit({ confirmation: text })} />
        </>
      ),
    };
  },
);
