// When the page proposes instead of signing, and what it makes of proposals in the audit log.

import './window.ts';
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyClass, Policy, Role } from '../src/signed/actions.ts';
import { INTENT } from '../src/signed/dsse.ts';
import { type Action, parseIntent } from '../src/signed/intent.ts';
import { keyWords } from '../src/signed/keytext.ts';
import { draftIntent } from '../src/signed/orders.ts';
import { approvalNote, OPEN_MS, proposalsOf } from '../src/signed/proposals.ts';
import { whyNotSign } from '../src/signed/rights.ts';
import type { VerifiedSite } from '../src/signed/site.ts';
import type { Trust } from '../src/signed/trust.ts';
import { digestNow, secretOf, type TestChain } from './chain.ts';
import { publicOf } from './cluster/signed.ts';
import { chainAfter, filled, GOOD, id } from './history.ts';

const DELETE: Action = { 'cluster.delete': { cluster: 'shop' } };
const DETACH: Action = { 'cluster.detach': { cluster: 'shop', nodes: [id(1)] } };
const VERA = secretOf(50);
const KEY = publicOf(VERA);
const addKey = (keyClass: 'cli' | 'passkey'): Action => ({ 'key.add': { admin: 'vera', key: { key: id(9), class: keyClass, expires_ms: null } } });

function withVera(role: Role, keyClass: KeyClass, policy?: Partial<Policy>): TestChain {
  const chain = chainAfter({ 'admin.add': { admin: 'vera', name: 'Vera', role, keys: [{ key: KEY, class: keyClass, expires_ms: null }] } });
  return policy ? chain.order({ 'policy.set': { policy: { ...chain.first.policy, ...policy } } }) : chain;
}
const trustOf = (...how: Parameters<typeof withVera>): Trust => withVera(...how).site().trust;

test('role, class of key and policy decide between signing and proposing', () => {
  const forced: Action = { 'with.drain': { order: DETACH, choices: { force: true, delete_emptydir_data: null, timeout_s: null, on_timeout: null } } };
  const cases: [Trust, Action, RegExp][] = [
    [trustOf('owner', 'cli'), DELETE, /^signs$/],
    [trustOf('operator', 'cli'), DELETE, /needs the role owner/],
    [trustOf('viewer', 'browser'), DETACH, /needs the role operator/],
    [trustOf('owner', 'passkey'), DELETE, /A passkey may not/],
    [trustOf('owner', 'automation'), DETACH, /automation key/],
    [trustOf('owner', 'browser', { browser_actions: ['cluster.delete'] }), DELETE, /^signs$/],
    [trustOf('owner', 'browser', { browser_actions: ['node.label'] }), DETACH, /browser key/],
    [trustOf('operator', 'browser'), { 'heal.pause': { paused: true } }, /^signs$/],
    [trustOf('owner', 'browser'), forced, /browser key/],
    [trustOf('viewer', 'browser', { browser_actions: ['key.add'] }), addKey('passkey'), /^signs$/],
    [trustOf('viewer', 'browser', { browser_actions: ['key.add'] }), addKey('cli'), /browser key/],
    [trustOf('viewer', 'browser', { browser_actions: [] }), { 'proposal.open': { order: DELETE } }, /^signs$/],
  ];
  for (const [at, [trust, action, expected]] of cases.entries()) assert.match(whyNotSign(trust, KEY, action) ?? 'signs', expected, `case ${at}`);
});

test('a second owner gets a week to sign', () => {
  const minutes = (owners_needed: number, action: Action): number => {
    const chain = withVera('owner', 'cli');
    chain.order({ 'policy.set': { policy: { ...chain.first.policy, owners_needed, anchor_max_age_ms: 3_600_000 } } }, { keys: [GOOD, VERA] });
    const { issued_ms, expires_ms } = parseIntent(draftIntent(chain.site(), { action }, 'mira'));
    return (expires_ms - issued_ms) / 60_000;
  };
  const promote: Action = { 'admin.role': { admin: 'ana', role: 'owner' } };
  assert.deepEqual([minutes(1, promote), minutes(2, DETACH), minutes(2, promote)], [15, 15, 7 * 24 * 60]);
});

/** Outcomes: 1 accepted, 2 pending, 3 rejected. */
type Step = { by: string; action: Action; note?: string; outcome?: number };

/** A site at which vera has proposed `order` as `id(1)`. The later steps are records of one more intent. */
function afterProposal(order: Action, ...later: Step[]): VerifiedSite {
  const chain = withVera('viewer', 'browser');
  for (const { action, ...how } of [{ by: 'vera', action: { 'proposal.open': { order } } }, ...later]) chain.order(action, how.by === 'vera' ? { ...how, keys: [VERA] } : how);
  return chain.site();
}

const proposalOf = (order: Action): string => digestNow(INTENT, chainAfter().payload({ 'proposal.open': { order } }, { by: 'vera' }));

test('only an accepted intent, the time or the loss of its key ends a proposal', () => {
  const approval = { by: 'mira', action: DELETE, note: approvalNote(proposalOf(DELETE)) };
  const close: Action = { 'proposal.close': { proposal: proposalOf(DELETE) } };
  const state = (site: VerifiedSite, now = 0): string => proposalsOf(site, now).map((one) => `${one.state} ${one.pending.length}`).join();
  const cases: [Step[], string][] = [
    [[approval], 'approved 0'],
    [[{ ...approval, outcome: 2 }], 'open 1'],
    [[{ ...approval, outcome: 2 }, { ...approval, outcome: 3 }], 'open 0'],
    [[{ by: 'mira', action: close }], 'declined 0'],
    [[{ by: 'vera', action: close }], 'withdrawn 0'],
    [[{ by: 'mira', action: { 'time.reset': { seen_ms: 1 } } }], ''],
  ];
  for (const [steps, expected] of cases) assert.equal(state(afterProposal(DELETE, ...steps)), expected);
  const site = afterProposal(DELETE);
  assert.equal(state(site, OPEN_MS), 'expired 0');
  assert.equal(state(afterProposal(DELETE, { by: 'mira', action: { 'admin.remove': { admin: 'vera', reason: 'retired' } } })), 'void 0');
});

test('an approval has the proposed order, and asks for names and words', () => {
  const input = { kind: 'proposal', id: '0'.repeat(26), digest: proposalOf(DELETE), verb: 'approve' } as const;
  assert.equal(filled(afterProposal(DELETE), input).blocked, 'Type lyon/shop to confirm.');
  const { change, blocked } = filled(afterProposal(DELETE), { ...input, confirmation: 'lyon/shop' });
  assert.deepEqual([change, blocked], [{ action: DELETE, note: approvalNote(proposalOf(DELETE)) }, null]);
  const withWordsOf = (key: string) => filled(afterProposal(addKey('cli')), { ...input, digest: proposalOf(addKey('cli')), words: { [id(9)]: keyWords(key).join(' ') } });
  assert.match(withWordsOf(id(8)).blocked ?? '', /six words/);
  assert.equal(withWordsOf(id(9)).blocked, null);
  assert.equal(filled(afterProposal(DELETE), { ...input, digest: id(2) }).change, null);
});
