// What keeps pages fast at a large site must not lose an answer, an event or a chosen node.

import './window.ts';
import assert from 'node:assert/strict';
import test from 'node:test';
import { effect } from '@preact/signals';
import { drawnNodes } from '../src/dialogs/nodelist.tsx';
import { utf8 } from '../src/signed/bytes.ts';
import { INTENT } from '../src/signed/dsse.ts';
import { parseEnvelope } from '../src/signed/envelope.ts';
import { visibleIn } from '../src/signed/strict.ts';
import { Resource, SiteData } from '../src/state/data.ts';
import { follow } from '../src/state/live.ts';
import { chainAfter } from './history.ts';

test('users of a list share a request, but a load gets a newer answer', async (t) => {
  let asked = 0;
  t.mock.method(globalThis, 'fetch', async () => new Response(`[${++asked}]`));
  const list = new Resource<number[]>('/list', 3_000);
  await Promise.all([list.refresh(), list.refresh()]);
  await list.refresh(Infinity);
  assert.deepEqual(list.value.value, [1]);
  list.at.value -= 60_000;
  await Promise.all([list.refresh(), list.load()]);
  assert.deepEqual(list.value.value, [3]);
});

test('the same answer keeps the value, and a broken one stays a problem', async (t) => {
  let body = '[1]';
  t.mock.method(globalThis, 'fetch', async () => new Response(body));
  const list = new Resource<number[]>('/list', 3_000);
  await list.load();
  const first = list.value.value;
  body = '[1';
  await list.load();
  await list.load();
  assert.notEqual(list.problem.value, null);
  body = '[1]';
  await list.load();
  assert.equal(list.problem.value, null);
  assert.equal(list.value.value, first);
});

test('events that arrive together are shown at once, newest first and without repeats', async (t) => {
  const numbers = [...Array.from({ length: 800 }, (_, at) => at + 1), 800];
  const body = numbers.map((seq) => `data: ${JSON.stringify({ seq, kind: seq === 1 ? 'bundle' : 'node' })}\n\n`).join('');
  t.mock.method(globalThis, 'fetch', async () => new Response(new ReadableStream({ start: (stream) => stream.enqueue(utf8(body)) })));
  // Timers do not run: the stream waits 40 s for its next beat.
  t.mock.method(globalThis, 'setTimeout', () => undefined);
  Object.defineProperty(globalThis, 'navigator', { value: {}, configurable: true });
  const d = new SiteData('lyon');
  const touched = t.mock.method(d, 'touched');
  t.after(() => follow(null));
  follow(d);
  const shown = await new Promise<number[]>((resolve) => effect(() => void (d.events.value.length > 0 && resolve(d.events.value.map(({ seq }) => seq)))));
  assert.deepEqual(shown, numbers.slice(300, 800).reverse());
  assert.deepEqual(touched.mock.calls.map((call) => call.arguments[0]).sort(), ['bundle', 'node']);
});

test('a view is copied only where it has hidden characters', () => {
  const view = [{ labels: ['plain'] }, { labels: ['a\u202eb'], age: null }];
  const shown = visibleIn(view);
  assert.equal(shown[0], view[0]);
  assert.deepEqual(shown[1], { labels: ['a\\u{202e}b'], age: null });
});

test('a form draws the first nodes and every chosen one, whatever is searched', () => {
  const nodes = Array.from({ length: 1_000 }, (_, at) => ({ id: `id-${at}`, name: `node-${at}` }));
  const chosen = nodes.slice(700, 701);
  assert.deepEqual(drawnNodes(nodes, chosen, ''), { drawn: [...nodes.slice(0, 40), ...chosen], found: 1_000, more: 959 });
  assert.deepEqual(drawnNodes(nodes, chosen, ' Node-999 '), { drawn: [...chosen, nodes[999]], found: 1, more: 0 });
  assert.deepEqual(drawnNodes(nodes, chosen, 'none'), { drawn: chosen, found: 0, more: 0 });
});

test('a site is verified again for a new head, and for a checkpoint that covers more of it', () => {
  const site = (attested: number) => Object.assign(chainAfter().site(attested), { anchor: { index: 7, hash: 'head' } });
  assert.deepEqual([site(7).isAttestedAt('head'), site(7).isAttestedAt('later'), site(6).isAttestedAt('head')], [true, false, false]);
});

test('a payload is canonical base64', () => {
  const envelope = (payload: string) => utf8(JSON.stringify({ payload, payloadType: INTENT, signatures: [{ keyid: 'k', sig: 'AA==' }] }));
  assert.deepEqual(parseEnvelope(envelope('e30=')).payload, utf8('{}'));
  for (const payload of ['e30', 'e31=', 'e3 0=']) assert.throws(() => parseEnvelope(envelope(payload)), /not canonical base64/);
});
