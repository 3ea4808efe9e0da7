// How far an order has come, from verified reports, as `qb fleet order show` says it: see agent/client/src/fleet/progress.rs.

import type { FleetLog, LoggedOrder } from '../../signed/fleet/log.ts';
import { parseSelector } from '../../signed/fleet/selector.ts';
import type { Waves } from '../../signed/fleet/waves.ts';
import { byName } from '../format.ts';
import type { SiteSummary } from './summary.ts';

/** Worst first. `unconfirmed`: the site has not signed that it has the order. `unlisted`: its report no longer has it. */
const SITE_STATES = ['failed', 'unconfirmed', 'running', 'waiting', 'skipped', 'unlisted', 'done'] as const;
export type SiteState = (typeof SITE_STATES)[number];
/** `partly known`: it has ended where the reader can tell, but it has further sites. */
export type OrderState = 'withdrawn' | 'expired' | 'paused' | 'halted' | 'running' | 'failed' | 'partly known' | 'done' | 'ended';

export interface SiteProgress {
  site: SiteSummary;
  /** From 1; null if it has none, or that is not known. */
  wave: number | null;
  state: SiteState;
  detail: string;
}

export interface Progress {
  state: OrderState;
  /** Worst first. */
  rows: SiteProgress[];
  failures: number;
  /** The first wave, from 1, in which every site has failed. Such a rollout cannot be resumed. */
  lostWave: number | null;
  /** How many of its sites have no row. */
  hidden: number;
}

export const isOpen = ({ state }: SiteProgress): boolean => ['unconfirmed', 'running', 'waiting'].includes(state);

function stateAt(log: FleetLog, seq: number, { report, refusal, isConnected, isStale }: SiteSummary): [SiteState, string] {
  const at = report?.fleet;
  if (at?.id !== log.id) return ['unconfirmed', refusal ?? (report ? 'has left the fleet' : 'has never reported')];
  if (!log.mayContain(at.seq, at.head)) return ['unconfirmed', 'follows another history of the fleet'];
  if (at.seq < seq) return ['unconfirmed', isConnected ? 'has not reported it yet' : 'is offline'];
  const order = at.orders.find((one) => one.seq === seq);
  if (!order) return ['unlisted', 'does not list the order in its report, which has only recent ones'];
  const state = SITE_STATES.find((known) => known === order.state) ?? 'unconfirmed';
  const isPast = isStale && (state === 'waiting' || state === 'running');
  return [state, isPast ? `last known: ${order.detail || state}` : (order.detail ?? '')];
}

function rowsOf(log: FleetLog, { seq, by, order }: LoggedOrder, sites: readonly SiteSummary[], waves: Waves | undefined): SiteProgress[] {
  const selects = parseSelector(order.selector);
  const isSelected = ({ labels }: SiteSummary) => selects?.(labels) && ['operator', 'owner'].includes(log.people?.roleAt(by, labels) ?? '');
  const rows = sites.flatMap((site) => {
    const [state, detail] = stateAt(log, seq, site);
    const isMeant = waves ? waves.has(site.site) : state === 'unconfirmed' ? isSelected(site) : state !== 'unlisted';
    return isMeant ? [{ site, wave: waves?.get(site.site) ?? null, state, detail }] : [];
  });
  return rows.sort((a, b) => SITE_STATES.indexOf(a.state) - SITE_STATES.indexOf(b.state) || (a.wave ?? 0) - (b.wave ?? 0) || byName(a.site, b.site));
}

/** An order at all `sites` that the reader may see. Without `waves`, its selector decides about sites that have not reported it. */
export function progressOf(log: FleetLog, logged: LoggedOrder, sites: readonly SiteSummary[], waves: Waves | undefined, now: number): Progress {
  const { rollout, expires_ms: expires } = logged.order;
  const rows = rowsOf(log, logged, sites, waves);
  const sizes = rollout?.waves.map((wave) => wave.sites) ?? [];
  const failed = rows.filter(({ state }) => state === 'failed');
  const lostWave = sizes.findIndex((size, at) => failed.filter(({ wave }) => wave === at + 1).length >= size) + 1 || null;
  const hidden = Math.max(0, (waves?.size ?? sizes.reduce((sum, size) => sum + size, 0)) - rows.length);
  const has = (wanted: SiteState): boolean => rows.some(({ state }) => state === wanted);
  const hasOpen = rows.some(isOpen);
  const rules: [boolean, OrderState][] = [
    [!log.orders.has(logged.seq), 'withdrawn'],
    [hasOpen && expires < now, 'expired'],
    [hasOpen && logged.isPaused, 'paused'],
    [hasOpen && rollout !== undefined && (lostWave !== null || failed.length > logged.maxFailures), 'halted'],
    [hasOpen, 'running'],
    [has('failed'), 'failed'],
    [has('done') && hidden > 0, 'partly known'],
    [has('done') && !has('skipped'), 'done'],
  ];
  return { state: rules.find(([holds]) => holds)?.[1] ?? 'ended', rows, failures: failed.length, lostWave, hidden };
}

/** The states that occur, with the number of sites in each. */
export const countsOf = (rows: readonly SiteProgress[]): [SiteState, number][] =>
  SITE_STATES.map((state): [SiteState, number] => [state, rows.filter((row) => row.state === state).length]).filter(([, count]) => count > 0);

/** Why sites have failed or not finished, with their names, in the order of the rows. */
export function reasonsOf(rows: readonly SiteProgress[]): [reason: string, names: string[]][] {
  const all = new Map<string, string[]>();
  for (const { detail, site } of rows.filter((row) => row.detail && (isOpen(row) || row.state === 'failed')))
    (all.get(detail) ?? all.set(detail, []).get(detail))?.push(site.name);
  return [...all];
}
