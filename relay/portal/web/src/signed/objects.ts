// Standing objects and changes of their fields, as in consensus/model/src/orders/fields.

import type { Action, ActionName, Actions, Label, Taint } from './actions.ts';

/** The fields that have a value, as text. A map, since a label may have any name. */
export type Values = ReadonlyMap<string, string>;
type Host = (node: string) => string;

export const HEALING_POLICY = 'policy for healing';
export const MAINTENANCE_POLICY = 'policy for maintenance';
export const DEFAULT_MAINTENANCE: Actions['maintenance.set'] = { window: '', consent: false, drain_upgrades: true };
export const labelsKey = (node: string): string => `labels of ${node}`;
export const thresholdKey = (rule: string): string => `threshold of ${rule}`;
export const groupKey = ({ cluster, name }: { cluster: string; name: string }): string => `group ${name} of cluster ${cluster}`;
export const registryKey = ({ cluster, host }: { cluster: string; host: string }): string => `registry ${host} of cluster ${cluster}`;
export const taintText = ({ key, value, effect }: Taint): string => `${key}${value && `=${value}`}:${effect}`;
const assignments = (all: readonly Label[]): string => all.map(({ key, value }) => `${key}=${value}`).join(' ');
const silenceKey = (a: Actions['alert.unsilence']): string => `silence of ${a.rule ?? '*'} on ${a.subject ?? '*'}`;

const pairs = (labels: readonly Label[]): Values => new Map(labels.map(({ key, value }) => [key, value]));

/** The members of a flat object, without those that are null or empty. */
export const members = (value: object | null): Values =>
  new Map(Object.entries(value ?? {}).flatMap(([name, member]) => (member === null || member === '' ? [] : [[name, String(member)] as const])));

/** The orders that `with.fields` can wrap. */
export const DIVISIBLE: readonly ActionName[] = ['backup.schedule', 'cluster.configure', 'cluster.label', 'drain.set', 'maintenance.set', 'node.label'];

/** The key and the fields of each object that a form sets or that `with.fields` can change. */
const OBJECTS: { [N in ActionName]?: (a: Actions[N], host: Host) => [string, Values] } = {
  'node.label': (a, host) => [labelsKey(host(a.node)), pairs(a.labels)],
  'cluster.label': (a) => [`labels of ${a.host} in cluster ${a.cluster}`, pairs([...a.labels, ...a.taints.map((t) => ({ key: `${t.key}:${t.effect}`, value: t.value }))])],
  'cluster.configure': (a) => [`options of ${a.cluster}`, pairs(a.options)],
  'cluster.group.set': (a) => [
    groupKey(a),
    members({ selector: a.selector, priority: a.priority, labels: assignments(a.labels), taints: a.taints.map(taintText).join(' '), settings: assignments(a.settings) }),
  ],
  'cluster.group.remove': (a) => [groupKey(a), new Map()],
  'cluster.registry': (a) => [
    registryKey(a),
    members({ mirrors: a.mirrors.join('\n'), mirrors_only: a.mirrors_only || null, trust: a.trust.join('\n'), insecure: a.insecure || null }),
  ],
  'backup.schedule': (a) => ['backup schedule', members(a)],
  'maintenance.set': (a) => [MAINTENANCE_POLICY, members(a)],
  'drain.set': (a) => ['policy for drains', members(a)],
  'heal.set': (a) => [HEALING_POLICY, members(a)],
  'shell.set': (a) => ['policy for shells', members(a)],
  'heal.pause': (a) => ['pause of healing', members(a)],
  'alert.threshold': (a) => [thresholdKey(a.rule), members(a.thresholds)],
  'alert.silence': (a) => [silenceKey(a), members({ until_ms: a.until_ms, reason: a.reason })],
  'alert.unsilence': (a) => [silenceKey(a), new Map()],
};

export interface ObjectChange {
  key: string;
  values: Values;
  /** The fields that change; null if the object is replaced whole. */
  fields: readonly string[] | null;
}

/** What an action does to a standing object; null for other actions. With `host`, the key names nodes for people. */
export function objectChange(action: Action, host: Host = (node) => node): ObjectChange | null {
  const { order, fields } = 'with.fields' in action ? action['with.fields'] : { order: action, fields: null };
  const [[name, body]] = Object.entries(order) as [[ActionName, never]];
  const found = OBJECTS[name]?.(body, host);
  return found ? { key: found[0], values: found[1], fields } : null;
}

/** The fields of an object after a change. A named field without a new value is reset. */
export function merge(old: Values, { values, fields }: ObjectChange): Values {
  if (fields === null) return values;
  return new Map([...[...old].filter(([name]) => !fields.includes(name)), ...[...values].filter(([name]) => fields.includes(name))]);
}

/** The names of the fields that differ, sorted. */
export const changedFields = (old: Values, next: Values): string[] =>
  [...new Set([...old.keys(), ...next.keys()])].filter((name) => old.get(name) !== next.get(name)).sort();

/** The sentence of `with.fields`. */
export function fieldsSentence({ order, fields }: Actions['with.fields'], host: Host): string {
  const change = objectChange(order, host);
  const parts = fields.map((name) => (change?.values.has(name) ? `set ${name}=${change.values.get(name)}` : `unset ${name}`));
  return `${parts.join(', ')} in the ${change?.key}`;
}
