// What a passkey signs in a fleet, behind a relay that was restored, loses answers, or gets other entries first.

import './window.ts';
import assert from 'node:assert/strict';
import { sign as ecdsa, generateKeyPairSync } from 'node:crypto';
import { readFileSync } from 'node:fs';
import test from 'node:test';
import { createElement } from 'preact';
import { render } from 'preact-render-to-string';
import { ApiError } from '../src/api/client.ts';
import { SignElsewhere } from '../src/pages/rollouts/parts.tsx';
import { TrustedFleet } from '../src/pages/trusted/fleet.tsx';
import { EntryFailure } from '../src/pages/trusted/fork.tsx';
import { base64url, type Bytes, concat, sha256, text, utf8 } from '../src/signed/bytes.ts';
import { digestOf, FLEET_ENTRY } from '../src/signed/dsse.ts';
import { parseEnvelope } from '../src/signed/envelope.ts';
import type { Actions } from '../src/signed/intent.ts';
import { call } from '../src/signed/module.ts';
import { passkeyKey } from '../src/signed/passkey.ts';
import type { Json } from '../src/signed/strict.ts';
import { Trust } from '../src/signed/trust.ts';
import { route } from '../src/state/app.ts';
import { remedyParts } from '../src/state/commands.ts';
import { BLANK, type Draft, type FleetBundle, readDraft, usualBundle, usualCluster } from '../src/state/fleet/draft.ts';
import { append, checkJoined, control, mayTakeEffect, signFounding } from '../src/state/fleet/entries.ts';
import { despite, WouldFork } from '../src/state/fleet/fork.ts';
import { fleetData, type FleetSnapshot } from '../src/state/fleet/load.ts';
import { type PagePlan, planRollout } from '../src/state/fleet/plan.ts';
import { summarize } from '../src/state/fleet/summary.ts';
import { type BrowserKey, browserKey } from '../src/state/keys.ts';
import type { NewSite } from '../src/state/trusted/founding.ts';
import { create } from '../src/state/webauthn.ts';
import { keyFrom, publicOf } from './cluster/signed.ts';
import { NOW, Person, TestFleet, TestSite, ZERO } from './fleet/documents.ts';
import { id } from './ids.ts';
import { liesIn } from './lying_door/lies.ts';

const ORDER = { order: { selector: '', expires_ms: NOW + 3_600_000, steps: [{ 'rotate-key': { cluster: 'shop' } }] } };
const PUBLISHER = publicOf(keyFrom(new Uint8Array(32)));
/** Kubernetes, and the releases of an add-on that goes one minor version at a time. 1.17.18 does not run on 1.33. */
const BUNDLES: FleetBundle[] = [['kubeadm', '1.33.0', ZERO], ['addon-cilium', '1.18.12', id(18)], ['addon-cilium', '1.19.6', id(19)]]
  .map(([name = '', version = '', digest = '']) => ({ name, version, digest, state: 'complete', publisher: PUBLISHER }));

/** A fleet with the site lyon, its relay, and its owner's passkey. */
class World {
  readonly fleet = new TestFleet();
  prompts = 0;
  /** What the relay does with a new entry. */
  receive = (entry: string): Response => this.keep(entry);
  /** Runs before the relay answers any other request. */
  onRead = (_path: string): void => undefined;
  /** What the relay makes of its true answer to such a request. */
  alter = (_path: string, answer: unknown): unknown => answer;

  static async make(): Promise<World> {
    const world = new World();
    const { fleet } = world;
    const first = await signFounding({ name: 'shops', admin: 'mira', person: 'Mira', recovery: new Person('paper').key } as NewSite, await world.plugIn());
    fleet.entries.push(first);
    fleet.id = fleet.people = base64url(await digestOf(FLEET_ENTRY, parseEnvelope(utf8(first)).payload));
    globalThis.fetch = async (path, init) => {
      if (String(path).endsWith('/log')) return world.receive(JSON.parse(String(init?.body)).entry);
      world.onRead(String(path));
      return new Response(JSON.stringify(world.alter(String(path), fleet.answer(String(path), String(init?.body)))));
    };
    await world.list('lyon');
    world.prompts = 0;
    return world;
  }

