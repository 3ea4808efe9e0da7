// A site's trust log, verified from its charter: who may sign what.

import type { Actions, FleetLimits, Label, Policy, Recovery, SsoKey, SsoProvider } from './actions.ts';
import type { Bytes } from './bytes.ts';
import { ADMIN_PREFIX } from './fleet/entry.ts';
import { type Admin, type AdminsView, readAdmins } from './members.ts';
import { call, Handle, loadModule } from './module.ts';

/** A line of an attestation: an intent with its place. */
export interface Cited {
  index: number;
  log_time: number;
  envelope: string;
}

/** What the module says of a trust log: see relay/portal/wasm/src/trust.rs. */
export interface TrustView extends Pick<Trust, 'site' | 'name' | 'heads' | 'summary' | 'policy' | 'trustsPortal' | 'chosenRecovery' | 'recoverable' | 'root' | 'membership' | 'sso'> {
  admins: AdminsView;
  publishers: [string, string][];
  relays: [string, string][];
  floors: [string, string][];
  gone: string[];
  handle: number;
}

export class Trust {
  declare readonly site: string;
  /** The site's name in its charter. */
  declare readonly name: string;
  /** The heads of the log, oldest first, without those between dropped rotations. */
  declare readonly heads: readonly string[];
  /** What owners sign to compact the log. */
  declare readonly summary: string;
  /** The site's own policy. A fleet can ask more of its people. */
  declare readonly policy: Policy;
  /** Whether the passkeys of the site's own owners may sign every order. */
  declare readonly trustsPortal: boolean;
  /** The recovery keys that owners chose last, even if they are not in force yet. */
  declare readonly chosenRecovery: Recovery | null;
  /** Whether the site, or a fleet that it does not limit, will keep recovery keys. */
  declare readonly recoverable: boolean;
  /** Null until owners begin an epoch after the founding's. */
  declare readonly root: { epoch: number } | null;
  /** The site's place in its fleet. */
  declare readonly membership: { joined: Pick<Actions['fleet.join'], 'fleet' | 'name'>; labels: Label[]; limits: FleetLimits; trustsPortal: boolean } | null;
  /** The OpenID provider that the site trusts. `subjects` are the names by which grants mean its groups. */
  declare readonly sso: { provider: SsoProvider; keys: SsoKey[]; subjects: string[] } | null;
  /** The site's own admins, and the people of its fleet. */
  readonly admins: ReadonlyMap<string, Admin>;
  /** Names of publishers, by key. */
  readonly publishers: ReadonlyMap<string, string>;
  /** Addresses of the trusted relays, by key. */
  readonly relays: ReadonlyMap<string, string>;
  /** The oldest version that new members may get, by driver. */
  readonly floors: ReadonlyMap<string, string>;
  /** Keys that were revoked as compromised, or replaced by a recovery. */
  readonly gone: ReadonlySet<string>;
  readonly handle: Handle;

  constructor({ admins, publishers, relays, floors, gone, handle, ...plain }: TrustView) {
    Object.assign(this, plain);
    this.admins = readAdmins(admins, (id) => (plain.membership && id.startsWith(ADMIN_PREFIX) ? plain.membership : plain).trustsPortal);
    this.publishers = new Map(publishers);
    this.relays = new Map(relays);
    this.floors = new Map(floors);
    this.gone = new Set(gone);
    this.handle = new Handle(handle);
  }

  /** The trust after these entries. Rejects unless the charter and each of them is valid. */
  static async replay(charter: string, lines: readonly Cited[] = []): Promise<Trust> {
    await loadModule();
    return new Trust(call('trust.replay', [charter, lines]));
  }

  /** Why an intent's envelope has no signature of its author that is valid at the time `at`; null if it has one. */
  whyUnsigned(envelope: Bytes, at: number): string | null {
    return call('trust.why_unsigned', [this.handle, at], envelope);
  }
}
