// The trust log, walked from the charter: who may sign what, entry by entry, under the trust of that
// time. Roles, classes of keys, numbers of owners and windows are judged; bounds of sizes are not.

import { AUTOMATED, BY_OWNERS, BY_QUORUM, ON_TRUST, type Policy } from './actions.ts';
import { base64url, sha256, u64, utf8, type Bytes } from './bytes.ts';
import { hasPasskey, verifyCharter, type Charter } from './charter.ts';
import { digestOf, FLEET_ENTRY, INTENT, RECOVER } from './dsse.ts';
import { parseEnvelope, type Envelope } from './envelope.ts';
import { ADMIN_PREFIX, readFleetEntry } from './fleet/entry.ts';
import { bootstrapOf, bootstrapPermits, Membership, type Bootstrap } from './fleet/membership.ts';
import { actionName, baseName, ensure, parseIntent, type ActionName, type Actions, type Intent, type NewKey } from './intent.ts';
import { HOUR, LEVEL, Members, signatory, type Admin, type Signer } from './members.ts';
import { siteBytes } from './names.ts';
import { readRecover, type Recover } from './recover.ts';
import type { Sso } from './sso/state.ts';
import { isBrowserClass, kindOf, mayLock, verify, type KeyCheck, type SignerClass } from './verify.ts';

const DOMAIN = utf8('qb/trust/1\0');
const AHEAD_MS = 5 * 60_000;
/** How long recovery keys may name an older head. */
const RECOVER_AGE_MS = 7 * 24 * HOUR;
const FLEET_ORDER_MS = 366 * 24 * HOUR;

/** A line of an attestation: an intent with its place. */
export interface Cited {
  index: number;
  log_time: number;
  envelope: string;
}

const isTime = (name: string): boolean => name.startsWith('time.');
const REVOCATIONS = ['admin.remove', 'cluster.ungrant', 'fleet.leave', 'intent.cancel', 'key.revoke', 'node.revoke', 'publisher.remove', 'relay.remove', 'sso.remove', 'sso.revoke', 'token.revoke'];
/** A revocation with this note is valid for so long after it was signed: see consensus/model/src/judgement/trust/revocation.rs. */
const UNTIL_DELIVERED = 'valid until delivered';
const DELIVERY_MS = 365 * 24 * HOUR;
const rank = (c: SignerClass): number => Number(!isBrowserClass(c));

/** Admins, their keys and the policy, and every head of the log until now. */
export class Trust {
  /** The site's name in its charter. */
  readonly name: string;
  /** The site's own admins, then the people of its fleet. A key that both have acts as the site's own admin. */
  admins: Map<string, Admin>;
  /** Names of publishers, by key. */
  readonly publishers = new Map<string, string>();
  /** Addresses of the trusted relays, by key. */
  readonly relays: Map<string, string>;
  /** Heads in their order, and when each ceased to be the newest. */
  readonly heads: string[];
  /** Where the site's epoch began, if owners began one after the founding's. */
  root: { epoch: number; node: string; digest: Bytes } | null = null;
  /** The OpenID provider that the site trusts. */
  sso: Sso | null = null;
  /** When owners last ended a person's logins, by the person's id. */
  readonly ssoRevoked = new Map<string, number>();
  /** Digests of the entries. */
  private readonly applied = new Set<string>();
  private readonly until: number[] = [];
  private readonly own: Members;
  private fleet: Membership | null = null;
  private bootstrap: Bootstrap | null;
  /** Heads before the last recovery, and before the clock was set last. */
  private recovered = 0;
  private clocked = 0;
  private head: Bytes;
  private index = 0;
  private time = 0;

  private constructor(readonly site: string, { name, founders, recovery, relays }: Charter, private readonly accepts?: KeyCheck) {
    this.name = name;
    this.head = siteBytes(site) as Bytes;
    this.heads = [base64url(this.head)];
    this.own = new Members(founders, recovery, hasPasskey(founders));
    this.admins = this.own.admins;
    this.bootstrap = bootstrapOf(founders);
    this.relays = new Map(relays.map(({ key, url }) => [key, url]));
  }

  static async begin(charter: string, accepts?: KeyCheck): Promise<Trust> {
    const read = await verifyCharter(utf8(charter), accepts);
    return new Trust(read.site, read.charter, accepts);
  }

  /** The site's own policy. A fleet can ask more of its people. */
  get policy(): Policy {
    return this.own.policy;
  }

