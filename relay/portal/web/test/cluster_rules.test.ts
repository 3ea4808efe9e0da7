// The checks of the cluster's forms give the answers of `qb`, which agent/cli/tests/cli/portal_documents.rs records.

import './window.ts';
import assert from 'node:assert/strict';
import test from 'node:test';
import { listSigner } from '../src/signed/backups.ts';
import { base64url } from '../src/signed/bytes.ts';
import type { Actions } from '../src/signed/intent.ts';
import type { Values } from '../src/signed/objects.ts';
import { changeFor, type SetAddon } from '../src/signed/orders.ts';
import { bundleName, readChoice } from '../src/state/cluster/addons.ts';
import { addonSets, addonSpec, CATALOGUE } from '../src/state/cluster/catalogue.ts';
import { checkManifest } from '../src/state/cluster/manifest.ts';
import { normalValue } from '../src/state/cluster/values.ts';
import answers from './cluster/answers.json';
import inputs from './cluster/inputs.json';
import { siteAfter } from './history.ts';
import { id } from './ids.ts';
import { siteText } from './writers.ts';

const asMap = (values: unknown): Map<string, string> => new Map(Object.entries(values as Record<string, string>));
const specOf = (name: unknown) => addonSpec(String(name)) ?? assert.fail();

/** A bundle for every release of the catalogue. They all have the digest of zeros. */
const BUNDLES = CATALOGUE.addons.flatMap(({ name, releases }) => releases.map(({ version }) => ({ name: bundleName(name), version, digest: 'A'.repeat(43) })));

/** The signed lines of an add-on for an empty cluster, or why there are none. */
function setAddon(kubernetes: string, cni: string, request: Omit<SetAddon, 'cluster'>): string[] | string {
  const site = siteAfter({ 'cluster.create': { cluster: 'shop', driver: 'kubeadm', version: kubernetes, bundle: id(9), ...(cni === 'none' && { settings: { cni } }) } });
  const change = changeFor(site, { 'set-addon': { cluster: 'shop', ...request } }, BUNDLES, addonSets());
  return typeof change === 'string' ? change : (change.action as Actions)['cluster.addon.set'].manifest;
}

test('every option takes the same values', () => {
  assert.ok(answers.values.length > CATALOGUE.options.length);
  for (const [addon, name, expected] of answers.values) {
    const { form } = (addon ? specOf(addon) : CATALOGUE).options.find((option) => option.name === name) ?? assert.fail();
    const accepted = inputs.values.map((typed) => [typed, normalValue(form, typed)]).filter(([, value]) => value !== null);
    assert.deepEqual([name, Object.fromEntries(accepted)], [name, expected]);
  }
});

test('the same options and add-ons fit a cluster', () => {
  const takes = (minor: unknown, options: Values): boolean => {
    const site = siteAfter({ 'cluster.create': { cluster: 'shop', driver: 'kubeadm', version: `1.${minor}.0`, bundle: id(9) } });
    const change = changeFor(site, { 'set-options': { cluster: 'shop', options: Object.fromEntries(options), rotate_key: false } });
    // A request may spell `on` as `yes`. The answers are for the values as they are signed.
    return typeof change !== 'string' && [...options].every(([key, value]) => JSON.stringify(change.action).includes(JSON.stringify({ key, value })));
  };
  assert.deepEqual(inputs.options.map(([minor, all]) => takes(minor, asMap(all))), answers.options);
  const fits = (addon: unknown, options: unknown): boolean => typeof setAddon('1.35.0', 'qb', { addon: String(addon), options: options as Record<string, string> }) !== 'string';
  assert.deepEqual(inputs.addons.map(([name, all]) => fits(name, all)), answers.addons);
});

test('every add-on of the catalogue gets the same version and lines, or the same refusal', () => {
  assert.deepEqual([...new Set(answers.orders.map(([addon]) => addon))], CATALOGUE.addons.map(({ name }) => name));
  for (const [addon, kubernetes, options, expected] of answers.orders as [string, string, Record<string, string>, string[] | string][])
    assert.deepEqual(setAddon(kubernetes, 'none', { addon, options }), expected);
});

test('the lines of an add-on are read as qb wrote them', () => {
  assert.deepEqual(answers.choices.map(readChoice), inputs.choices.map((choice) => ({ ...choice, values: asMap(choice.values) })));
});

test('the same manifests are refused, for the same cause, and no value is quoted', () => {
  const cause = (fault: string | null | undefined) =>
    fault && (/line \d+: .*?(a secret|a template|two different|plain text|has no \w+|only comments)|not valid yaml/.exec(fault.toLowerCase())?.[0] ?? 'refused');
  const faults = inputs.manifests.map(checkManifest).map((checked) => ('fault' in checked ? checked.fault : null));
  const verdicts = (all: (string | null)[]) => inputs.manifests.map((text, at) => `${JSON.stringify(text)} ${cause(all[at])}`);
  assert.deepEqual(verdicts(faults), verdicts(answers.manifests));
  assert.doesNotMatch(faults.join(), /invented/);
});

test('a manifest may have 28 KiB, and a deeply nested one is refused without a crash', () => {
  const sized = (bytes: number): string => `${'{apiVersion: v1, kind: Pod, metadata: {name: a}} #'.padEnd(bytes - 1, 'x')}\n`;
  assert.deepEqual([sized(28 * 1024), sized(28 * 1024 + 1)].map((text) => 'fault' in checkManifest(text)), [false, true]);
  for (const deep of ['['.repeat(14_000) + ']'.repeat(14_000), `{"a":${'['.repeat(14_000)}${']'.repeat(14_000)}}{}`]) assert.ok('fault' in checkManifest(deep));
});

test("a node's signature holds for one list of backups, of one cluster and site", async () => {
  const { site, node, signature } = answers.backups[0] ?? assert.fail();
  const list = (...times: number[]) => times.map((taken, at) => ({ taken, digest: base64url(new Uint8Array(32).fill(at + 2)) }));
  assert.equal(listSigner(site, 'prod', list(2_000, 1_000), signature), node);
  assert.equal(listSigner(site, 'prod', list(1_000, 2_000), signature), null);
  assert.equal(listSigner(site, 'test', list(2_000, 1_000), signature), null);
  assert.equal(listSigner(siteText(new Uint8Array(32)), 'prod', list(2_000, 1_000), signature), null);
  assert.equal(listSigner(site, 'prod', list(2_000, 1_000), `${signature.slice(0, -24)}AAAA${signature.slice(-20)}`), null);
});
