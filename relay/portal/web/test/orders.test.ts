// Every order has a form; what the forms from schemas sign, and what they refuse.

import './window.ts';
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import test from 'node:test';
import { createElement } from 'preact';
import { render } from 'preact-render-to-string';
import type { FormView } from '../src/dialogs/form.ts';
import { FORMS, fillForm, settle } from '../src/dialogs/forms.ts';
import { openerOf } from '../src/dialogs/openers.ts';
import { hasPage, INDIRECT, isListed } from '../src/dialogs/orders/catalogue.ts';
import { SPECS } from '../src/dialogs/orders/form.tsx';
import { ORDER_NAMES } from '../src/dialogs/orders/schema.ts';
import { parseDuration, parseTime } from '../src/dialogs/times.ts';
import { TASK_FORMS } from '../src/pages/tasks/page.tsx';
import type { Action, ActionName, Actions } from '../src/signed/actions.ts';
import { keyText } from '../src/signed/keytext.ts';
import type { VerifiedSite } from '../src/signed/site.ts';
import { differenceOf } from '../src/state/differences/all.ts';
import type { Presets } from '../src/state/forminput.ts';
import { COMMANDS, formOfCommand } from '../src/state/remedies.ts';
import { admitting, chainAfter, digestOfStep, expected, filled, id, newKey, siteAfter } from './history.ts';

const HOUR = 3_600_000;
const POLICY = { owners_needed: 2, cosigned: ['node.revoke'], anchor_max_age_ms: 24 * HOUR, voters: 'all' as const, browser_actions: ['node.label'] };
const EXAMPLES: Actions = Object.assign({}, ...JSON.parse(readFileSync('../../../docs/orders.schema.json', 'utf8')).oneOf.map((each: { examples: Action[] }) => each.examples[0]));

/** node-1 and node-2 are in the cluster `shop`, node-3 and node-255 in the pool. */
function lyon(...more: Parameters<typeof siteAfter>): VerifiedSite {
  const site = siteAfter(
    { 'site.found': { nodes: [1, 2, 3, 255].map((n) => ({ node: id(n), host: `node-${n}`, knock: id(0) })) } },
    { 'cluster.create': { cluster: 'shop', driver: 'kubeadm', version: '1.36.2', bundle: id(9) } },
    { 'cluster.attach': { cluster: 'shop', placement: { explicit: { nodes: [{ node: id(1), role: 'control-plane' }, { node: id(2), role: 'worker' }] } } } },
    { 'cluster.label': { cluster: 'shop', node: id(2), host: 'node-2', labels: [{ key: 'a', value: '1' }, { key: 'b', value: '2' }], taints: [] } },
    { 'node.ntp': { node: id(2), servers: ['z.example', 'a.example'] } },
    ...(['agent.upgrade', 'token.mint', 'alert.silence', 'alert.channel.set', 'backup.target.set', 'node.maintain'] as const).map((name) => ({ [name]: EXAMPLES[name] }) as Action),
    ...more,
  );
  // A site at which single labels cannot be changed yet.
  Object.assign(site.fold, { time: 77, acceptsFields: false });
  const joined = EXAMPLES['fleet.join'];
  Object.assign(site.trust, {
    name: 'lyon',
    summary: id(7),
    policy: POLICY,
    root: { epoch: 2 },
    admins: new Map([['ana', { role: 'viewer', keys: new Map() }]]),
    publishers: new Map([[id(20), 'acme']]),
    relays: new Map([[id(21), 'https://old.example']]),
    membership: { joined, labels: joined.labels, limits: joined.limits },
  });
  return site;
}

const LOADED: Partial<Record<ActionName, unknown>> = {
  'token.mint': { key: id(30), file: 'the secret' },
  'cluster.adopt': [{ digest: id(9), driver: 'kubeadm', version: '1.36.2', publisher: 'acme' }],
  'agent.upgrade': [{ digest: id(31), driver: 'agent', version: '0.3.0', publisher: 'acme' }],
  'alert.acknowledge': [{ rule: 'disk-slow', subject: 'node-1', since: 5 }],
  'intent.cancel': [{ value: id(32) }],
  'intent.release': [{ value: id(32) }],
};

const view = (order: ActionName, fields: Presets, confirmation = '', site = lyon()): FormView =>
  fillForm({ kind: 'order', order, fields, confirmation }, { site, bundles: [], loaded: LOADED[order], observed: [], planned: [], opened: 0, edit: () => undefined });
const html = ({ left, warn, after }: FormView): string => render(createElement('div', {}, left, warn, after));

