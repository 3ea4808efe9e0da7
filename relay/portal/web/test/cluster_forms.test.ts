// The forms of a cluster in states that only a running Kubernetes reaches, on a made-up history.

import './window.ts';
import assert from 'node:assert/strict';
import test from 'node:test';
import { createElement } from 'preact';
import { render } from 'preact-render-to-string';
import type { ClusterView } from '../src/api/schema.ts';
import { fillForm } from '../src/dialogs/forms.ts';
import { signedCopy } from '../src/signed/backups.ts';
import { base64 } from '../src/signed/bytes.ts';
import type { Action } from '../src/signed/intent.ts';
import type { VerifiedSite } from '../src/signed/site.ts';
import { type Choice, nextVersion } from '../src/state/cluster/addons.ts';
import { type AddonSpec, CATALOGUE } from '../src/state/cluster/catalogue.ts';
import { upgradeBlockers } from '../src/state/cluster/upgrade.ts';
import { differenceOf } from '../src/state/differences/all.ts';
import type { ClusterInput } from '../src/state/forminput.ts';
import { bundleFile, keyFrom, publicOf } from './cluster/signed.ts';
import { bytes, digestOfStep, id, siteAfter } from './history.ts';

const cluster = 'prod';
const PLANES = [11, 12, 13];
const RUNNING: Action[] = [
  { 'site.found': { nodes: PLANES.map((n) => ({ node: id(n), host: `h${n}`, knock: id(0) })) } },
  { 'cluster.create': { cluster, driver: 'kubeadm', version: '1.35.2', bundle: id(20) } },
  { 'cluster.attach': { cluster, placement: { explicit: { nodes: PLANES.map((n) => ({ node: id(n), role: 'control-plane' })) } } } },
];
const UPGRADE: Action = { 'cluster.upgrade': { cluster, driver: 'kubeadm', version: '1.36.0', bundle: id(22), batch: 1 } };
const STORE: AddonSpec = {
  name: 'store', meaning: 'volumes', hosts: null, removal: 'Volumes are lost.', needs: null, isPodNetwork: false, isStepwise: true,
  releases: [{ version: '1.3.0', kubernetes: '1.35-1.36' }, { version: '1.2.0', kubernetes: '1.30-1.35' }, { version: '1.1.0', kubernetes: '1.30-1.35' }],
  options: [{ name: 'copies', meaning: 'copies', form: { number: [1, 5] }, takes: '1 to 5', default: '3' }],
};
CATALOGUE.addons.push(STORE);
const INSTALLED: Choice = { version: '1.1.0', bundle: id(31), kubernetes: '1.30-1.35', values: new Map([['copies', '1']]) };
const BUNDLES = [
  ...[21, 22].map((n) => ({ name: 'kubeadm', version: '1.36.0', digest: id(n) })),
  ...[1, 2, 3].map((n) => ({ name: 'addon-store', version: `1.${n}.0`, digest: id(30 + n) })),
];

function setStore({ version, bundle, kubernetes, values }: Choice): Action {
  const own = values.size > 0 ? ['values:', ...[...values].map(([name, value]) => `  ${name}: '${value}'`)] : ['values: {}'];
  const manifest = ['apiVersion: addons.qb.io/v1', `version: ${version}`, `bundle: ${bundle}`, `kubernetes: ${kubernetes}`, ...own];
  return { 'cluster.addon.set': { cluster, addon: 'store', manifest } };
}
const viewWith = (more: object = {}) =>
  ({ version: '1.35.2', addons: [], upgrade: null, members: [{ node: id(11), host: 'h11', role: 'control-plane', unwell: [] }], ...more }) as unknown as ClusterView;

function fill(site: VerifiedSite, input: ClusterInput, more: object | string = {}) {
  const usual = { signed: site.fold.software[0], view: viewWith(), bundles: BUNDLES, siteName: 'lyon' };
  const loaded = typeof more === 'string' ? more : { ...usual, ...more };
  const { change, blocked, warn } = fillForm(input, { site, loaded, bundles: [], observed: [], planned: [], opened: 0, edit: () => undefined });
  return { action: change?.action, whole: change?.whole, blocked: blocked ?? '', warning: render(createElement('div', null, warn)) };
}