  /** Whether the passkeys of the site's own owners may sign every order. */
  get trustsPortal(): boolean {
    return this.own.trustsPortal;
  }

  /** The site's place in its fleet. */
  get membership(): Readonly<Membership> | null {
    return this.fleet;
  }

  /** The recovery keys that owners chose last, even if they are not in force yet. */
  get chosenRecovery(): Charter['recovery'] {
    return this.own.recoveryAt(Infinity);
  }

  /** Keys that were revoked as compromised, or replaced by a recovery. */
  get gone(): ReadonlySet<string> {
    return this.own.gone;
  }

  /** Whether a key is that of an admin, a relay, a publisher or for recovery. */
  uses(key: string): boolean {
    const recovers = [this.own.recoveryAt(0), this.chosenRecovery].some((recovery) => recovery?.keys.includes(key));
    return recovers || this.own.has(key) || this.relays.has(key) || this.publishers.has(key);
  }

  /** The same, or that of a former admin or of a person of the fleet. */
  hasUsed(key: string): boolean {
    return this.uses(key) || this.own.former.has(key) || [...this.admins.values()].some(({ keys }) => keys.has(key));
  }

  /** The keys that validly signed an intent, or its fleet order, and had not expired at log time `at`. */
  async signers(envelope: Envelope, at: number): Promise<Signer[]> {
    if (envelope.derived) return this.fleet?.signers(this.site, envelope, envelope.derived, at) ?? [];
    const signers = (await this.sso?.signers(envelope, at)) ?? [];
    for (const { keyid, sig } of envelope.signatures) {
      if (keyid.startsWith('sso:')) continue;
      const key = keyid.slice(keyid.indexOf(':') + 1);
      const who = signatory(this.own.has(key) ? this.own.admins : this.admins, key, at);
      if (who && (await verify(kindOf(who.class), key, INTENT, envelope.payload, sig, this.accepts))) signers.push(who);
    }
    return signers;
  }

  /** An intent that a log says was accepted there, if those who had to had signed it. */
  async logged({ log_time: at, envelope: text }: Cited): Promise<{ intent: Intent; digest: Bytes }> {
    const envelope = parseEnvelope(utf8(text));
    if (envelope.type !== INTENT) throw new Error('it holds no intent');
    const intent = parseIntent(envelope.payload);
    const signers = await this.signers(envelope, at);
    if (!signers.some((s) => s.admin === intent.by)) throw new Error(`no valid signature is by a key of its author ${intent.by}`);
    if (intent.site !== this.site) throw new Error('it is for another site');
    const digest = await digestOf(INTENT, envelope.payload);
    const mayBeLate = intent.note === UNTIL_DELIVERED && this.takesRights(intent) && !this.applied.has(base64url(digest));
    this.window(intent, at, mayBeLate ? intent.issued_ms + DELIVERY_MS : intent.expires_ms, envelope.derived !== undefined);
    this.authority(intent, signers);
    if (intent.by === this.bootstrap?.admin) ensure(await bootstrapPermits(this.bootstrap, intent.action), 'the key that starts a site may not sign it');
    // A derived intent names a people entry of its fleet instead, which was checked with its signatures.
    if (envelope.derived) ensure(!this.applied.has(base64url(digest)), 'this step of the fleet order was applied before');
    else for (const e of intent.expect) if (e.object === 'trust' && 'hash' in e) this.recent(e.hash, mayBeLate ? 0 : intent.issued_ms);
    return { intent, digest };
  }

  private takesRights({ action }: Intent): boolean {
    if (!('admin.role' in action)) return REVOCATIONS.includes(actionName(action));
    const { admin, role } = action['admin.role'];
    return LEVEL[role] < LEVEL[this.admins.get(admin)?.role ?? 'viewer'];
  }

  private window(intent: Intent, at: number, deadline: number, isDerived: boolean): void {
    const name = actionName(intent.action);
    const life = intent.expires_ms - intent.issued_ms;
    const most = isDerived ? FLEET_ORDER_MS : this.many(name) && this.ownersNeeded(intent.by) > 1 ? 7 * 24 * HOUR : 24 * HOUR;
    if (life < 1_000 || life > most) throw new Error('its lifetime is out of its bounds');
    if ((at === 0 && name === 'site.found') || isTime(name)) return;
    if (at > deadline) throw new Error('it had expired');
    if (intent.issued_ms > at + AHEAD_MS) throw new Error('it was issued later than it was accepted');
  }

