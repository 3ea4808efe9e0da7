// What a person does in the forms that are made from a schema: one case for each source of values that nobody types.

import { generateKeyPairSync } from 'node:crypto';
import { dirname } from 'node:path';
import type { IntentView } from '../../src/api/schema.ts';
import type { ActionName } from '../../src/signed/actions.ts';
import { keyText } from '../../src/signed/keytext.ts';
import type { Presets } from '../../src/state/forminput.ts';
import type { Case } from './case.ts';
import { honest } from './door.ts';

const { QB_SOCKET = '' } = process.env;
const KEY = generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' }).x ?? '';

/** Commands of qb that give the site what these cases need. */
export const ORDER_SETUP: string[] = [`token mint -o ${dirname(QB_SOCKET)}/unused.token`];

const typed = (order: ActionName, fields: Presets, signs: RegExp, confirmation = ''): Case => ({ input: () => ({ kind: 'order', order, fields, confirmation }), signs });
const pending = (): string => honest<IntentView[]>('/intents').find(({ state }) => state === 'pending')?.digest ?? '';

export const ORDER_CASES: [Case, ...Case[]] = [
  typed('node.rename', { node: 'node-4', name: 'Spare' }, /^rename node-4 to spare$/),
  typed('node.revoke', { node: 'node-4' }, /^revoke .*node-4/, 'lyon/node-4'),
  {
    input: (_, { bundles }) => {
      // A person chooses the version that the cluster runs, not whichever the door lists first.
      const bundle = bundles.find(({ driver, version }) => driver === 'kubeadm' && version === '1.36.3')?.digest ?? '';
      return { kind: 'order', order: 'cluster.adopt', fields: { name: 'old', bundle, control_planes: 'node-4' } };
    },
    signs: /^adopt node-4 as cluster old/,
    needsKubernetes: true,
  },
  { ...typed('cluster.manage', { cluster: 'shop', only: 'node-2' }, /^manage upgrades and maintenance of node-2/), needsKubernetes: true },
  { ...typed('cluster.ca.pause', { cluster: 'shop', pause_minutes: '0m' }, /^set the pause in the rotation of cluster shop/, 'lyon/shop'), needsKubernetes: true },
  { ...typed('cluster.ca.rotate', { cluster: 'shop', pause_minutes: '1h' }, /^replace the certificate authorities of cluster shop/, 'lyon/shop'), needsKubernetes: true },
  { ...typed('cluster.release', { cluster: 'shop' }, /^release cluster shop/, 'lyon/shop'), needsKubernetes: true },
  typed('cluster.delete', { cluster: 'shop' }, /^delete cluster shop/, 'lyon/shop'),
  { ...typed('cluster.label', { cluster: 'shop', node: 'node-2', taints: 'gpu:NoSchedule' }, /^set gpu:NoSchedule= in/), needsKubernetes: true },
  typed('policy.set', { voters: 'node-1\nnode-2' }, /^set the policy: /),
  typed('portal.set', {}, /^trust the portal/, 'lyon'),
  typed('recovery.set', { keys: KEY }, /recovery key/, 'lyon'),
  { ...typed('time.assert', {}, /^set the site's time forward/), isRefused: true },
  { ...typed('token.mint', { uses: '3', expires_ms: '7d' }, /join token/), except: (action) => ({ ...action['token.mint'], token: '' }) },
  {
    input: (_, { site }) => ({ kind: 'order', order: 'token.revoke', fields: { token: keyText(site.fold.tokens[0]?.['token.mint'].token ?? '') } }),
    signs: /^revoke join token/,
  },
  { input: () => ({ kind: 'order', order: 'intent.cancel', fields: { intent: pending() } }), signs: /^withdraw intent/ },
];