/** What is typed, what is signed, and the confirmation that it takes. */
const SIGNED: { [N in ActionName]?: [Presets, Actions[N], string?] } = {
  'node.rename': [{ node: 'node-3', name: ' Rack-7 ' }, { node: id(3), name: 'rack-7' }],
  'node.revoke': [{ node: 'node-2' }, JSON.parse(`{"node":"${id(2)}","then":"isolate"}`), 'lyon/node-2'],
  'node.ntp': [{ node: 'node-3', servers: 'B.example., a.example\nb.example' }, { node: id(3), servers: ['b.example', 'a.example'] }],
  'token.mint': [
    { expires_ms: '7 days', addresses: 'fd00::/8 10.0.0.0/8', labels: 'b=1\na=' },
    { token: id(30), uses: 1, expires_ms: 168 * HOUR - 300_000, host: null, addresses: ['10.0.0.0/8', 'fd00::/8'], labels: [{ key: 'a', value: '' }, { key: 'b', value: '1' }] },
  ],
  'token.revoke': [{ token: keyText(EXAMPLES['token.mint'].token) }, { token: EXAMPLES['token.mint'].token }],
  'agent.upgrade': [{ bundle: id(31), first: 'node-255\nnode-1' }, { bundle: id(31), version: '0.3.0', first: [id(1), id(255)], batch: 1 }],
  'agent.upgrade.stop': [{}, { upgrade: digestOfStep({ 'agent.upgrade': EXAMPLES['agent.upgrade'] }) }],
  'cluster.label': [
    { cluster: 'shop', node: 'node-2', taints: 'gpu:NoSchedule', remove: 'a' },
    { cluster: 'shop', node: id(2), host: 'node-2', labels: [{ key: 'b', value: '2' }], taints: [{ key: 'gpu', effect: 'NoSchedule', value: '' }] },
  ],
  'cluster.adopt': [
    { name: 'old', bundle: id(9), control_planes: 'node-255', workers: 'node-3', node_names: 'node-3=W1.example' },
    { cluster: 'old', version: '1.36.2', bundle: id(9), nodes: [{ node: id(3), name: 'w1.example', role: 'worker' }, { node: id(255), name: 'node-255', role: 'control-plane' }] },
  ],
  'cluster.manage': [{ cluster: 'shop', only: 'node-2' }, { cluster: 'shop', nodes: [id(2)] }],
  'cluster.etcd.replace': [{ cluster: 'shop', node: 'node-1' }, { cluster: 'shop', node: id(1) }],
  'heal.etcd': [{ allowed: 'true' }, { allowed: true }],
  'cluster.ca.pause': [{ cluster: 'shop', pause_minutes: '0m' }, { cluster: 'shop', pause_minutes: 0 }, 'lyon/shop'],
  'cluster.ca.rotate': [{ cluster: 'shop', pause_minutes: '1h' }, { cluster: 'shop', pause_minutes: 60 }, 'lyon/shop'],
  'cluster.release': [{ cluster: 'shop' }, { cluster: 'shop' }, 'lyon/shop'],
  'cluster.group.set': [
    { cluster: 'shop', name: 'gpu', setting_lines: 'runtime=nvidia\nkubelet.evictionHard.memory.available=5%' },
    { ...EXAMPLES['cluster.group.set'], cluster: 'shop', settings: [{ key: 'kubelet.evictionHard.memory.available', value: '5%' }, { key: 'runtime', value: 'nvidia' }] },
  ],
  'cluster.group.remove': [{ cluster: 'shop', name: 'gpu' }, { cluster: 'shop', name: 'gpu' }],
  'cluster.delete': [{ cluster: 'shop' }, { cluster: 'shop' }, 'lyon/shop'],
  'cluster.grant': [{ cluster: 'shop', admin: 'ana', until_ms: '1970-01-02 01:00' }, { cluster: 'shop', admin: 'ana', namespace: null, role: 'view', until_ms: 25 * HOUR }],
  'cluster.ungrant': [{ cluster: 'shop', admin: 'ana', namespace: 'web' }, { cluster: 'shop', admin: 'ana', namespace: 'web' }],
  'alert.silence': [{ rule: 'disk-slow', reason: 'a, b' }, { rule: 'disk-slow', subject: null, until_ms: 4 * HOUR, reason: 'a, b' }],
  'alert.unsilence': [{ rule: 'node-silent', subject: 'rack-7' }, { rule: 'node-silent', subject: 'rack-7' }],
  'alert.acknowledge': [{ rule: 'disk-slow', subject: 'node-1' }, { rule: 'disk-slow', subject: 'node-1', since_ms: 5 }],
  'alert.channel.remove': [{ name: 'team' }, { name: 'team' }],
  'backup.target.remove': [{ name: 'far' }, { name: 'far' }],
  'node.declare.off': [{ node: 'node-3' }, { node: id(3), host: 'node-3', force: false }, 'lyon/node-3'],
  'node.maintain.stop': [{ name: 'm1' }, { name: 'm1' }],
  'intent.cancel': [{ intent: id(32) }, { intent: id(32) }],
  'intent.release': [{ intent: id(32) }, { intent: id(32) }],
  'policy.set': [{ anchor_max_age_ms: '1h30m', voters: 'node-1' }, { policy: { ...POLICY, anchor_max_age_ms: 1.5 * HOUR, voters: { nodes: { nodes: [id(1)] } } } }],
  'publisher.add': [{ publisher: 'own', key: `${id(255).replaceAll('_', '/')}=` }, { publisher: 'own', key: id(255) }],
  'publisher.remove': [{ key: id(20) }, { key: id(20) }],
  'bundle.floor': [{ version: '1.34.0' }, { driver: 'kubeadm', version: '1.34.0' }],
  'relay.add': [{ url: 'https://Relay.example:443/', key: id(22) }, { url: 'https://relay.example', key: id(22) }],
  'relay.remove': [{ key: id(21) }, { key: id(21) }, 'lyon'],
  'recovery.set': [{ keys: `${id(255)}\n${id(128)}` }, { recovery: { threshold: 1, keys: [id(128), id(255)] } }, 'lyon'],
  'portal.set': [{}, { trusted: true }, 'lyon'],
  'trust.compact': [{}, { summary: id(7) }],
  'fleet.label': [{ set: 'a=1', remove: 'region' }, { set: [{ key: 'a', value: '1' }], remove: ['region'] }],
  'fleet.limit': [{ refused: 'node.revoke\ncluster.delete' }, { limits: { role: 'owner', refused: ['cluster.delete', 'node.revoke'] } }],
  'fleet.leave': [{}, { fleet: EXAMPLES['fleet.join'].fleet }, 'lyon'],
  'shell.set': [{ allow: 'owners' }, { allow: 'owners', renew_s: 900 }],
  'time.assert': [{}, { seen_ms: 77 }],
  'time.reset': [{}, { seen_ms: 77 }, 'lyon'],
  'site.resume': [{}, { epoch: 2 }],
};

