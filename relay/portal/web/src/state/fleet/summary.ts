// Which sites of a fleet need attention and why, as `qb fleet status` says it: see consensus/model/src/fleet/summary.rs.

import { capabilities } from '../../signed/drivers.ts';
import type { ListedSite } from '../../signed/fleet/entry.ts';
import type { FleetLog, OrderFacts } from '../../signed/fleet/log.ts';
import type { SiteReport } from '../../signed/fleet/report.ts';
import { parseSelector } from '../../signed/fleet/selector.ts';
import { list, pairs } from '../../signed/sentence.ts';
import { withSite } from '../commands.ts';
import { csv } from '../export.ts';
import { age, byName } from '../format.ts';

/** The age from which a report is stale even if the relay says that its site is connected. */
const STALE_MS = 900_000;
/** How far the time of a report may be ahead of this computer's clock. */
const AHEAD_MS = 300_000;

/** Worst first. */
export const HEALTHS = ['unverified', 'offline', 'critical', 'warning', 'pending', 'ok'] as const;
export type SiteHealth = (typeof HEALTHS)[number];

export interface SiteInput extends ListedSite {
  /** What the relay knows it by: its name in the log, or its id if its charter has another name or shares it. */
  address: string;
  /** The relay's word, which can only make a site look worse. */
  isConnected: boolean;
  report: SiteReport | null;
  /** Why its report was refused. */
  refusal: string | null;
}

export interface SiteProblem {
  health: SiteHealth;
  text: string;
  command: string;
}

export interface Component {
  component: string;
  version: string;
  /** The last day of support, as `2027-06-28`. */
  end: string | null;
}

/** Its labels are those that it has signed, else those in the fleet's log. */
export interface SiteSummary extends SiteInput {
  health: SiteHealth;
  /** Whether the report describes the past. */
  isStale: boolean;
  problems: SiteProblem[];
  components: Component[];
  unconfirmed: FleetLog['removals'];
}

const problem = (health: SiteHealth, text: string, command = 'qb site status'): SiteProblem => ({ health, text, command });
const worstFirst = (a: { health: SiteHealth }, b: { health: SiteHealth }): number => HEALTHS.indexOf(a.health) - HEALTHS.indexOf(b.health);
const isOpen = (log: FleetLog, seq: number, now: number): boolean => now < (log.orders.get(seq)?.order.expires_ms ?? 0);
export const hasEnded = ({ end }: Component, now: number): boolean => end !== null && end < new Date(now).toISOString().slice(0, 10);

function componentsOf({ clusters, agents, systems, systems_end_of_support: ends }: SiteReport): Component[] {
  const all = [
    ...clusters.flatMap((c) => [
      { component: capabilities(c.driver).kubernetes ? 'kubernetes' : c.driver, version: c.version, end: c.end_of_support },
      ...c.addons.map(({ key, value }) => ({ component: `add-on ${key}`, version: value.version ?? value.digest, end: null })),
    ]),
    ...agents.map(({ key }) => ({ component: 'agent', version: key, end: null })),
    ...systems.map(({ key }) => ({ component: 'system', version: key, end: ends.find((end) => end.key === key)?.value ?? null })),
  ];
  return [...new Map(all.map((one) => [componentText(one), one])).values()];
}

/** A site's choice by its last report; empty without one. */
export const portalText = ({ report }: SiteInput): string => (!report ? '' : report.trusts_portal ? 'trusted' : 'locked');

export const componentText = ({ component, version }: Component): string => `${component} ${version}`;

/** Why there is no current report. */
function contact({ report, refusal, isConnected }: SiteInput, now: number): SiteProblem[] {
  if (refusal !== null) return [problem('unverified', refusal)];
  if (!report) return [problem('pending', 'has not reported yet')];
  const old = now - report.at;
  if (!isConnected) return [problem('offline', `has no link to the relay, or no voter that answers; its last report is ${age(old)} old`)];
  if (old > STALE_MS) return [problem('offline', `has not reported for ${age(old)}`)];
  return -old > AHEAD_MS ? [problem('warning', `its clock is ${age(-old)} ahead of this computer's`)] : [];
}

/** What is wrong with the site's position in the fleet's log. */
function position(log: FleetLog, { fleet }: SiteReport, name: string, unconfirmed: FleetLog['removals']): SiteProblem[] {
  const join = `qb fleet join ${name}`;
  if (fleet?.id !== log.id) return [problem('warning', 'has left the fleet', join)];
  if (fleet.seq >= log.digests.length) return [problem('unverified', `has entry ${fleet.seq} of the fleet log, which the relay does not show`, 'qb fleet repair')];
  if (!log.mayContain(fleet.seq, fleet.head)) return [problem('unverified', `has a different entry ${fleet.seq} of the fleet log: the log has forked`, join)];
  return unconfirmed.length > 0 ? [problem('critical', `has not confirmed: ${list(unconfirmed.map(({ text }) => text))}`, 'qb admin list')] : [];
}

