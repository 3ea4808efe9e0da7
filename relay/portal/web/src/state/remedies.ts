// The form that does what a `qb` command does, so that a remedy can be a button.

import type { ActionName } from '../signed/actions.ts';
import type { Presets } from './forminput.ts';

/** The words after `qb`, the order, and the fields that its arguments preset. `nodes` takes all the rest. */
export const COMMANDS: Record<string, [ActionName, ...string[]]> = {
  'admin add': ['admin.add'],
  'admin remove': ['admin.remove', 'admin'],
  'admin revert': ['key.review'],
  'admin review': ['key.review'],
  'admin revoke-key': ['key.revoke', 'admin'],
  'admin role': ['admin.role', 'admin'],
  'agent stop': ['agent.upgrade.stop'],
  'agent upgrade': ['agent.upgrade'],
  'alert channel add': ['alert.channel.set'],
  'alert channel test': ['alert.channel.test', 'name'],
  'backup target add': ['backup.target.set'],
  'bundle floor': ['bundle.floor', 'driver'],
  'bundle trust': ['publisher.add'],
  'cluster addon remove': ['cluster.addon.remove', 'cluster', 'addon'],
  'cluster addon set': ['cluster.addon.set', 'cluster', 'addon'],
  'cluster attach': ['cluster.attach', 'cluster', 'nodes'],
  'cluster backup': ['cluster.backup', 'cluster'],
  'cluster create': ['cluster.create'],
  'cluster delete': ['cluster.delete', 'cluster'],
  'cluster detach': ['cluster.detach', 'cluster', 'nodes'],
  'cluster manage': ['cluster.manage', 'cluster'],
  'cluster release': ['cluster.release', 'cluster'],
  'cluster replace-etcd': ['cluster.etcd.replace', 'cluster', 'node'],
  'cluster restore': ['cluster.restore', 'cluster'],
  'cluster set': ['cluster.configure', 'cluster'],
  'cluster upgrade': ['cluster.upgrade', 'cluster'],
  'fleet join': ['fleet.join'],
  'heal set': ['heal.set'],
  'intent release': ['intent.release'],
  'intent withdraw': ['intent.cancel'],
  'node authorize': ['node.authorize', 'node'],
  'node cordon': ['node.maintain', 'nodes'],
  'node drain': ['node.maintain', 'nodes'],
  'node drain-policy': ['drain.set'],
  'node halt': ['node.maintain.stop', 'name'],
  'node reboot': ['node.maintain', 'nodes'],
  'node rename': ['node.rename', 'node'],
  'node revoke': ['node.revoke', 'node'],
  'node set-ntp': ['node.ntp', 'node'],
  'node uncordon': ['node.maintain', 'nodes'],
  'node update': ['node.maintain', 'nodes'],
  'policy set': ['policy.set'],
  'recovery set': ['recovery.set'],
  'relay add': ['relay.add'],
  'relay register': ['relay.register'],
  'site recover': ['site.recover'],
  'site restore': ['site.restore'],
  'site resume': ['site.resume'],
  'site time assert': ['time.assert'],
  'site time reset': ['time.reset'],
  'token mint': ['token.mint'],
};

/**
 * The form for the command that a text ends in; null if it gives no order at this site. A door writes remedies, so only names
 * are taken over, never keys or options.
 */
export function formOfCommand(text: string): { order: ActionName; fields: Presets } | null {
  const line = `${/(?:^|: |run )qb ((?:(?!qb )[^;&|`])*)$/.exec(text)?.[1]} `;
  const found = Object.entries(COMMANDS).find(([words]) => line.startsWith(`${words} `));
  if (!found || / --(sites?|all-sites|fleet|help|waiting|stop)\b/.test(line)) return null;
  const [words, [order, ...names]] = found;
  const args = /^( [a-z0-9][a-z0-9.-]*(?= ))*/.exec(line.slice(words.length))?.[0].split(' ').slice(1) ?? [];
  const fields = Object.fromEntries(names.slice(0, args.length).map((name, at) => [name, args.slice(at, name === 'nodes' ? undefined : at + 1).join('\n')]));
  return { order, fields: order === 'node.maintain' ? { ...fields, task: words.slice('node '.length) } : fields };
}
