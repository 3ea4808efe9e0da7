// What an order of a fleet changes, from its signed bytes and its verified parts: see consensus/model/src/fleet/step/order.rs.

import { utf8 } from '../bytes.ts';
import { call } from '../module.ts';
import type { Order } from './entry.ts';
import type { OwnSteps } from './waves.ts';

/** The most steps of single sites that a name has. */
const NAMED_STEPS = 3;

/** A piece can be signed and yet be invalid, or come from a newer release. */
const pieceSentence = (piece: string): string => call<string | null>('fleet.step', [], utf8(piece)) ?? 'run a step that this page cannot read';

const sitesText = (selector: string): string => (selector ? `sites with ${selector}` : 'all sites');

/** The steps that most sites have, and the number of the others. Empty if there is none. */
function ownSentence(own: OwnSteps): string {
  const counts = new Map<string, number>();
  for (const [piece, sites] of own) {
    const text = pieceSentence(piece);
    counts.set(text, (counts.get(text) ?? 0) + sites);
  }
  const named = [...counts].sort(([, a], [, b]) => b - a).slice(0, NAMED_STEPS).map(([text]) => text);
  const more = counts.size - named.length;
  return [...named, ...(more > 0 ? [`and ${more} more`] : [])].join('; ');
}

/** What an order changes, and where. One without common steps is named by `own`, the steps of its verified parts. */
export function orderSentence({ steps, selector, parts, rollout, series }: Order, own: OwnSteps = new Map()): string {
  const what = steps.map((step) => pieceSentence(JSON.stringify(step))).join('; ') || ownSentence(own) || (series ? 'apply a template' : 'make changes that differ by site');
  const sizes = rollout?.waves.map(({ sites }) => sites) ?? [];
  const count = sizes.reduce((sum, size) => sum + size, 0);
  const listed = rollout ? `${count} ${count === 1 ? 'site' : 'sites'}` : 'the listed sites';
  return `${what}, at ${parts && !selector ? listed : sitesText(selector)}${sizes.length > 1 ? `, in waves of ${sizes.join(', ')}` : ''}`;
}