  private async plugIn(): Promise<BrowserKey> {
    const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    const [rawId, origin] = [Uint8Array.of(1), 'https://relay.example'];
    const credentials = {
      create: async () => ({ rawId, response: { getPublicKeyAlgorithm: () => -7, getPublicKey: () => publicKey.export({ type: 'spki', format: 'der' }) } }),
      get: async ({ publicKey: { challenge } }: { publicKey: { challenge: Bytes } }) => {
        this.prompts++;
        const clientDataJSON = utf8(JSON.stringify({ type: 'webauthn.get', challenge: base64url(challenge), origin }));
        const authenticatorData = concat(await sha256(utf8('relay.example')), Uint8Array.of(5, 0, 0, 0, 0));
        return { rawId, response: { clientDataJSON, authenticatorData, signature: ecdsa('sha256', concat(authenticatorData, await sha256(clientDataJSON)), privateKey) } };
      },
    };
    Object.assign(globalThis, { location: new URL(origin) });
    Object.defineProperty(globalThis, 'navigator', { value: { credentials }, configurable: true });
    const { handle, credential } = await create('mira');
    const key = await passkeyKey(credential, origin);
    browserKey.value = { id: 'passkey', class: 'passkey', handle, candidates: [credential], public: key, made: NOW, fingerprint: '', words: [], kept: true };
    return browserKey.value;
  }

  keep(entry: string): Response {
    this.fleet.entries.push(entry);
    return new Response('{}');
  }

  async load(): Promise<FleetSnapshot> {
    const d = fleetData(this.fleet.id);
    await d.refresh();
    return d.snapshot.value ?? assert.fail(d.problem.value?.detail);
  }

  /** The signed entry that would follow now. The relay does not keep it. */
  async withheld(body: object): Promise<string> {
    let signed = '';
    this.receive = (entry) => {
      signed = entry;
      return refusal(403);
    };
    await assert.rejects(append(this.fleet.id, body));
    [this.receive, this.prompts] = [(entry) => this.keep(entry), 0];
    return signed;
  }

  /** Lets a site report the cluster `shop` with add-ons of these versions, and that it accepts these publishers. */
  runs(name: string, version: string, addons: Record<string, string> = {}, publishers = [PUBLISHER]): void {
    const nodes = [{ id: this.fleet.site(name).node.key, name: 'h1', voter: true, probation: false }];
    const settings = { pods: '10.244.0.0/16', services: '10.96.0.0/16', endpoints: [], port: 6443, cni: 'none' };
    const reported = Object.entries(addons).map(([addon, own]) => [addon, { version: own, digest: 'none', bundle: ZERO }]);
    this.fleet.report(name, { nodes, publishers, agents: { '0.4.0': 1 }, clusters: [{ name: 'shop', driver: 'kubeadm', version, state: 'ready', settings, addons: Object.fromEntries(reported) }] });
  }

  async list(name: string): Promise<void> {
    const site = await new TestSite(name).found();
    this.fleet.sites.set(name, site);
    const seq = await append(this.fleet.id, { sites: { set: [{ site: site.id, name, labels: [] }], remove: [] } });
    this.fleet.head = (await this.load()).log.digests[seq] as string;
  }

  /** The plan of what is typed; by default of an upgrade to 1.33.0. */
  async plan(typed: Partial<Draft> = {}, bundles = BUNDLES): Promise<PagePlan> {
    const { log, sites } = await this.load();
    const request = readDraft({ ...BLANK, cluster: 'shop', bundle: ZERO, isForAll: false, selector: 'size!=small', ...typed }, bundles);
    return typeof request === 'string' ? assert.fail(request) : planRollout(log, summarize(log, sites, NOW), request, bundles);
  }
}

const refusal = (status: number): Response => new Response(JSON.stringify({ type: 'refused', status, title: 'Refused', detail: 'The relay says no.', remedy: null }), { status });
const noConnection = (): never => assert.fail('no connection');
const errorOf = (work: Promise<unknown>): Promise<ApiError> => work.then(() => assert.fail('it succeeded'), (e) => (e instanceof ApiError ? e : Promise.reject(e)));

test('nothing is signed while a member has entries that the relay lacks', async () => {
  const world = await World.make();
  const lost = await world.withheld(ORDER);
  world.fleet.report('lyon', {}, { seq: 2 });
  const { problem } = await errorOf(append(world.fleet.id, ORDER));
  assert.match(problem.detail, /lyon received/);
  assert.deepEqual([problem.remedy, world.prompts], ['qb fleet repair --fleet shops', 0]);
  let loads = 0;
  world.onRead = (path) => void (path.includes('/reports') && ++loads === 2 && world.keep(lost));
  assert.equal(await append(world.fleet.id, ORDER), 3, 'the second reading has the entry');
  world.fleet.report('lyon', {}, { id: ZERO, seq: 9 });
  assert.equal(await append(world.fleet.id, ORDER), 4, 'a site of another fleet does not count');
});

