// The pages verify what qb-model has made: see consensus/model/tests/trust/fleet/golden.rs.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import test from 'node:test';
import { utf8 } from '../src/signed/bytes.ts';
import { FleetLog } from '../src/signed/fleet/log.ts';
import { type Cited, Trust } from '../src/signed/trust.ts';

const { QB_VECTORS = '' } = process.env;
const path = QB_VECTORS.replace(/vectors\.json$/, 'fleet.json');
const golden = JSON.parse(readFileSync(path, 'utf8')) as Record<'fleet' | 'charter' | 'trust_head', string> & Record<'log' | 'admins' | 'derived', string[]> & { trust: Cited[] };

test('a log with an approval, a pause, a removal and a recovery', async () => {
  const log = new FleetLog(golden.fleet);
  await log.append(...golden.log);
  assert.deepEqual([...log.sites.values()].map(({ name }) => name), ['lyon']);
  assert.deepEqual([...log.orders.values()].map(({ by, isPaused }) => [by, isPaused]), [['ann', true]]);
  assert.deepEqual(log.removals.map(({ text }) => text), ['remove sam from the fleet as compromised', "replace the fleet's owners with zoe"]);
});

test("a site's trust log, and a derived intent of every kind of step, unaltered and until its signers are replaced", async () => {
  const recovery = golden.trust.at(-1) as Cited;
  const [before, after] = [await Trust.replay(golden.charter, golden.trust.slice(0, -1)), await Trust.replay(golden.charter, golden.trust)];
  const why = (trust: Trust, envelope: string): string => trust.whyUnsigned(utf8(envelope), recovery.log_time) ?? 'signed';
  for (const envelope of golden.derived) {
    assert.equal(why(before, envelope), 'signed');
    const wire = JSON.parse(envelope);
    const payload = btoa(atob(wire.payload).replace(/"(cluster|name|host|value)":"|"(batch|anchor_max_age_ms)":|"servers":\["/, '$&1'));
    assert.notEqual(why(before, JSON.stringify({ ...wire, payload })), 'signed');
  }
  assert.deepEqual([after.heads.at(-1), [...after.admins.keys()].sort()], [golden.trust_head, golden.admins]);
  assert.match(why(after, golden.derived[0] as string), /no signature is by/);
});
