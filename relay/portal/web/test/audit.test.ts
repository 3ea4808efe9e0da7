// The page that proves the audit chain: it says so only of a chain that was walked to its head.

import './window.ts';
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import test from 'node:test';
import { createElement } from 'preact';
import { render } from 'preact-render-to-string';
import { base64url, utf8 } from '../src/signed/bytes.ts';
import { siteBytes } from '../src/signed/names.ts';
import { AuditPage } from '../src/pages/audit.tsx';
import { ChainProof } from '../src/state/audit.ts';
import { data, SiteData } from '../src/state/data.ts';
import { ACCEPTED, REJECTED, secretOf, TestChain } from './chain.ts';

const vectors = JSON.parse(readFileSync(process.env['QB_VECTORS'] ?? '', 'utf8')) as { charters: { envelope: string; site: string }[]; intents: { name: string; digest: string; envelope: string }[] };
const charter = vectors.charters[0] ?? assert.fail();
const founding = vectors.intents.find((v) => v.name === 'site.found') ?? assert.fail();

/** The founding, and then the same intent refused, again and again. */
function records(count: number): { record: string; head: string }[] {
  const chain = new TestChain(charter.envelope, secretOf(1));
  return Array.from({ length: count }, (_, at) => ({ record: chain.envelope(utf8(founding.envelope), at === 0 ? ACCEPTED : REJECTED).records[at] ?? '', head: chain.head }));
}

/** A door that shows so many of these records; `null`: none answers. */
function doorOf(all: { record: string; head: string }[], shown: { count: number | null }, asked?: () => Promise<void>): void {
  globalThis.fetch = (async (path: string) => {
    const { count } = shown;
    if (count === null) throw new TypeError('no connection');
    const head = all[count - 1]?.head ?? base64url(siteBytes(charter.site) ?? assert.fail());
    if (path.endsWith('/head')) return Response.json({ index: count, hash: head, trust: head, log_time: 0 });
    const from = Number(new URLSearchParams(path.split('?')[1]).get('from'));
    const answer = Response.json({ v: 1, site: charter.site, charter: charter.envelope, head, records: all.slice(from - 1, count) });
    await asked?.();
    return answer;
  }) as unknown as typeof fetch;
}

const chainOf = (): ChainProof => new ChainProof(new SiteData('lyon'));

test('a chain is verified when it was walked, and not before', async () => {
  const all = records(3);
  const shown: { count: number | null } = { count: null };
  doorOf(all, shown);
  const proof = chainOf();
  assert.equal(proof.state.value, 'unproved');
  const first = proof.go();
  assert.equal(proof.state.value, 'busy');
  await first;
  assert.deepEqual([proof.state.value, proof.problem.value?.type], ['unproved', 'unreachable']);
  shown.count = 2;
  await proof.go();
  assert.deepEqual([proof.state.value, proof.entries.value.length], ['ok', 2]);
  // What came since is not known: no good news.
  shown.count = null;
  await proof.go();
  assert.equal(proof.state.value, 'unproved');
  shown.count = 3;
  await proof.go();
  assert.deepEqual([proof.state.value, proof.entries.value.length], ['ok', 3]);
  const other = chainOf();
  doorOf([all[0], all[2]] as typeof all, { count: 2 });
  await other.go();
  assert.deepEqual([other.state.value, other.broken.value?.at], ['broken', 2]);
});

test('a log whose beginning is archived is not called broken, and shows nothing without a checkpoint', async () => {
  doorOf(records(3).slice(1), { count: 2 });
  const proof = chainOf();
  await proof.go();
  assert.equal(proof.state.value, 'unproved');
  assert.deepEqual([proof.archive.value?.page.value, typeof proof.archive.value?.problem.value?.detail], [null, 'string']);
});

test('a head that moves while the chain is checked is looked at', async () => {
  const all = records(2);
  const shown: { count: number | null } = { count: 1 };
  const proof = chainOf();
  let moved = false;
  doorOf(all, shown, async () => {
    if (moved) return;
    moved = true;
    shown.count = 2;
    await proof.go();
  });
  await proof.go();
  assert.deepEqual([proof.state.value, proof.entries.value.length], ['ok', 2]);
});

test('the page of a chain that nobody checked claims nothing', () => {
  data.value = new SiteData('lyon');
  const html = render(createElement(AuditPage, {}));
  data.value = null;
  assert.match(html, /Not verified/);
  assert.doesNotMatch(html, /Chain verified|every signature|There are no entries/);
});