test('stop and resume mean the upgrade that was signed, whichever the door names', () => {
  const site = siteAfter(...RUNNING, UPGRADE);
  const shown = (state: string) => ({ view: viewWith({ upgrade: { state, intent: id(99), bundle: id(21), version: '1.36.0', done: 1 } }) });
  assert.deepEqual(fill(site, { kind: 'upgrade', cluster, mode: 'stop' }, shown('rolling')).action, { 'cluster.upgrade.stop': { cluster, upgrade: digestOfStep(UPGRADE) } });
  assert.match(fill(site, { kind: 'upgrade', cluster, mode: 'stop' }, shown('halted')).blocked, /No upgrade/);
  assert.deepEqual(fill(site, { kind: 'upgrade', cluster, mode: 'resume' }, shown('halted')).action, UPGRADE);
  assert.match(fill(site, { kind: 'upgrade', cluster, version: '1.36.0' }).blocked, /Choose/, 'two bundles have this version');
});

test('what blocks an upgrade is named with its remedy', () => {
  const addons = [{ ...INSTALLED, name: 'store', state: 'applied' }];
  for (const [view, to, expected] of [
    [{}, '1.35.10', /^$/],
    [{}, '1.35.2-rc.1', /newer version/],
    [{}, '1.37.0', /Upgrade to 1.36 first/],
    [{ addons }, '1.35.3', /^$/],
    [{ addons }, '1.36.0', /store 1.1.0 is for Kubernetes 1.30 to 1.35. Update it to 1.2.0 first/],
    [{ upgrade: { state: 'halted', version: '1.36.0', done: 1 } }, '1.35.3', /already run 1.36.0/],
    [{ members: [{ host: 'h12', unwell: ['kubelet: failed'] }] }, '1.36.0', /unhealthy nodes: h12/],
  ] as const)
    assert.match(upgradeBlockers(viewWith(view), to).map(({ text }) => text).join(), expected);
  assert.equal(nextVersion(STORE, '1.1.0', '1.35.2', '1.37.0'), undefined);
  assert.equal(fill(siteAfter(...RUNNING), { kind: 'upgrade', cluster, bundle: id(22) }, { view: viewWith({ addons }) }).action, undefined);
  assert.match(fill(siteAfter(...RUNNING, setStore(INSTALLED)), { kind: 'upgrade', cluster, bundle: id(22) }).blocked, /several orders/, 'the door hides the add-on');
});

test('an update keeps the values of an add-on, unless a compromised key signed them', () => {
  const [site, input] = [siteAfter(...RUNNING, setStore(INSTALLED)), { kind: 'addon', cluster, addon: 'store' } as const];
  const next = { ...INSTALLED, version: '1.2.0', bundle: id(32) };
  assert.deepEqual(fill(site, { ...input, version: '1.2.0' }).action, setStore(next));
  assert.deepEqual(fill(siteAfter(...RUNNING, { stolen: setStore(INSTALLED) }), { ...input, version: '1.2.0' }).action, setStore({ ...next, values: new Map() }));
  assert.match(fill(site, { ...input, version: '1.3.0' }).blocked, /one minor version at a time/);
  assert.match(fill(site, { ...input, version: '1.2.0' }, { view: viewWith({ addons: [{ name: 'store', state: 'waits' }] }) }).blocked, /not ready yet/);
  assert.match(fill(site, input).blocked, /already has these settings/);
  assert.deepEqual(fill(site, input, { view: viewWith({ addons: [{ name: 'store', state: 'failed' }] }) }).action, setStore(INSTALLED));
  assert.match(fill(site, input, { bundles: [{ name: 'addon-store', version: '1.1.0', digest: id(99) }] }).blocked, /Choose a bundle/);
  assert.match(fill(site, input, { bundles: [] }).warning, /Only qb portal on your computer can download it/);
});

