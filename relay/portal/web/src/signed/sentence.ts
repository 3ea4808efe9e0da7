// What an action does, in one sentence made from the signed bytes. The words are those of
// consensus/model/src/orders/action; the tests compare both by consensus/model/tests/golden/sentences.json.

import type { Action, Actions, ActionName, DrainChoices, FleetLimits, Label, PlacedNode, Policy, Taint } from './intent.ts';
import { templates } from './actions.ts';
import { hex, unbase64url } from './bytes.ts';
import { actionName, baseAction } from './intent.ts';
import { keyText } from './keytext.ts';
import { fieldsSentence } from './objects.ts';
import { registrySentence } from './registries.ts';
import { settingsText } from './settings.ts';

/** Host names of nodes; null for a node that is not known. */
export interface Names {
  host(node: string): string | null;
}

const SHOWN = 3;

/** At most three names, then how many more. */
export function list(names: readonly string[]): string {
  const more = names.length - SHOWN;
  return names.slice(0, SHOWN).join(', ') + (more > 0 ? ` and ${more} more` : '');
}

const sorted = (names: readonly string[]): string => list([...names].sort());
const short = (digest: string): string => hex(unbase64url(digest, 32)).slice(0, 8);
const count = (n: number, noun: string): string => `${n} ${noun}${n === 1 ? '' : 's'}`;
const ignoring = (codes?: readonly string[]): string => (codes ? `, ignoring preflight's ${codes.join(', ')}` : '');
const holding = (reason: 'retired' | 'compromised', keys: string): string =>
  reason === 'compromised' ? ` as compromised; unfinished orders signed with ${keys} are held` : '';
export const pairs = (labels: readonly Label[]): string => labels.map(({ key, value }) => `${key}=${value}`).join(', ');
const limiting = ({ role, refused }: FleetLimits): string => `its people have at most the role ${role}${refused.length > 0 ? ` and may not sign ${refused.join(', ')}` : ''}`;
export const utc = (ms: number): string => `${new Date(Math.min(ms, 8.64e15)).toISOString().slice(0, -8).replace('T', ' ')} UTC`;

/** The alerts that a silence covers. */
export const alerts = (a: { rule: string | null; subject: string | null }): string => `${a.rule ?? 'all alerts'}${a.subject === null ? '' : ` on ${a.subject}`}`;

/** Where a grant counts. */
const scope = (a: { cluster: string; namespace: string | null }): string => (a.namespace === null ? `all of ${a.cluster}` : `namespace ${a.namespace} of ${a.cluster}`);

function withRoles(names: string, nodes: readonly PlacedNode[]): string {
  const control = nodes.filter((n) => n.role === 'control-plane').length;
  if (control === 0) return `${names} as worker${nodes.length === 1 ? '' : 's'}`;
  return control === nodes.length ? `${names} as control plane` : `${names} (${control} as control plane)`;
}

function ofPolicy(p: Policy): string {
  const also = p.cosigned.length > 0 ? ` (also for ${list(p.cosigned)})` : '';
  const minutes = Math.floor(p.anchor_max_age_ms / 60_000);
  const age = minutes % 60 === 0 ? `${minutes / 60} h` : `${minutes} min`;
  const voters = p.voters === 'all' ? 'every node that an owner let in may vote' : `only ${count(p.voters.nodes.nodes.length, 'named node')} may vote`;
  return `set the policy: owner actions need ${count(p.owners_needed, 'signature')}${also}, intents may name a chain head up to ${age} old, ${voters}, browser keys may sign ${count(p.browser_actions.length, 'action')}`;
}

function drains(c: DrainChoices): string {
  const fate = (deletes: boolean | null, what: string): string | false => deletes !== null && `${deletes ? 'delete' : 'keep'} ${what}`;
  const then = { undo: 'are undone at the timeout', delete: 'delete pods in spite of their budgets at the timeout' };
  const all = [fate(c.delete_emptydir_data, 'emptyDir data'), fate(c.force, 'pods without a controller'), c.timeout_s && `time out after ${c.timeout_s} s without progress`, c.on_timeout && then[c.on_timeout]];
  return `drains ${all.filter(Boolean).join(', ')}`;
}

/** Labels and taints, all of them: whoever signs has to see what differs. */
function marks(labels: readonly Label[], taints: readonly Taint[]): string {
  const pair = (m: { key: string; value: string }): string => (m.value === '' ? m.key : `${m.key}=${m.value}`);
  const all: [string, string[]][] = [['label', labels.map(pair)], ['taint', taints.map((t) => `${pair(t)}:${t.effect}`)]];
  return all.filter(([, l]) => l.length > 0).map(([noun, l]) => `${noun}${l.length === 1 ? '' : 's'} ${l.join(', ')}`).join(' and ');
}

/** Which machines a join token admits. */
function admitted(host: string | null, addresses: readonly string[], labels: readonly Label[]): string {
  const at = addresses.length > 0 ? ` at ${list(addresses)}` : '';
  const labelled = labels.length > 0 ? ` with ${marks(labels, [])}` : '';
  return `${host === null ? '' : ` named ${host}`}${at}${labelled}`;
}

