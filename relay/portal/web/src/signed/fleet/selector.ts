// Selects sites by their labels, in the syntax of Kubernetes: see consensus/model/src/fleet/selector.rs.

import type { Label } from '../actions.ts';
import { call } from '../module.ts';

const selects = (selector: string, labels: readonly Label[]): boolean | null => call('fleet.selects', [selector, labels]);

/** Null if the text is not a selector. The empty one matches every site. */
export const parseSelector = (text: string): ((labels: readonly Label[]) => boolean) | null => (selects(text, []) === null ? null : (labels) => selects(text, labels) === true);
