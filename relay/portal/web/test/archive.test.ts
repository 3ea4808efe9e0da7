// The audit page of a site that has archived the beginning of its log.

import './window.ts';
import assert from 'node:assert/strict';
import test from 'node:test';
import { createElement } from 'preact';
import { render } from 'preact-render-to-string';
import { auditOf, AuditPage } from '../src/pages/audit.tsx';
import type { Attested } from '../src/signed/attest.ts';
import { base64, unbase64, utf8 } from '../src/signed/bytes.ts';
import { readRecord } from '../src/signed/chain.ts';
import { Archive } from '../src/state/archive.ts';
import { data, SiteData } from '../src/state/data.ts';
import { charterOf, digestNow, secretOf, TestChain, TICK } from './chain.ts';

const key = secretOf(1);
const chain = new TestChain(charterOf([key]), key);
const ORDERS = [3, 950];
for (let index = 1; index <= 1000; index++) {
  if (ORDERS.includes(index)) chain.order({ 'cluster.delete': { cluster: `shop${index}` } });
  else if (index === 990) chain.result(secretOf(2), new Uint8Array(200));
  else chain.record('tick', utf8(String(index)), digestNow(TICK, utf8(String(index))), 0);
}
const views = chain.records.map((record, at) => ({ number: at + 1, index: at + 1, record, head: readRecord(record).record.head, sentence: 'a record' }));
const headAt = (index: number): string => views[index - 1]?.head ?? assert.fail();

/** A door whose state begins at entry 901, and whose archive has segments of 150 entries. */
function doorOf(all: typeof views): void {
  globalThis.fetch = (async (path: string) => {
    if (path.endsWith('/head')) return Response.json({ index: 1000, hash: chain.head });
    const query = new URLSearchParams(path.split('?')[1]);
    const from = Math.max(Number(query.get('from')), query.has('archive') ? 1 : 901);
    const later = all.filter(({ number }) => number >= from);
    const end = Math.ceil((later[0]?.number ?? 0) / 150) * 150;
    const records = later.filter(({ number }) => number <= end).slice(0, Number(query.get('limit')));
    return Response.json({ v: 1, site: chain.first.site, charter: chain.charter, head: chain.head, records });
  }) as unknown as typeof fetch;
}

async function opened(all: typeof views, signed = headAt(995)): Promise<Archive> {
  doorOf(all);
  const archive = new Archive('/v1/sites/lyon', chain.first.site, async () => signed);
  await archive.newest();
  return archive;
}

const range = ({ page }: Archive): (number | undefined)[] => [page.value?.entries[0]?.record.index, page.value?.entries.at(-1)?.record.index];

test('pages lead from the checkpoint back to the first entry, and forward again', async () => {
  const archive = await opened(views);
  assert.deepEqual([range(archive), archive.problem.value], [[596, 995], null]);
  await archive.older(() => true);
  assert.deepEqual(range(archive), [196, 595]);
  await archive.newer();
  assert.deepEqual([range(archive), archive.later.value], [[596, 995], []]);
  await archive.older(({ entries }) => entries.some(({ intent }) => intent));
  assert.deepEqual([range(archive), archive.page.value?.before], [[1, 195], null]);
  assert.deepEqual(archive.page.value?.entries[2]?.intent?.action, { 'cluster.delete': { cluster: 'shop3' } });
});

test('the pages end where the archive begins', async () => {
  const archive = await opened(views.slice(300));
  await archive.older(() => false);
  assert.deepEqual([range(archive), archive.page.value?.before, archive.problem.value], [[302, 595], null, null]);
});

test('nothing is shown that the checkpoint does not cover', async () => {
  const other = new TestChain(chain.charter, key);
  other.record('tick', utf8('1'), digestNow(TICK, utf8('1')), 0).record('tick', utf8('2'), digestNow(TICK, utf8('2')), 0);
  other.order({ 'cluster.delete': { cluster: 'other' } });
  const bytes = unbase64(views[1]?.record ?? '');
  const forgeries = {
    'another order': [3, other.records[2] ?? '', /entry 3 does not lead/],
    'another body': [2, base64(bytes.map((byte, at) => (at === bytes.length - 33 ? byte ^ 1 : byte))), /entry 2 is not what/],
  } as const;
  for (const [name, [number, record, why]] of Object.entries(forgeries)) {
    const archive = await opened(views.map((view) => (view.number === number ? { ...view, record } : view)));
    await archive.older(() => false);
    assert.match(archive.problem.value?.detail ?? '', why, name);
    assert.deepEqual(range(archive), [196, 595], name);
  }
  const archive = await opened(views, other.head);
  assert.match(archive.problem.value?.detail ?? '', /does not lead to the voters' checkpoint/);
  assert.equal(archive.page.value, null);
});

test('the page shows archived orders, and does not claim to have checked their signatures', async () => {
  doorOf(views);
  const site = new SiteData('lyon');
  site.proof.checkpoint = async () => ({ chain_head: headAt(995) }) as Attested;
  const html = (): string => render(createElement(AuditPage, {}));
  data.value = site;
  const proof = auditOf(site);
  await proof.go();
  assert.match(html(), /lead to the voters.*Older entries.*Entries 596 to 995.*shop950/s);
  await proof.archive.value?.older(() => false);
  assert.match(html(), /Entries 1 to 195.*shop3/s);
  assert.doesNotMatch(html(), /Chain verified|shop950/);
  data.value = null;
});