  private isOfFleet(admin: string): boolean {
    return this.fleet !== null && admin.startsWith(ADMIN_PREFIX);
  }

  /** The fleet's people also need the fleet's quorum. */
  private ownersNeeded(author: string): number {
    return Math.max(this.own.policy.owners_needed, (this.isOfFleet(author) && this.fleet?.active?.members.policy.owners_needed) || 1);
  }

  private many(name: ActionName): boolean {
    return BY_QUORUM.includes(name) || this.own.policy.cosigned.includes(name);
  }

  private authority(intent: Intent, signers: readonly Signer[]): void {
    const name = baseName(intent.action);
    // Any admin may sign these with any key.
    if (name === 'proposal.open' || name === 'proposal.close') return;
    // `signers` has counted the machines, and accepts them for nothing else.
    if (name === 'sso.keys' && this.sso?.isMachines(intent.by)) return;
    const body = Object.values(intent.action)[0] as Actions['key.add'] & Actions['admin.add'] & Actions['policy.set'];
    const own = (name === 'key.add' || name === 'key.revoke') && body.admin === intent.by;
    const need = BY_OWNERS.includes(name) ? LEVEL.owner : LEVEL.operator;
    const role = signers.find((s) => s.admin === intent.by)?.role ?? 'viewer';
    if (!own && LEVEL[role] < need) throw new Error(`${intent.by} is ${role}, ${name} needs more`);
    ensure(!this.isOfFleet(intent.by) || this.fleet?.allows(name), `the site does not allow its fleet to sign ${name}`);
    // One person can be an admin of the site, a person of its fleet, and logged in by single sign-on.
    const peers = signers.filter((s) => this.isOfFleet(s.admin) === this.isOfFleet(intent.by) && (s.admin === intent.by || !this.sso?.isAuthor(s.admin)));
    const able = peers.filter((s) => (LEVEL[s.role] >= need || (own && s.admin === intent.by)) && (!isBrowserClass(s.class) || this.own.policy.browser_actions.includes(name)) && (s.class !== 'automation' || AUTOMATED.includes(name)) && (name !== 'portal.set' || mayLock(s.class)));
    const adds = name === 'key.add' ? [body.key as NewKey] : name === 'admin.add' ? body.keys : [];
    if (Math.max(-1, ...able.map((s) => rank(s.class))) < Math.max(0, ...adds.map((k) => rank(k.class)))) throw new Error(`keys of that class do not sign ${name}`);
    let many = own || !this.many(name) ? 1 : this.ownersNeeded(intent.by);
    if (name === 'policy.set') many = Math.max(many, body.policy.owners_needed);
    ensure((many === 1 && !own) || !this.sso?.isAuthor(intent.by), 'a login by single sign-on has no keys of its own, and is never one of several signatures');
    const have = new Set(able.map((s) => s.admin)).size;
    if (have < many) throw new Error(`${have} admins signed, ${many} had to`);
  }

  private recent(hash: string, issued: number): void {
    const at = this.heads.lastIndexOf(hash);
    const last = this.heads.length - 1;
    if (at < this.recovered || (at < last && (this.until[at] as number) < issued - this.own.policy.anchor_max_age_ms)) throw new Error('it names another trust log');
  }

  /** Takes the next entry of the log, or says why it does not follow. */
  async step(line: Cited): Promise<void> {
    const order = 'its index or its time is not after the entry before it';
    const back = line.log_time < this.time;
    if (this.heads.length > 1 && line.index <= this.index) throw new Error(order);
    let digest: Bytes;
    const envelope = parseEnvelope(utf8(line.envelope));
    if (envelope.type === FLEET_ENTRY) {
      ensure(!back, order);
      ensure(this.fleet, 'the site is not in a fleet');
      await this.fleet.apply(await readFleetEntry(envelope));
      digest = await digestOf(FLEET_ENTRY, envelope.payload);
    } else if (envelope.type === RECOVER) {
      const { said, payload } = await readRecover(utf8(line.envelope), this.own.recoveryAt(line.log_time));
      if (back && said.issued_ms !== line.log_time) throw new Error(order);
      this.recover(said, line.log_time);
      digest = await digestOf(RECOVER, payload);
      this.recovered = this.heads.length;
    } else {
      const { intent, digest: of } = await this.logged(line);
      const name = actionName(intent.action);
      if ((back && name !== 'time.reset') || (isTime(name) && intent.issued_ms !== line.log_time)) throw new Error(order);
      // What only setting the clock would make due is not.
      const seen = isTime(name) ? (Object.values(intent.action)[0] as Actions['time.reset']).seen_ms : Infinity;
      this.own.settle(Math.min(seen, line.log_time));
      if (name.startsWith('sso.')) this.sso = (await import('./sso/state.ts')).Sso.after(this, intent, line.log_time);
      this.apply(intent, of, line.log_time);
      if (isTime(name)) this.clocked = this.heads.length;
      digest = of;
    }
    // After a clock that was ahead is set back.
    for (const [id, at] of this.ssoRevoked) this.ssoRevoked.set(id, Math.min(at, line.log_time));
    if (this.sso) this.sso.since = Math.min(this.sso.since, line.log_time);
    this.admins = new Map([...this.own.admins, ...(this.fleet?.admins() ?? [])]);
    this.head = await sha256(DOMAIN, this.head, digest, u64(line.index), u64(line.log_time));
    this.heads.push(base64url(this.head));
    this.applied.add(base64url(digest));
    this.until.push(line.log_time);
    this.index = line.index;
    this.time = line.log_time;
  }

