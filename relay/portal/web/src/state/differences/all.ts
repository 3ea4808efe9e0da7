// What an order changes at a verified site, for the person who signs it.

import { type Action, type ActionName, type Actions, baseAction, baseName } from '../../signed/intent.ts';
import { keyText } from '../../signed/keytext.ts';
import { merge, objectChange } from '../../signed/objects.ts';
import { type VerifiedSite, withDefaults } from '../../signed/site.ts';
import { destinationDifference } from './destinations.ts';
import { type Difference, rowsOf } from './rows.ts';
import { standingDifference } from './special.ts';

/** Standing orders whose fields are long, sealed, or all in their sentence. */
const NOT_SHOWN: readonly ActionName[] = ['alert.acknowledge', 'backup.delete', 'cluster.addon.remove', 'cluster.addon.set', 'cluster.registry.login', 'key.review', 'node.declare.off', 'node.maintain', 'node.maintain.stop'];

function ofMembers(site: VerifiedSite, action: Action): Difference[] {
  const { 'cluster.attach': attach, 'cluster.detach': detach }: Partial<Actions> = baseAction(action);
  const moves = (node: string, from: string, to: string): Difference => ({ field: site.host(node) ?? keyText(node), old: from, new: to });
  if (detach) return detach.nodes.map((node) => moves(node, `${site.node(node)?.role ?? 'member'} in ${detach.cluster}`, 'pool'));
  return attach && 'explicit' in attach.placement ? attach.placement.explicit.nodes.map(({ node, role }) => moves(node, 'pool', `${role} in ${attach.cluster}`)) : [];
}

/** What an action changes in a standing object, in the trust log, or in the membership of nodes. */
export function differenceOf(site: VerifiedSite, action: Action): Difference[] {
  if (!site.hasHistory || NOT_SHOWN.includes(baseName(action))) return [];
  const special = destinationDifference(site.fold.operations, action, (id) => site.host(id) ?? site.covered.relays.get(id) ?? keyText(id)) ?? standingDifference(site, action);
  if (special) return special;
  const change = objectChange(action);
  if (!change) return ofMembers(site, action);
  const old = site.values(change.key);
  return rowsOf(old, withDefaults(change.key, merge(old, change)));
}
