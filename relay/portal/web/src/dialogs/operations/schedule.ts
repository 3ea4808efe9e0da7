// Builds a maintenance order from what is typed, as agent/cli/src/cmd/node/maintain.rs does.

import type { NodeView } from '../../api/schema.ts';
import type { Action, Actions, Task } from '../../signed/actions.ts';
import { byteLength } from '../../signed/bytes.ts';
import type { VerifiedNode } from '../../signed/fold.ts';
import { baseAction } from '../../signed/intent.ts';
import { type Maintenance, named } from '../../signed/operations.ts';
import { proposalsOf } from '../../signed/proposals.ts';
import { byKey, sorted } from '../../signed/schema.ts';
import type { VerifiedSite } from '../../signed/site.ts';
import { allDone, defaultZone, endOfRounds, partsByIntent, runs, siteWindow, windowOf } from '../../state/calendar/orders.ts';
import { openings, parseHours, parseWindow, WEEKDAYS } from '../../state/calendar/window.ts';
import { DAY, dayAt, isoDate, MINUTE, parseDate, type Span, weekday } from '../../state/calendar/zone.ts';
import { byName } from '../../state/format.ts';
import type { ScheduleFields } from '../../state/forminput.ts';
import { durationText } from '../../state/units.ts';
import { parseDuration } from '../times.ts';
import { deletesMore, drainFlags, readDrain } from './drain.tsx';
import { nodeArgument } from './secret.tsx';
import { flags, parsed, readCount, refuse } from './typed.ts';

/** The most machines in one order. */
export const ORDER_NODES = 400;
const MAX_ORDERS = 16;
const POWER_OFF_MS = 15 * MINUTE;
/** An order that runs once lives at most 90 days, and one for a date outlives that date by up to four. */
export const MAX_DAYS_AHEAD = 85;

const mayRestart = (task: Task): boolean => !['cordon', 'uncordon', 'drain'].includes(task);
export const drains = (task: Task): boolean => !['cordon', 'uncordon', 'power-off'].includes(task);
export const dayName = (day: number): string => WEEKDAYS[day]?.slice(0, 3) ?? '';

/** The fields of an empty form. */
export function scheduleFields(site: VerifiedSite): ScheduleFields {
  const times = { when: siteWindow(site) ? 'site' : 'now', date: '', weekdays: [6], hours: '02:00-05:00', zone: defaultZone(site), except: '' };
  return { task: 'security-update', scope: 'nodes', nodes: [], part: '', ...times, every: '', lasts: '', batch: '1' };
}

/** The selected machines by name, which may be more than fit into one order. */
export function selection(site: VerifiedSite, { task, scope, nodes }: ScheduleFields): VerifiedNode[] {
  if (scope === 'nodes') {
    const known = new Map(site.nodes.map((node) => [site.host(node.id), node]));
    return [...new Set(nodes)].map((name) => known.get(name) ?? refuse(`The site's signed history has no single machine ${name}. Choose from the list.`)).sort(byName);
  }
  if (scope === 'all' && mayRestart(task)) return [...site.nodes].sort(byName);
  const clusters = site.fold.clusters.filter(({ name }) => scope === 'all' || scope === `cluster ${name}`);
  const unproved = clusters.find(({ isExact }) => !isExact);
  if (unproved) refuse(`The site's signed history does not prove the members of ${unproved.name}. Choose the machines one by one.`);
  return site.nodes.filter((node) => clusters.some(({ name }) => name === node.cluster)).sort(byName);
}

function readNodes(site: VerifiedSite, fields: ScheduleFields): { nodes: string[]; argument: string } {
  const all = selection(site, fields);
  const isDivided = all.length > ORDER_NODES;
  if (isDivided && fields.part === '') refuse(`One order takes at most ${ORDER_NODES} machines. Choose which of the ${all.length} this order is for.`);
  const ids = all.slice(isDivided ? Number(fields.part) * ORDER_NODES : 0).slice(0, ORDER_NODES).map(({ id }) => id);
  if (ids.length === 0) refuse('Choose at least one machine.');
  const argument = isDivided || fields.scope === 'nodes' ? ids.map((id) => nodeArgument(site, id)).join(' ') : `--${fields.scope}`;
  return { nodes: sorted(ids, byKey()), argument };
}

/** The first of m1 to m16 that is free, or else that of an order that ran once and that the door reports as done. */
function freeName(site: VerifiedSite, observed: readonly NodeView[], now: number): { name: string; replaces: boolean } {
  const standing = site.fold.operations.maintenance.filter(({ order }) => order.until_ms > now);
  const names = Array.from({ length: MAX_ORDERS }, (_, at) => `m${at + 1}`);
  const unused = names.filter((name) => !named(standing, name));
  // Two orders of one name replace each other, so the names in open proposals are taken last.
  const open = proposalsOf(site, now).filter(({ state }) => state === 'open');
  const proposed = open.map(({ order }) => (baseAction(order) as Partial<Actions>)['node.maintain']?.name);
  const free = unused.find((name) => !proposed.includes(name)) ?? unused[0];
  if (free) return { name: free, replaces: false };
  const parts = partsByIntent(observed);
  const done = standing.filter(({ order, digest }) => order.every_days === 0 && allDone(parts.get(digest)));
  const name = names.find((one) => named(done, one)) ?? refuse(`${MAX_ORDERS} maintenance orders are unfinished, which is the limit. Stop one first.`);
  return { name, replaces: true };
}

