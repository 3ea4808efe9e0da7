// Characters that hide or reorder what people read. Signed documents cannot have them, and pages show them as escapes.

export type Json = null | boolean | number | string | Json[] | { [member: string]: Json };

const UNSAFE = /[\u0000-\u001f\u007f\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]|\p{Surrogate}/u;

export const isPlain = (value: string): boolean => !UNSAFE.test(value);

/** A text with what cannot be seen shown as an escape. */
export const visible = (value: string): string =>
  isPlain(value)
    ? value
    : Array.from(value, (c) => (isPlain(c) ? c : `\\u{${(c.codePointAt(0) ?? 0).toString(16)}}`)).join('');

function isPlainIn(value: unknown): boolean {
  if (typeof value === 'string') return isPlain(value);
  return value === null || typeof value !== 'object' || Object.values(value).every(isPlainIn);
}

/** A view with every text in it made visible: what machines say of themselves is signed by nobody. Plain parts are not copied. */
export function visibleIn<T>(value: T): T {
  if (isPlainIn(value)) return value;
  if (typeof value === 'string') return visible(value) as T;
  if (Array.isArray(value)) return value.map(visibleIn) as T;
  return Object.fromEntries(Object.entries(value as object).map(([k, v]) => [k, visibleIn(v)])) as T;
}