test('every order of the registry has at most one special form, and is listed', () => {
  assert.deepEqual(ORDER_NAMES, Object.keys(EXAMPLES), 'run `npm run types`');
  for (const order of ORDER_NAMES) {
    const ways = [SPECS[order], openerOf(order), INDIRECT[order], hasPage(order) && TASK_FORMS[order]].filter(Boolean);
    assert.ok(ways.length <= 1, `${order} has two forms: see "Add a form" in README.md`);
    assert.equal(isListed(order), !INDIRECT[order], order);
  }
  for (const through of Object.values(INDIRECT)) assert.ok(through === 'proposal' ? FORMS.proposal : openerOf(through));
});

test('each form from a schema signs what was typed, and a destructive one only after its confirmation', () => {
  assert.deepEqual(Object.keys(SIGNED).sort(), Object.keys(SPECS).sort());
  for (const [order, [fields, body, phrase]] of Object.entries(SIGNED) as [ActionName, [Presets, unknown, string?]][]) {
    const site = order.startsWith('cluster.group.') ? lyon({ 'cluster.group.set': { ...EXAMPLES['cluster.group.set'], cluster: 'shop' } }) : lyon();
    const { change, blocked } = view(order, fields, phrase, site);
    assert.deepEqual([change?.action, blocked], [{ [order]: body }, null]);
    assert.doesNotThrow(() => chainAfter().payload(change?.action as Action), order);
    assert.equal(view(order, fields, 'nice/shop', site).blocked, phrase ? `Type ${phrase} to confirm.` : null);
    assert.doesNotMatch(html(view(order, {})), /aria-invalid="true"|undefined/, `${order} opens with an error`);
  }
});

