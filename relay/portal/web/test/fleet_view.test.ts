// The fleet's page, behind a relay that hides, replays and forges.

import './window.ts';
import assert from 'node:assert/strict';
import test from 'node:test';
import { createElement } from 'preact';
import { render } from 'preact-render-to-string';
import type { SiteView } from '../src/api/schema.ts';
import { FleetOverview } from '../src/pages/fleet.tsx';
import { SitesPage } from '../src/pages/sites.tsx';
import { route } from '../src/state/app.ts';
import { sites } from '../src/state/data.ts';
import { FleetData, type FleetSnapshot } from '../src/state/fleet/load.ts';
import { search, sitesCsv, summarize } from '../src/state/fleet/summary.ts';
import { NOW, Person, TestFleet, ZERO } from './fleet/documents.ts';

async function visit(fleet: TestFleet): Promise<FleetSnapshot> {
  const d = new FleetData(fleet.id);
  globalThis.fetch = async (path, init) => new Response(JSON.stringify(fleet.answer(String(path), String(init?.body))));
  await d.load();
  return d.snapshot.value ?? assert.fail(d.problem.value?.detail);
}

const ranked = ({ log, sites }: FleetSnapshot): string[] => summarize(log, sites, NOW).map(({ name, health }) => `${name} ${health}`);

function html(snapshot: FleetSnapshot, query = '', isOld = false): string {
  route.value = { ...route.value, site: null, query: new URLSearchParams(query) };
  return render(createElement(FleetOverview, { snapshot, isOld }));
}

test('only a current report of its own voter makes a site healthy, and the worst sites come first', async () => {
  const expected = [
    ...['ahead', 'altered', 'forked', 'malformed', 'stranger', 'swapped'].map((name) => `${name} unverified`),
    ...['dark offline', 'replayed offline', 'alert critical', 'left warning', 'hidden pending', 'fine ok'],
  ];
  const fleet = await TestFleet.of(...expected.map((row) => row.split(' ')[0] as string).reverse());
  fleet.report('ahead', {}, { seq: 7 });
  const altered = fleet.report('altered', { nodes_down: 2 });
  altered.report = String(altered.report).replace('down\\":2', 'down\\":0');
  fleet.report('forked', {}, { head: ZERO });
  fleet.report('malformed', { clusters: [{ name: 'x; reboot', driver: '', version: '', state: 'degraded' }] });
  fleet.report('stranger', {}, {}, new Person('relay'));
  fleet.report('swapped', {}, {}, fleet.site('fine').node);
  fleet.site('swapped').proof = fleet.site('fine').proof;
  fleet.report('dark').disconnected_ms = NOW;
  fleet.report('replayed', { at: NOW - 3_600_000 });
  fleet.report('alert', { alerts: [{ rule: 'disk', critical: true, subject: 'h1', text: 'has a full disk' }] });
  fleet.report('left', { fleet: null });
  fleet.views.delete('hidden');
  fleet.report('fine').name = 'alert';
  const snapshot = await visit(fleet);
  assert.deepEqual(ranked(snapshot), expected);
  assert.deepEqual(html(snapshot).match(/href="\/(fine|alert|dark)"/g), ['href="/dark"'], 'sites whose charters share a name are linked by id');
  assert.match(html(snapshot), /qb --site alert alert list --fleet acme.*t-ok.*3 of 3/);
  assert.doesNotMatch(html(snapshot, 'health=offline'), /t-ok|3 of 3/);
  assert.doesNotMatch(html(snapshot, '', true), /t-ok|3 of 3/, 'the relay has stopped answering');
});

test('a browser verifies each proof once, and notices what the relay takes back', async () => {
  const fleet = await TestFleet.of('lyon', 'nice');
  const healthy = fleet.report('lyon');
  fleet.report('lyon', { index: 10, nodes_down: 1, alerts: [{ rule: 'disk', subject: 'h1', text: 'is slow' }] });
  await fleet.append({ channel_test: { name: 'team' } });
  assert.match(html(await visit(fleet)), /1 of 3 nodes do not answer/);
  fleet.views.set('lyon', healthy);
  assert.deepEqual(ranked(await visit(fleet)), ['lyon unverified', 'nice ok']);
  fleet.entries.pop();
  fleet.views.delete('nice');
  const later = await visit(fleet);
  assert.deepEqual([fleet.proofsServed, later.lostEntry, ranked(later)[1]], [2, 2, 'nice unverified']);
  fleet.entries[1] = (await fleet.next({ sites: { set: [], remove: [] } }, [new Person('mira')], { seq: 1, parent: fleet.id })).envelope;
  await assert.rejects(visit(fleet), /Entry 1 .* not signed with a current key of mira/);
});

test('a fleet with more sites than one request has proofs is verified whole', async () => {
  const fleet = await TestFleet.of(...Array.from({ length: 201 }, (_, n) => `shop-${n}`));
  const snapshot = await visit(fleet);
  assert.match(html(snapshot), /ok 201.*101 left/);
  assert.equal(fleet.proofsServed, 201);
});

