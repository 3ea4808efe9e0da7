// What makes the page of a large fleet fast must not change what it accepts.

import './window.ts';
import assert from 'node:assert/strict';
import test from 'node:test';
import { type Bytes, unbase64, unbase64url } from '../src/signed/bytes.ts';
import { siteBytes } from '../src/signed/names.ts';
import { FleetData } from '../src/state/fleet/load.ts';
import { NOW, Person, TestFleet } from './fleet/documents.ts';
import { siteText } from './writers.ts';

test('a first visit shows the worst sites, verified, before it fetches the proofs of the others', async () => {
  const fleet = await TestFleet.of(...Array.from({ length: 201 }, (_, n) => `shop-${n}`));
  fleet.report('shop-200').disconnected_ms = NOW;
  fleet.report('shop-199', { nodes_down: 1 }, { labels: { forged: 'yes' } }, new Person('relay'));
  globalThis.fetch = async (path, init) => new Response(JSON.stringify(fleet.answer(String(path), String(init?.body))));
  const [d, shown] = [new FleetData(fleet.id), [] as unknown[]];
  d.firstRows.subscribe((rows) => rows.length > 0 && shown.push(fleet.proofsServed, ...rows.slice(0, 3).map(({ name, health, labels }) => [name, health, labels])));
  await d.load();
  assert.deepEqual(shown, [30, ['shop-199', 'unverified', []], ['shop-200', 'offline', []], ['shop-0', 'ok', []]]);
  assert.deepEqual([d.snapshot.value?.sites.length, fleet.proofsServed, d.firstRows.value], [201, 201, []]);
});

test('base64 is accepted exactly if Node.js writes it so', () => {
  const longer = (texts: string[]): string[] => texts.flatMap((text) => ['', ...'AQBE/_= é'].map((c) => text + c));
  const readers: ['base64' | 'base64url', (text: string, size: number) => Bytes][] = [['base64', unbase64], ['base64url', unbase64url]];
  for (const text of new Set(longer(longer(longer(longer(['z9aZ']))))))
    for (const [encoding, read] of readers) {
      const bytes = Buffer.from(text, encoding);
      if (bytes.toString(encoding) === text) assert.deepEqual([...read(text, bytes.length)], [...bytes]);
      else assert.throws(() => read(text, bytes.length), text);
    }
});

test('a site id has one text', () => {
  const ids = [...'abcdefghijklmnopqrstuvwxyz234567'].map((last) => `qb1${'7'.repeat(51)}${last}`);
  assert.deepEqual(ids.filter(siteBytes), [254, 255].map((last) => siteText(new Uint8Array(32).fill(255).fill(last, 31))));
});
