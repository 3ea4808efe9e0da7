// What the pages refuse of a fleet's log, its people at a site, and derived intents.

import assert from 'node:assert/strict';
import test from 'node:test';
import { base64, base64url, groups, sha256, unbase64url, utf8 } from '../src/signed/bytes.ts';
import type { Body, Step } from '../src/signed/fleet/entry.ts';
import { FleetLog } from '../src/signed/fleet/log.ts';
import { parseSelector } from '../src/signed/fleet/selector.ts';
import type { Action, Role } from '../src/signed/intent.ts';
import { type Cited, Trust } from '../src/signed/trust.ts';
import { isGoodKey } from '../src/signed/verify.ts';
import { trustAfter } from './chain.ts';
import { NOW, Person, TestFleet, TestSite, ZERO } from './fleet/documents.ts';
import { INTENT } from '../src/signed/dsse.ts';
import { newUlid, toPayload } from './writers.ts';

const SOUTH = [{ key: 'region', value: 'south' }];
const [ann, bob] = [new Person('ann'), new Person('bob')];
const add = (who: Person, role: Role, sites = ''): Body => ({ people: { add: { ...who.founder, roles: [{ role, sites }] } } });
const join = (fleet: TestFleet, role: Role = 'owner'): Action => ({
  'fleet.join': { fleet: fleet.id, name: 'acme', head: { seq: fleet.entries.length - 1, digest: fleet.head }, people: fleet.people, labels: SOUTH, limits: { role, refused: [] } },
});
/** A site's trust log. An entry that is refused is not kept. */
class TrustLog {
  private readonly lines: Cited[] = [];
  now: Trust;

  constructor(private readonly charter: string) {
    this.now = trustAfter(charter);
  }

  async step(envelope: string): Promise<void> {
    const line = { index: this.lines.length + 1, log_time: NOW, envelope };
    this.now = await Trust.replay(this.charter, [...this.lines, line]);
    this.lines.push(line);
  }
}

const roles = ({ now }: TrustLog): string[] => [...now.admins].map(([name, { role }]) => `${name} ${role}`).reverse();

async function order(site: TestSite, trust: TrustLog, action: Action, who?: Person, by?: string): Promise<void> {
  await trust.step(await site.intent(action, trust.now.heads.at(-1) as string, who, by));
}

async function joined(fleet: TestFleet, role?: Role): Promise<[TestSite, TrustLog]> {
  const site = await new TestSite('lyon').found();
  const trust = new TrustLog(site.charter);
  await order(site, trust, join(fleet, role));
  return [site, trust];
}