  /** Recovery keys put other owners in the place of all that there are. */
  private recover({ site, trust, owners, recovery }: Recover, time: number): void {
    const [at, last] = [this.heads.lastIndexOf(trust), this.heads.length - 1];
    const old = at < last && at >= this.clocked && (this.until[at] as number) < time - RECOVER_AGE_MS;
    if (site !== this.site || at < this.recovered || old) throw new Error('it names another trust log, or one that is long over');
    this.own.replaceOwners(owners, recovery);
    // A thief of an owner's key may have joined a fleet, or trusted a provider of their own, in order to stay.
    [this.fleet, this.bootstrap, this.sso] = [null, null, null];
  }

  /** Whether the site, or a fleet that it does not limit, will keep recovery keys: a choice that waits counts as made. */
  get recoverable(): boolean {
    return Boolean(this.own.recoveryAt(Infinity) ?? (this.fleet?.isUnlimited && this.fleet.active?.members.recoveryAt(Infinity)));
  }

  private apply(intent: Intent, digest: Bytes, time: number): void {
    const name = actionName(intent.action);
    if (!ON_TRUST.includes(name)) throw new Error(`${name} does not change the trust log`);
    const order: Partial<Actions> = intent.action;
    this.own.apply(order, time);
    if (name.startsWith('fleet.')) this.applyToFleet(order);
    if (order['publisher.add']) this.publishers.set(order['publisher.add'].key, order['publisher.add'].publisher);
    if (order['publisher.remove']) this.publishers.delete(order['publisher.remove'].key);
    if (order['relay.add']) this.relays.set(order['relay.add'].key, order['relay.add'].url);
    if (order['relay.remove']) this.relays.delete(order['relay.remove'].key);
    for (const key of order['sso.revoke']?.compromised ?? []) if (!this.uses(key)) this.own.gone.add(key);
    const begins = order['site.recover'] ?? order['site.restore'];
    if (begins) {
      if (begins.epoch <= (this.root?.epoch ?? 0)) throw new Error(`epoch ${begins.epoch} began already`);
      this.root = { epoch: begins.epoch, node: begins.node, digest };
    }
    ensure(![...this.own.admins.keys()].some((admin) => this.isOfFleet(admin)), 'an admin of the site has a name that is reserved for its fleet');
    ensure(![...this.own.admins.keys()].some((admin) => this.sso?.reserves(admin)), 'an admin of the site has a name that single sign-on uses');
    // The owners of a fleet without limits can stand in for the site's own.
    if (!this.fleet?.isUnlimited) this.own.keepsOwners();
  }

  private applyToFleet({ 'fleet.join': join, 'fleet.label': label, 'fleet.limit': limit, 'fleet.leave': leave }: Partial<Actions>): void {
    if (join) {
      if (this.bootstrap) this.own.remove(this.bootstrap.admin, 'retired');
      [this.fleet, this.bootstrap] = [new Membership(join, this.own, this.fleet), null];
    }
    const { fleet } = this;
    ensure(fleet && (!leave || leave.fleet === fleet.joined.fleet), 'the site is not in this fleet');
    if (label) fleet.labels = [...fleet.labels.filter(({ key }) => !label.remove.includes(key) && !label.set.some((l) => l.key === key)), ...label.set];
    if (limit) fleet.limits = limit.limits;
    if (leave) this.fleet = null;
  }
}
