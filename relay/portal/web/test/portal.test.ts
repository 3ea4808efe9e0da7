// Formatting, filters, the stream's lines, the encoder's own rules, the timeline.

import assert from 'node:assert/strict';
import test from 'node:test';
import type { ClusterView, Event, IntentView, NodeView, PackagesView, PackageView } from '../src/api/schema.ts';
import { verb } from '../src/dialogs/verb.ts';
import { PORTAL_SET } from '../src/signed/actions.ts';
import { base64url, text, unbase64, unbase64url, utf8 } from '../src/signed/bytes.ts';
import { actionName, parseIntent, type Action, type Intent } from '../src/signed/intent.ts';
import { isUrl } from '../src/signed/named.ts';
import { isName, labelFault } from '../src/signed/names.ts';
import { byKey, sorted } from '../src/signed/schema.ts';
import { list, sentence } from '../src/signed/sentence.ts';
import { chosen, readEndpoints, settingsFault, settingsFlags, type Settings } from '../src/signed/settings.ts';
import { isPlain, visible } from '../src/signed/strict.ts';
import { age, clock, duration, hashGroups, plural, rfc3339, size, thousands } from '../src/state/format.ts';
import { nodeFilter } from '../src/state/filter.ts';
import { address, causes, installs, pick } from '../src/state/install.ts';
import { clusterOf, moverOf } from '../src/state/orders.ts';
import { tracks } from '../src/state/timeline.ts';
import { lines } from '../src/ui/text.ts';
import { EventLines } from '../src/state/lines.ts';
import { id as key } from './ids.ts';
import { newUlid, siteText, toPayload } from './writers.ts';

const NB = '\u00a0';
const names = { host: (id: string): string | null => (id === key(1) ? 'lyon-r1-01' : null) };

const intent = (action: Action, expect: Intent['expect'] = []): Intent => ({
  v: 1,
  site: siteText(new Uint8Array(32).fill(7)),
  id: newUlid(1_800_000_000_000),
  by: 'mira',
  issued_ms: 1_800_000_000_000,
  expires_ms: 1_800_000_900_000,
  anchor: { index: 4, hash: key(9) },
  expect,
  action,
});

test('numbers and times as people read them', () => {
  assert.equal(duration(21), `21${NB}ms`);
  assert.equal(duration(400), `0.4${NB}s`);
  assert.equal(duration(41_000), `41${NB}s`);
  assert.equal(duration(59_600), `1${NB}min`);
  assert.equal(duration(130_000), `2${NB}min 10${NB}s`);
  assert.equal(duration(120_000), `2${NB}min`);
  assert.equal(duration(900_000), `15${NB}min`);
  assert.equal(duration(6 * 86_400_000), `6${NB}d`);
  assert.equal(age(14_900), `14${NB}s`);
  assert.equal(age(3 * 60_000), `3${NB}min`);
  assert.equal(size(128 * 2 ** 30), `128${NB}GiB`);
  assert.equal(size(1.8 * 2 ** 40), `1.8${NB}TiB`);
  assert.equal(size(2 ** 40), `1${NB}TiB`);
  assert.equal(size(512), `512${NB}B`);
  assert.equal(thousands(1284), '1,284');
  assert.equal(thousands(1_234_567), '1,234,567');
  assert.equal(plural(1, 'node'), '1 node');
  assert.equal(plural(3, 'entry', 'entries'), '3 entries');
  assert.equal(hashGroups('9f3c21ab7d40c5e8'), '9f3c 21ab');
  assert.equal(hashGroups('9f3c21ab7d40c5e8', 16), '9f3c 21ab 7d40 c5e8');
  const at = new Date(2026, 10, 22, 10, 41, 7).getTime();
  assert.equal(clock(at, at + 60_000), '10:41:07');
  assert.equal(clock(at, at + 86_400_000), 'yesterday 10:41');
  assert.equal(clock(at, at + 5 * 86_400_000), '22 Nov 2026 10:41');
  assert.equal(Date.parse(rfc3339(at)), at);
});