test('an entry needs its place, the role and the quorum, and an approval counts once', async () => {
  const fleet = await TestFleet.of();
  await fleet.append(add(ann, 'owner'));
  await fleet.append(add(bob, 'owner', 'region=south'));
  await fleet.append({ people: { policy: { owners_needed: 2 } } }, [fleet.owner, ann]);
  const replay = async (next: string): Promise<void> => {
    const log = new FleetLog(fleet.id);
    await log.append(...fleet.entries, next);
  };
  const tries = async (...next: Parameters<TestFleet['next']>): Promise<void> => replay((await fleet.next(...next)).envelope);
  const body: Body = { order: { selector: '', expires_ms: NOW + 60_000, steps: [{ do: { 'cluster.delete': { cluster: 'shop' } } }] } };
  await assert.rejects(tries(body, [ann, ann]), /1 of 2/);
  await assert.rejects(tries({ resume: { order: 1, max_failures: 9 } }, [ann, bob]), /1 of 2/);
  await tries({ resume: { order: 1 } }, [ann]);
  await assert.rejects(tries(add(new Person('eve'), 'owner'), [ann, bob]), /1 of 2/);
  await assert.rejects(tries(body, [ann, bob], { parent: ZERO }), /does not follow/);
  await assert.rejects(tries({ recover: { owners: [bob.founder], recovery: null } }, [bob]), /no current recovery key/);
  const waiting = JSON.parse((await fleet.next(body, [ann])).envelope);
  await fleet.append({ channel_test: { name: 'team' } });
  const approve = async (who: Person): Promise<string> => {
    const outer = JSON.parse(await fleet.append({ approved: { payload: waiting.payload } }, [who]));
    fleet.entries.pop();
    return JSON.stringify({ ...outer, signatures: [...outer.signatures, ...waiting.signatures] });
  };
  const first = await approve(bob);
  await replay(first);
  fleet.entries.push(first);
  await assert.rejects(replay(await approve(bob)), /already in the fleet's log/);
});

test("a fleet's people count from the head named at joining, by the site's labels and limits", async () => {
  const fleet = await TestFleet.of();
  await fleet.append(add(ann, 'viewer', 'region=north'));
  const [site, trust] = await joined(fleet, 'operator');
  await trust.step(fleet.entries[0] as string);
  assert.deepEqual(roles(trust), ['owner owner']);
  await trust.step(fleet.entries[1] as string);
  assert.deepEqual(roles(trust), ['owner owner', 'fleet-mira operator']);
  await order(site, trust, { 'fleet.label': { set: [{ key: 'region', value: 'north' }], remove: [] } });
  await order(site, trust, { 'fleet.limit': { limits: { role: 'owner', refused: ['cluster.delete'] } } });
  assert.deepEqual(roles(trust), ['owner owner', 'fleet-mira owner', 'fleet-ann viewer']);
  await assert.rejects(order(site, trust, { 'fleet.limit': { limits: { role: 'owner', refused: [] } } }, fleet.owner, 'fleet-mira'), /does not allow its fleet/);
  await trust.step(await fleet.append({ people: { remove: { admin: 'ann', reason: 'compromised' } } }));
  assert.deepEqual([roles(trust).length, [...trust.now.gone]], [2, [ann.key]]);
  await assert.rejects(trust.step(fleet.entries[1] as string), /does not follow entry/);
  await order(site, trust, { 'fleet.leave': { fleet: fleet.id } });
  assert.deepEqual(roles(trust), ['owner owner']);
});

test('the key that starts a site signs only the join in its charter, and is gone afterwards', async () => {
  const [fleet, site] = [await TestFleet.of(), new TestSite('lyon')];
  const digest = base64url(await sha256(utf8(JSON.stringify(join(fleet)))));
  await site.found({ ...site.owner.founder, admin: 'bootstrap', name: `qb-bootstrap-1 ${digest} ${ZERO}` });
  const trust = new TrustLog(site.charter);
  await assert.rejects(order(site, trust, join(await TestFleet.of()), site.owner, 'bootstrap'), /starts a site/);
  await order(site, trust, join(fleet), site.owner, 'bootstrap');
  await trust.step(fleet.entries[0] as string);
  assert.deepEqual(roles(trust), ['fleet-mira owner']);
});

test('a derived intent must follow from a signed order that is meant for the site', async () => {
  const fleet = await TestFleet.of();
  const [site, trust] = await joined(fleet);
  await trust.step(fleet.entries[0] as string);
  const derive = async (step: Step, action: Action, more = {}, signer = fleet.owner): Promise<unknown> => {
    const expires_ms = NOW + 90 * 86_400_000;
    const entry = JSON.parse(await fleet.append({ order: { selector: '', expires_ms, steps: [step], ...more } }, [signer]));
    const [id, note] = [newUlid(NOW, groups(unbase64url(fleet.head, 32), 5, 16)), `fleet order ${fleet.entries.length - 1}, step 1`];
    const payload = base64(toPayload({ v: 1, site: site.id, id, by: 'fleet-mira', issued_ms: NOW, expires_ms, anchor: { index: 0, hash: fleet.head }, expect: [], action, note }));
    const part = base64(utf8(JSON.stringify({ from: site.id, until: null, digests: [ZERO], path: [], pieces: [] })));
    const why = trust.now.whyUnsigned(utf8(JSON.stringify({ derived: { order: entry.payload, part, token_uses: [] }, payload, payloadType: INTENT, signatures: entry.signatures })), NOW);
    return why === null ? null : Promise.reject(new Error(why));
  };
  const backup: Action = { 'cluster.backup': { cluster: 'shop' } };
  await derive({ do: backup }, backup, { selector: 'region=south' });
  await assert.rejects(derive({ do: backup }, { 'cluster.backup': { cluster: 'other' } }), /does not follow from its step/);
  await assert.rejects(derive({ do: backup }, backup, { selector: 'region=north' }), /does not select this site/);
  await assert.rejects(derive({ do: backup }, backup, { parts: ZERO }), /part .* does not belong|part does not belong/);
  await assert.rejects(derive({ do: backup }, backup, {}, new Person('mira')), /no signature is by/);
  // No machine has used the join token.
  await assert.rejects(derive({ authorize: { token: ann.key, hosts: ['h2'] } }, { 'node.authorize': { nodes: [{ node: bob.key, host: 'h2', knock: ZERO }] } }), /does not follow from its step/);
});

test('selectors have the meaning that they have in Kubernetes', () => {
  const yes = ['', 'region', '!tier', 'region==south', 'tier!=a', 'region in (north,south),tier notin (a,b)'];
  const no = ['tier', '!region', 'region=', 'region!=south', 'region notin (north,south)', 'region=south,tier=a'];
  assert.deepEqual([...yes, ...no].filter((selector) => parseSelector(selector)?.(SOUTH)), yes);
  assert.deepEqual([',', 'a=b=c', 'a in (b', 'a b'].filter(parseSelector), []);
});

test('points of small order and encodings that are not canonical are refused', () => {
  const order8 = ['c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a', '26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc85'];
  const weak = ['00'.repeat(32), `01${'00'.repeat(31)}`, `ec${'ff'.repeat(30)}7f`, `f0${'ff'.repeat(30)}7f`, ...order8];
  assert.deepEqual(weak.filter((hex) => isGoodKey(Buffer.from(hex, 'hex'))), []);
});
