// Orders that a relay has no receipt for take their outcome from the audit chain, as far as the voters signed it.

import './window.ts';
import assert from 'node:assert/strict';
import test from 'node:test';
import type { IntentView } from '../src/api/schema.ts';
import type { Action } from '../src/signed/actions.ts';
import type { RecordedOutcome } from '../src/signed/fold.ts';
import { withOutcome } from '../src/state/outcomes.ts';
import { ACCEPTED, digestNow, PENDING, REJECTED, TICK } from './chain.ts';
import { chainAfter, digestOfStep } from './history.ts';

/** The order with this number. */
const backup = (n: number): Action => ({ 'cluster.backup': { cluster: `c${n}` } });
const id = (n: number): string => digestOfStep(backup(n));

/** The outcomes after these records, each the number of an order and its outcome, with a checkpoint at record `attested`. */
function outcomes(records: [order: number, outcome: number][], attested = records.length): Map<string, RecordedOutcome> {
  const chain = chainAfter();
  for (const [order, outcome] of records) {
    if (outcome === 0) chain.record('tick', Uint8Array.of(order), digestNow(TICK, Uint8Array.of(order)), 0);
    else chain.order(backup(order), { outcome });
  }
  return chain.site(attested).attestedOutcomes();
}

test('the last record of an order decides, but an accepted order stays accepted', () => {
  const known = outcomes([[1, PENDING], [2, PENDING], [3, ACCEPTED], [1, ACCEPTED], [3, REJECTED], [4, 0]]);
  assert.deepEqual([1, 2, 3, 4].map((n) => known.get(id(n))?.outcome), ['accepted', 'pending', 'accepted', undefined]);
  assert.equal(known.get(id(1))?.index, 4);
});

test('a record after the checkpoint proves no outcome', () => {
  assert.deepEqual([...outcomes([[1, ACCEPTED], [2, ACCEPTED]], 1).keys()], [id(1)]);
});

test('only the latest outcomes are stored', () => {
  const known = outcomes(Array.from({ length: 200 }, (_, n) => [n, ACCEPTED]));
  assert.deepEqual([known.size, known.has(id(0)), known.has(id(199))], [128, false, true]);
});

test("the chain gives the outcome, whatever the relay claims; the relay's claim gives only the progress", () => {
  const shown = (detail: string, outcome: RecordedOutcome['outcome']): string => {
    const order = withOutcome({ state: 'unknown', detail, waiting_on: null } as IntentView, { digest: id(1), index: 5, at: 7, generation: 2, outcome });
    assert.deepEqual([order.index, order.detail], [5, null]);
    return `${order.state} ${order.audited}`;
  };
  assert.equal(shown('applied (not verified here)', 'accepted'), 'done known');
  assert.equal(shown('in progress (not verified here)', 'accepted'), 'doing known');
  assert.equal(shown('handed to gateway h1 3 s ago', 'accepted'), 'done accepted');
  assert.equal(shown('applied (not verified here)', 'rejected'), 'rejected known');
  assert.equal(shown('applied (not verified here)', 'pending'), 'pending known');
  const unrecorded = { state: 'unknown', detail: 'applied (not verified here)' } as IntentView;
  assert.equal(withOutcome(unrecorded, undefined), unrecorded);
});
