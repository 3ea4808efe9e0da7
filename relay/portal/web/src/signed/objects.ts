// Standing objects and changes of their fields: see consensus/model/src/orders/fields.

import type { Action, Actions, Taint } from './actions.ts';
import { call } from './module.ts';

/** The fields that have a value, as text. A map, since a label may have any name. */
export type Values = ReadonlyMap<string, string>;

export const HEALING_POLICY = 'policy for healing';
export const MAINTENANCE_POLICY = 'policy for maintenance';
export const DEFAULT_MAINTENANCE: Actions['maintenance.set'] = { window: '', consent: false, drain_upgrades: true };
export const labelsKey = (node: string): string => `labels of ${node}`;
export const thresholdKey = (rule: string): string => `threshold of ${rule}`;
export const taintText = ({ key, value, effect }: Taint): string => `${key}${value && `=${value}`}:${effect}`;

/** The members of a flat object, without those that are null or empty. */
export const members = (value: object | null): Values =>
  new Map(Object.entries(value ?? {}).flatMap(([name, member]) => (member === null || member === '' ? [] : [[name, String(member)] as const])));

export interface ObjectChange {
  key: string;
  values: Values;
  /** The fields that change; null if the object is replaced whole. */
  fields: readonly string[] | null;
}

/** What an action does to a standing object; null for other actions. */
export function objectChange(action: Action): ObjectChange | null {
  const change = call<(Omit<ObjectChange, 'values'> & { values: [string, string][] }) | null>('action.object', [action]);
  return change && { ...change, values: new Map(change.values) };
}

/** The fields of an object after a change. A named field without a new value is reset. */
export function merge(old: Values, { values, fields }: ObjectChange): Values {
  if (fields === null) return values;
  return new Map([...[...old].filter(([name]) => !fields.includes(name)), ...[...values].filter(([name]) => fields.includes(name))]);
}

/** The names of the fields that differ, sorted. */
export const changedFields = (old: Values, next: Values): string[] =>
  [...new Set([...old.keys(), ...next.keys()])].filter((name) => old.get(name) !== next.get(name)).sort();
