// What an action does, in words.

import type { Action, Label } from './intent.ts';
import { keyText } from './keytext.ts';
import { call } from './module.ts';
import { is32, isHost } from './names.ts';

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

export const pairs = (labels: readonly Label[]): string => labels.map(({ key, value }) => `${key}=${value}`).join(', ');
export const utc = (ms: number): string => `${new Date(Math.min(ms, 8.64e15)).toISOString().slice(0, -8).replace('T', ' ')} UTC`;

/** The alerts that a silence covers. */
export const alerts = (a: { rule: string | null; subject: string | null }): string => `${a.rule ?? 'all alerts'}${a.subject === null ? '' : ` on ${a.subject}`}`;

/** The model's sentence for an action, without a capital and a full stop. */
export function sentence(action: Action, names: Names): string {
  const keys = new Set(JSON.stringify(action).match(/(?<=")[\w-]{43}(?=")/g));
  const known = [...keys].filter(is32).flatMap((key) => [names.host(key)].flatMap((name) => (name === null ? [] : [[key, name] as const])));
  const said = call<string>('action.sentence', [action, Object.fromEntries(known.filter(([, name]) => isHost(name)))]);
  // The model takes only host names, and writes the fingerprints of other nodes.
  return known.filter(([, name]) => !isHost(name)).reduce((text, [key, name]) => text.replaceAll(keyText(key), () => name), said);
}