test('payloads: compact, in order, and read back the same', () => {
  const nodes = sorted([{ node: key(3), host: 'b', knock: key(5) }, { node: key(2), host: 'a', knock: key(5) }], byKey('node'));
  const all: Action[] = [
    { 'node.authorize': { nodes } },
    { 'node.label': { node: key(1), labels: [{ key: 'example.com/rack', value: 'r7' }] } },
    { 'cluster.create': { cluster: 'clus100', driver: 'rehearsal', version: '1.36.2', bundle: key(4) } },
    { 'cluster.create': { cluster: 'clus100', driver: 'kubeadm', version: '1.36.2', bundle: key(4), settings: { pods: '10.8.0.0/20', endpoints: ['k8s.example.com'], port: 8443 } } },
    { 'cluster.attach': { cluster: 'clus100', placement: { explicit: { nodes: [{ node: key(1), role: 'control-plane' }] } } } },
    { 'cluster.attach': { cluster: 'clus100', placement: { auto: { count: 3, control_plane: 0 } } } },
    { 'cluster.detach': { cluster: 'clus100', nodes: [key(1)] } },
  ];
  for (const action of all) {
    const made = intent(action, [{ object: 'cluster/clus100', generation: 3 }]);
    const bytes = toPayload(made);
    assert.equal(text(bytes), JSON.stringify(made), actionName(action));
    assert.deepEqual(toPayload(parseIntent(bytes)), bytes);
    assert.ok(PORTAL_SET.includes(actionName(action)));
  }
});

test('payloads that nobody would accept are not made', () => {
  const bad: Intent[] = [
    intent({ 'cluster.detach': { cluster: 'clus100', nodes: [key(2), key(1)] } }),
    intent({ 'cluster.detach': { cluster: 'clus100', nodes: [key(1), key(1)] } }),
    intent({ 'cluster.detach': { cluster: 'clus100', nodes: [] } }),
    intent({ 'cluster.attach': { cluster: 'Clus', placement: { auto: { count: 1, control_plane: 0 } } } }),
    intent({ 'cluster.attach': { cluster: 'c', placement: { auto: { count: 1, control_plane: 2 } } } }),
    intent({ 'cluster.attach': { cluster: 'c', placement: { auto: { count: 401, control_plane: 0 } } } }),
    intent({ 'cluster.delete': { cluster: 'c' } }),
    intent({ 'node.revoke': { node: key(1), then: 'wipe' } }, [{ object: `node/${key(1)}`, generation: 1 }]),
    { ...intent({ 'cluster.detach': { cluster: 'c', nodes: [key(1)] } }), expires_ms: 1 },
    { ...intent({ 'cluster.detach': { cluster: 'c', nodes: [key(1)] } }), note: 'a\u202eb' },
    { ...intent({ 'cluster.detach': { cluster: 'c', nodes: [key(1)] } }), by: 'Mira' },
    { ...intent({ 'cluster.detach': { cluster: 'c', nodes: [key(1)] } }), extra: 1 } as never,
  ];
  for (const one of bad) assert.throws(() => toPayload(one), JSON.stringify(one));
});

test('labels of Kubernetes are refused, but for those that it leaves to people', () => {
  const labelled = (k: string): Intent => intent({ 'cluster.label': { cluster: 'c', node: key(1), host: 'a', labels: [{ key: k, value: '' }], taints: [] } });
  const taken = ['topology.kubernetes.io/zone', 'node-restriction.kubernetes.io/tenant', 'a.node-restriction.kubernetes.io/b'];
  const refused = ['kubernetes.io/os', 'node-role.kubernetes.io/worker', 'topology.kubernetes.io/rack', 'anode-restriction.kubernetes.io/b'];
  for (const k of taken) assert.ok(toPayload(labelled(k)), k);
  for (const k of refused) assert.throws(() => toPayload(labelled(k)), /reserved for Kubernetes/, k);
});

test('sentences are made from the action, and buttons name verb and count', () => {
  const attach: Action = { 'cluster.attach': { cluster: 'clus100', placement: { explicit: { nodes: [{ node: key(1), role: 'control-plane' }] } } } };
  assert.equal(sentence(attach, names), 'attach lyon-r1-01 as control plane to clus100');
  assert.equal(verb(attach), 'attach 1 node');
  assert.equal(verb({ 'cluster.detach': { cluster: 'c', nodes: [key(1), key(2)] } }), 'detach 2 nodes');
  assert.equal(list(['a', 'b', 'c', 'd', 'e']), 'a, b, c and 2 more');
});