test('a signer can give up lost entries, for one signature and for what the page has shown', async () => {
  const world = await World.make();
  const sign = () => append(world.fleet.id, ORDER);
  world.fleet.report('lyon', {}, { seq: 7 });
  const seen = await errorOf(sign());
  assert.ok(seen instanceof WouldFork);
  assert.equal(await despite(seen, sign), 2);
  await assert.rejects(sign(), WouldFork);
  world.fleet.report('lyon', {}, { seq: 8 });
  await assert.rejects(despite(seen, sign), WouldFork);
  assert.equal(world.prompts, 1);
});

test('an entry that the log has is appended, whatever the relay answered', async () => {
  for (const answer of [noConnection, () => refusal(409), () => refusal(403)]) {
    const world = await World.make();
    world.receive = (entry) => world.keep(entry) && answer();
    assert.deepEqual([await append(world.fleet.id, ORDER), world.prompts], [2, 1]);
  }
});

test('an entry that the log lacks is not reported as appended, and may take effect unless it was refused or overtaken', async () => {
  const world = await World.make();
  const other = await world.withheld({ order: { ...ORDER.order, selector: 'a=b' } });
  const keepAndVanish = (entry: string): Response => {
    world.onRead = noConnection;
    return world.keep(entry);
  };
  for (const [receive, isOpen, detail] of [
    [() => new Response('{}'), true, /does not have/],
    [() => refusal(409), true, /does not have/],
    [noConnection, true, /does not have/],
    [() => refusal(403), false, /says no/],
    [() => world.keep(other), false, /Somebody else/],
    [keepAndVanish, true, /cannot be read/],
  ] as const) {
    world.receive = receive;
    const error = await errorOf(append(world.fleet.id, ORDER));
    assert.match(error.message, detail);
    assert.equal(mayTakeEffect(error), isOpen, error.message);
  }
});

test('a pause that the page has not shown is not undone', async () => {
  const world = await World.make();
  const { id } = world.fleet;
  const [order, other] = [await append(id, ORDER), await append(id, ORDER)];
  const pause = await control(id, { pause: { order } }, other);
  world.prompts = 0;
  await assert.rejects(control(id, { resume: { order } }, other), /mira has paused the order in the meantime, with entry 4/);
  assert.equal(world.prompts, 0);
  await control(id, { pause: { order: other } }, pause);
  assert.equal(await control(id, { resume: { order } }, pause), 6);
});

/** For each site's name, the versions that its steps install. */
function installed(world: World, { body, parts }: PagePlan): Record<string, string[]> {
  const { pieces, leaves } = JSON.parse(parts) as { pieces: string[]; leaves: [string, number[]][] };
  const common = (body as typeof ORDER).order.steps.map((step) => JSON.stringify(step));
  const ofSite = (site: string) => [...(leaves.find(([own]) => own === site)?.[1].slice(1).map((at) => pieces[at]) ?? []), ...common];
  return Object.fromEntries([...world.fleet.sites].map(([name, site]) => [name, ofSite(site.id).map((step) => /version\W+([\d.]+)/.exec(step ?? '')?.[1] ?? '')]));
}

test('an upgrade first updates the add-ons that hold it back, at the sites that have them', async () => {
  const world = await World.make();
  await world.list('metz');
  world.runs('lyon', '1.32.0', { cilium: '1.17.18', traefik: '3.6.12' });
  world.runs('metz', '1.32.0', { cilium: '1.19.6' });
  const plan = await world.plan();
  assert.deepEqual(installed(world, plan), { lyon: ['1.18.12', '1.19.6', '1.33.0'], metz: ['1.33.0'] });
  assert.deepEqual([plan.waves, plan.warnings, plan.remedies], [[['lyon'], ['metz']], [], []]);
  assert.deepEqual(plan.first, ['cilium to 1.18.12, at lyon', 'cilium to 1.19.6, at lyon']);
  assert.equal(await append(world.fleet.id, plan.body, plan.parts), 3);
});