interface Timing {
  window: string;
  /** Milliseconds; null for the default. */
  lasts: number | null;
  every: number;
}

const windowText = (days: readonly number[], { hours, zone }: ScheduleFields, except: string): string =>
  `${[...days].sort().map(dayName).join(',')} ${hours.trim()} ${zone.trim()}${except && ` except ${except}`}`;

/** An order has no start date. So its window is that date's weekday without the earlier dates, and it expires before the next. */
function onDate(fields: ScheduleFields, now: number): Timing {
  const { zone } = parsed(parseHours(`${fields.hours} ${fields.zone.trim()}`));
  const [day, today] = [parseDate(fields.date.trim()) ?? refuse('Enter a date such as 2027-03-28.'), dayAt(zone, now)];
  if (day < today || day > today + MAX_DAYS_AHEAD) refuse(`Choose a date from today to ${isoDate(today + MAX_DAYS_AHEAD)}.`);
  const earlier: string[] = [];
  // Yesterday's hours may reach into today.
  for (let other = day - 7; other >= today - 1; other -= 7) earlier.unshift(isoDate(other));
  const window = windowText([weekday(day)], fields, earlier.join(','));
  const last = openings(parsed(parseWindow(window)), { start: now, end: (day + 3) * DAY }).at(-1);
  if (!last) refuse('These hours are over, or the clocks skip them on that date. Choose other hours.');
  // The extra day lets the last machine finish, and keeps the result on the page.
  return { window, lasts: (Math.ceil((last.end - now) / DAY) + 1) * DAY, every: 0 };
}

function readTiming(fields: ScheduleFields, now: number): Timing {
  if (fields.when === 'date') return onDate(fields, now);
  if (fields.when === 'weekly' && fields.weekdays.length === 0) refuse('Choose at least one day of the week.');
  const window = fields.when === 'weekly' ? windowText(fields.weekdays, fields, fields.except.trim()) : fields.when === 'site' ? 'site' : '';
  if (byteLength(window) > 512) refuse('The window is longer than 512 bytes. Exclude fewer dates.');
  const every = readCount(fields.every, 'the days between repeats', 0, 365, 'd');
  const [lasts, most] = [fields.lasts.trim() === '' ? null : (parseDuration(fields.lasts) ?? 0), every > 0 ? 3_650 : 90];
  if (lasts !== null && (lasts < MINUTE || lasts > most * DAY)) refuse(`Enter an expiry from 1m to ${most}d.`);
  return { window, lasts, every };
}

export interface Scheduled {
  action: Action;
  order: Maintenance;
  command: string;
  danger: boolean;
  /** Whether it takes the name of a finished order. */
  replaces: boolean;
  /** When its rounds can begin within a year, and the zone in which to show that. */
  next: Span[];
  zone: string;
}

function powerOff(site: VerifiedSite, now: number): Scheduled {
  if (site.nodes.length > ORDER_NODES) refuse(`A site with more than ${ORDER_NODES} machines cannot be powered off by an order.`);
  const nodes = sorted(site.nodes.map(({ id }) => id), byKey());
  const order: Maintenance = { name: 'power-off', task: 'power-off', nodes, batch: 1, window: '', until_ms: now + POWER_OFF_MS, every_days: 0 };
  return { action: { 'node.maintain': order }, order, command: 'qb site power-off', danger: true, replaces: false, next: [], zone: defaultZone(site) };
}

/** The order as of `now`. `observed` matters only while all names are taken. */
export function readSchedule(site: VerifiedSite, observed: readonly NodeView[], fields: ScheduleFields, now: number): Scheduled {
  const { task } = fields;
  if (task === 'power-off') return powerOff(site, now);
  const { nodes, argument } = readNodes(site, fields);
  const { window, lasts, every } = readTiming(fields, now);
  const hours = parsed(windowOf(site, window));
  const life = lasts ?? (every > 0 ? 3_650 : window ? 30 : 1) * DAY;
  const until_ms = every > 0 ? endOfRounds(hours, now, life, every) : now + life;
  const batch = drains(task) ? readCount(fields.batch, 'the machines at a time', 1, 65_535) : 1;
  const { name, replaces } = freeName(site, observed, now);
  const order = { name, task, nodes, batch, window, until_ms, every_days: every };
  const next = runs(order, hours, { start: now, end: now + 366 * DAY });
  if (next.length === 0) refuse('The maintenance window does not open before the order expires. Choose a later expiry.');
  const choices = readDrain(drains(task) ? fields : {});
  const plain = { 'node.maintain': order };
  const options = flags({ batch: batch > 1 && batch, window, for: lasts !== null && durationText(lasts), every: every > 0 && `${every}d` });
  const command = `qb node ${task === 'security-update' ? 'update --security' : task} ${argument}${options}${drainFlags(choices)}`;
  const action = drainFlags(choices) ? { 'with.drain': { order: plain, choices } } : plain;
  return { action, order, command, danger: deletesMore(choices), replaces, next, zone: window ? hours.zone : defaultZone(site) };
}
