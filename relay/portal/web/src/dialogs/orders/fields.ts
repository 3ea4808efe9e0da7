// Walks the schema of an order: lists its fields, and builds its body from what was typed in them.

import type { Taint } from '../../signed/actions.ts';
import { byKey, byText, type Order, sorted } from '../../signed/schema.ts';
import { utf8 } from '../../signed/bytes.ts';
import type { Json } from '../../signed/strict.ts';
import type { Presets } from '../../state/forminput.ts';
import { invalid, isKeyLike, readValue, type Schema, valueText, wordsOf } from './schema.ts';
import { adminChoices, type Choice, clusterChoices, type Facts, type FieldSpec, nodeChoices, type OrderSpec } from './spec.ts';

export interface Field {
  name: string;
  label: string;
  spec: FieldSpec;
  /** Of the value, or of each element of a list. */
  schema: Schema;
  isList: boolean;
  isOptional: boolean;
  /** Null for a field that is typed. */
  choices: Choice[] | null;
  /** As typed. The choices of a list are one per line. */
  text: string;
  /** Undefined while it is missing or invalid. */
  value: Json | undefined;
  error: string | null;
}

type Body = Record<string, Json>;

/** The members that say which object an order changes. */
const SUBJECTS = ['admin', 'cluster', 'name', 'node'];

const labelOf = (name: string): string => name.replace(/_(ms|s|minutes)$/, '').replaceAll('_', ' ').replace(/^./, (first) => first.toUpperCase());

function defaultChoices(name: string, schema: Schema, { site }: Facts): Choice[] | null {
  if (schema.title === 'NodeId') return nodeChoices(site);
  if (name === 'cluster') return clusterChoices(site);
  if (name === 'admin') return adminChoices(site);
  return wordsOf(schema)?.map((value) => ({ value, label: schema.type !== 'boolean' ? value : value === 'true' ? 'Yes' : 'No' })) ?? null;
}

/** Labels are ordered by key, and taints by key and effect. */
const pairId = (pair: Json): string => `${(pair as Taint).key}\0${(pair as Partial<Taint>).effect ?? ''}`;

/** Removes repeated elements, and puts a set in the order in which it is signed. */
function asList({ items = {}, uniqueItems, maxItems = Infinity }: Schema, values: Json[]): Json[] {
  const list = [...new Map(values.map((value) => [JSON.stringify(value), value])).values()];
  if (list.length > maxItems) invalid(`Give at most ${maxItems} instead of ${list.length}.`);
  if (items.properties && new Set(list.map(pairId)).size < list.length) invalid('Name each key once.');
  const order: Order = items.properties ? (pair) => utf8(pairId(pair)) : isKeyLike(items) ? byKey() : byText();
  return uniqueItems || items.properties ? sorted(list, order) : list;
}

/** Undefined if a required field is empty. Throws a sentence if the text is invalid. */
function readText({ name, spec, schema, choices, text }: Field, whole: Schema, now: number): Json | undefined {
  const signed = new Map(choices?.map((choice) => [choice.value, choice.signed ?? choice.value]));
  const one = (typed: string): Json => {
    const value = choices ? (signed.get(typed) ?? invalid(`${typed} cannot be chosen here. Choose from the list.`)) : (spec.clean?.(typed) ?? typed);
    return readValue(schema, name, value, now);
  };
  if (!whole.items) return text.trim() !== '' ? one(text.trim()) : schema.minLength === 0 ? '' : undefined;
  const parts = text.split(choices ? '\n' : /[\s,]+/).filter(Boolean);
  return parts.length < (whole.minItems ?? 0) ? undefined : asList(whole, parts.map(one));
}

class Walk {
  readonly fields: Field[] = [];
  private readonly above: Record<string, string> = {};

  constructor(private readonly spec: OrderSpec<Body>, private readonly typed: Presets, private readonly facts: Facts, private readonly stored: readonly Body[]) {}

  /** The value of a field in the stored order that has the subjects which are chosen above it. */
  private storedValue(name: string): Json | undefined {
    if (SUBJECTS.includes(name)) return undefined;
    return this.stored.find((order) => SUBJECTS.every((subject) => (order[subject] ?? undefined) === this.above[subject]))?.[name];
  }

  /** Members that may be missing are left out. Within a variant, the single field keeps the name `outer`. */
  object({ properties = {}, required = [] }: Schema, outer?: string): Body | undefined {
    const names = required.filter((name) => !this.spec.derived?.[name]);
    const members = names.map((name) => [name, this.member(properties[name] ?? {}, outer ?? name, outer)] as const);
    return members.every(([, value]) => value !== undefined) ? (Object.fromEntries(members) as Body) : undefined;
  }

  private member(schema: Schema, name: string, outer?: string): Json | undefined {
    const [nullable] = schema.anyOf ?? [];
    if (nullable) return this.optional(null, () => this.member(nullable, name));
    const [word, variant] = schema.oneOf ?? [];
    if (word?.const && variant?.properties) return this.optional(word.const, () => this.object(variant, name));
    return schema.properties ? this.object(schema, outer) : this.field(schema, name);
  }

  /** A value that is `blank` while all its fields are empty. */
  private optional(blank: Json, read: () => Json | undefined): Json | undefined {
    const first = this.fields.length;
    const value = read();
    const own = this.fields.slice(first);
    const isBlank = own.every(({ text }) => text.trim() === '');
    for (const field of own) Object.assign(field, { isOptional: own.length === 1 }, isBlank ? { value: blank } : {});
    return isBlank ? blank : value;
  }

  private field(whole: Schema, name: string): Json | undefined {
    const spec = this.spec.fields?.[name] ?? {};
    const schema = whole.items ?? whole;
    const choices = spec.choices?.(this.facts, this.above) ?? defaultChoices(name, schema, this.facts);
    const current = this.typed[name] === undefined ? (spec.current ? spec.current(this.facts, this.above) : this.storedValue(name)) : undefined;
    const shown = (value: Json): string => choices?.find(({ signed }) => signed === value)?.value ?? valueText(name, value);
    const text = this.typed[name] ?? (current === undefined ? (spec.initial ?? '') : (Array.isArray(current) ? current : [current]).map(shown).join('\n'));
    const shape = { schema, isList: whole !== schema, isOptional: whole.minItems === 0 || whole.minLength === 0 };
    const field: Field = { name, label: spec.label ?? labelOf(name), spec, ...shape, choices, text, value: current, error: null };
    try {
      if (current === undefined) field.value = readText(field, whole, this.facts.opened);
    } catch (e) {
      field.error = (e as Error).message;
    }
    if (typeof field.value === 'string') this.above[name] = field.value;
    this.fields.push(field);
    return field.value;
  }
}

/** The fields of an order, and its body once all of them are valid. */
export function readFields(schema: Schema, spec: OrderSpec<Body>, typed: Presets, facts: Facts, stored: readonly Body[] = []): { fields: Field[]; body: Body | null } {
  const walk = new Walk(spec, typed, facts, stored);
  const body = walk.object({ properties: { ...schema.properties, ...spec.extra }, required: [...(schema.required ?? []), ...Object.keys(spec.extra ?? {})] });
  if (body) for (const [name, derive] of Object.entries(spec.derived ?? {})) body[name] = derive?.(facts, body) ?? null;
  return { fields: walk.fields, body: body ?? null };
}
