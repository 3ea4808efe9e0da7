// What a passkey signs in a fleet, behind a relay that was restored, loses answers, or gets other entries first.

import './window.ts';
import assert from 'node:assert/strict';
import { sign as ecdsa, generateKeyPairSync } from 'node:crypto';
import test from 'node:test';
import { createElement } from 'preact';
import { render } from 'preact-render-to-string';
import { ApiError } from '../src/api/client.ts';
import { TrustedFleet } from '../src/pages/trusted/fleet.tsx';
import { base64url, type Bytes, concat, sha256, utf8 } from '../src/signed/bytes.ts';
import { digestOf, FLEET_ENTRY } from '../src/signed/dsse.ts';
import { parseEnvelope } from '../src/signed/envelope.ts';
import type { Actions } from '../src/signed/intent.ts';
import { call } from '../src/signed/module.ts';
import { passkeyKey } from '../src/signed/passkey.ts';
import { Trust } from '../src/signed/trust.ts';
import { CATALOGUE } from '../src/state/cluster/catalogue.ts';
import { BLANK, readDraft } from '../src/state/fleet/draft.ts';
import { append, checkJoined, control, mayTakeEffect, signFounding } from '../src/state/fleet/entries.ts';
import { fleetData, type FleetSnapshot } from '../src/state/fleet/load.ts';
import { type PagePlan, planRollout } from '../src/state/fleet/plan.ts';
import { summarize } from '../src/state/fleet/summary.ts';
import { type BrowserKey, browserKey } from '../src/state/keys.ts';
import type { NewSite } from '../src/state/trusted/founding.ts';
import { create } from '../src/state/webauthn.ts';
import { NOW, Person, TestFleet, TestSite, ZERO } from './fleet/documents.ts';

const ORDER = { order: { selector: '', expires_ms: NOW + 3_600_000, steps: [{ 'rotate-key': { cluster: 'shop' } }] } };
const PUBLISHER = new Person('maker').key;

/** A fleet with the site lyon, its relay, and its owner's passkey. */
class World {
  readonly fleet = new TestFleet();
  prompts = 0;
  /** What the relay does with a new entry. */
  receive = (entry: string): Response => this.keep(entry);
  /** Runs before the relay answers any other request. */
  onRead = (_path: string): void => undefined;

  static async make(): Promise<World> {
    const [world, site] = [new World(), await new TestSite('lyon').found()];
    const { fleet } = world;
    const first = await signFounding({ name: 'shops', admin: 'mira', person: 'Mira', recovery: new Person('paper').key } as NewSite, await world.plugIn());
    fleet.entries.push(first);
    fleet.id = fleet.people = base64url(await digestOf(FLEET_ENTRY, parseEnvelope(utf8(first)).payload));
    globalThis.fetch = async (path, init) => {
      if (String(path).endsWith('/log')) return world.receive(JSON.parse(String(init?.body)).entry);
      world.onRead(String(path));
      return new Response(JSON.stringify(fleet.answer(String(path), String(init?.body))));
    };
    fleet.sites.set('lyon', site);
    await append(fleet.id, { sites: { set: [{ site: site.id, name: 'lyon', labels: [] }], remove: [] } });
    fleet.head = (await world.load()).log.digests[1] as string;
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

  /** The plan of an upgrade of Kubernetes, after lyon has reported these add-ons and publishers. */
  async plan(version: string, addons: object, publishers: string[], from: string): Promise<PagePlan> {
    const nodes = [{ id: this.fleet.site('lyon').node.key, name: 'h1', voter: true, probation: false }];
    this.fleet.report('lyon', { nodes, publishers, clusters: [{ name: 'shop', driver: 'kubeadm', version: from, state: 'ready', addons }] });
    const { log, sites } = await this.load();
    const bundle = { digest: ZERO, name: 'kubeadm', version, state: 'complete', publisher: PUBLISHER };
    const request = readDraft({ ...BLANK, cluster: 'shop', bundle: ZERO, isForAll: false, selector: 'size!=small' }, [bundle]);
    return typeof request === 'string' ? assert.fail(request) : planRollout(log, summarize(log, sites, NOW), request, bundle);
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

test('a plan names the add-ons that hold an upgrade back, and the command that updates them', async () => {
  const world = await World.make();
  const [name, release] = CATALOGUE.addons.flatMap(({ name, releases }) => releases.map((one) => [name, one] as const)).find(([, one]) => /^1\.\d+-1\.\d+$/.test(one.kubernetes)) ?? assert.fail();
  const last = Number(release.kubernetes.split('.').at(-1));
  const remedies = async (minor: number, version?: string) => (await world.plan(`1.${minor}.0`, { [name]: { version, digest: ZERO } }, [PUBLISHER], `1.${minor - 1}.0`)).remedies;
  const [held] = await remedies(last + 1, release.version);
  assert.ok(held?.why.includes('lyon') && held.why.includes(`${name} ${release.version}`));
  const flags = "--sites 'size!=small' --waves 1,10%,rest --soak 10m --health-timeout 30m --max-failures 0 --fleet shops";
  assert.equal(held?.command, `qb cluster upgrade shop --version 1.${last + 1}.0 --bundle=${ZERO} ${flags}`);
  assert.equal((await remedies(last, '0.0.1')).length, 1, 'a release that this catalogue lacks');
  assert.deepEqual([await remedies(last, release.version), await remedies(last + 1)], [[], []]);
});

test('a plan names the command that makes sites accept the publisher', async () => {
  const { remedies } = await (await World.make()).plan('1.99.0', {}, [], '1.98.0');
  assert.match(remedies.map(({ command }) => command).join(), new RegExp(`^qb bundle trust --all-sites --fleet shops -- publisher-[0-9a-f]{8} ${PUBLISHER}$`));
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
