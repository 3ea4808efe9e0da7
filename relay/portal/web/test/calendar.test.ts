// Maintenance windows across time zones, the orders that the form builds, and where the calendar puts them.

import './window.ts';
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { NodeView } from '../src/api/schema.ts';
import { readSchedule, scheduleFields } from '../src/dialogs/operations/schedule.ts';
import type { Action } from '../src/signed/intent.ts';
import type { VerifiedSite } from '../src/signed/site.ts';
import { calendarEntries } from '../src/state/calendar/entries.ts';
import { endOfRounds, partsByIntent } from '../src/state/calendar/orders.ts';
import { openings, parseWindow, type Window } from '../src/state/calendar/window.ts';
import { DAY, HOUR, isoDate, type Span } from '../src/state/calendar/zone.ts';
import type { ScheduleFields } from '../src/state/forminput.ts';
import { admitting, digestOfStep, filled, newKey, siteAfter } from './history.ts';

/** A Saturday. Summer time begins in Europe on 28 March. */
const NOW = Date.parse('2027-03-13T12:00Z');
const admit = (count: number): Action[] => admitting(Array.from({ length: count }, (_, n) => ({ node: newKey(), host: `node-${n + 1}` })));
const TWO = admit(2);
const windowOf = (text: string): Window => parseWindow(text) as Window;
const utc = ({ start, end }: Span): string => `${new Date(start).toISOString().slice(5, 16)} ${(end - start) / HOUR}h`;
const schedule = (typed: Partial<ScheduleFields>, site: VerifiedSite = siteAfter(...TWO), observed: NodeView[] = []) =>
  readSchedule(site, observed, { ...scheduleFields(site), task: 'reboot', scope: 'all', zone: 'Europe/Paris', ...typed }, NOW);
const reports = (step: Action | undefined, state: string): NodeView[] => [{ name: 'node-1', maintenance: [{ intent: digestOfStep(step ?? assert.fail()), state }] } as NodeView];

test('a window follows the wall clock of its zone', () => {
  for (const [text, from, expected] of [
    ['sun-mon, thursday 2-3 utc', '1970-01-01', ['01-01T02:00 1h', '01-04T02:00 1h', '01-05T02:00 1h']],
    ['fri,sat 23-1 UTC EXCEPT 1970-01-02, 1971-01-01', '1970-01-01', ['01-03T23:00 2h']],
    ['', '1970-01-01', ['01-01T00:00 168h']],
    ['sat,sun 2-5 Europe/Paris', '2027-03-25', ['03-27T01:00 3h', '03-28T01:00 2h']],
    ['sun 2-3 Europe/Paris', '2027-03-25', []],
    ['sun 2-2:30 Europe/Paris', '2027-10-28', ['10-31T00:00 0.5h', '10-31T01:00 0.5h']],
    ['sat 22:30 – 06.00 America/New_York', '2027-11-04', ['11-07T02:30 8.5h']],
    ['sun 0-24 Australia/Lord_Howe', '2027-10-01', ['10-02T13:30 23.5h']],
    ['mon 1-2 Asia/Kathmandu', '2027-01-01', ['01-03T19:15 1h']],
  ] as const) {
    const start = Date.parse(from);
    assert.deepEqual(openings(windowOf(text), { start, end: start + 7 * DAY }).map(utc), expected, text);
  }
});

test('what machines cannot read is not a window', () => {
  for (const text of ['sat', 's 2-5 UTC', 'sat 2-5', '2-5 UTC except 2027-02-30', 'mo-tu-we 2-5 UTC', '8-25 UTC', '8:60-9 UTC', '8-9 Lyon', '8-9 +01:00', '8-9 PST'])
    assert.equal(typeof parseWindow(text), 'string', text);
});

test('rounds begin while the window is closed', () => {
  assert.equal(endOfRounds(windowOf('thu 2-5 UTC'), 7 * DAY + 3 * HOUR, 10 * DAY, 7), 21 * DAY);
});

test('an order for a date can begin on that date only', () => {
  for (const zone of ['Europe/Paris', 'Pacific/Kiritimati', 'Pacific/Pago_Pago'])
    for (const hours of ['3-5', '23-22'])
      for (let ahead = 2; ahead <= 85; ahead++) {
        const date = isoDate(Math.floor(NOW / DAY) + ahead);
        const { order } = schedule({ when: 'date', date, hours, zone });
        const all = openings(windowOf(order.window), { start: NOW, end: order.until_ms });
        assert.deepEqual(all.map(({ start }) => new Date(start).toLocaleDateString('sv', { timeZone: zone })), [date]);
        assert.ok(order.until_ms <= NOW + 90 * DAY);
      }
});