test('proofs that a full answer leaves out are asked for again, until an answer brings none', async () => {
  for (const [proofsPerAnswer, health] of [[2, 'ok'], [0, 'unverified']] as const) {
    const fleet = await TestFleet.of(...Array.from({ length: 5 }, (_, n) => `shop-${proofsPerAnswer}-${n}`));
    fleet.proofsPerAnswer = proofsPerAnswer;
    assert.deepEqual(ranked(await visit(fleet)).map((row) => row.split(' ')[1]), Array(5).fill(health));
  }
});

test('the page names unconfirmed removals, unfinished orders and versions, and filters them', async () => {
  const fleet = await TestFleet.of('lyon', 'nice');
  await fleet.append({ people: { add: { ...new Person('ann').founder, roles: [{ role: 'viewer', sites: '' }] } } });
  await fleet.append({ people: { remove: { admin: 'ann', reason: 'retired' } } });
  await fleet.append({ order: { selector: '', expires_ms: NOW + 3_600_000, steps: [{ do: { 'heal.pause': { paused: true } } }] } });
  await fleet.append({ pause: { order: 4 } });
  const clusters = [{ name: 'shop', driver: 'kubeadm', version: '1.20.1', state: 'ready', end_of_support: '2022-02-28' }];
  fleet.report('lyon', { clusters }, { labels: { region: 'south' }, orders: [{ seq: 4, state: 'done' }] });
  const snapshot = await visit(fleet);
  assert.match(html(snapshot), /1 site has not confirmed: remove ann from the fleet.*?>nice<\/a>\./);
  assert.match(html(snapshot, 'tab=orders'), /Rollouts 1/);
  assert.match(html(snapshot, 'tab=versions'), /kubernetes 1\.20\.1.*ended 2022-02-28.*>lyon</);
  const all = summarize(snapshot.log, snapshot.sites, NOW);
  assert.deepEqual(['region=south', 'region!=south', '1.20', 'ANN nice', 'region=sout'].map((line) => search(all, line).map(({ name }) => name).join()), ['lyon', 'nice', 'lyon', 'nice', '']);
  assert.match(sitesCsv(all), /\r\nlyon,warning,[^,]*,region=south,3,1\.20\.1,0\.3\.0,/);
});

test('a site is not ok while it is late with an order, or lacks the last version of something', async () => {
  const fleet = await TestFleet.of('behind', 'busy', 'mended', 'skipping');
  const pause = (paused: boolean) => fleet.append({ order: { selector: '', expires_ms: NOW + 86_400_000, steps: [{ do: { 'heal.pause': { paused } } }] } });
  const [at, first] = [NOW + 7_200_000, fleet.entries.length];
  fleet.report('behind', { at });
  await pause(true);
  await pause(false);
  const orders = (...states: string[]) => ({ orders: states.map((state, n) => ({ seq: first + n, state })) });
  fleet.report('busy', { at }, orders('skipped', 'waiting'));
  fleet.report('mended', { at }, orders('failed', 'done'));
  fleet.report('skipping', { at }, orders('done', 'skipped'));
  const { log, sites } = await visit(fleet);
  assert.deepEqual(summarize(log, sites, at).map(({ name, problems }) => `${name} ${problems.map(({ text }) => text.replace(/[,:].*/, '')).join()}`), [
    `behind has not received order ${first}`,
    `busy has not finished order ${first + 1}`,
    `skipping order ${first + 1} was skipped`,
    'mended ',
  ]);
});

test('a machine that waits to be authorized needs a person', async () => {
  const fleet = await TestFleet.of('lyon');
  fleet.report('lyon', { has_waiting: true });
  const snapshot = await visit(fleet);
  assert.deepEqual(ranked(snapshot), ['lyon warning']);
  assert.match(html(snapshot), /a machine waits to be authorized.*qb --site lyon node authorize --waiting/);
});

test('a critical alert comes before the removal that it holds up', async () => {
  const fleet = await TestFleet.of('lyon');
  fleet.report('lyon', { alerts: [{ rule: 'site-leader', critical: true, subject: 'lyon', text: 'has no leader' }] });
  await fleet.append({ people: { add: { ...new Person('ann').founder, roles: [{ role: 'viewer', sites: '' }] } } });
  await fleet.append({ people: { remove: { admin: 'ann', reason: 'retired' } } });
  assert.match(html(await visit(fleet)), /<summary>lyon has no leader.*and 1 more.*has not confirmed: remove ann/);
});

test('a cluster that is being built does not hide the certificate of another', async () => {
  const fleet = await TestFleet.of('lyon');
  const cluster = { driver: 'kubeadm', version: '1.36.2' };
  const shop = { ...cluster, name: 'shop', state: 'ready', backup: NOW, certificate_expires: NOW - 1 };
  fleet.report('lyon', { clusters: [shop, { ...cluster, name: 'new', state: 'initializing' }] });
  assert.match(html(await visit(fleet)), />none<.*>expired</);
});

test('the list of all sites links to those of the same name by id', () => {
  const ids = [1, 2, 3].map(() => new Person('site').key);
  sites.value.value = ['lyon', 'lyon', 'nice'].map((name, at) => ({ id: ids[at], name, counts: {}, waiting_on: [] }) as unknown as SiteView);
  route.value = { ...route.value, query: new URLSearchParams() };
  assert.deepEqual(render(createElement(SitesPage, {})).match(/(?<=href=")[^"]*/g), ['/?setup=fleet', '/?setup=new', `/${ids[0]}`, `/${ids[1]}`, '/nice']);
});
