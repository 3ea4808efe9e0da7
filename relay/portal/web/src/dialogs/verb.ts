// The words on the button that signs an order. An order needs no entry here: its name gives a default.

import { type Action, type ActionName, actionName, baseAction } from '../signed/intent.ts';

const count = (n: number, noun: string): string => `${n} ${noun}${n === 1 ? '' : 's'}`;

const VERBS: Partial<Record<ActionName, string>> = {
  'admin.role': 'change the role',
  'agent.upgrade': 'upgrade the agents',
  'alert.channel.set': 'save the channel',
  'alert.channel.test': 'send a test',
  'backup.schedule': 'set the schedule',
  'backup.target.set': 'save the target',
  'bundle.floor': 'set the minimum version',
  'cluster.backup': 'back up the cluster',
  'cluster.ca.pause': 'set the pause',
  'cluster.ca.rotate': 'replace the authorities',
  'cluster.grant': 'grant the role',
  'cluster.group.remove': 'remove the group',
  'cluster.group.set': 'set the group',
  'cluster.label': 'change the labels',
  'cluster.manage': 'manage the nodes',
  'cluster.registry': 'set the registry',
  'cluster.registry.login': 'change the login',
  'cluster.ungrant': 'revoke the role',
  'drain.set': 'set the policy',
  'fleet.label': 'change the labels',
  'heal.set': 'set the policy',
  'key.review': 'close the review',
  'maintenance.set': 'set the policy',
  'node.maintain': 'schedule',
  'node.maintain.stop': 'stop',
  'node.ntp': 'set the time servers',
  'portal.set': 'change the trust',
  'recovery.set': 'set the recovery keys',
  'shell.set': 'set the policy',
  'sso.keys': 'replace the keys',
  'sso.rotate': 'replace the keys',
  'trust.compact': 'compact the trust log',
  'sso.remove': 'remove the provider',
  'sso.revoke': 'end the logins',
  'sso.set': 'trust the provider',
};

const PLAIN_VERBS = 'add adopt assert cancel close configure delete found join leave limit mint open recover register release remove rename replace reset restore resume revoke set stop upgrade'.split(' ');

/** What a button says: verb, count, object. */
export function verb(action: Action): string {
  if ('node.authorize' in action) return `authorize ${count(action['node.authorize'].nodes.length, 'node')}`;
  if (baseAction(action) !== action) return verb(baseAction(action));
  if ('node.label' in action) return 'change the labels';
  if ('cluster.create' in action) return `create cluster ${action['cluster.create'].cluster}`;
  if ('cluster.detach' in action) return `detach ${count(action['cluster.detach'].nodes.length, 'node')}`;
  if ('cluster.attach' in action) {
    const p = action['cluster.attach'].placement;
    const n = 'auto' in p ? p.auto.count : 'named' in p ? p.named.nodes.length : p.explicit.nodes.length;
    return `attach ${count(n, 'node')}`;
  }
  if ('alert.silence' in action) return 'silence';
  if ('alert.unsilence' in action) return 'end the silence';
  if ('alert.acknowledge' in action) return 'acknowledge';
  if ('alert.threshold' in action) return 'set thresholds';
  if ('heal.pause' in action) return action['heal.pause'].paused ? 'pause' : 'resume';
  const name = actionName(action);
  // Most names end with an object and a verb.
  const [last = '', object] = name.replace('addon', 'add-on').split('.').reverse();
  return VERBS[name] ?? (PLAIN_VERBS.includes(last) ? `${last} the ${object}` : 'apply');
}