test('the form takes the defaults of qb, and refuses what could never run', () => {
  assert.deepEqual([schedule({}), schedule({ when: 'weekly' })].map(({ order }) => (order.until_ms - NOW) / DAY), [1, 30]);
  const forced = schedule({ task: 'security-update', when: 'weekly', every: '14', force: 'true', batch: '2' });
  assert.equal(forced.command, "qb node update --security --all --batch 2 --window 'sun 02:00-05:00 Europe/Paris' --every 14d --force");
  assert.ok('with.drain' in forced.action && forced.danger);
  assert.ok('node.maintain' in schedule({ task: 'cordon', scope: 'nodes', nodes: ['node-1'], force: 'true' }).action);
  for (const [typed, why] of [
    [{ when: 'date', date: '2027-03-28', hours: '2-3' }, /clocks skip/],
    [{ when: 'date', date: '2027-03-13' }, /are over/],
    [{ when: 'weekly', lasts: '1h' }, /does not open/],
    [{ when: 'weekly', weekdays: [] }, /at least one day/],
    [{ when: 'site' }, /no maintenance window/],
    [{ lasts: '91d' }, /90d/],
    [{ task: 'drain' }, /at least one machine/],
    [{ scope: 'nodes', nodes: ['node-9'] }, /signed history/],
  ] as const)
    assert.throws(() => schedule(typed), why);
  const site = siteAfter(...TWO);
  const blocked = ['paris', 'lyon'].map((confirmation) => filled(site, { kind: 'maintain', task: 'power-off', confirmation }).blocked);
  assert.deepEqual(blocked, ['Type lyon to confirm.', null]);
});

test('1,000 machines are divided into orders that miss none', () => {
  const site = siteAfter(...admit(1_000));
  assert.throws(() => schedule({}, site), /at most 400/);
  const parts = ['0', '1', '2'].map((part) => schedule({ part }, site).order.nodes);
  assert.deepEqual([parts.map(({ length }) => length), new Set(parts.flat()).size], [[400, 400, 200], 1_000]);
});

test('a name is reused only if its order ran once and is done', () => {
  const orders = Array.from({ length: 16 }, (_, at) => ({ 'node.maintain': { ...schedule({}).order, name: `m${at + 1}`, every_days: at % 2 } }));
  const full = siteAfter(...orders, ...TWO);
  assert.equal(schedule({}, full, reports(orders[2], 'done')).order.name, 'm3');
  for (const observed of [[], reports(orders[2], 'failed'), reports(orders[3], 'done')]) assert.throws(() => schedule({}, full, observed), /16 maintenance orders/);
  assert.equal(schedule({}, siteAfter(...orders, ...TWO, { 'node.maintain.stop': { name: 'm7' } })).order.name, 'm7');
});

test('the calendar shows each unfinished round once, in the chosen zone', () => {
  const { action } = schedule({ when: 'weekly', every: '14', hours: '4-6' });
  const shown = (zone: string, state: string, site = siteAfter(action)): string[] =>
    calendarEntries(site, partsByIntent(reports(action, state)), zone, { start: NOW, end: NOW + 28 * DAY }).entries.map(({ day, hours }) => `${isoDate(day)} ${hours}`);
  assert.deepEqual(shown('UTC', 'waiting'), ['2027-03-14 03:00–05:00', '2027-03-28 02:00–04:00']);
  assert.deepEqual(shown('America/New_York', 'done'), ['2027-03-27 22:00–24:00']);
  assert.equal(shown('UTC', 'failed')[0], '2027-03-13 failed');
  assert.deepEqual(shown('UTC', 'waiting', siteAfter({ stolen: action })), []);
});

test('the drain policy signs only the choices that changed', () => {
  const open = { delete_emptydir_data: null, force: null, timeout_s: null, on_timeout: null };
  const site = siteAfter({ 'drain.set': { ...open, force: true, timeout_s: 90 } });
  assert.equal(filled(site, { kind: 'drain-policy' }).change, null);
  assert.deepEqual(filled(site, { kind: 'drain-policy', force: '' }).change?.action, { 'with.fields': { order: { 'drain.set': open }, fields: ['force'] } });
});