test('an upgrade is not planned without the bundles of its add-ons, or with those of an unknown publisher', async () => {
  const world = await World.make();
  world.runs('lyon', '1.32.0', { cilium: '1.17.18' });
  for (const changed of [{ state: 'incomplete' }, { publisher: id(7) }]) {
    const { problem } = await errorOf(world.plan({}, BUNDLES.map((one) => (one.version === '1.19.6' ? { ...one, ...changed } : one))));
    assert.match(problem.detail, /no bundle of addon-cilium 1.19.6/);
    assert.match(problem.remedy ?? '', /^qb cluster upgrade shop --version 1.33.0 /);
  }
});

test('agents and systems get the steps of qb', async () => {
  const world = await World.make();
  world.runs('lyon', '1.32.0');
  const steps = async (typed: Partial<Draft>, bundles = BUNDLES) => ((await world.plan(typed, bundles)).body as typeof ORDER).order.steps as object[];
  const agent = { name: 'agent', version: '0.4.1', digest: ZERO, state: 'complete', publisher: PUBLISHER };
  assert.deepEqual(await steps({ kind: 'agents' }, [agent]), [{ 'upgrade-agents': { bundle: ZERO, version: '0.4.1', batch: 1 } }]);
  await assert.rejects(steps({ kind: 'agents' }), /bundle of kubeadm, not of agent/);
  for (const [ignoresWindows, window, days] of [[false, 'site-if-set', 30], [true, '', 1]] as const) {
    const [{ maintain }] = (await steps({ kind: 'system', isSecurityOnly: true, ignoresWindows })) as [{ maintain: Record<'name' | 'window' | 'days', unknown> }];
    assert.deepEqual([maintain.name, maintain.window, maintain.days], ['fleet-security-update', window, days]);
  }
});

test('the form opens with the usual cluster, and a version that all its sites can take', () => {
  const at = (name: string, version: string, driver = 'kubeadm') => ({ name, version, driver });
  assert.equal(usualCluster([at('a', '1.0.0', 'rehearsal'), at('a', '1.0.0', 'rehearsal'), at('b', '1.32.0'), at('c', '1.32.0'), at('c', '1.32.0')]), 'c');
  const offered = ['1.34.0', '1.33.2', '1.32.0'].map((version) => ({ name: 'kubeadm', version, digest: version, state: 'complete' }));
  const chosen = (...versions: string[]) => usualBundle(versions.map((version) => at('c', version)), offered);
  assert.deepEqual([chosen('1.32.0', '1.33.2'), chosen('1.33.2'), chosen('1.34.0'), chosen('1.30.0')], ['1.33.2', '1.34.0', '', '']);
});

test('an option is read and checked as by qb', async () => {
  const world = await World.make();
  world.runs('lyon', '1.32.0');
  assert.match((await world.plan({ kind: 'option', option: 'cis', value: 'yes' })).sentence, /audit-log=on.*cis=on/);
  assert.match((await errorOf(world.plan({ kind: 'option', option: 'kubelet.maxPods', value: '9' }))).message, /20 to 250/);
  assert.match((await errorOf(world.plan({ kind: 'option', option: 'api-server.oidc-client-id', value: 'a' }))).message, /oidc-issuer-url/);
});

test('a relay that alters one field of an answer gets the same entry signed, or none, or a plan that names the sites that it left out', async (t) => {
  const world = await World.make();
  await world.list('metz');
  const order = await append(world.fleet.id, ORDER);
  world.fleet.head = (await world.load()).log.digests[order] as string;
  for (const name of ['lyon', 'metz']) world.runs(name, '1.32.0', name === 'lyon' ? { cilium: '1.17.18' } : {});
  const rollOut = (typed: Partial<Draft>) => async () => {
    const { body, parts, warnings } = await world.plan(typed);
    if (!warnings.some((warning) => warning.startsWith('Left out'))) await append(world.fleet.id, body, parts);
  };
  const flows = [
    rollOut({}), rollOut({ kind: 'option', option: 'audit-log', value: 'on' }), rollOut({ kind: 'system' }),
    () => control(world.fleet.id, { pause: { order } }, order), () => control(world.fleet.id, { withdraw: { order } }, order),
  ];
  /** What a browser that has never seen the fleet signs, without its times. */
  const signedBy = async (flow: () => Promise<unknown>): Promise<string | null> => {
    let signed: string | null = null;
    world.receive = (entry) => {
      signed = text(parseEnvelope(utf8(entry)).payload).replace(/"(issued|expires)_ms":\d+/g, '');
      return refusal(403);
    };
    localStorage.clear();
    fleetData(ZERO);
    await flow().catch(() => undefined);
    return signed;
  };
  const [answers, expected] = [new Map<string, unknown>(), [] as string[]];
  world.alter = (path, answer) => answers.set(path, answers.get(path) ?? answer) && answer;
  for (const flow of flows) expected.push((await signedBy(flow)) ?? assert.fail('an honest relay gets no signature'));
  let tried = 0;
  for (const [path, honest] of [...answers]) {
    for (const lie of liesIn(honest as Json)) {
      world.alter = (asked, answer) => (asked === path ? lie.answer() : answer);
      for (const [at, flow] of flows.entries()) assert.ok([expected[at], null].includes(await signedBy(flow)), `flow ${at}: ${path} ${lie.name}`);
      tried++;
    }
  }
  t.diagnostic(`${tried} lies`);
  assert.ok(tried > 40);
});

