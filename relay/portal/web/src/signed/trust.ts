// The trust log, walked from the charter: who may sign what, entry by entry, under the trust of that
// time. Roles, classes of keys, numbers of owners and windows are judged; bounds of sizes are not.

import { ON_TRUST } from './actions.ts';
import { base64url, sha256, u64, utf8, type Bytes } from './bytes.ts';
import { verifyCharter } from './charter.ts';
import { digestOf, INTENT, RECOVER } from './dsse.ts';
import { parseEnvelope, type Envelope } from './envelope.ts';
import { actionName, BROWSER_SET, parseIntent, PORTAL_SET, type Actions, type Intent, type KeyClass, type NewKey, type Policy, type Recovery, type Role } from './intent.ts';
import { siteBytes } from './names.ts';
import { readRecover, type Recover } from './recover.ts';
import { kindOf, verify } from './verify.ts';

const DOMAIN = utf8('qb/trust/1\0');
const HOUR = 3_600_000;
const AHEAD_MS = 5 * 60_000;
const LEVEL: Record<Role, number> = { viewer: 0, operator: 1, owner: 2 };
const OPERATORS = new Set([...BROWSER_SET, 'node.revoke', 'intent.cancel', 'token.mint', 'token.revoke']);
/** How long old recovery keys stand after owners replaced them, and how long they may name an older head. */
const DELAY_MS = 72 * HOUR;
const RECOVER_AGE_MS = 7 * 24 * HOUR;
/** Actions that as many owners sign as the policy asks for. */
const MANY = /^(admin|bundle|key|policy|publisher|relay|recovery|time)\.|^cluster\.delete$|^intent\.release$|^agent\.upgrade$|^site\.re/;

/** A line of an attestation: an intent with its place. */
export interface Cited {
  index: number;
  log_time: number;
  envelope: string;
}

export interface Admin {
  role: Role;
  keys: Map<string, NewKey>;
}

export interface Signer {
  key: string;
  admin: string;
  role: Role;
  class: KeyClass;
}

const isTime = (name: string): boolean => name.startsWith('time.');
const isLasting = (k: NewKey): boolean => k.expires_ms === null && k.class !== 'browser' && k.class !== 'automation';
const AUTOMATED = ['node.label', 'cluster.create', 'cluster.attach', 'cluster.upgrade', 'cluster.upgrade.stop', 'cluster.backup', 'cluster.label', 'cluster.addon.set'];
const REVOCATIONS = ['admin.remove', 'cluster.ungrant', 'intent.cancel', 'key.revoke', 'node.revoke', 'publisher.remove', 'relay.remove', 'token.revoke'];
/** A revocation with this note is valid for so long after it was signed: see consensus/model/src/judgement/trust/revocation.rs. */
const UNTIL_DELIVERED = 'valid until delivered';
const DELIVERY_MS = 365 * 24 * HOUR;
const rank = (c: KeyClass): number => Number(c !== 'browser');

/** Admins, their keys and the policy, and every head of the log until now. */
export class Trust {
  readonly admins = new Map<string, Admin>();
  /** Names of publishers, by key. */
  readonly publishers = new Map<string, string>();
  /** Heads in their order, and when each ceased to be the newest. */
  readonly heads: string[];
  /** Where the site's epoch began, if owners began one after the founding's. */
  root: { epoch: number; node: string; digest: Bytes } | null = null;
  /** Digests of the entries. */
  private readonly applied = new Set<string>();
  private readonly until: number[] = [];
  /** Keys that were revoked as compromised, or replaced by a recovery. */
  readonly gone = new Set<string>();
  private policy: Policy = { owners_needed: 1, cosigned: [], anchor_max_age_ms: 24 * HOUR, voters: 'all', browser_actions: [...PORTAL_SET] };
  private recovery: Recovery | null = null;
  private next: { recovery: Recovery | null; from: number } | null = null;
  /** Heads before the last recovery, and before the clock was set last. */
  private recovered = 0;
  private clocked = 0;
  private head: Bytes;
  private index = 0;
  private time = 0;

  private constructor(readonly site: string, head: Bytes) {
    this.head = head;
    this.heads = [base64url(head)];
  }

