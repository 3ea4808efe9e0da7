// When maintenance orders run, and how far they are.

import type { MaintenanceView, NodeView } from '../../api/schema.ts';
import type { Task } from '../../signed/actions.ts';
import { MAINTENANCE_POLICY } from '../../signed/objects.ts';
import type { Maintenance } from '../../signed/operations.ts';
import type { VerifiedSite } from '../../signed/site.ts';
import { openings, parseWindow, type Window } from './window.ts';
import { DAY, HOUR, localZone, MINUTE, type Span } from './zone.ts';

export const TASKS: Record<Task, string> = {
  'security-update': 'Security updates',
  update: 'All updates',
  reboot: 'Reboot',
  drain: 'Drain',
  cordon: 'Cordon',
  uncordon: 'Uncordon',
  'power-off': 'Power off the site',
};

/** Empty if the policy names none. */
export const siteWindow = (site: VerifiedSite): string => site.values(MAINTENANCE_POLICY).get('window') ?? '';

/** The window that an order names, or why there is none. */
export function windowOf(site: VerifiedSite, text: string): Window | string {
  if (text !== 'site') return parseWindow(text);
  const stored = site.fold.objects[MAINTENANCE_POLICY];
  if (stored?.heldFields.includes('window')) return "The site's window is on hold, because a compromised key set it. Set it again.";
  return siteWindow(site) ? parseWindow(siteWindow(site)) : 'The site has no maintenance window. Set one in the maintenance policy.';
}

/** The zone of the site's window, or else this computer's. */
export function defaultZone(site: VerifiedSite): string {
  const window = windowOf(site, 'site');
  return typeof window === 'string' ? localZone() : window.zone;
}

/**
 * The end of an order that repeats for about `lasts` milliseconds, as `qb` chooses it. Rounds are counted back from the end.
 * They must begin while the window is closed, also after clocks change, or machines would take two turns in one window.
 */
export function endOfRounds(window: Window, now: number, lasts: number, days: number): number {
  const round = days * DAY;
  const open = openings(window, { start: now - round, end: now + HOUR + MINUTE });
  const candidates = Array.from({ length: days * 24 }, (_, hours) => now - hours * HOUR);
  const first = candidates.find((at) => !open.some(({ start, end }) => start <= at + HOUR && end > at - HOUR)) ?? now;
  return first + Math.max(1, Math.ceil(lasts / round)) * round;
}

/** For each round, its first opening in `within`. With `isDone`, the round that holds the start is left out. */
export function runs(order: Pick<Maintenance, 'until_ms' | 'every_days'>, window: Window, within: Span, isDone = false): Span[] {
  const length = order.every_days * DAY;
  const limit = Math.min(within.end, order.until_ms);
  // The margin keeps the real end of an opening that begins just before the limit.
  const open = openings(window, { start: within.start, end: Math.min(limit + 8 * DAY, order.until_ms) });
  const found: Span[] = [];
  for (let start = within.start; start < limit; ) {
    const end = length === 0 ? order.until_ms : order.until_ms - Math.floor((order.until_ms - start - 1) / length) * length;
    const first = open.find((span) => span.end > start && span.start < Math.min(end, limit));
    if (first && !(isDone && start === within.start)) found.push({ start: Math.max(first.start, start), end: Math.min(first.end, end) });
    start = end;
  }
  return found;
}

/** What the door reports about one machine's part in an order. */
export type Part = MaintenanceView & { host: string };

/** The reported parts, by the digest of their order's intent. */
export function partsByIntent(nodes: readonly NodeView[]): Map<string, Part[]> {
  const all = new Map<string, Part[]>();
  for (const node of nodes)
    for (const part of node.maintenance ?? []) {
      if (!all.has(part.intent)) all.set(part.intent, []);
      all.get(part.intent)?.push({ ...part, host: node.name });
    }
  return all;
}

/** False without any report. */
export const allDone = (parts: readonly Part[] = []): boolean => parts.length > 0 && parts.every(({ state }) => state === 'done');
