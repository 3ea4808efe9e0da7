// Reads the values of options as `qb` does. test/cluster_rules.test.ts compares both.

import type { Values } from '../../signed/objects.ts';
import { addressNumber, addressText, isAddress, isEndpoint, parseNetwork } from '../../signed/settings.ts';
import { readSwitch, readUnit, type Unit } from '../units.ts';
import { described, type OptionSpec, type ValueForm } from './catalogue.ts';

/** What was typed, by the name of the option. An empty text resets it. */
export type Typed = Readonly<Record<string, string>>;
/** IPv4 addresses as numbers, both included. */
type Range = [first: number, last: number];

const MOST_ADDRESSES = 1_024;

/** The whole number in a text; null unless it is within the bounds. */
export function wholeNumber(text: string, least: number, most: number): number | null {
  return /^\+?\d+$/.test(text.trim()) && Number(text) >= least && Number(text) <= most ? Number(text) : null;
}

function readRange(text: string): Range | null {
  const network = parseNetwork(text);
  if (network) {
    // A whole network may be that of the nodes, whose first and last address no host can have.
    const [size, unusable] = [2 ** (32 - network.bits), Number(network.bits <= 24)];
    return network.address % size === 0 ? [network.address + unusable, network.address + size - 1 - unusable] : null;
  }
  const [first = '', last = first, ...more] = text.split('-').map((part) => part.trim());
  const range: Range = [addressNumber(first), addressNumber(last)];
  return more.length === 0 && isAddress(first) && isAddress(last) && range[0] <= range[1] ? range : null;
}

/** A sorted list of address ranges; null if one is invalid, or if they hold no address or too many. */
function readRanges(text: string): Range[] | null {
  const ranges = text.split(/[,;]/).map((part) => part.trim()).filter(Boolean).map(readRange);
  if (!ranges.every((range) => range !== null)) return null;
  const count = ranges.reduce((sum, [first, last]) => sum + last - first + 1, 0);
  return count > 0 && count <= MOST_ADDRESSES ? ranges.sort((a, b) => a[0] - b[0] || a[1] - b[1]) : null;
}

/** Hosts that no endpoint can have: those that every API server has, and addresses that are not unicast. */
const RESERVED = /^(localhost|kubernetes(\.default(\.svc(\.cluster\.local)?)?)?|(0|127|22[4-9]|2[3-5]\d|169\.254)(\.\d+)+)$/;

/** A list of `HOST[:PORT]` without the usual port; null if one is invalid, or a host appears twice. */
function normalEndpoints(text: string): string | null {
  const all = text.split(/[,; ]/).filter(Boolean).map((each) => /^([^:]+)(?::([1-9]\d*))?$/.exec(each.trim()) ?? []);
  const isValid = all.every(([, host = '', port = '1']) => isEndpoint(host) && !RESERVED.test(host) && Number(port) <= 65_535);
  const normal = all.map(([, host, port = '6443']) => (port === '6443' ? host : `${host}:${port}`)).join();
  return isValid && new Set(all.map(([, host]) => host)).size === all.length && normal !== '' && normal.length <= 512 ? normal : null;
}

/** The units of Kubernetes that a time or a size can be converted to. */
const CONVERTIBLE: Readonly<Record<string, Unit>> = { m: 'm', h: 'h', Ki: 'KiB', Mi: 'MiB', Gi: 'GiB' };

/** A number with one of `units`. A time or size in another form gets the largest of them that does not round it. */
function normalAmount(units: readonly string[], value: string): string | null {
  const typed = units.map((unit) => [value.endsWith(unit) ? wholeNumber(value.slice(0, -unit.length), 1, 65_535) : null, unit] as const);
  // Without `h` beside it, `m` is a thousandth of a CPU.
  const targets = units.filter((unit) => unit !== 'm' || units.includes('h')).reverse();
  const converted = targets.map((unit) => [CONVERTIBLE[unit] ? readUnit(CONVERTIBLE[unit], value) : null, unit] as const);
  return [...typed, ...converted].find(([count]) => count && count <= 65_535)?.join('') ?? null;
}

/** The words that an option takes; null if it takes something else. */
export const wordsOf = (form: ValueForm): string[] | null =>
  form === 'switch' ? ['on', 'off'] : typeof form === 'object' && 'word' in form ? form.word : null;

/** What an option does. The meaning of a switch alone would read like the cluster's present state. */
export const optionHelp = (spec: OptionSpec): string => (wordsOf(spec.form)?.includes('on') ? `If on: ${spec.meaning}.` : described(spec));

/** A value in the form that is signed; null if the option does not take it. */
export function normalValue(form: ValueForm, typed: string): string | null {
  const value = typed.trim();
  const [lower, isPlain] = [value.toLowerCase(), /^[!-~]{1,512}$/.test(value)];
  const only = (text: string, rule: RegExp): string | null => (rule.test(text) ? text : null);
  if (typeof form === 'object' && 'number' in form) return wholeNumber(value, ...form.number)?.toString() ?? null;
  if (typeof form === 'object' && 'amount' in form) return normalAmount(form.amount, value);
  switch (form) {
    case 'addresses': return readRanges(value)?.map((range) => range.map(addressText).join('-')).join() ?? null;
    case 'endpoint': return isAddress(value) ? value : null;
    case 'endpoints': return normalEndpoints(lower);
    case 'folder': return only(value.replace(/\/+$/, ''), /^(?=.{1,200}$)(\/(?!\.\.?(\/|$))[\w.-]+)+$/);
    case 'hosts': return value.length <= 512 ? only(lower.split(/[,; ]/).filter(Boolean).join(), /^[a-z0-9.:/*,-]+$/) : null;
    case 'server': return isPlain ? only(lower.replace(/\/+$/, ''), /^https?:\/\/[a-z0-9.:-]+$/) : null;
    case 'text': return isPlain ? only(value, /^[^$]+$/) : null;
    case 'url': return isPlain ? only(value, /^https:\/\/[a-zA-Z0-9][^?#@%]*$/) : null;
    case 'ports': {
      const [first, last, ...more] = value.split('-').map((port) => wholeNumber(port, 10_300, 65_535));
      return first && last && first < last && more.length === 0 ? `${first}-${last}` : null;
    }
    default: {
      const word = readSwitch(value) ?? lower;
      return wordsOf(form)?.find((each) => each.toLowerCase() === word) ?? null;
    }
  }
}

/** The values after what was typed. An invalid one is kept as typed, for the plan to refuse. */
export function withTyped(specs: readonly OptionSpec[], before: Values, typed: Typed): Map<string, string> {
  const values = new Map(before);
  for (const [name, text] of Object.entries(typed)) {
    const spec = specs.find((each) => each.name === name);
    if (text.trim() === '') values.delete(name);
    else values.set(name, (spec && normalValue(spec.form, text)) ?? text);
  }
  return values;
}
