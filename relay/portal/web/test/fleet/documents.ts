// Signed documents of a fleet and its sites, and a relay that serves them.

import { generateKeyPairSync, sign } from 'node:crypto';
import type { FleetSiteView } from '../../src/api/schema.ts';
import { base64url, type Bytes, text, utf8 } from '../../src/signed/bytes.ts';
import { CHARTER, digestOf, FLEET_ENTRY, INTENT, pae, SITE_REPORT } from '../../src/signed/dsse.ts';
import { writeEnvelope } from '../../src/signed/envelope.ts';
import type { Body } from '../../src/signed/fleet/entry.ts';
import type { Action, NewKey } from '../../src/signed/intent.ts';
import { siteBytes } from '../../src/signed/names.ts';
import { newUlid, siteText } from '../writers.ts';

export const ZERO = 'A'.repeat(43);
export const NOW = Date.now();
const NONCE = 'A'.repeat(22);

export class Person {
  private readonly pair = generateKeyPairSync('ed25519');
  readonly key = base64url(this.pair.publicKey.export({ type: 'spki', format: 'der' }).subarray(-32));

  constructor(readonly admin: string) {}

  get founder(): { admin: string; name: string; keys: NewKey[] } {
    return { admin: this.admin, name: this.admin, keys: [{ key: this.key, class: 'cli', expires_ms: null }] };
  }

  sign(type: string, payload: Bytes): Bytes {
    return new Uint8Array(sign(null, pae(type, payload), this.pair.privateKey));
  }
}

async function signed(type: string, body: object, signers: Person[]): Promise<{ envelope: string; digest: Bytes }> {
  const payload = utf8(JSON.stringify(body));
  const signatures = signers.map((who) => ({ keyid: `ed25519:${who.key}`, sig: who.sign(type, payload) }));
  return { envelope: text(writeEnvelope({ type, payload, signatures })), digest: await digestOf(type, payload) };
}

export class TestSite {
  readonly owner = new Person('owner');
  readonly node = new Person('node');
  id = '';
  charter = '';
  proof = '';

  constructor(readonly name: string) {}

  async found(founder = this.owner.founder): Promise<this> {
    const charter = await signed(CHARTER, { v: 1, name: this.name, nonce: NONCE, founders: [founder], recovery: null, relays: [], issued_ms: NOW }, [this.owner]);
    [this.id, this.charter] = [siteText(charter.digest), charter.envelope];
    const founding = await this.intent({ 'site.found': { nodes: [{ node: this.node.key, host: 'h1', knock: ZERO }] } }, base64url(charter.digest));
    this.proof = JSON.stringify({ v: 1, charter: this.charter, trust: [], founding, roster: [], voters: [], checkpoint: null, why: null });
    return this;
  }

  async intent(action: Action, trustHead: string, who = this.owner, by = who.admin): Promise<string> {
    const intent = { v: 1, site: this.id, id: newUlid(NOW), by, issued_ms: NOW, expires_ms: NOW + 60_000, anchor: { index: 0, hash: base64url(siteBytes(this.id) ?? new Uint8Array()) }, expect: [{ object: 'trust', hash: trustHead }], action };
    return (await signed(INTENT, intent, [who])).envelope;
  }
}

/** Adds the members of alerts and clusters that every report has, and that no page reads. */
function completed(report: { alerts?: object[]; clusters?: object[] }): object {
  const settings = { pods: '10.244.0.0/16', services: '10.96.0.0/16', endpoints: [], port: 6443, cni: 'qb' };
  return { ...report, alerts: report.alerts?.map((one) => ({ critical: false, since: NOW, acknowledged: false, ...one })), clusters: report.clusters?.map((one) => ({ settings, ...one })) };
}

export class TestFleet {
  readonly owner = new Person('mira');
  readonly entries: string[] = [];
  readonly sites = new Map<string, TestSite>();
  readonly views = new Map<string, FleetSiteView>();
  proofsServed = 0;
  /** After so many proofs an answer is full. */
  proofsPerAnswer = Number.POSITIVE_INFINITY;
  id = ZERO;
  head = ZERO;
  people = ZERO;

  /** With listed sites that have all reported. */
  static async of(...names: string[]): Promise<TestFleet> {
    const fleet = new TestFleet();
    const found = { name: 'acme', nonce: NONCE, founders: [fleet.owner.founder], recovery: null };
    await fleet.append({ found });
    for (const name of names) fleet.sites.set(name, await new TestSite(name).found());
    const listed = names.map((name) => ({ site: fleet.site(name).id, name, labels: [] }));
    while (listed.length > 0) await fleet.append({ sites: { set: listed.splice(0, 200), remove: [] } });
    for (const name of names) fleet.report(name);
    return fleet;
  }

  site(name: string): TestSite {
    return this.sites.get(name) as TestSite;
  }

  /** The envelope of the next entry, whose author is the first signer. */
  next(body: Body, signers = [this.owner], changed = {}): ReturnType<typeof signed> {
    return signed(FLEET_ENTRY, { v: 1, fleet: this.id, seq: this.entries.length, parent: this.head, people: this.people, by: signers[0]?.admin, issued_ms: NOW, body, ...changed }, signers);
  }

  async append(body: Body, signers = [this.owner]): Promise<string> {
    const { envelope, digest } = await this.next(body, signers);
    this.entries.push(envelope);
    this.head = base64url(digest);
    if (body.found) this.id = this.head;
    if (body.found || body.people || body.recover) this.people = this.head;
    return envelope;
  }

  /** Lets a site report that it is healthy and has the whole log, except for what is `changed`. */
  report(name: string, changed = {}, position = {}, node = this.site(name).node): FleetSiteView {
    const site = this.site(name).id;
    const fleet = { id: this.id, seq: this.entries.length - 1, head: this.head, people: this.people, ...position };
    const payload = JSON.stringify({ v: 1, site, at: NOW, epoch: 0, index: 9, level: 3, fleet, node_count: 3, nodes_down: 0, agents: { '0.3.0': 3 }, ...completed(changed) });
    const view = { site, name, disconnected_ms: null, proof: ZERO, report: JSON.stringify({ payload, node: node.key, sig: base64url(node.sign(SITE_REPORT, utf8(payload))) }) };
    this.views.set(name, view);
    return view;
  }

  /** The relay's answer to a request about this fleet. */
  answer(path: string, body: string): unknown {
    if (path.includes('/reports')) return { v: 1, now_ms: NOW, sites: [...this.views.values()] };
    if (path.includes('/log')) return { v: 1, length: this.entries.length, entries: this.entries.slice(Number(path.split('=')[1])).slice(0, 4) };
    const wanted = new Set(JSON.parse(body).sites);
    const answered = [...this.sites.values()].filter(({ id }) => wanted.has(id)).slice(0, this.proofsPerAnswer);
    this.proofsServed += answered.length;
    return answered.map(({ id, proof }) => ({ site: id, proof }));
  }
}