/** Whether the site has applied a later order that changes the same, or is of the same series. */
function isRepeated(log: FleetLog, report: SiteReport, seq: number): boolean {
  const [series, changes] = [log.orders.get(seq)?.order.series, log.facts.get(seq)?.changes];
  const later = (report.fleet?.orders ?? []).filter((one) => one.seq > seq && one.state === 'done');
  return later.some((done) => (!!series && log.orders.get(done.seq)?.order.series === series) || (!!changes && log.facts.get(done.seq)?.changes === changes));
}

/** The oldest order that the site should have received or finished by now. */
function late(log: FleetLog, { fleet }: SiteReport, now: number): SiteProblem[] {
  if (!fleet) return [];
  const isLate = ({ seq, signed }: OrderFacts, what: string, detail?: string | null): SiteProblem[] => [
    problem('warning', `has not ${what} order ${seq}, signed ${age(now - signed)} ago${detail ? `: ${detail}` : ''}`, `qb fleet order show ${seq}`),
  ];
  for (let seq = fleet.seq + 1; seq < log.digests.length; seq++) {
    const next = log.facts.get(seq);
    if (next && now - next.signed > STALE_MS) return isLate(next, 'received');
    if (next) break;
  }
  for (const { seq, state, detail } of fleet.orders) {
    const facts = log.facts.get(seq);
    if (facts && now > facts.due && (state === 'waiting' || state === 'running') && !log.orders.get(seq)?.isPaused) return isLate(facts, 'finished', detail);
  }
  return [];
}

/** The problems that the site itself reports. Old backups and expiring certificates are among its alerts. */
function reported(log: FleetLog, report: SiteReport, components: readonly Component[], now: number): SiteProblem[] {
  const all = report.alerts.map((alert) => problem(alert.critical ? 'critical' : 'warning', `${alert.subject} ${alert.text}`, 'qb alert list'));
  for (const { seq, state, detail } of report.fleet?.orders ?? []) {
    const [facts, command] = [log.facts.get(seq), `qb fleet order show ${seq}`];
    if (facts && state === 'failed' && !isRepeated(log, report, seq)) all.push(problem(isOpen(log, seq, now) ? 'critical' : 'warning', `order ${seq} failed: ${detail ?? ''}`, command));
    // An archived order has expired or was replaced, and what it changes is no longer known.
    const hasRecovered = () => report.fleet?.orders.some((one) => one.seq > seq && one.state === 'done');
    if (state === 'failed' && log.isArchived(seq) && !hasRecovered()) all.push(problem('warning', `order ${seq} failed: ${detail ?? ''}`, command));
    if (facts?.isWanted && state === 'skipped') all.push(problem('warning', `order ${seq} was skipped: ${detail ?? ''}`, command));
  }
  // Alerts wait before they fire, and can be silenced. Neither makes the site healthy.
  if (!report.alerts.some(({ rule }) => ['node-silent', 'site-leader', 'cluster-degraded'].includes(rule))) {
    if (report.nodes_down > 0) all.push(problem('warning', `${report.nodes_down} of ${report.node_count} nodes do not answer`, 'qb node list'));
    for (const { name, state } of report.clusters) if (state === 'degraded') all.push(problem('warning', `${name} is degraded`, `qb cluster show ${name}`));
  }
  if (report.has_waiting) all.push(problem('warning', 'a machine waits to be authorized', 'qb node authorize --waiting'));
  for (const one of components) if (hasEnded(one, now)) all.push(problem('warning', `support for ${componentText(one)} ended on ${one.end}`, 'qb fleet status --versions'));
  return all;
}

/** The sites by health, then by the number of their problems, then by name. */
export function summarize(log: FleetLog, sites: readonly SiteInput[], now: number): SiteSummary[] {
  const numbers = new Map(log.digests.flatMap((digest, seq) => [[digest, seq] as const]));
  const all = sites.map((site): SiteSummary => {
    const { report, name } = site;
    // A report that says that the site has left confirms nothing: it may be from before the site joined again.
    const reached = numbers.get(report?.fleet?.people ?? '') ?? 0;
    const unconfirmed = log.removals.filter(({ seq }) => seq > reached);
    const components = report ? componentsOf(report) : [];
    const found = contact(site, now);
    const isStale = found.length > 0;
    if (report) {
      const inLog = position(log, report, name, unconfirmed);
      const own = reported(log, report, components, now).map((p) => (isStale ? { ...p, text: `last known: ${p.text}` } : p));
      // An offline site is late with everything, and one on a fork has other orders.
      if (!isStale && inLog.every(({ health }) => health === 'critical')) own.unshift(...late(log, report, now));
      // A critical alert, such as a lost leader, is often why a removal is not confirmed.
      found.push(...(inLog[0]?.health === 'critical' ? [...own, ...inLog] : [...inLog, ...own]));
    }
    const problems = found.sort(worstFirst).map((p) => problem(p.health, withSite(p.text, name), withFleet(withSite(p.command, name), log)));
    return { ...site, labels: report?.fleet?.labels ?? site.labels, health: problems[0]?.health ?? 'ok', isStale, problems, components, unconfirmed };
  });
  return all.sort((a, b) => worstFirst(a, b) || b.problems.length - a.problems.length || byName(a, b));
}

