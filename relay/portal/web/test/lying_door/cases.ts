// What a person does in each form. The type demands a case for every form, and so does the test.

import assert from 'node:assert/strict';
import type { NodeView } from '../../src/api/schema.ts';
import type { FormKind, Verified } from '../../src/dialogs/form.ts';
import type { Action } from '../../src/signed/intent.ts';
import { labelsKey } from '../../src/signed/objects.ts';
import { proposalsOf } from '../../src/signed/proposals.ts';
import type { SiteData } from '../../src/state/data.ts';
import type { FormInput } from '../../src/state/forminput.ts';
import { undoOf } from '../../src/state/undo.ts';
import type { Case } from './case.ts';
import { honest } from './door.ts';
import { CLUSTER_CASES } from './cluster.ts';
import { ORDER_CASES } from './orders.ts';
import { PEOPLE_CASES } from './people.ts';
import { SSO_CASES } from './sso.ts';
import { OPERATIONS_CASES } from './operations.ts';

const listed = (d: SiteData, name: string): NodeView => d.nodes.value.value?.find((n) => n.name === name) ?? assert.fail();
const real = (name: string): NodeView => honest<NodeView[]>('/nodes').find((n) => n.name === name) ?? assert.fail();
const undone = (action: Action, { site }: Verified): FormInput => undoOf(action, site)?.dialog as FormInput;

function editLabels(d: SiteData, { site }: Verified): FormInput {
  const node = listed(d, 'node-2');
  const from = site.values(labelsKey(node.id));
  return { kind: 'label', node, edited: { from, text: [...from, ['new', '2']].map((pair) => pair.join('=')).join('\n').replace('old=1', '') } };
}

function proposed(verb: 'approve' | 'close', { site }: Verified): FormInput {
  const { id, digest } = proposalsOf(site, Date.now())[0] ?? assert.fail();
  return { kind: 'proposal', id, digest, verb };
}

export const ALERT = { rule: 'disk-nearly-full', subject: 'node-1' };

export const CASES: Record<FormKind, [Case, ...Case[]]> = {
  ...CLUSTER_CASES,
  ...PEOPLE_CASES,
  ...SSO_CASES,
  ...OPERATIONS_CASES,
  proposal: [
    { input: (_, verified) => proposed('approve', verified), signs: /^rename node-4 to proposed$/ },
    { input: (_, verified) => proposed('close', verified), signs: /^close proposal / },
  ],
  silence: [{ input: () => ({ kind: 'silence', ...ALERT, hours: 1, reason: 'new disk' }), signs: /^silence disk-nearly-full on node-1 until .*: new disk$/ }],
  unsilence: [{ input: () => ({ kind: 'unsilence', rule: 'disk-slow', subject: null }), signs: /^end the silence of disk-slow$/ }],
  acknowledge: [
    {
      input: (d) => ({ kind: 'acknowledge', ...ALERT, since: d.alerts.value.value?.find((a) => a.rule === ALERT.rule && a.subject === ALERT.subject)?.since ?? assert.fail() }),
      signs: /^acknowledge disk-nearly-full on node-1$/,
      except: (action) => ({ ...action['alert.acknowledge'], since_ms: 0 }),
    },
  ],
  threshold: [{ input: () => ({ kind: 'threshold', rule: ALERT.rule, warning: '70' }), signs: /from 70, critical from 99$/ }],
  'pause-healing': [{ input: () => ({ kind: 'pause-healing', paused: true }), signs: /^pause healing$/ }],
  healing: [{ input: () => ({ kind: 'healing', budget: '3' }), signs: /for 3600 s, 3 at a time$/ }],
  maintenance: [
    { input: () => ({ kind: 'maintenance', drain_upgrades: false }), signs: /^set drain_upgrades=false in the policy for maintenance$/ },
    { input: () => ({ kind: 'maintenance', drain_upgrades: false }), whole: true, signs: /; on-site consent is required; upgrades do not drain/ },
  ],
  label: [
    { input: editLabels, signs: /^set new=2, unset old in the labels of node-2$/ },
    { input: editLabels, whole: true, signs: /^set labels kept=1, new=2 on node-2,/ },
  ],
  authorize: [
    {
      input: (d) => ({ kind: 'authorize', nodes: [listed(d, 'node-5')], words: real('node-5').words.split(' ').slice(4).join(' ') }),
      signs: /^authorize node-5$/,
    },
  ],
  reauthorize: [
    {
      input: (d) => ({ kind: 'reauthorize', node: listed(d, 'node-4'), words: real('node-4').words.split(' ').slice(4).join(' ') }),
      signs: /^authorize node-4$/,
      isRefused: true,
    },
  ],
  order: ORDER_CASES,
  create: [{ input: (_, { bundles }) => ({ kind: 'create', bundle: bundles.find((b) => b.driver === 'rehearsal')?.digest ?? assert.fail() }), signs: /^create cluster clus101 \(rehearsal / }],
  attach: [
    { input: (d) => ({ kind: 'attach', nodes: [listed(d, 'node-3'), listed(d, 'node-4')] }), signs: /^attach node-3, node-4 \(1 as control plane\) to clus100$/ },
    {
      input: () => ({ kind: 'attach', cluster: 'shop', nodes: [], count: 1 }),
      signs: /^attach node-[34] as worker to shop$/,
      except: (action) => JSON.stringify(action).replace(real('node-4').id, real('node-3').id),
    },
    { input: (_, verified) => undone({ 'cluster.detach': { cluster: 'shop', nodes: [real('node-3').id] } }, verified), signs: /^attach node-3 as worker to shop$/ },
  ],
  detach: [
    {
      input: (d) => {
        const member = d.clusters.value.value?.find((c) => c.name === 'shop')?.members.find((m) => m.host === 'node-2') ?? assert.fail();
        return { kind: 'detach', cluster: 'shop', nodes: [{ id: member.node, name: member.host }], confirmation: 'shop' };
      },
      signs: /^detach node-2 from shop$/,
    },
    {
      input: (_, verified) => {
        const placement = { explicit: { nodes: [{ node: real('node-2').id, role: 'worker' as const }] } };
        return Object.assign(undone({ 'cluster.attach': { cluster: 'shop', placement } }, verified), { confirmation: 'shop' });
      },
      signs: /^detach node-2 from shop$/,
    },
  ],
};