test('a restore resets the signed control plane, and needs the names of site and cluster', () => {
  const site = siteAfter(...RUNNING);
  const restore = (confirmation: string, version = '1.34.0') =>
    fill(site, { kind: 'restore', cluster, backup: '5 h11', confirmation }, { snapshots: [{ node: id(11), host: 'h11', taken: 5, digest: id(40), version }] });
  const { action, blocked, warning } = restore('lyon/prod');
  assert.deepEqual([action, blocked], [{ 'cluster.restore': { cluster, node: id(11), backup: id(40), others: [id(12), id(13)] } }, '']);
  assert.match(warning, /prod at site lyon loses every change.*h12, h13 will be reset and join again/);
  assert.match(restore('prod').blocked, /Type lyon\/prod/);
  assert.match(restore('lyon/prod', '1.33.0').blocked, /more than one minor version/);
});

test('whatever loses data needs a typed confirmation', () => {
  const site = siteAfter(...RUNNING, setStore(INSTALLED), { 'backup.schedule': { every_minutes: 60, hourly: 1, daily: 30, monthly: 1 } });
  assert.match(fill(site, { kind: 'addon-remove', cluster, addon: 'store' }, 'lyon').blocked, /Type store/);
  assert.match(fill(site, { kind: 'backup-delete', backup: '5 prod' }, { copies: [{ id: 'abcd', cluster, taken: 5 }] }).blocked, /Type abcd/);
  assert.match(fill(site, { kind: 'backup-schedule', values: { daily: '29' } }, 'lyon').blocked, /Type lyon/);
  const unscheduled = siteAfter({ 'backup.target.set': { name: 'nas', url: 'file:///mnt/nas', region: '', trust: [], kib_per_s: 0, lock_days: 0, writers: [{ node: id(11), sealed: ['AAAA'] }] } });
  assert.match(fill(unscheduled, { kind: 'backup-schedule', values: { every_minutes: '5' } }, 'lyon').blocked, /Type lyon/);
  const { blocked, whole } = fill(site, { kind: 'backup-schedule', values: { every_minutes: '5' } }, 'lyon');
  assert.deepEqual([blocked, whole], ['', { 'backup.schedule': { every_minutes: 5, hourly: 1, daily: 30, monthly: 1 } }]);
});

test('a new cluster inherits nothing from a deleted one of its name', () => {
  const again = siteAfter(...RUNNING, UPGRADE, setStore(INSTALLED), { 'cluster.delete': { cluster } }, ...RUNNING.slice(1));
  assert.deepEqual(again.fold.software, siteAfter(...RUNNING).fold.software);
});

test('a copy counts only if a node of the site signed it', async () => {
  const key = keyFrom(bytes(1));
  const head = base64((await bundleFile(key, { name: cluster, driver: 'backup', version: '1.35.2', created_ms: 5 })).bytes);
  assert.deepEqual(signedCopy(head, new Set([publicOf(key)])), { cluster, taken: 5 });
  assert.equal(signedCopy(head, new Set([id(11)])), null);
});

test('the form of a registry keeps what was not touched, and forgets it with the cluster', () => {
  const trust = ['-----BEGIN CERTIFICATE-----', 'QUJDREVGR0hJSktM', '-----END CERTIFICATE-----'];
  const set = { cluster, host: 'docker.io', mirrors: ['https://a.example', 'https://b.example/v2/hub'], mirrors_only: true, trust, insecure: false };
  const site = siteAfter(...RUNNING, { 'cluster.registry': set });
  const { action } = fill(site, { kind: 'registry', cluster, host: 'index.docker.io', mirrorsOnly: false });
  assert.deepEqual(action, { 'cluster.registry': { ...set, mirrors_only: false } });
  assert.deepEqual(differenceOf(site, action as Action), [{ field: 'only its mirrors are asked', old: 'yes', new: undefined }]);
  assert.match(fill(site, { kind: 'registry', cluster, host: 'quay.example' }).blocked, /Enter a mirror/);
  const anew = siteAfter(...RUNNING, { 'cluster.registry': set }, { 'cluster.delete': { cluster } }, ...RUNNING.slice(1));
  assert.match(fill(anew, { kind: 'registry', cluster, host: 'docker.io' }).blocked, /Enter a mirror/);
});