test('an order without a special form gets one from its schema, with its stored values and its confirmation', (t) => {
  const special = { ...SPECS };
  t.after(() => Object.assign(SPECS, special));
  for (const order of ['node.ntp', 'cluster.delete'] as const) delete SPECS[order];
  assert.match(html(view('node.ntp', { node: 'node-2' })), /Servers.*z.example\na.example/s);
  assert.doesNotMatch(html(view('node.ntp', { node: 'node-3' })), /z.example/);
  const { change, blocked, command } = view('node.ntp', { node: 'node-2', servers: 'b.example' });
  assert.deepEqual([change?.action, blocked, command], [{ 'node.ntp': { node: id(2), servers: ['b.example'] } }, null, 'qb help']);
  assert.deepEqual(differenceOf(lyon(), change?.action ?? assert.fail()), [{ field: 'servers', old: 'z.example, a.example', new: 'b.example' }]);
  assert.equal(view('cluster.delete', { cluster: 'shop' }).blocked, 'Type lyon/shop to confirm.');
  assert.equal(view('with.fields', {}).change, null);
});

test('invalid input signs nothing, and is explained', () => {
  const cases: [ActionName, Presets, RegExp][] = [
    ['node.rename', { node: 'node-3', name: 'a_b' }, /a_b must be a host name/],
    ['node.rename', { node: 'node-3', name: 'a\u202eb' }, /invisible/],
    ['node.rename', { node: 'node-3', name: 'node-1' }, /already named/],
    ['node.rename', { node: 'node-2', name: 'x' }, /member of shop/],
    ['node.revoke', { node: id(3) }, /cannot be chosen/],
    ['node.ntp', { node: 'node-3', servers: 'a b c d e f g h i' }, /at most 8/],
    ['cluster.adopt', { name: 'old', bundle: id(9), control_planes: 'node-1' }, /cannot be chosen/],
    ['cluster.adopt', { name: 'old', bundle: id(9), control_planes: 'node-3', workers: 'node-3' }, /one role for node-3/],
    ['cluster.adopt', { name: 'old', bundle: id(9), control_planes: 'node-3', node_names: 'node-4=a' }, /none of the chosen/],
    ['cluster.delete', { cluster: 'other' }, /cannot be chosen/],
    ['cluster.label', { cluster: 'shop', node: 'node-3', labels: 'a=1' }, /cannot be chosen/],
    ['cluster.label', { cluster: 'shop', node: 'node-2', taints: 'a:Never' }, /one of NoExecute/],
    ['token.mint', { uses: '1e2' }, /from 1 to 1000/],
    ['token.mint', { expires_ms: '8d' }, /at most 7 days. Enter/],
    ['token.mint', { expires_ms: '0s' }, /in the future/],
    ['token.mint', { labels: 'a=1 a=2' }, /each key once/],
    ['token.mint', { labels: 'a' }, /as key=value/],
    ['policy.set', {}, /at least one value/],
    ['policy.set', { anchor_max_age_ms: '30m' }, /Enter a duration from 1h to 7d/],
    ['policy.set', { anchor_max_age_ms: '2' }, /with its unit/],
    ['relay.add', { url: 'https://me:pw@relay.example', key: id(22) }, /https:..HOST/],
    ['relay.add', { url: 'https://relay.example', key: id(21) }, /already trusts/],
    ['recovery.set', {}, /Fill in "Public keys"/],
    ['recovery.set', { threshold: '2', keys: `${id(1)} ${id(1)}` }, /More keys must sign/],
  ];
  for (const [order, fields, reason] of cases) {
    const shown = view(order, fields);
    assert.equal(shown.change, null, String(reason));
    assert.match(shown.blocked + html(shown), reason);
  }
});

test('orders have the preconditions and the differences of their commands', () => {
  assert.deepEqual(expected(lyon(), view('cluster.delete', { cluster: 'shop' }).change), [{ object: 'cluster/shop', generation: 4 }]);
  assert.deepEqual(expected(lyon(), view('node.rename', { node: 'node-3', name: 'x' }).change), [{ object: `node/${id(3)}`, generation: 1 }]);
  assert.equal(view('node.revoke', { node: 'node-1' }, 'lyon/node-1').blocked, 'Type lyon/shop to confirm.', 'the cluster ends with it');
  const { change, command } = view('policy.set', { cosigned: '' });
  assert.equal(command, 'qb policy set --cosigned none');
  assert.deepEqual(differenceOf(lyon(), change?.action ?? assert.fail()), [{ field: 'further orders that need approval', old: 'node.revoke', new: undefined }]);
  assert.deepEqual(view('recovery.set', { threshold: '' }).change?.action, { 'recovery.set': { recovery: null } });
  assert.equal(view('alert.silence', { reason: "it's $(x)" }).command, "qb alert silence --for 240m --reason 'it'\\''s $(x)'");
  const detach = filled(lyon(), { kind: 'detach', cluster: 'shop', nodes: [{ id: id(2), name: 'node-2' }], drain: { force: 'true' } });
  assert.deepEqual([Object.keys(detach.change?.action ?? {}), detach.command], [['with.drain'], 'qb cluster detach shop node-2 --force']);
});