  static async begin(charter: string): Promise<Trust> {
    const read = await verifyCharter(utf8(charter));
    const trust = new Trust(read.site, siteBytes(read.site) as Bytes);
    trust.recovery = read.charter.recovery;
    for (const f of read.charter.founders) trust.admins.set(f.admin, { role: 'owner', keys: new Map(f.keys.map((k) => [k.key, k])) });
    return trust;
  }

  /** The keys that validly signed an intent and had not expired at log time `at`. */
  async signers(envelope: Envelope, at: number): Promise<Signer[]> {
    const signers: Signer[] = [];
    for (const { keyid, sig } of envelope.signatures)
      for (const [admin, { role, keys }] of this.admins) {
        const held = keys.get(keyid.slice(keyid.indexOf(':') + 1));
        if (!held || (held.expires_ms !== null && at >= held.expires_ms)) continue;
        if (await verify(kindOf(held.class), held.key, INTENT, envelope.payload, sig)) signers.push({ admin, role, key: held.key, class: held.class });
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
    this.window(intent, at, mayBeLate ? intent.issued_ms + DELIVERY_MS : intent.expires_ms);
    this.authority(intent, signers);
    for (const e of intent.expect) if (e.object === 'trust' && 'hash' in e) this.recent(e.hash, mayBeLate ? 0 : intent.issued_ms);
    return { intent, digest };
  }

  private takesRights({ action }: Intent): boolean {
    if (!('admin.role' in action)) return REVOCATIONS.includes(actionName(action));
    const { admin, role } = action['admin.role'];
    return LEVEL[role] < LEVEL[this.admins.get(admin)?.role ?? 'viewer'];
  }

  private window(intent: Intent, at: number, deadline: number): void {
    const name = actionName(intent.action);
    const life = intent.expires_ms - intent.issued_ms;
    const most = this.many(name) && this.policy.owners_needed > 1 ? 7 * 24 * HOUR : 24 * HOUR;
    if (life < 1_000 || life > most) throw new Error('its lifetime is out of its bounds');
    if ((at === 0 && name === 'site.found') || isTime(name)) return;
    if (at > deadline) throw new Error('it had expired');
    if (intent.issued_ms > at + AHEAD_MS) throw new Error('it was issued later than it was accepted');
  }

  private many(name: string): boolean {
    return MANY.test(name) || this.policy.cosigned.includes(name);
  }

  private authority(intent: Intent, signers: readonly Signer[]): void {
    const name = actionName(intent.action);
    const body = Object.values(intent.action)[0] as Actions['key.add'] & Actions['admin.add'] & Actions['policy.set'];
    const own = (name === 'key.add' || name === 'key.revoke') && body.admin === intent.by;
    const need = OPERATORS.has(name) ? LEVEL.operator : LEVEL.owner;
    const role = signers.find((s) => s.admin === intent.by)?.role ?? 'viewer';
    if (!own && LEVEL[role] < need) throw new Error(`${intent.by} is ${role}, ${name} needs more`);
    const able = signers.filter((s) => (LEVEL[s.role] >= need || (own && s.admin === intent.by)) && (s.class !== 'browser' || this.policy.browser_actions.includes(name)) && (s.class !== 'automation' || AUTOMATED.includes(name)));
    const adds = name === 'key.add' ? [body.key as NewKey] : name === 'admin.add' ? body.keys : [];
    if (Math.max(-1, ...able.map((s) => rank(s.class))) < Math.max(0, ...adds.map((k) => rank(k.class)))) throw new Error(`keys of that class do not sign ${name}`);
    let many = own || !this.many(name) ? 1 : this.policy.owners_needed;
    if (name === 'policy.set') many = Math.max(many, body.policy.owners_needed);
    const have = new Set(able.map((s) => s.admin)).size;
    if (have < many) throw new Error(`${have} admins signed, ${many} had to`);
  }

  private recent(hash: string, issued: number): void {
    const at = this.heads.lastIndexOf(hash);
    const last = this.heads.length - 1;
    if (at < this.recovered || (at < last && (this.until[at] as number) < issued - this.policy.anchor_max_age_ms)) throw new Error('it names another trust log');
  }

  /** Takes the next entry of the log, or says why it does not follow. */
  async step(line: Cited): Promise<void> {
    const order = 'its index or its time is not after the entry before it';
    const back = line.log_time < this.time;
    if (this.heads.length > 1 && line.index <= this.index) throw new Error(order);
    let digest: Bytes;
    if (parseEnvelope(utf8(line.envelope)).type === RECOVER) {
      this.settle(line.log_time);
      const { said, payload } = await readRecover(utf8(line.envelope), this.recovery);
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
      this.settle(Math.min(seen, line.log_time));
      this.apply(intent, of, line.log_time);
      if (isTime(name)) this.clocked = this.heads.length;
      digest = of;
    }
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
    const kept = new Set(owners.flatMap((o) => o.keys.map((k) => k.key)));
    for (const [name, { role, keys }] of this.admins)
      if (role === 'owner' || owners.some((o) => o.admin === name)) {
        for (const held of keys.keys()) if (!kept.has(held)) this.gone.add(held);
        this.admins.delete(name);
      }
    for (const { admin, keys } of owners) this.admins.set(admin, { role: 'owner', keys: new Map(keys.map((k) => [k.key, this.fresh(k)])) });
    [this.recovery, this.next] = [recovery, null];
    this.policy = { ...this.policy, owners_needed: Math.min(this.policy.owners_needed, Math.max(1, this.lasting())) };
    this.keepsOwners();
  }

  private settle(time: number): void {
    if (this.next && this.next.from <= time) [this.recovery, this.next] = [this.next.recovery, null];
  }

  /** Whether recovery keys will go on to stand: a choice that waits for its time counts as made. */
  get recoverable(): boolean {
    return (this.next ? this.next.recovery : this.recovery) !== null;
  }

  private lasting(): number {
    return [...this.admins.values()].filter((a) => a.role === 'owner' && [...a.keys.values()].some(isLasting)).length;
  }

  private keepsOwners(): void {
    if (this.lasting() < this.policy.owners_needed) throw new Error('too few owners with a lasting key would be left');
  }

  private fresh(k: NewKey): NewKey {
    if (this.gone.has(k.key) || [...this.admins.values()].some((a) => a.keys.has(k.key))) throw new Error(`key ${k.key} may not be added`);
    return k;
  }

  private apply(intent: Intent, digest: Bytes, time: number): void {
    const name = actionName(intent.action);
    if (!ON_TRUST.includes(name)) throw new Error(`${name} does not change the trust log`);
    const action = intent.action as unknown as Actions;
    const admin = (id: string): Admin => {
      const found = this.admins.get(id);
      if (!found) throw new Error(`${id} is not an admin`);
      return found;
    };
    const drop = (key: string, reason: string): void => {
      if (reason === 'compromised') this.gone.add(key);
    };
    if (name === 'admin.add') {
      const a = action[name];
      if (this.admins.has(a.admin)) throw new Error(`${a.admin} is an admin already`);
      this.admins.set(a.admin, { role: a.role, keys: new Map(a.keys.map((k) => [k.key, this.fresh(k)])) });
    } else if (name === 'admin.remove') {
      const { admin: id, reason } = action[name];
      for (const key of admin(id).keys.keys()) drop(key, reason);
      this.admins.delete(id);
    } else if (name === 'admin.role') admin(action[name].admin).role = action[name].role;
    else if (name === 'key.add') admin(action[name].admin).keys.set(action[name].key.key, this.fresh(action[name].key));
    else if (name === 'key.revoke') {
      const { admin: id, key, reason } = action[name];
      if (!admin(id).keys.delete(key)) throw new Error(`key ${key} is not there`);
      drop(key, reason);
    } else if (name === 'policy.set') this.policy = action[name].policy;
    else if (name === 'publisher.add') this.publishers.set(action[name].key, action[name].publisher);
    else if (name === 'publisher.remove') this.publishers.delete(action[name].key);
    else if (name === 'site.recover' || name === 'site.restore') {
      const { epoch, node } = action[name];
      if (epoch <= (this.root?.epoch ?? 0)) throw new Error(`epoch ${epoch} began already`);
      this.root = { epoch, node, digest };
    }
    else if (name === 'recovery.set') {
      const chosen = action[name].recovery;
      const same = JSON.stringify(chosen) === JSON.stringify(this.recovery);
      this.next = null;
      if (this.recovery === null) this.recovery = chosen;
      else if (!same) this.next = { recovery: chosen, from: time + DELAY_MS };
    } else if (isTime(name) && this.next) this.next.from = time + DELAY_MS;
    this.keepsOwners();
  }
}
