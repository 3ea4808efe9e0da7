// Every way to alter one field of an answer.

import type { Json } from '../../src/signed/strict.ts';

type Path = (string | number)[];

export interface Lie {
  name: string;
  /** The altered answer. */
  answer(): Json;
}

function* walk(value: Json, path: Path = []): Generator<[Path, Json]> {
  yield [path, value];
  if (value === null || typeof value !== 'object') return;
  for (const [key, inner] of Array.isArray(value) ? value.entries() : Object.entries(value)) yield* walk(inner, [...path, key]);
}

/** A copy with another value at a path. Undefined removes the member or element. */
function replaced(value: Json, [key, ...rest]: Path, by: Json | undefined): Json | undefined {
  if (key === undefined) return by;
  const inner = replaced((value as Record<string, Json>)[key] as Json, rest, by);
  if (!Array.isArray(value)) return { ...(value as object), [key]: inner } as Json;
  return value.flatMap((element, at) => (at !== key ? [element] : inner === undefined ? [] : [inner]));
}

/** Changes that keep the type. A text keeps its length, so that keys and digests stay well-formed. */
function variants(value: Json): Json[] {
  if (value === null) return [600, 'lie'];
  if (typeof value === 'boolean') return [!value];
  if (typeof value === 'number') return [value + 1];
  if (Array.isArray(value)) return [[...value, value[0] ?? 'lie=1'], [...value].reverse()];
  if (typeof value !== 'string') return [];
  const at = value.length >> 1;
  return [value.slice(0, at) + (value[at] === '2' ? '3' : '2') + value.slice(at + 1)];
}

/** Each field changed and replaced by the same field of other elements; each element left out. */
export function liesIn(answer: Json): Lie[] {
  const fields = [...walk(answer)].map(([path, value]) => ({ path, value, column: path.filter((key) => typeof key === 'string').join('/') }));
  return fields.flatMap(({ path, value, column }) => {
    const others = fields.filter((other) => other.column === column && typeof other.value === 'string' && other.value !== value);
    const swaps = value === null || typeof value === 'string' ? [others[0]?.value, others.at(-1)?.value].filter((other) => other !== undefined) : [];
    const all = new Set([...variants(value), ...swaps, ...(typeof path.at(-1) === 'number' ? [undefined] : [])]);
    return [...all]
      .filter((by) => JSON.stringify(by) !== JSON.stringify(value))
      .map((by) => ({ name: `/${path.join('/')} = ${JSON.stringify(by)?.slice(0, 50)}`, answer: () => replaced(answer, path, by) as Json }));
  });
}
