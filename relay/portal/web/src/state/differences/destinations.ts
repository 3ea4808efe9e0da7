// What an order changes in a channel for alerts or a backup target.

import { type Action, type Actions, baseAction } from '../../signed/intent.ts';
import { members } from '../../signed/objects.ts';
import { type Destination, hasSecret, holdersOf, named, type Operations } from '../../signed/operations.ts';
import { type Difference, rowsOf } from './rows.ts';

type Host = (id: string) => string;

function fieldsOf(order: Destination | undefined, host: Host): Map<string, string> {
  if (!order) return new Map();
  const lists = 'senders' in order ? { to: order.to.join(', '), clusters: order.clusters.join(', ') } : {};
  const holders = { ['senders' in order ? 'senders' : 'writers']: holdersOf(order).map(({ node }) => host(node)).sort().join(', ') };
  const all = members({ ...order, ...lists, ...holders, name: null, trust: order.trust.join(' '), secret: hasSecret(order) ? 'encrypted' : null });
  return new Map([...all].filter(([, value]) => value !== '0'));
}

/** What an action changes in a channel or target; null for other actions. Of a secret it can only tell whether it was sealed anew. */
export function destinationDifference(all: Operations, action: Action, host: Host): Difference[] | null {
  const order: Partial<Actions> = baseAction(action);
  const channel = order['alert.channel.set'] ?? order['alert.channel.remove'];
  const target = order['backup.target.set'] ?? order['backup.target.remove'];
  if (!channel && !target) return null;
  const before = (named(all.channels, channel?.name) ?? named(all.targets, target?.name))?.order;
  const after = order['alert.channel.set'] ?? order['backup.target.set'];
  const [old, next] = [fieldsOf(before, host), fieldsOf(after, host)];
  const known = new Set((before ? holdersOf(before) : []).map(({ sealed }) => sealed.join('')));
  if (after && hasSecret(after) && holdersOf(after).some(({ sealed }) => !known.has(sealed.join(''))))
    next.set('secret', 'new; it is encrypted, so it cannot be checked');
  return rowsOf(old, next);
}