/** The sentence of an action, without a capital and a full stop. */
export function sentence(action: Action, names: Names): string {
  const host = (node: string): string => names.host(node) ?? keyText(node);
  const hosts = (nodes: readonly string[]): string => sorted(nodes.map(host));
  const hostsOf = (nodes: readonly { host: string }[]): string => sorted(nodes.map((n) => n.host));
  const sentences: { [N in ActionName]: (a: Actions[N]) => string } = {
    ...templates({ NodeId: host, PublicKey: keyText, Digest: (digest) => digest.slice(0, 8), Millis: utc }),
    'site.found': (a) => `start the site on ${hostsOf(a.nodes)}`,
    'node.authorize': (a) => `authorize ${hostsOf(a.nodes)}`,
    'node.revoke': (a) => `revoke ${host(a.node)} permanently${a.then === 'wipe' ? " and delete its agent's keys and state" : ''}`,
    'node.label': (a) =>
      a.labels.length === 0 ? `remove all labels of ${host(a.node)}` : `set ${marks(a.labels, [])} on ${host(a.node)}, replacing its other labels`,
    // Once the node is renamed, its new name is the only one that is known.
    'node.rename': (a) => `rename ${host(a.node) === a.name ? keyText(a.node) : host(a.node)} to ${a.name}`,
    'alert.silence': (a) => `silence ${alerts(a)} until ${utc(a.until_ms)}: ${a.reason}`,
    'alert.unsilence': (a) => `end the silence of ${alerts(a)}`,
    'alert.threshold': ({ rule, thresholds: t }) => (t ? `make ${rule} a warning from ${t.warning}, ${t.critical === null ? 'never critical' : `critical from ${t.critical}`}` : `reset the thresholds of ${rule}`),
    'backup.target.set': (a) => `copy backups to ${a.name} at ${a.url}${a.lock_days > 0 ? `, locked for ${count(a.lock_days, 'day')}` : ''}, from ${list(a.writers.map((w) => host(w.node)).sort())}`,
    'alert.channel.set': (a) => `send alerts to ${a.name} (${a.to.join(', ') || a.kind}) at ${a.url}, from ${list(a.senders.map((s) => host(s.node)).sort())}`,
    'cluster.grant': (a) => `grant ${a.admin} the role ${a.role} in ${scope(a)}${a.until_ms === null ? '' : ` until ${utc(a.until_ms)}`}`,
    'cluster.ungrant': (a) => `revoke the role granted to ${a.admin} in ${scope(a)}`,
    'cluster.registry': registrySentence,
    'cluster.registry.login': (a) => `${a.secret ? 'set' : 'remove'} the login of ${a.cluster} for ${a.host}`,
    'cluster.configure': (a) => (a.options.length ? `set the options of ${a.cluster} to ${a.options.map((o) => `${o.key}=${o.value}`).join(', ')}` : `reset all options of ${a.cluster}`),
    'cluster.group.set': (a) => {
      const gets = [marks(a.labels, a.taints), a.settings.map((one) => `${one.key}=${one.value}`).join(', ')].filter(Boolean).join(' and ') || 'nothing';
      return `give ${a.selector === '' ? 'all machines' : `machines with ${a.selector}`} ${gets} at priority ${a.priority}, as group ${a.name} of cluster ${a.cluster}`;
    },
    'node.maintain': (a) => {
      if (a.task === 'power-off') return `switch off ${hosts(a.nodes)}; only somebody on site can switch them on again`;
      const updates = a.task === 'update' ? 'update the packages of' : a.task === 'security-update' ? 'install security updates on' : '';
      const what = updates ? `${updates} ${hosts(a.nodes)} and reboot if needed` : `${a.task} ${hosts(a.nodes)}`;
      const takesTurns = !a.task.endsWith('cordon') && a.nodes.length > 1;
      return [what, takesTurns && `${a.batch} at a time`, a.window && `in the window ${a.window}`, a.every_days > 0 && `every ${count(a.every_days, 'day')}`].filter(Boolean).join(', ');
    },
    'maintenance.set': (a) =>
      `${a.window ? `set the maintenance window to ${a.window}` : 'clear the maintenance window'}; ${a.consent ? 'on-site consent is required' : 'no on-site consent is required'}; ${a.drain_upgrades ? 'upgrades drain nodes' : 'upgrades do not drain nodes'}`,
    'heal.set': (a) => {
      const replace = a.replace_after_s === null ? '' : `; ${a.replace_after_s} s later, erase unhealthy workers and replace them from the pool`;
      return a.budget === 0 ? 'turn healing off' : `cordon nodes that are unhealthy for ${a.cordon_after_s} s, ${a.budget} at a time${replace}`;
    },
    'drain.set': (a) => (Object.values(a).every((choice) => choice === null) ? 'reset the policy for drains' : `replace the policy for drains: ${drains(a)}`),
    'proposal.open': (a) => `propose to ${sentence(a.order, names)}`,
    'with.fields': (a) => fieldsSentence(a, host),
    'with.drain': (a) => `${sentence(a.order, names)}; ${drains(a.choices)}`,
    'with.deletion': (a) => `${sentence(a.order, names)}; delete ${a.objects.join(', ')} with all contents`,
    'cluster.create': (a) => `create cluster ${a.cluster} (${a.driver} ${a.version})${a.settings ? `, ${settingsText(a.settings)}` : ''}`,
    'cluster.adopt': (a) => `adopt ${hosts(a.nodes.map((n) => n.node))} as cluster ${a.cluster} (kubeadm ${a.version}), to watch it and back it up`,
    'cluster.manage': (a) => `manage upgrades and maintenance of ${a.nodes ? hosts(a.nodes) : 'all nodes'} in the adopted cluster ${a.cluster}`,
    'cluster.attach': (a) => {
      const p = a.placement;
      const to = `to ${a.cluster}${ignoring(a.ignore)}`;
      if ('auto' in p) return `attach ${count(p.auto.count, 'node')} that the site chooses ${to}`;
      if ('named' in p) return `attach ${hosts(p.named.nodes)} ${to}`;
      return `attach ${withRoles(hosts(p.explicit.nodes.map((n) => n.node)), p.explicit.nodes)} ${to}`;
    },
    'cluster.detach': (a) => `detach ${hosts(a.nodes)} from ${a.cluster}`,
    'admin.add': (a) => `add admin ${a.admin} (${a.name}) as ${a.role} with key${a.keys.length === 1 ? '' : 's'} ${list(a.keys.map((k) => keyText(k.key)))}`,
    'admin.remove': (a) => `remove admin ${a.admin} and all their keys${holding(a.reason, 'them')}`,
    'key.add': (a) => `add key ${keyText(a.key.key)} to admin ${a.admin}`,
    'key.revoke': (a) => `revoke key ${keyText(a.key)} of admin ${a.admin}${holding(a.reason, 'it')}`,
    'fleet.join': (a) => `join fleet ${a.name} (${short(a.fleet)}) with ${pairs(a.labels) || 'no labels'}; ${limiting(a.limits)}`,
    'fleet.label': (a) => `set ${pairs(a.set) || 'no labels'} on the site${a.remove.length > 0 ? `, and remove ${a.remove.join(', ')}` : ''}`,
    'fleet.limit': (a) => `set the limits of the fleet: ${limiting(a.limits)}`,
    'policy.set': (a) => ofPolicy(a.policy),
    'recovery.set': (a) => (a.recovery ? `set the recovery keys to ${list(a.recovery.keys.map(keyText))}, of which ${a.recovery.threshold} must sign` : 'remove the recovery keys'),
    'sso.set': ({ provider: { issuer, groups } }) =>
      `trust the identity provider ${issuer} for ${groups.length === 0 ? 'no group' : `group${groups.length === 1 ? '' : 's'} ${groups.map((g) => `${g.name} (${g.role ?? 'grants only'})`).join(', ')}`}`,
    'agent.upgrade': (a) => `upgrade the agents of all nodes to ${a.version} (bundle ${short(a.bundle)}): ${hosts(a.first)} first, then ${a.batch} at a time`,
    'token.mint': (a) => `mint join token ${keyText(a.token)} for ${count(a.uses, 'machine')}${admitted(a.host, a.addresses, a.labels)}, on probation, until ${utc(a.expires_ms)}`,
    'cluster.upgrade': (a) => `upgrade cluster ${a.cluster} to ${a.version} (bundle ${short(a.bundle)}): control plane nodes one by one, then ${count(a.batch, 'worker')} at a time${ignoring(a.ignore)}`,
    'cluster.restore': (a) =>
      `restore cluster ${a.cluster} from snapshot ${short(a.backup)} on ${host(a.node)}; later changes are lost${a.others.length > 0 ? `, and ${hosts(a.others)} are reset and join again` : ''}`,
    'cluster.label': (a) =>
      a.labels.length === 0 && a.taints.length === 0
        ? `remove the labels and taints that qb set on ${a.host} in cluster ${a.cluster}`
        : `set ${marks(a.labels, a.taints)} on ${a.host} in cluster ${a.cluster}, replacing those that qb set before`,
    'cluster.addon.set': (a) => `set add-on ${a.addon} of cluster ${a.cluster}`,
    'site.recover': (a) => {
      const last = a.survivors.find((s) => s.node === a.node)?.index ?? 0;
      const without = a.fenced.length > 0 ? ` without ${hosts(a.fenced)}; what only they have in their logs is lost` : '';
      return `continue the site from the log of ${host(a.node)} up to entry ${last}${without}${a.force ? '; some of them may still be running' : ''}`;
    },
    'site.restore': (a) => `restore the site from backup ${short(a.backup)} on ${a.host}; later changes are lost${a.force ? ', also where members still have a state' : ''}`,
  };
  const name = actionName(action);
  return (sentences[name] as (a: unknown) => string)((action as { [n: string]: unknown })[name]);
}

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
  'sso.remove': 'remove the provider',
  'sso.revoke': 'end the logins',
  'sso.set': 'trust the provider',
};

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
  const [last, object] = name.replace('addon', 'add-on').split('.').reverse();
  return VERBS[name] ?? `${last} the ${object}`;
}
