// Selects sites by their labels, in the syntax of Kubernetes: see consensus/model/src/fleet/selector.rs.

import type { Label } from '../actions.ts';
import { labelFault } from '../names.ts';
import { str } from '../schema.ts';

interface Requirement {
  key: string;
  isNegated: boolean;
  /** Empty for any value. */
  values: string[];
}

function requirement(term: string): Requirement | null {
  const [, name, operator, list] = /^([^(]*) (in|notin)\s*\((.*)\)$/.exec(term) ?? /^([^!=]*)(!=|==|=)([^,]*)$/.exec(term) ?? [];
  const key = (name ?? term.replace(/^!/, '')).trim();
  const values = list?.split(',').map((value) => value.trim()) ?? [];
  const isNegated = operator ? operator === 'notin' || operator === '!=' : term.startsWith('!');
  return ['', ...values].some((value) => labelFault(key, value)) ? null : { key, isNegated, values };
}

/** Null if the text is not a selector. The empty one matches every site. */
export function parseSelector(text: string): ((labels: readonly Label[]) => boolean) | null {
  if (text.length > 2_048) return null;
  const all = text === '' ? [] : text.split(/,(?![^(]*\))/).map((term) => requirement(term.trim()));
  if (!all.every((one) => one !== null)) return null;
  return (labels) => all.every(({ key, isNegated, values }) => labels.some((l) => l.key === key && (values.length === 0 || values.includes(l.value))) !== isNegated);
}

export const matches = (selector: string, labels: readonly Label[]): boolean => parseSelector(selector)?.(labels) === true;

export const SelectorForm = str((text) => parseSelector(text) !== null, 'a label selector');
