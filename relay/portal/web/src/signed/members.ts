// Admins, their keys, the policy and the recovery keys. A site and a fleet change them by the same rules.

import { type Actions, type NewKey, type Policy, PORTAL_SET, type Recovery, type RevokeReason, type Role } from './actions.ts';
import type { Founder } from './charter.ts';
import { isBrowserClass, type SignerClass } from './verify.ts';

export const HOUR = 3_600_000;
export const LEVEL: Record<Role, number> = { viewer: 0, operator: 1, owner: 2 };
/** How long old recovery keys stay valid after owners replaced them. */
const DELAY_MS = 72 * HOUR;

export interface Admin {
  /** The person's name, as it was signed. */
  name: string;
  /** Counts the changes of this id, as the site does. It has no meaning for the people of a fleet. */
  generation: number;
  role: Role;
  keys: Map<string, NewKey>;
  /** Whether this is one of a site's own admins, and the site trusts its portal. */
  trustsPortal?: boolean;
}

export interface Signer {
  key: string;
  admin: string;
  role: Role;
  class: SignerClass;
  /** Only for a person who logs in by single sign-on. */
  username?: string;
}

/** Whether keys of this class sign everything that the role allows. */
export const isFull = (keyClass: SignerClass): boolean => !isBrowserClass(keyClass) && keyClass !== 'automation';

/** The class that one of an admin's keys has now. */
export const classOf = ({ role, trustsPortal }: Admin, held: NewKey): SignerClass => (trustsPortal && role === 'owner' && held.class === 'passkey' ? 'trusted-passkey' : held.class);

/** The admin with this key, unless it has expired at the time `at`. */
export function signatory(admins: ReadonlyMap<string, Admin>, key: string, at: number): Signer | null {
  for (const [admin, person] of admins) {
    const held = person.keys.get(key);
    if (held && at < (held.expires_ms ?? Infinity)) return { admin, role: person.role, key, class: classOf(person, held) };
  }
  return null;
}

/** A method that throws can leave a change half made: the log is invalid then, and its reader stops. */
export class Members {
  readonly admins = new Map<string, Admin>();
  /** Keys that were revoked as compromised, or replaced by a recovery. */
  readonly gone = new Set<string>();
  /** Keys that were revoked for any reason. */
  readonly former = new Set<string>();
  policy: Policy = { owners_needed: 1, cosigned: [], anchor_max_age_ms: 24 * HOUR, voters: 'all', browser_actions: [...PORTAL_SET] };
  /** The generations of removed admins, from which their ids continue. */
  private readonly removed = new Map<string, number>();
  private next: { recovery: Recovery | null; from: number } | null = null;

  constructor(founders: readonly Founder[], private recovery: Recovery | null, public trustsPortal = false) {
    for (const { admin, name, keys } of founders) this.add(admin, name, 'owner', keys);
  }

  has(key: string): boolean {
    return [...this.admins.values()].some(({ keys }) => keys.has(key));
  }

  recoveryAt(time: number): Recovery | null {
    return this.next && this.next.from <= time ? this.next.recovery : this.recovery;
  }

  /** Makes the recovery keys that are due at this time the current ones. */
  settle(time: number): void {
    if (this.next && this.next.from <= time) [this.recovery, this.next] = [this.next.recovery, null];
  }

  /** Applies an order about admins, keys, policy, the portal, recovery keys or time, and ignores any other. */
  apply(order: Partial<Actions>, time: number): void {
    const { 'admin.add': add, 'admin.remove': remove, 'admin.role': role, 'key.add': keyAdd, 'key.revoke': revoke, 'recovery.set': chosen } = order;
    if (add) this.add(add.admin, add.name, add.role, add.keys);
    if (remove) this.remove(remove.admin, remove.reason);
    if (role) this.admin(role.admin).role = role.role;
    if (keyAdd) this.admin(keyAdd.admin).keys.set(keyAdd.key.key, this.fresh(keyAdd.key));
    if (revoke) this.revoke(revoke.admin, revoke.key, revoke.reason);
    const changed = role ?? keyAdd ?? revoke;
    if (changed) this.admin(changed.admin).generation++;
    if (order['policy.set']) this.policy = order['policy.set'].policy;
    if (order['portal.set']) this.setPortal(order['portal.set'].trusted);
    if (chosen) {
      this.recovery ??= chosen.recovery;
      this.next = JSON.stringify(chosen.recovery) === JSON.stringify(this.recovery) ? null : { recovery: chosen.recovery, from: time + DELAY_MS };
    }
    if ((order['time.assert'] || order['time.reset']) && this.next) this.next.from = time + DELAY_MS;
  }

  /** Makes these the only owners, and locks the site. Keys of former owners that no new owner has count as compromised. */
  replaceOwners(owners: readonly Founder[], recovery: Recovery | null): void {
    this.setPortal(false);
    const kept = new Set(owners.flatMap((o) => o.keys.map((k) => k.key)));
    for (const [name, { role, keys }] of this.admins) {
      if (role !== 'owner' && !owners.some((o) => o.admin === name)) continue;
      for (const key of keys.keys()) if (!kept.has(key)) this.revoke(name, key, 'compromised');
      this.drop(name);
    }
    for (const { admin, name, keys } of owners) this.add(admin, name, 'owner', keys);
    [this.recovery, this.next] = [recovery, null];
    this.policy = { ...this.policy, owners_needed: Math.min(this.policy.owners_needed, Math.max(1, this.lasting())) };
    this.keepsOwners();
  }

  /** Throws if too few owners are left. */
  keepsOwners(): void {
    if (this.lasting() < this.policy.owners_needed) throw new Error('too few owners with a lasting key would be left');
  }

  admin(id: string): Admin {
    const found = this.admins.get(id);
    if (!found) throw new Error(`${id} is not an admin`);
    return found;
  }

  remove(admin: string, reason: RevokeReason): void {
    for (const key of this.admin(admin).keys.keys()) this.revoke(admin, key, reason);
    this.drop(admin);
  }

  private setPortal(isTrusted: boolean): void {
    for (const one of [this, ...this.admins.values()]) one.trustsPortal = isTrusted;
  }

  private drop(admin: string): void {
    this.removed.set(admin, this.admin(admin).generation + 1);
    this.admins.delete(admin);
  }

  private add(admin: string, name: string, role: Role, keys: readonly NewKey[]): void {
    if (this.admins.has(admin)) throw new Error(`${admin} is an admin already`);
    this.admins.set(admin, { name, generation: (this.removed.get(admin) ?? 0) + 1, role, keys: new Map(keys.map((k) => [k.key, this.fresh(k)])), trustsPortal: this.trustsPortal });
  }

  private revoke(admin: string, key: string, reason: RevokeReason): void {
    if (!this.admin(admin).keys.delete(key)) throw new Error(`key ${key} is not there`);
    this.former.add(key);
    if (reason === 'compromised') this.gone.add(key);
  }

  private lasting(): number {
    return [...this.admins.values()].filter((a) => a.role === 'owner' && [...a.keys.values()].some((k) => k.expires_ms === null && isFull(classOf(a, k)))).length;
  }

  private fresh(k: NewKey): NewKey {
    if (this.gone.has(k.key) || this.has(k.key)) throw new Error(`key ${k.key} may not be added`);
    return k;
  }
}