test('settings of a cluster: what differs is written, what cannot be is named', () => {
  assert.equal(chosen({ pods: '10.244.0.0/16', services: '10.96.0.0/16', endpoints: [], port: 6443 }), undefined);
  const all: Settings = { pods: '10.8.0.0/20', services: '172.16.0.0/12', endpoints: ['k8s.example.com', '203.0.113.9'], port: 8443, cni: 'none' };
  assert.deepEqual(chosen(all), all);
  assert.equal(sentence({ 'cluster.create': { cluster: 'c', driver: 'kubeadm', version: '1.36.2', bundle: key(4), settings: chosen(all) ?? {} } }, names), 'create cluster c (kubeadm 1.36.2), pods 10.8.0.0/20, services 172.16.0.0/12, API at k8s.example.com:8443 and 203.0.113.9, a pod network by add-on');
  assert.equal(settingsFlags(all), ' --pods 10.8.0.0/20 --services 172.16.0.0/12 --endpoint k8s.example.com:8443 --endpoint 203.0.113.9 --cni none');
  const create: Action = { 'cluster.create': { cluster: 'c', driver: 'kubeadm', version: '1.36.2', bundle: key(4), settings: { endpoints: ['a'] } } };
  assert.equal(sentence(create, names), 'create cluster c (kubeadm 1.36.2), API at a');
  assert.deepEqual(readEndpoints(' k8s.example.com:8443, 203.0.113.9 '), { endpoints: ['k8s.example.com', '203.0.113.9'], port: 8443 });
  assert.deepEqual(readEndpoints(''), { endpoints: [], port: 6443 });
  for (const bad of ['a:0', 'a:70000', 'a:', 'a, b:1']) assert.equal(typeof readEndpoints(bad), 'string', bad);
  const faults: [Settings, string][] = [
    [{ pods: '10.8.1.0/16' }, 'pods 10.8.1.0/16 has host bits set: write 10.8.0.0/16'],
    [{ pods: 'x' }, 'pods x is not an IPv4 network: write address and prefix length, as in 10.244.0.0/16'],
    [{ pods: '10.8.0.0/21' }, 'pods 10.8.0.0/21 has a prefix of 21 bits: choose a network of /8 to /20'],
    [{ services: '224.0.0.0/12' }, 'services 224.0.0.0/12 overlaps 224.0.0.0/4, multicast addresses: choose a private one, such as one in 10.0.0.0/8'],
    [{ pods: '10.0.0.0/8' }, "services 10.96.0.0/16 overlaps the pods' 10.0.0.0/8: change one of them"],
    [{ endpoints: ['A'] }, 'A is not a valid endpoint: expected a host name in lower case or an IPv4 address, without port'],
    [{ pods: '10.245.0.0/16', endpoints: ['100.127.0.9'] }, 'endpoints has 100.127.0.9, which belongs to the network between hosts 100.127.0.0/16: name one that your computers reach'],
  ];
  for (const [s, said] of faults) assert.equal(settingsFault(s), said);
  assert.equal(settingsFault(all), null);
});

test('text that hides or reorders is shown escaped', () => {
  assert.ok(isPlain('für 東京 🦀'));
  assert.ok(!isPlain('a\u202eb'));
  assert.equal(visible('a\u202eb\u0007'), 'a\\u{202e}b\\u{7}');
});

test('bytes have one text form', () => {
  assert.throws(() => unbase64('AA='));
  assert.throws(() => unbase64('AB=='));
  assert.throws(() => unbase64('A-__'));
  assert.throws(() => unbase64url(`${'A'.repeat(42)}B`, 32));
  assert.equal(unbase64url(base64url(new Uint8Array(32).fill(1)), 32)[31], 1);
});

