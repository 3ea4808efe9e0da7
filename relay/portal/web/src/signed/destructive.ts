// Which orders an approver confirms by typing a name. `qb` decides the same in agent/cli/src/change/review.rs, and both are tested
// with test/confirmations.json.

import { CATALOGUE } from '../state/cluster/catalogue.ts';
import { type Action, type ActionName, type Actions, baseAction, baseName } from './intent.ts';
import type { VerifiedSite } from './site.ts';

const OF_THE_SITE: readonly ActionName[] = ['fleet.leave', 'recovery.set', 'relay.remove', 'site.recover', 'site.restore', 'time.reset'];

/** The cluster in which no control plane node is known to stay. */
function clusterAtRisk({ 'cluster.detach': detach, 'node.revoke': revoke }: Partial<Actions>, site: VerifiedSite): string | undefined {
  const cluster = detach?.cluster ?? (revoke && site.node(revoke.node)?.cluster) ?? undefined;
  const leaving = detach?.nodes ?? [revoke?.node];
  const stays = site.nodes.some((node) => node.cluster === cluster && node.role === 'control-plane' && !leaving.includes(node.id));
  return stays ? undefined : cluster;
}

function keepsFewerBackups(action: Action, site: VerifiedSite): boolean {
  const { 'backup.schedule': next }: Partial<Actions> = baseAction(action);
  const old = new Map([...CATALOGUE.schedule, ...site.values('backup schedule')]);
  const isSet = (field: string): boolean => !('with.fields' in action) || action['with.fields'].fields.includes(field);
  return next !== undefined && (['hourly', 'daily', 'monthly'] as const).some((field) => isSet(field) && next[field] < Number(old.get(field)));
}

function affected(action: Action, site: VerifiedSite): string | undefined {
  const order: Partial<Actions> = baseAction(action);
  const ofCluster = order['cluster.delete'] ?? order['cluster.release'] ?? order['cluster.restore'] ?? order['cluster.ca.rotate'] ?? order['cluster.ca.pause'] ?? order['backup.delete'];
  const named = clusterAtRisk(order, site) ?? ofCluster?.cluster ?? order['cluster.addon.remove']?.addon ?? (order['admin.remove'] ?? order['key.revoke'])?.admin;
  if (named !== undefined) return named;
  if (order['node.revoke']) return site.node(order['node.revoke'].node)?.name ?? site.trust.name;
  const endangersSite = OF_THE_SITE.includes(baseName(action)) || order['portal.set']?.trusted || order['node.maintain']?.task === 'power-off' || keepsFewerBackups(action, site);
  return endangersSite ? site.trust.name : undefined;
}

/** What the approver types, such as `lyon/shop` or `lyon`; undefined if the order can be undone. */
export function nameToType(action: Action, site: VerifiedSite): string | undefined {
  const name = affected(action, site);
  return name === undefined || name === site.trust.name ? name : `${site.trust.name}/${name}`;
}