test('current values are preset, unless a compromised key set them or the history is gone', () => {
  assert.match(html(view('node.ntp', { node: 'node-2' })), /z.example\na.example/);
  assert.doesNotMatch(html(view('node.ntp', { node: 'node-2' }, '', lyon({ stolen: { 'node.ntp': { node: id(2), servers: ['evil.example'] } } }))), /\.example/);
  const trimmed = Object.assign(lyon(), { fold: siteAfter().fold, hasHistory: false });
  assert.match(view('node.ntp', { node: 'node-2' }, '', trimmed).blocked ?? '', /oldest audit records/);
  assert.ok(view('policy.set', { owners_needed: '1' }, '', trimmed).change);
});

test("a token's secret is neither signed nor shown", () => {
  const shown = view('token.mint', {});
  assert.doesNotMatch(JSON.stringify(shown.change) + shown.command + html(shown), /the secret/);
});

test('among 1,000 nodes few are drawn, the chosen one first, and namesakes need their fingerprints', () => {
  const keys = Array.from({ length: 1_000 }, newKey);
  const key = (n: number): string => keys[n] ?? '';
  const site = lyon(...admitting(keys.map((node, n) => ({ node, host: `m${n % 999}` }))));
  const rows = html(view('node.ntp', { node: 'm900' }, '', site)).split('<li').slice(1);
  assert.deepEqual([rows.length, rows[0]?.includes('m900')], [80, true]);
  assert.equal(view('node.ntp', { node: 'm0' }, '', site).change, null);
  assert.equal(view('node.ntp', { node: `m0 (${keyText(key(999))})` }, '', site).command, `qb node set-ntp ${keyText(key(999))} --reset`);
});

test('an asynchronous step that fails blocks the form', async () => {
  const { change, blocked } = await settle({ ...view('site.resume', {}), prepare: { key: '', run: () => Promise.reject(new Error('It cannot be sealed.')) } });
  assert.deepEqual([change, blocked], [null, 'It cannot be sealed.']);
});

test('durations and times are read as people type them', () => {
  assert.deepEqual(['90s', '1h 30 min', '2 Days', '5', '1.5h', '-1h', '1 month', ''].map(parseDuration), [90_000, 1.5 * HOUR, 48 * HOUR, null, 1.5 * HOUR, null, null, null]);
  assert.deepEqual(['1h', '1970-01-02', '2027-02-30', '2027-13-01'].map((text) => parseTime(text, 5)), [HOUR + 5, 24 * HOUR, null, null]);
});

test('a remedy opens its form with names only', () => {
  for (const [text, order, fields] of [
    ['qb cluster detach shop a b --force', 'cluster.detach', { cluster: 'shop', nodes: 'a\nb' }],
    ['mint another one: qb token mint', 'token.mint', {}],
    ['qb node revoke NAME', 'node.revoke', {}],
    ['qb node drain a', 'node.maintain', { nodes: 'a', task: 'drain' }],
    ['qb node drain-policy --force', 'drain.set', {}],
    [`qb bundle trust evil ${id(1)}`, 'publisher.add', {}],
  ] as const)
    assert.deepEqual(formOfCommand(text), { order, fields });
  for (const text of ['qb node list', 'qb --site nice cluster delete shop', 'qb cluster delete shop --site nice', 'qb cluster upgrade shop --stop', 'sudo qb-agent id'])
    assert.equal(formOfCommand(text), null, text);
  const manual = readFileSync('../../../docs/cli.md', 'utf8');
  for (const [words, [order]] of Object.entries(COMMANDS)) assert.ok(manual.includes(`qb ${words}`) && (SPECS[order] ?? openerOf(order) ?? hasPage(order)), words);
});

test('a grant that creates pods in one namespace warns while pod security is off', () => {
  const secured = (value: string) => lyon({ 'cluster.configure': { cluster: 'shop', options: [{ key: 'pod-security', value }] } });
  const warns = (fields: Presets, site = lyon()) => /become root/.test(html(view('cluster.grant', { cluster: 'shop', admin: 'ana', namespace: 'web', role: 'edit', ...fields }, '', site)));
  assert.deepEqual([warns({}), warns({}, secured('privileged')), warns({}, secured('baseline')), warns({ role: 'view' }), warns({ namespace: '' })], [true, true, false, false, false]);
});
