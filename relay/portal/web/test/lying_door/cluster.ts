// What a person does in the forms for a cluster's upgrade, add-ons, options and backups.
//
// The site runs no Kubernetes: `prod` has no nodes, and the backups of `shop` are made up and signed with its node's real key.

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { get } from '../../src/api/client.ts';
import type { ClusterView, SiteView } from '../../src/api/schema.ts';
import { fillForm, loadExtra } from '../../src/dialogs/forms.ts';
import { base64url } from '../../src/signed/bytes.ts';
import { byKey, sorted } from '../../src/signed/schema.ts';
import { backupKey } from '../../src/state/cluster/backups.ts';
import { addonSpec } from '../../src/state/cluster/catalogue.ts';
import type { SiteData } from '../../src/state/data.ts';
import { backupId } from '../../src/state/format.ts';
import type { ClusterInput } from '../../src/state/forminput.ts';
import { draft } from '../../src/state/sign.ts';
import { loadVerified } from '../../src/state/verified.ts';
import { bundleFile, keyFrom, publicOf, upkeepWith } from '../cluster/signed.ts';
import type { Case } from './case.ts';
import { signedByCommand } from './command.ts';
import { BASE, door, qb } from './door.ts';

const { QB_SOCKET = '' } = process.env;
const TAKEN = Date.now() - 60_000;
const BACKUP_ID = await backupId('shop', TAKEN);
const MANIFEST = 'apiVersion: v1\r\nkind: Namespace\r\nmetadata: {name: shop}\r\n';
const bytes = (n: number): Uint8Array => new Uint8Array(32).fill(n);
const nodeKey = () => keyFrom(readFileSync(`${dirname(QB_SOCKET)}/identity/node.key`));

/** Commands of qb that give the site what these cases need. */
export const CLUSTER_SETUP: string[] = [];

/** Gives the site bundles, a copy of a backup, and the cluster `prod` with options and an add-on. */
export async function prepareClusters(): Promise<void> {
  const publisher = keyFrom(bytes(9));
  qb('bundle', 'trust', 'vendor', publicOf(publisher));
  for (const [key, name, driver, version] of [
    [publisher, 'kubeadm', 'kubeadm', '1.36.2'],
    [publisher, 'kubeadm', 'kubeadm', '1.36.3'],
    [publisher, 'addon-traefik', 'addon', addonSpec('traefik')?.releases[0]?.version ?? ''],
    [nodeKey(), 'shop', 'backup', '1.0.0'],
  ] as const) {
    const file = await bundleFile(key, { name, driver, version, created_ms: TAKEN });
    writeFileSync(`${dirname(QB_SOCKET)}/blobs/${file.digest}.qbb`, file.bytes);
  }
  for (const line of [
    'cluster create prod --driver kubeadm --version 1.36.2 --pods 10.32.0.0/16',
    'cluster set prod encrypt-secrets=on kubelet.maxPods=50',
    'cluster addon set prod traefik service=NodePort',
    'backup schedule --daily 20',
  ]) qb(...line.split(' '), '--no-wait');
}

/** Adds to the recorded views what Kubernetes would: members of `prod`, and signed backups of `shop`. */
export async function addSnapshots(): Promise<void> {
  const [site, shop, prod] = await Promise.all([get<SiteView>(BASE), get<ClusterView>(`${BASE}/clusters/shop`), get<ClusterView>(`${BASE}/clusters/prod`)]);
  const first = shop.members.find(({ host }) => host === 'node-1') ?? assert.fail();
  const backups = [1, 2].map((n) => ({ taken: TAKEN - (n - 1) * 3_600_000, digest: base64url(bytes(n)), version: shop.version }));
  prod.members = [{ ...first }];
  first.upkeep = await upkeepWith(nodeKey(), site.id, 'shop', backups);
  for (const view of [shop, prod]) door.recorded.set(`/clusters/${view.name}`, { status: 200, body: JSON.stringify(view) });
}

