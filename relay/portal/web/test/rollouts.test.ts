// The state of a fleet's orders, their waves, and the form for a new one.

import './window.ts';
import assert from 'node:assert/strict';
import test from 'node:test';
import { createElement } from 'preact';
import { render } from 'preact-render-to-string';
import { Rollouts } from '../src/pages/rollouts/page.tsx';
import { base64url, compare, sha256, utf8 } from '../src/signed/bytes.ts';
import type { Body } from '../src/signed/fleet/entry.ts';
import { orderSentence } from '../src/signed/fleet/ordername.ts';
import { verifyParts } from '../src/signed/fleet/waves.ts';
import { siteBytes } from '../src/signed/names.ts';
import { route } from '../src/state/app.ts';
import { BLANK, readDraft } from '../src/state/fleet/draft.ts';
import { FleetData } from '../src/state/fleet/load.ts';
import { progressOf } from '../src/state/fleet/progress.ts';
import { summarize } from '../src/state/fleet/summary.ts';
import { directory } from '../src/state/terminal.ts';
import { NOW, Person, TestFleet, ZERO } from './fleet/documents.ts';
import recorded from './fleet/parts.json';

/** Two sites in each of two waves. */
const partHash = (kind: 'piece' | 'leaf' | 'node', ...parts: Uint8Array[]) => sha256(utf8(`qb/part-${kind}/1\0`), ...parts);
const NAMES = ['lyon', 'nice', 'oslo', 'pau'];
const ROLLOUT = { waves: [2, 2].map((sites) => ({ sites, root: ZERO })), soak_ms: 1, deadline_ms: 1, max_failures: 0, window: '' };

/** Order 2 with these states at the sites, and then the `later` entries. A `silent` site has not reported it. */
async function rollout(states: string, later: Body[] = []) {
  const fleet = await TestFleet.of(...NAMES);
  await fleet.append({ order: { selector: '', expires_ms: NOW + 3_600_000, steps: [{ do: { 'heal.pause': { paused: true } } }], parts: ZERO, rollout: ROLLOUT } });
  for (const body of later) await fleet.append(body);
  for (const [at, state] of states.split(' ').entries()) {
    const name = NAMES[at] as string;
    const done = { orders: [{ seq: 2, state: 'done' }] };
    if (state === 'forged') fleet.report(name, {}, done, new Person('relay'));
    else if (state === 'forked') fleet.report(name, {}, { ...done, head: ZERO });
    else if (state === 'dark') fleet.report(name, {}, { orders: [{ seq: 2, state: 'waiting', detail: 'waits for wave 1' }] }).disconnected_ms = NOW;
    else if (state !== 'silent') fleet.report(name, {}, { orders: [{ seq: 2, state, detail: `<${state}>` }] });
  }
  const data = new FleetData(fleet.id);
  globalThis.fetch = async (path, init) => new Response(JSON.stringify(fleet.answer(String(path), String(init?.body))));
  await data.load();
  const snapshot = data.snapshot.value ?? assert.fail(data.problem.value?.detail);
  const { log } = snapshot;
  const sites = summarize(log, snapshot.sites, NOW);
  const waves = new Map(NAMES.map((name, at) => [fleet.site(name).id, at < 2 ? 1 : 2]));
  const logged = log.orders.get(2) ?? log.withdrawn.get(2) ?? assert.fail();
  const html = (query: string, changed = {}): string => {
    route.value = { ...route.value, site: null, query: new URLSearchParams(query) };
    return render(createElement(Rollouts, { snapshot, sites, isOld: false, refresh: () => data.refresh(), ...changed }));
  };
  return { id: fleet.id, sites, html, state: (visible = sites, now = NOW) => progressOf(log, logged, visible, waves, now).state };
}

test("an order's state follows from the log and from verified reports only", async () => {
  const raise: Body = { resume: { order: 2, max_failures: 2 } };
  const cases: [string, Body[], string][] = [
    ['done done done done', [], 'done'],
    ['done done done forged', [], 'running'],
    ['done done done forked', [], 'running'],
    ['done done done silent', [], 'running'],
    ['done done done skipped', [], 'ended'],
    ['done done done failed', [], 'failed'],
    ['done failed waiting waiting', [], 'halted'],
    ['done failed waiting waiting', [raise, { pause: { order: 2 } }, { resume: { order: 2 } }], 'running'],
    ['failed failed waiting waiting', [raise], 'halted'],
    ['done running waiting waiting', [{ pause: { order: 2 } }], 'paused'],
    ['done running waiting waiting', [{ withdraw: { order: 2 } }], 'withdrawn'],
  ];
  for (const [states, later, expected] of cases) assert.equal((await rollout(states, later)).state(), expected, states);
  const { sites, state } = await rollout('done done waiting waiting');
  assert.equal(state(sites, NOW + 7_200_000), 'expired');
  assert.equal(state(sites.slice(0, 2)), 'partly known');
});

