// The names that approvers type, the addresses of machines, and a site that `qb portal` has verified.

import './window.ts';
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import test from 'node:test';
import { base64url } from '../src/signed/bytes.ts';
import type { VerifiedNode } from '../src/signed/fold.ts';
import type { Action } from '../src/signed/intent.ts';
import { SiteReader } from '../src/signed/reader.ts';
import { doorAt } from '../src/state/operations.ts';
import { admitting, chainAfter, digestOfStep, id, siteAfter } from './history.ts';

const read = (path: string) => JSON.parse(readFileSync(path, 'utf8'));
const EXAMPLES: Action[] = read('../../../docs/orders.schema.json').oneOf.map((each: { examples: Action[] }) => each.examples[0]);

const withValidIds = (json: string): string => [1, 2].reduce((text, n) => text.replaceAll(base64url(new Uint8Array(32).fill(n)), id(n)), json);

test('an approver types the same names as in qb', () => {
  const { nodes, examples, cases } = JSON.parse(withValidIds(readFileSync('test/confirmations.json', 'utf8'))) as { nodes: VerifiedNode[]; examples: Record<string, string>; cases: [Action, string | null][] };
  const site = siteAfter(
    { 'site.found': { nodes: nodes.map((node) => ({ node: node.id, host: node.name, knock: id(0) })) } },
    ...nodes.map((node): Action => ({ 'cluster.attach': { cluster: node.cluster ?? '', placement: { explicit: { nodes: [{ node: node.id, role: node.role ?? 'worker' }] } } } })),
  );
  for (const [action, name] of [...cases, ...EXAMPLES.map((one) => [one, examples[Object.keys(one)[0] ?? ''] ?? null] as const)])
    assert.equal(site.nameToType(action) ?? null, name, JSON.stringify(action));
});

test('a typed address becomes the door of an agent, and nothing else', () => {
  const typed = [' 10.0.0.1 ', '10.0.0.1:9', 'fd00::1', '[fd00::1]:9', 'relay.example', 'unix:/run/x', ''];
  assert.deepEqual(typed.map(doorAt), ['https://10.0.0.1:8443', 'https://10.0.0.1:9', 'https://[fd00::1]:8443', 'https://[fd00::1]:9', null, null, null]);
});

test('a stored site has the values of the audit chain, and seals only to what a checkpoint covers', () => {
  const channel = EXAMPLES.find((one) => 'alert.channel.set' in one) as Action;
  const relay = (n: number): Action => ({ 'relay.add': { url: `https://r${n}.example`, key: id(n) } });
  const node = (n: number): Action[] => admitting([{ node: id(n), host: `node-${n}` }]);
  const chain = chainAfter(
    ...node(1),
    relay(20),
    { 'cluster.create': { cluster: 'shop', driver: 'kubeadm', version: '1.36.2', bundle: id(9) } },
    { 'node.label': { node: id(1), labels: [{ key: 'rack', value: 'a' }] } },
    { 'with.fields': { order: { 'node.label': { node: id(1), labels: [{ key: 'row', value: '2' }] } }, fields: ['row'] } },
    { 'cluster.addon.set': { cluster: 'shop', addon: 'web', manifest: ['kind: Namespace'] } },
    ...node(2),
    relay(21),
    channel,
  );
  const reader = SiteReader.resume(chain.reader(6).save());
  const covered = reader.covered([id(1)]);
  reader.apply(chain.records.slice(6), chain.head);
  assert.deepEqual(reader.site().fold, chain.site().fold);
  assert.deepEqual([[...covered.nodes.keys()], [...covered.relays.keys()], covered.destinations], [[id(1)], [id(20)], []]);
  assert.deepEqual(reader.covered([]).destinations, [digestOfStep(channel)]);
});