export const CLUSTER_CASES: Record<ClusterInput['kind'], [Case, ...Case[]]> = {
  addon: [{ input: () => ({ kind: 'addon', cluster: 'prod', addon: 'traefik', values: { replicas: '03' } }), signs: /^set add-on traefik of cluster prod/ }],
  'addon-manifest': [{ input: () => ({ kind: 'addon-manifest', cluster: 'prod', addon: 'own', text: MANIFEST }), signs: /^set add-on own of cluster prod/ }],
  'addon-remove': [
    {
      input: () => ({ kind: 'addon-remove', cluster: 'prod', addon: 'traefik', objects: 'pv/a\nNS/traefik', confirmation: 'traefik' }),
      signs: /^remove add-on traefik .*namespace\/traefik/,
    },
  ],
  backup: [{ input: () => ({ kind: 'backup', cluster: 'shop' }), signs: /^back up cluster shop$/, needsKubernetes: true }],
  'backup-delete': [
    { input: () => ({ kind: 'backup-delete', backup: backupKey(TAKEN, 'shop'), confirmation: BACKUP_ID }), signs: /^delete the site's copies of the backup of cluster shop/ },
  ],
  'backup-schedule': [
    { input: () => ({ kind: 'backup-schedule', values: { every_minutes: '15', hourly: '6' }, confirmation: 'lyon' }), signs: /^set every_minutes=15, set hourly=6 in/ },
  ],
  options: [
    {
      input: () => ({ kind: 'options', cluster: 'prod', values: { cis: 'on', 'kubelet.maxPods': '' }, rotatesKey: true }),
      signs: /^set audit-log=on, set cis=on, .*unset kubelet.maxPods, set profiling=off, set secrets-key=2 in/,
    },
  ],
  registry: [{ input: () => ({ kind: 'registry', cluster: 'prod', host: 'docker.io', mirrors: 'M.example/v2/hub/' }), signs: /^set registry docker.io of prod: pull from https:/ }],
  'registry-login': [
    {
      input: (_, { site }) => {
        const ids = site.nodes.filter(({ cluster, role }) => cluster === 'shop' && role === 'control-plane').map(({ id }) => id);
        const login = { cluster: 'shop', host: 'm.example', user: 'robot', password: 'invented' };
        return { kind: 'registry-login', ...login, consent: JSON.stringify([login.cluster, login.host, sorted(ids, byKey()), login.user, login.password]) };
      },
      signs: /^set the login of shop for m.example$/,
      needsKubernetes: true,
      // Encryption is random. The nodes that can decrypt it are compared.
      except: (action) => JSON.stringify(action, (name, value) => (['key', 'check', 'data', 'sealed'].includes(name) ? null : value)),
    },
  ],
  restore: [
    { input: () => ({ kind: 'restore', cluster: 'shop', backup: backupKey(TAKEN, 'node-1'), confirmation: 'lyon/shop' }), signs: /shop.*0101 ?0101/, needsKubernetes: true },
  ],
  upgrade: [
    {
      input: () => ({ kind: 'upgrade', cluster: 'prod', version: '1.36.3', batch: '2', ignore: ['HOST-ADDON'], drain: { force: 'on', timeout: '10m' } }),
      signs: /^upgrade cluster prod to 1.36.3 .* 2 workers/,
      needsKubernetes: true,
    },
  ],
};

/** Throws unless each form signs the same action and preconditions as its equivalent command. */
export async function compareWithCommands(d: SiteData): Promise<void> {
  const verified = { site: await loadVerified(d), bundles: [] };
  for (const one of Object.values(CLUSTER_CASES).flat()) {
    const input = one.input(d, verified) as ClusterInput;
    // No two encryptions are the same.
    if (input.kind === 'registry-login') continue;
    const loaded = await loadExtra(d, verified.site, input);
    const { change, blocked, command } = fillForm(input, { ...verified, loaded, observed: [], planned: [], opened: TAKEN, edit: () => undefined });
    const { intent } = await draft(d, verified.site, change ?? assert.fail(`${input.kind}: ${blocked}`));
    const { action, expect } = await signedByCommand(command, input);
    assert.deepEqual([intent.action, intent.expect], [action, expect]);
  }
}