test('the pages say why a rollout stands, and offer its controls only where it can be signed', async () => {
  const { id, html, sites } = await rollout('done failed waiting dark');
  assert.match(html(''), /Order 2: pause healing.*halted.*1 failed.*nice: &lt;failed>.*oslo: &lt;waiting>.*pau: last known: waits for wave 1/);
  assert.doesNotMatch(html('order=2', { isOld: true }), /t-ok/);
  for (const query of ['order=2', 'order=new']) assert.match(html(query), /no signature of a browser key.*qb portal --fleet acme/);
  assert.doesNotMatch(html('order=2'), />Withdraw</);
  assert.match(html('order=7'), /no such order/);
  directory.value = { v: 1, mode: 'cli', signer: null, sites: [], fleets: [{ id, name: 'acme', status: null }] };
  assert.match(html('order=2'), /1 site has failed, and the limit is 0.*>Pause<.*despite 1 failed.*>Withdraw</);
  const many = html('order=2', { sites: Array.from({ length: 500 }, () => sites).flat() });
  assert.equal(many.match(/data-label="Site"/g)?.length, 50);
  assert.match(many, /1,950 left/);
});

test('a relay cannot move a site to another wave, or leave it out', async () => {
  const { root, parts } = recorded;
  assert.deepEqual([...(await verifyParts(JSON.stringify(parts), root)).waves.values()].sort(), [1, 2]);
  for (const lie of [{ pieces: [...parts.pieces].reverse() }, { leaves: parts.leaves.slice(0, -1) }, { leaves: [] }, { pieces: [] }])
    await assert.rejects(verifyParts(JSON.stringify({ ...parts, ...lie }), root), /other sites|not valid/);
});

test('an incomplete form never becomes a wider change', () => {
  const valid = { ...BLANK, kind: 'option', cluster: 'shop', option: 'audit-log', value: 'on' };
  assert.equal(typeof readDraft(valid, []), 'object');
  for (const typed of [{ isForAll: false, selector: ' ' }, { isForAll: false, selector: 'a=(' }, { value: '' }, { failures: '' }, { kind: 'agents', bundle: ZERO }])
    assert.equal(typeof readDraft({ ...valid, ...typed }, []), 'string', JSON.stringify(typed));
});

test('a failed order is critical until the site has applied a later one for the same setting', async () => {
  const fleet = await TestFleet.of('again', 'failing', 'other');
  for (const action of [{ 'heal.pause': { paused: true } }, { 'cluster.backup': { cluster: 'shop' } }, { 'heal.pause': { paused: false } }])
    await fleet.append({ order: { selector: '', expires_ms: NOW + 3_600_000, steps: [{ do: action }] } });
  for (const [name, seq, state] of [['again', 4, 'done'], ['failing', 4, 'running'], ['other', 3, 'done']] as const)
    fleet.report(name, {}, { orders: [{ seq: 2, state: 'failed' }, { seq, state }] });
  const data = new FleetData(fleet.id);
  globalThis.fetch = async (path, init) => new Response(JSON.stringify(fleet.answer(String(path), String(init?.body))));
  await data.load();
  const { log, sites } = data.snapshot.value ?? assert.fail(data.problem.value?.detail);
  assert.deepEqual(summarize(log, sites, NOW).map(({ name, health }) => `${name} ${health}`), ['failing critical', 'other critical', 'again ok']);
});

test('an order without common steps is named by the verified steps of its sites', async () => {
  const steps = [{ authorize: { token: new Person('token').key, hosts: ['h1'] } }, { do: { 'heal.pause': { paused: true } } }, { 'rotate-key': { cluster: 'shop' } }, { newer: {} }];
  const pieces = [{ steps: [] }, ...steps].map((piece) => JSON.stringify(piece));
  const leaves = [[], [0, 1, 2], [0, 2, 3, 4]].map((own, at): [string, number[]] => [String(recorded.parts.leaves[at]?.[0]), own]);
  const ids = leaves.map(([site]) => siteBytes(site) ?? assert.fail());
  const digests = await Promise.all(pieces.map((piece) => partHash('piece', utf8(piece))));
  const hashes = leaves.map(([, own], at) => partHash('leaf', Uint8Array.of(at < 2 ? 1 : 0), ids[at] ?? assert.fail(), ids[at + 1] ?? new Uint8Array(32), ...own.map((index) => digests[index] ?? assert.fail())));
  const root = base64url(await hashes.reduce(async (left, right) => partHash('node', ...[await left, await right].sort(compare))));
  const order = { selector: '', expires_ms: NOW, steps: [], parts: root };
  const { own } = await verifyParts(JSON.stringify({ pieces, leaves }), root);
  assert.equal(orderSentence(order, own), 'pause healing; authorize h1; encrypt the Secrets of shop with a new key; and 1 more, at the listed sites');
  assert.match(orderSentence(order, new Map([['{"newer":{}}', 1]])), /cannot read/);
  assert.equal(orderSentence({ ...order, series: 'template' }), 'apply a template, at the listed sites');
  await assert.rejects(verifyParts(JSON.stringify({ pieces: pieces.map((piece) => piece.replace('true', 'false')), leaves }), root), /other sites/);
});