/** A terminal may have another current fleet, with a site of the same name. */
export const withFleet = (command: string, log: FleetLog): string => `${command} --fleet ${log.name}`;

/** Each word with `=` or `!` is a label selector. Any other must occur in the name, the labels, a problem or a version. */
export function search(sites: SiteSummary[], line: string): SiteSummary[] {
  const textOf = (s: SiteSummary): string => [s.name, pairs(s.labels), ...s.problems.map(({ text }) => text), ...s.components.map(componentText)].join(' ').toLowerCase();
  return line.split(/\s+/).filter(Boolean).reduce((left, word) => {
    const selects = /[=!]/.test(word) ? parseSelector(word) : null;
    return left.filter((site) => (selects ? selects(site.labels) : textOf(site).includes(word.toLowerCase())));
  }, sites);
}

/** The versions in use, and the names of the sites that run each. */
export function versionsOf(sites: readonly SiteSummary[]): (Component & { name: string; sites: string[] })[] {
  const all = new Map<string, ReturnType<typeof versionsOf>[number]>();
  for (const site of sites)
    for (const one of site.components) {
      const name = componentText(one);
      const used = all.get(name) ?? { ...one, name, sites: [] };
      used.end ??= one.end;
      used.sites.push(site.name);
      all.set(name, used);
    }
  return [...all.values()].sort(byName);
}

/** The numbers of the orders that some site has not received, has not finished, or reports as failed. */
export function openOrders(log: FleetLog, sites: readonly SiteSummary[], now: number): number[] {
  const positions = sites.flatMap(({ report }) => (report?.fleet?.id === log.id ? [report.fleet] : []));
  const reachedAll = positions.reduce((least, { seq }) => Math.min(least, seq), Infinity);
  const unfinished = new Set(positions.flatMap(({ orders }) => orders.filter(({ state }) => state !== 'done' && state !== 'skipped').map(({ seq }) => seq)));
  return [...log.orders.keys()].filter((seq) => isOpen(log, seq, now) && (seq > reachedAll || unfinished.has(seq)));
}

export const versionsText = (site: SiteSummary, component: string): string => site.components.filter((one) => one.component === component).map(({ version }) => version).join(', ');

/** Other drivers than those of Kubernetes are named. */
export const clusterVersions = ({ report }: SiteSummary): string =>
  [...new Set(report?.clusters.map(({ driver, version }) => (capabilities(driver).kubernetes ? version : `${driver} ${version}`)))].join(', ');

/** The earliest such time among a site's Kubernetes clusters; null if none has one, or if one of them has no backup. */
export function earliest({ report }: SiteSummary, field: 'backup' | 'certificate_expires'): number | null {
  const times = report?.clusters.filter((c) => capabilities(c.driver).kubernetes && c.state !== 'empty').map((c) => c[field]) ?? [];
  const known = times.filter((time) => time !== null);
  return known.length === 0 || (field === 'backup' && known.length < times.length) ? null : Math.min(...known);
}

const iso = (time: number | null): string => (time === null ? '' : new Date(time).toISOString());

export const sitesCsv = (sites: readonly SiteSummary[]): string =>
  csv(sites, [
    ['site', (s) => s.name],
    ['health', (s) => s.health],
    ['reported', (s) => iso(s.report?.at ?? null)],
    ['labels', (s) => pairs(s.labels)],
    ['nodes', (s) => s.report?.node_count],
    ['kubernetes', (s) => clusterVersions(s)],
    ['agent', (s) => versionsText(s, 'agent')],
    ['system', (s) => versionsText(s, 'system')],
    ['addons', (s) => s.components.map(componentText).filter((text) => text.startsWith('add-on ')).join(', ')],
    ['backup', (s) => iso(earliest(s, 'backup'))],
    ['certificate_expires', (s) => iso(earliest(s, 'certificate_expires'))],
    ['problems', (s) => s.problems.map(({ text }) => text).join('; ')],
    ['portal', portalText],
  ]);
