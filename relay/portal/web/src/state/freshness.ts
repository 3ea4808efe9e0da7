// Whether the page shows the site as it is now, or as it was last known.

import { computed } from '@preact/signals';
import type { SiteView, WaitingOn } from '../api/schema.ts';
import { now } from './app.ts';
import { data } from './data.ts';

/** A door's answer counts as current for this long. */
export const CURRENT_MS = 15_000;

/** Why a relay shows an old state: it has no connection to the site. */
export const offline = (site: SiteView): WaitingOn | undefined => site.waiting_on.find((w) => w.code === 'relay.stale');

/** When the site was last reached, in milliseconds since 1970; null while its data is current. */
export const lastReached = computed<number | null>(() => {
  const site = data.value?.site;
  if (!site?.value.value) return null;
  return offline(site.value.value)?.since ?? (site.at.value > 0 && now.value - site.at.value > CURRENT_MS ? site.at.value : null);
});

export const isOutdated = (): boolean => lastReached.value !== null;