test("the commands on a fleet's pages are those that the tests of qb parse", async () => {
  route.value = { ...route.value, site: null };
  const [world, shown] = [await World.make(), [] as string[]];
  const collect = (remedy: string | null) => shown.push(...remedyParts(remedy ?? '').flatMap((part) => (part.isCommand ? part.text : [])));
  const draw = (html: string) => shown.push(...[...html.matchAll(/<code>(qb .*?)<\/code>/g)].map(([, command = '']) => command));
  world.runs('lyon', '1.32.0', { cilium: '1.17.18' });
  collect((await errorOf(world.plan({ canaries: 'lyon', ignoresWindows: true }, BUNDLES.slice(0, 1)))).problem.remedy);
  world.runs('lyon', '1.32.0', {}, []);
  for (const { command } of (await world.plan()).remedies) collect(command);
  const clusters = [{ name: 'shop', driver: 'kubeadm', version: '1.20.0', state: 'degraded', end_of_support: '2022-02-28' }];
  const order = await append(world.fleet.id, ORDER);
  world.fleet.head = (await world.load()).log.digests[order] as string;
  for (const [changed, position] of [
    [{ clusters, nodes_down: 1, has_waiting: true, alerts: [{ rule: 'disk-slow', subject: 'h1', text: 'is slow' }] }, { orders: [{ seq: order, state: 'failed' }] }],
    [{ at: NOW + 3_600_000 }, { head: ZERO }],
    [{ at: NOW + 3_600_000 }, { seq: 9 }],
  ]) {
    world.fleet.report('lyon', changed, position);
    const { log, sites } = await world.load();
    for (const { command } of summarize(log, sites, NOW).flatMap(({ problems }) => problems)) collect(command);
  }
  const [error, { log }] = [await errorOf(append(world.fleet.id, ORDER)), await world.load()];
  draw(render(createElement(EntryFailure, { shown: null, work: { isBusy: false, problem: error.problem, failed: { error, task: async () => null }, start: () => undefined } })));
  draw(render(createElement(TrustedFleet, { log, admin: 'mira' })));
  draw(render(createElement(SignElsewhere, { log })));
  assert.deepEqual([...new Set(shown)].sort(), readFileSync('test/fleet/commands.txt', 'utf8').trimEnd().split('\n'));
});

test('the tab Manage of a passkey says how to repair the log', async () => {
  const { log } = await (await World.make()).load();
  assert.match(render(createElement(TrustedFleet, { log, admin: 'mira' })), /<code>qb fleet repair --fleet shops</);
});

test('a member is listed only if the log has the entry at which it joined', async () => {
  const world = await World.make();
  const [{ log }, site] = [await world.load(), world.fleet.site('lyon')];
  const [join, first] = [call<Actions>('fleet.join', [log.handle, []])['fleet.join'], await Trust.replay(site.charter)];
  const joinedAt = async (head: typeof join.head) => {
    const trust = [{ index: 2, log_time: NOW, envelope: await site.intent({ 'fleet.join': { ...join, head } }, first.heads[0] as string) }];
    return [await Trust.replay(site.charter, trust), { charter: site.charter, trust }] as const;
  };
  const [current, history] = await joinedAt(join.head);
  await checkJoined(log, current, history);
  for (const seq of [1, 2]) {
    const [trust, own] = await joinedAt({ seq, digest: ZERO });
    assert.match((await errorOf(checkJoined(log, trust, own))).problem.remedy ?? '', /qb fleet join lyon --again/);
    await assert.rejects(checkJoined(log, trust, history), /does not show its last change/);
  }
});
