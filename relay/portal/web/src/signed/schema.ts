// Sets in signed documents are sorted lists.

import { compare, unbase64url, utf8 } from './bytes.ts';
import type { Json } from './strict.ts';

/** How the elements of a set are ordered: by bytes of keys, or by text. */
export type Order = (element: Json) => Uint8Array;

export const byKey = (member?: string): Order => (e) =>
  unbase64url(String(member ? (e as { [m: string]: Json })[member] : e), 32);
export const byText = (member?: string): Order => (e) =>
  utf8(String(member ? (e as { [m: string]: Json })[member] : e));

export const sorted = <T extends Json>(list: readonly T[], order: Order): T[] =>
  [...list].sort((a, b) => compare(order(a), order(b)));