test('names and labels', () => {
  for (const good of ['a', 'clus100', 'a-b', 'a'.repeat(63)]) assert.ok(isName(good), good);
  for (const bad of ['', '-a', 'a-', 'A', 'a_b', 'a.b', 'a'.repeat(64), '$(x)']) assert.ok(!isName(bad), bad);
  assert.equal(labelFault('example.com/rack', 'r7'), null);
  assert.equal(labelFault('rack', ''), null);
  for (const [k, v] of [['', 'x'], ['a b', 'x'], ['rack', 'a b'], ['Example.com/rack', 'x'], ['rack', '-x']] as const) assert.ok(labelFault(k, v), `${k}=${v}`);
  assert.match(newUlid(Date.now()), /^[0-7][0-9A-HJKMNP-TV-Z]{25}$/);
});

const node = (part: Partial<NodeView>): NodeView => ({ name: 'lyon-r1-01', id: key(1), fingerprint: 'abcd', state: 'pool', labels: [], roles: [], cluster: null, role: null, report_age_ms: 100, load_milli: 0, memory_used_bytes: 0, facts: { zone: 'rack-1', disk_bytes: 100, disk_free_bytes: 10, addresses: ['10.0.0.1'], os: 'Debian 13', cores: 4, memory_bytes: 100 }, ...part }) as NodeView;

test('the filter line', () => {
  const has = (line: string, n: NodeView): boolean | null => nodeFilter(line)?.(n) ?? null;
  assert.equal(has('', node({})), true);
  assert.equal(has('state:pool zone:rack-1 disk>80', node({})), true);
  assert.equal(has('disk<80', node({})), false);
  assert.equal(has('os:debian lyon', node({})), true);
  assert.equal(has('silent>1m', node({ report_age_ms: 61_000 })), true);
  assert.equal(has('silent>1m', node({})), false);
  assert.equal(has('10.0.0', node({})), true);
  assert.equal(nodeFilter('colour:red'), null);
});

test('the lines of the event stream, however they are cut', () => {
  const whole = utf8(': open\n\nid: 1\nevent: node\ndata: {"text":"für"}\n\r\n: beat\n\ndata:a\ndata:b\n\n');
  for (let size = 1; size < whole.length; size++) {
    const got: string[] = [];
    const read = new EventLines((data) => got.push(data));
    for (let at = 0; at < whole.length; at += size) read.push(whole.subarray(at, at + size));
    assert.deepEqual(got, ['{"text":"für"}', 'a\nb'], `pieces of ${size}`);
  }
});

