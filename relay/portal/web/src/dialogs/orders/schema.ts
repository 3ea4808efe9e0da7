// The orders' JSON Schema, and the conversion between one value of it and the text that people type.

import orders from '../../api/orders.json';
import type { ActionName } from '../../signed/actions.ts';
import { byteLength } from '../../signed/bytes.ts';
import { NAMED } from '../../signed/named.ts';
import { labelFault } from '../../signed/names.ts';
import { isPlain, type Json } from '../../signed/strict.ts';
import { durationText } from '../../state/units.ts';
import { parseDuration, parseTime } from '../times.ts';

/** The keywords that docs/orders.schema.json uses. */
export interface Schema {
  type?: string;
  /** The name of a type of qb-model. */
  title?: string;
  description?: string;
  const?: string;
  oneOf?: Schema[];
  /** A schema, and null. */
  anyOf?: Schema[];
  properties?: Record<string, Schema>;
  /** In the order of their declaration. */
  required?: string[];
  items?: Schema;
  minItems?: number;
  maxItems?: number;
  uniqueItems?: boolean;
  minimum?: number;
  maximum?: number;
  maxLength?: number;
  minLength?: number;
}

export const SCHEMAS = orders as unknown as Record<ActionName, Schema>;
export const ORDER_NAMES = Object.keys(SCHEMAS) as ActionName[];

/** Whether values are 32 bytes in base64url. */
export const isKeyLike = ({ title }: Schema): boolean => title === 'NodeId' || title === 'PublicKey' || title === 'Digest';

/** The words of an enumeration or a flag; null for other schemas. */
export function wordsOf(schema: Schema): string[] | null {
  return schema.type === 'boolean' ? ['true', 'false'] : (schema.oneOf?.flatMap((each) => each.const ?? []) ?? null);
}

/** The schema has no units, but the names of members end in them. */
const unitMs = (name: string): number | null => (name.endsWith('_ms') ? 1 : name.endsWith('_s') ? 1_000 : name.endsWith('_minutes') ? 60_000 : null);
export const isDeadline = (name: string): boolean => name === 'until_ms' || name === 'expires_ms';

/** Throws a sentence for the person who typed the value. */
export function invalid(sentence: string): never {
  throw new Error(sentence);
}

function readNumber({ minimum = 0, maximum = Number.MAX_SAFE_INTEGER }: Schema, name: string, text: string, now: number): number {
  if (isDeadline(name)) {
    const time = parseTime(text, now) ?? invalid('Enter a duration such as 8h, or a time in UTC such as 2030-01-31 18:00.');
    return time > now && time < Date.UTC(10_000, 0) ? time : invalid('Enter a time in the future, before the year 10000.');
  }
  const unit = unitMs(name);
  const value = unit ? (parseDuration(text) ?? invalid('Enter a duration with its unit, such as 90m, 12h or 2d.')) / unit : /^\d+$/.test(text) ? Number(text) : -1;
  if (Number.isInteger(value) && value >= minimum && value <= maximum) return value;
  if (!unit) invalid(`Enter a whole number from ${minimum} to ${maximum}.`);
  return invalid(`Enter a duration from ${durationText(minimum * unit)} to ${durationText(maximum * unit)}${unit > 1 ? `, in steps of ${durationText(unit)}` : ''}.`);
}

function readString(schema: Schema, typed: string): string {
  const { title = '', maxLength = Infinity } = schema;
  if (!isPlain(typed)) invalid('Remove the invisible characters.');
  if (byteLength(typed) > maxLength) invalid(`Shorten this to ${maxLength} bytes.`);
  const [holds, expected] = NAMED[title] ?? [];
  if (!holds) return typed;
  // As in qb, a key may be wrapped, padded, or in standard base64.
  const text = isKeyLike(schema) ? typed.replace(/\s|=+$/g, '').replaceAll('+', '-').replaceAll('/', '_') : title === 'Version' ? typed : typed.toLowerCase();
  if (!holds(text)) invalid(isKeyLike(schema) ? 'Paste the whole public key, which has 43 characters.' : `${typed} must be ${expected}.`);
  return text;
}

/** A label as `key=value`, or a taint as `key=value:Effect`. */
function readPair({ effect: effects }: Record<string, Schema>, text: string): Json {
  const [, key = '', value = '', effect] = (effects ? /^([^=]*)(?:=(.*))?:(.*)$/ : /^([^=]*)=(.*)$/).exec(text) ?? invalid(`Write ${text} as key=value${effects ? ':Effect' : ''}.`);
  const fault = labelFault(key, value);
  if (fault) invalid(`${text} ${fault}.`);
  return effects ? { key, effect: readValue(effects, 'effect', effect ?? '', 0), value } : { key, value };
}

/** The value of a text that is not empty. `now` is in milliseconds. Throws a sentence if the text is invalid. */
export function readValue(schema: Schema, name: string, text: string, now: number): Json {
  const words = wordsOf(schema);
  if (words) return !words.includes(text) ? invalid(`Use one of ${words.join(', ')}.`) : schema.type === 'boolean' ? text === 'true' : text;
  if (schema.type === 'integer') return readNumber(schema, name, text, now);
  if (schema.type === 'string') return readString(schema, text);
  return schema.properties && 'value' in schema.properties ? readPair(schema.properties, text) : invalid('This value cannot be typed. Make this change with qb.');
}

/** The text of a current number, flag or string. */
export function valueText(name: string, value: Json): string {
  const unit = unitMs(name);
  return typeof value === 'number' && unit ? durationText(value * unit) : String(value ?? '');
}
