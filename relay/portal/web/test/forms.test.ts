// What forms take from the site's history, and what they sign.

import './window.ts';
import assert from 'node:assert/strict';
import test from 'node:test';
import { concat } from '../src/signed/bytes.ts';
import type { Action } from '../src/signed/intent.ts';
import { keyWords } from '../src/signed/keytext.ts';
import { words } from '../src/signed/names.ts';
import { labelsKey } from '../src/signed/objects.ts';
import { differenceOf } from '../src/state/differences/all.ts';
import { wholeSet } from '../src/state/sign.ts';
import { bytes, digestOfStep, expected, filled, generationOf, id, siteAfter } from './history.ts';

const ref = (n: number) => ({ id: id(n), name: `node-${n}` });
const found: Action = { 'site.found': { nodes: [1, 2, 3].map((n) => ({ node: id(n), host: `node-${n}`, knock: id(0) })) } };
const labels = (all: Record<string, string>): Action => ({ 'node.label': { node: id(1), labels: Object.entries(all).map(([key, value]) => ({ key, value })) } });
const create: Action = { 'cluster.create': { cluster: 'shop', driver: 'kubeadm', version: '1.36.2', bundle: id(9) } };
const attach: Action = { 'cluster.attach': { cluster: 'shop', placement: { explicit: { nodes: [{ node: id(1), role: 'control-plane' }, { node: id(2), role: 'worker' }] } } } };

test('edited labels leave those that somebody set meanwhile', () => {
  const from = siteAfter(found, labels({ a: '1', b: '2' })).values(labelsKey(id(1)));
  const site = siteAfter(found, labels({ a: '1', b: '2', later: 'x' }));
  const typed = (text: string) => filled(site, { kind: 'label', node: ref(1), edited: { from, text } });
  const change = typed('a=1\nconstructor=\n').change ?? assert.fail();
  assert.deepEqual({ ...change, expect: expected(site, change) }, { action: labels({ a: '1', constructor: '', later: 'x' }), expect: [{ object: `node/${id(1)}`, generation: 2 }] });
  assert.deepEqual(differenceOf(site, change.action), [{ field: 'b', old: '2', new: undefined }, { field: 'constructor', old: undefined, new: '' }]);
  assert.equal(typed('b=2\na=1').change, null);
  assert.match(typed('a=1\na=2').blocked ?? '', /repeats a key/);
  const after = siteAfter(found, labels({ a: '1', b: '2' }), { 'with.fields': { order: labels({ constructor: '' }), fields: ['b', 'constructor'] } });
  assert.deepEqual([...after.values(labelsKey(id(1))).keys()], ['a', 'constructor']);
  assert.equal(wholeSet(after, { ...change, whole: change.action }), null, 'a door cannot pretend that this site is old');
});

test('the values of a compromised key are not signed again until an owner releases them', () => {
  const stolen: Action = { 'heal.set': { budget: 50, cordon_after_s: 5, replace_after_s: 1 } };
  const input = { kind: 'healing', budget: '2' } as const;
  assert.equal(filled(siteAfter({ stolen }), input).command, 'qb heal set --budget 2 --cordon-after 5m');
  assert.match(filled(siteAfter({ stolen }, { 'intent.release': { intent: digestOfStep(stolen) } }), input).command, /--replace-after 1s/);
  const site = siteAfter({ stolen: { 'maintenance.set': { window: 'sun 2-5', consent: false, drain_upgrades: false } } });
  const change = filled(site, { kind: 'maintenance', consent: true }).change ?? assert.fail();
  assert.deepEqual(change.action, { 'with.fields': { order: { 'maintenance.set': { window: '', consent: true, drain_upgrades: true } }, fields: ['consent'] } });
  assert.equal(wholeSet(site, change), null);
  const repeated = siteAfter(found, { stolen: labels({ a: '1' }) }, labels({ a: '1', b: '2' }));
  assert.equal(wholeSet(repeated, { action: change.action, whole: labels({ a: '1' }) }), null);
});

test('thresholds start from the defaults, and a missing critical one stays missing', () => {
  const input = { kind: 'threshold', rule: 'disk-slow', warning: '70' } as const;
  assert.match(filled(siteAfter(), input).command, /--critical 1000$/);
  assert.match(filled(siteAfter({ 'alert.threshold': { rule: input.rule, thresholds: { warning: 5, critical: null } } }), input).command, /--critical 0$/);
});

test('members follow orders and healing, and roles are not guessed where the chain is silent', () => {
  assert.deepEqual(generationOf(siteAfter(found, create, attach), 'cluster/shop'), [{ object: 'cluster/shop', generation: 3 }]);
  const healed = siteAfter(found, create, attach, { result: concat(Uint8Array.of(8), bytes(2), Uint8Array.of(1), bytes(3), Uint8Array.of(0)) });
  assert.deepEqual([healed.nodes.map((n) => n.role), generationOf(healed, 'cluster/shop')], [['control-plane', null, 'worker'], [{ object: 'cluster/shop', generation: 5 }]]);
  assert.ok(siteAfter(found, create, attach, { 'cluster.delete': { cluster: 'shop' } }).nodes.every((n) => n.cluster === null));
  const unrecorded: Action[] = [
    { 'cluster.attach': { cluster: 'shop', placement: { auto: { count: 1, control_plane: 0 } } } },
    { 'site.restore': { epoch: 1, node: id(1), host: 'node-1', backup: id(0), force: false } },
  ];
  for (const action of unrecorded) {
    const site = siteAfter(found, create, action);
    const { command, change } = filled(site, { kind: 'attach', nodes: [ref(3)], manual: false });
    assert.deepEqual([command, change?.action], ['qb cluster attach shop node-3', { 'cluster.attach': { cluster: 'shop', placement: { explicit: { nodes: [{ node: id(3), role: 'worker' }] } } } }]);
    // The record of an attach has the cluster's generation. After a restore it is unknown.
    assert.deepEqual(expected(site, change), 'site.restore' in action ? [] : [{ object: 'cluster/shop', generation: 3 }]);
  }
});

test('a name is that of the last rename, and namesakes show their fingerprints', async () => {
  const site = siteAfter(found, { 'node.rename': { node: id(1), name: 'db' } }, { 'node.authorize': { nodes: [{ node: id(4), host: 'node-2', knock: id(0) }] } });
  assert.match(site.mismatch([ref(1)]) ?? '', /no node node-1/);
  assert.equal(site.host(id(1)), 'db');
  assert.notEqual(site.host(id(2)), site.host(id(4)));
  assert.deepEqual(keyWords(id(4)), await words(bytes(4)));
});