test('signed bytes are set out without a change but white space', () => {
  const json = '{"a":{"b":[1,2,{}],"c":"x,{}:\\"y"},"d":[]}';
  assert.deepEqual(JSON.parse(lines(json)), JSON.parse(json));
  assert.equal(lines(json).split('\n').map((l) => l.trim()).join('').replace(/": /g, '":'), json);
});

test('the timeline: ran, waited, runs', () => {
  const cluster = {
    name: 'c',
    state: 'initializing',
    stages: [
      { word: 'prepare', began: 1_000, ended: 2_000, done: 2, of: 2 },
      { word: 'initialize', began: 2_000, ended: 5_000, done: 1, of: 1 },
      { word: 'join', began: 5_000, ended: null, done: 0, of: 2 },
    ],
    members: [
      { node: key(1), host: 'a', role: 'control-plane', done: 'initialize', work: null, unwell: [], waiting_on: null },
      { node: key(2), host: 'b', role: 'control-plane', done: 'prepare', work: { stage: 'join', step: 2, steps: 4, title: 't', state: 'applying', since: 6_000, error: null }, unwell: [], waiting_on: null },
    ],
  } as unknown as ClusterView;
  const event = (at: number, host: string, text: string): Event => ({ seq: at, at, kind: 'node', subject: host, text: `${host} ${text}` });
  // The second event is worded as by release 0.2.0.
  const events = [event(1_800, 'a', 'is prepared for cluster c'), event(1_900, 'b', 'is through prepare of c'), event(5_000, 'a', 'initialized cluster c')];
  const [a, b] = tracks(cluster, events, 7_000, new Map());
  assert.deepEqual(a?.bars.map((x) => [x.kind, x.from, x.to]), [['ok', 1_000, 1_800], ['ok', 2_000, 5_000]]);
  assert.deepEqual(b?.bars.map((x) => [x.kind, x.from, x.to]), [['ok', 1_000, 1_900], ['hold', 1_900, 5_000], ['busy', 5_000, 7_000]]);
});

test('addresses of relays, as Rust takes them', () => {
  for (const good of ['https://relay.example', 'https://[::1]:8443/x', 'http://localhost', 'http://localhost:18554', 'http://127.0.0.1:1/a']) assert.ok(isUrl(good), good);
  for (const bad of ['https://', 'https:///x', 'https://:1', 'http://relay.example', 'http://localhost.example', 'https://a@b', 'https://a?b'])
    assert.ok(!isUrl(bad), bad);
});

test('packages: the one for the machine, where it lies, and why nobody knocks', () => {
  const one = (format: string, arch: string): PackageView => ({ format, arch, version: '0.1.0-1', path: `/packages/qb1x/qb-agent.${format}`, file: `x.${format}`, size: 1, sha256: 'aa' });
  const view: PackagesView = { v: 1, url: 'https://relay.example', packages: [one('deb', 'arm64'), one('deb', 'amd64'), one('rpm', 'x86_64')], line: 'sh' };
  assert.equal(pick(view, 'deb')?.arch, 'amd64');
  assert.equal(pick(view, 'rpm')?.arch, 'x86_64');
  assert.equal(pick({ ...view, packages: [] }, 'deb'), null);
  assert.equal(pick(undefined, 'rpm'), null);
  assert.equal(address(view, one('deb', 'amd64')), 'https://relay.example/packages/qb1x/qb-agent.deb');
  for (const url of [null, '', 'javascript:alert(1)//', 'data:x', '//other.example']) assert.equal(address({ ...view, url }, one('deb', 'amd64')), null);
  assert.equal(address(view, { ...one('deb', 'amd64'), path: '@other.example/x' }), null);
  assert.equal(installs('deb', 'x.deb'), 'sudo apt-get install ./x.deb');
  assert.equal(installs('rpm', 'x.rpm'), 'sudo dnf install ./x.rpm');
  for (const relay of [null, 'https://relay.example', 'http://localhost:8480']) assert.equal(causes(relay, 'lyon').length, 3);
  assert.match(causes('https://relay.example', 'lyon')[0]?.what ?? '', /relay\.example on port 443$/);
  assert.match(causes('https://relay.example:8443', 'lyon')[0]?.what ?? '', /reach relay\.example on port 8443$/);
  assert.match(causes(null, 'lyon')[0]?.what ?? '', /port 7444$/);
});

test('an order is that of the cluster with the whole name', () => {
  const all: [string, string, string | null][] = [
    ['cluster.attach', 'attach n1, to (1 as control plane) to web', 'web'],
    ['cluster.attach', "attach n1 to web-2, ignoring preflight's HOST-CORES", 'web-2'],
    ['cluster.detach', 'detach n1 from my-web', 'my-web'],
    ['cluster.upgrade', 'upgrade cluster web to 1.36.2: control plane nodes one by one, then 2 workers at a time', 'web'],
    ['cluster.restore', 'restore cluster web from backup 0a1b2c3d on n1; later changes are lost', 'web'],
    ['cluster.delete', 'delete cluster web and everything that runs on it', 'web'],
    ['cluster.addon.set', 'set add-on cluster of cluster web (3 lines)', 'web'],
    ['cluster.create', 'create cluster web (kubeadm 1.36.2), API at k8s.example.com', 'web'],
    ['node.authorize', 'authorize to web', null],
  ];
  for (const [action, sentence, name] of all) assert.equal(clusterOf({ action, sentence }), name, sentence);
  const list = [
    ['cluster.attach', 'attach n3 to web', 'rejected'],
    ['cluster.delete', 'delete cluster web', 'pending'],
    ['cluster.label', 'set label a=b on n1 in cluster web, replacing those that qb set before', 'done'],
    ['cluster.attach', 'attach n2 to my-web', 'done'],
    ['cluster.attach', 'attach n1 to web', 'done'],
  ].map(([action, sentence, state]) => ({ action, sentence, state }) as IntentView);
  assert.equal(moverOf('web', list), list[4]);
  assert.equal(moverOf('my-web', list), list[3]);
  assert.equal(moverOf('we', list), undefined);
});
