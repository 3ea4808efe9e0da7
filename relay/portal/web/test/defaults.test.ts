// Forms open with values that the site would accept.

import './window.ts';
import assert from 'node:assert/strict';
import test from 'node:test';
import { createElement } from 'preact';
import { render } from 'preact-render-to-string';
import type { NodeView } from '../src/api/schema.ts';
import type { FormView, InputOf } from '../src/dialogs/form.ts';
import { fillForm } from '../src/dialogs/forms.ts';
import { chosenHolders, keepsSecret } from '../src/dialogs/operations/secret.tsx';
import type { Action } from '../src/signed/intent.ts';
import type { VerifiedSite } from '../src/signed/site.ts';
import { id, siteAfter } from './history.ts';

const ALL = [1, 2, 3, 4, 5];
const CREATED: Action[] = [
  { 'site.found': { nodes: ALL.map((n) => ({ node: id(n), host: `node-${n}`, knock: id(0) })) } },
  { 'cluster.create': { cluster: 'shop', driver: 'kubeadm', version: '1.36.2', bundle: id(9) } },
];
const planes = (...nodes: number[]): Action => ({ 'cluster.attach': { cluster: 'shop', placement: { explicit: { nodes: nodes.map((n) => ({ node: id(n), role: 'control-plane' })) } } } });

/** The form for an attach while the door lists these nodes in the pool. */
function attach(site: VerifiedSite, pool: number[], typed: Partial<InputOf<'attach'>> = {}): FormView {
  const observed = ALL.map((n) => ({ id: id(n), state: pool.includes(n) ? 'pool' : 'detaching', facts: null })) as unknown as NodeView[];
  return fillForm({ kind: 'attach', nodes: [], ...typed }, { site, observed, bundles: [], loaded: undefined, planned: [], opened: 0, edit: () => undefined });
}

test('an attach asks for no more nodes than the pool has', () => {
  const site = siteAfter(...CREATED, planes(1));
  assert.deepEqual([[2], [2, 3], [2, 3, 4, 5]].map((pool) => attach(site, pool).command.split(' ').at(-1)), ['1', '2', '3']);
  const { change, blocked, command } = attach(site, []);
  assert.deepEqual([change, blocked, command], [null, 'The pool is empty. Authorize machines first.', 'qb cluster attach shop -n 1']);
});

test('suggested roles make an even control plane odd', () => {
  // biome-ignore lint/suspicious/noThenProperty: node.revoke has a field of that name.
  const site = siteAfter(...CREATED, planes(1, 2, 3), { 'node.revoke': { node: id(3), then: 'wipe' } } as Action);
  const nodes = [4, 5].map((n) => ({ id: id(n), name: `node-${n}` }));
  assert.equal(attach(site, [4, 5], { nodes }).command, 'qb cluster attach shop node-5 --control-plane node-4');
});

test('a pool that cannot start a cluster says how to end a probation', () => {
  const site = siteAfter(...CREATED);
  const html = (): string => render(createElement('div', null, attach(site, [2, 3]).left));
  assert.doesNotMatch(html(), /probation/);
  for (const node of site.nodes) Object.assign(node, { probation: true });
  assert.match(html(), /End the probation of node-2/);
});

test('a secret whose machines have all left is entered anew, for the voters', () => {
  const site = { node: (node: string) => (node === id(1) ? {} : undefined), trust: { relays: new Map() }, covered: { voters: [id(1)] } } as unknown as VerifiedSite;
  const target = (n: number) => ({ name: 'far', url: 'https://s3.example/b', region: '', trust: [], kib_per_s: 0, lock_days: 0, writers: [{ node: id(n), sealed: ['A'.repeat(80)] }] }) as never;
  assert.deepEqual([chosenHolders(site, {}, target(2)), keepsSecret(site, {}, target(2))], [[id(1)], false]);
  assert.equal(keepsSecret(site, {}, target(1)), true);
});
