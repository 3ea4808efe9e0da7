// A site's state in one word and colour.

import type { SiteView } from '../api/schema.ts';
import { now } from '../state/app.ts';
import { age, plural } from '../state/format.ts';
import { offline } from '../state/freshness.ts';
import { lacksLeader } from '../state/health.ts';
import type { Tone } from './parts.tsx';

const needs = (site: SiteView): number => site.waiting_on.filter((w) => w.clears === 'person').length;

/** `isStale`: the door has not answered since it sent this view. */
export function siteTone(site: SiteView, isStale: boolean): [Tone, string] {
  const dark = offline(site);
  if (dark) return ['bad', `not connected, last seen ${age(now.value - dark.since)} ago`];
  if (isStale) return ['idle', 'unknown'];
  if (!site.founded) return ['act', 'not founded yet'];
  if (lacksLeader(site)) return ['bad', 'no leader'];
  const n = needs(site);
  return n > 0 ? ['act', plural(n, 'item needs attention', 'items need attention')] : ['ok', 'healthy'];
}
