// What the page knows of a site from signatures alone. Whatever enters an intent, besides what was typed, comes from here.

import { type ActionName, DEFAULT_THRESHOLDS } from './actions.ts';
import { base64url, text, unbase64 } from './bytes.ts';
import { BUNDLE } from './dsse.ts';
import { digest, parseEnvelope } from './envelope.ts';
import { type Fold, type RecordedOutcome, storedBy, type VerifiedCluster, type VerifiedNode } from './fold.ts';
import type { Action, Actions, Intent } from './intent.ts';
import { keyText } from './keytext.ts';
import { call, type Handle } from './module.ts';
import { DEFAULT_MAINTENANCE, MAINTENANCE_POLICY, members, thresholdKey, type Values } from './objects.ts';
import { type Covered, NOTHING_COVERED, type Stored } from './operations.ts';
import type { Origin } from './origin.ts';
import type { Trust } from './trust.ts';
import { verify } from './verify.ts';

/** A node as a page showed it when somebody chose it. The person chose the name; the id is the door's claim. */
export interface NodeRef {
  id: string;
  name: string;
}

export interface VerifiedBundle {
  digest: string;
  driver: string;
  version: string;
  /** Null for a bundle that is known from an admin's order only. */
  publisher: string | null;
}

/** The values that apply while nobody has set an object. */
const DEFAULTS = new Map<string, Values>([
  [MAINTENANCE_POLICY, members(DEFAULT_MAINTENANCE)],
  ...Object.entries(DEFAULT_THRESHOLDS).map(([rule, { warning, critical }]) => [thresholdKey(rule), members({ warning, critical })] as const),
]);

export class VerifiedSite {
  readonly nodes: readonly VerifiedNode[];
  private readonly namesakes = new Map<string, number>();

  /** Without `hasHistory` the fold is empty: the site has dropped audit records that this browser never saw, and serves no signed state. */
  constructor(
    readonly handle: Handle,
    readonly trust: Trust,
    readonly anchor: Intent['anchor'],
    readonly fold: Fold,
    readonly hasHistory: boolean,
    /** The number of the last audit record that the voters' checkpoint covers. */
    private readonly attested = 0,
    /** The only machines and relays to which a secret may be sealed. */
    readonly covered: Covered = NOTHING_COVERED,
  ) {
    this.nodes = Object.values(fold.nodes);
    for (const { name } of this.nodes) this.namesakes.set(name, (this.namesakes.get(name) ?? 0) + 1);
  }

  node(id: string): VerifiedNode | undefined {
    return Object.hasOwn(this.fold.nodes, id) ? this.fold.nodes[id] : undefined;
  }

  /** A node's name for people. It includes the fingerprint if the name is not unique. */
  host(id: string): string | null {
    const name = this.node(id)?.name ?? null;
    return name === null || this.namesakes.get(name) === 1 ? name : `${name} (${keyText(id)})`;
  }

  /** Why these nodes must not enter an intent; null if each id belongs to its name. */
  mismatch(chosen: readonly NodeRef[]): string | null {
    const wrong = chosen.find(({ id, name }) => this.node(id)?.name !== name);
    return wrong ? `The site's signed history has no node ${wrong.name} with the key that this door shows. Reload the page, or use another door.` : null;
  }

  cluster(name: string): VerifiedCluster | undefined {
    return this.fold.clusters.find((cluster) => cluster.name === name);
  }

  /** Outcomes by the digests of their orders. No admin signs an outcome, so a door could make up those after the checkpoint. */
  attestedOutcomes(): Map<string, RecordedOutcome> {
    return new Map(this.fold.outcomes.filter(({ index }) => index <= this.attested).map((known) => [known.digest, known]));
  }

  /** Whether the verified records end at this head of the audit chain, and the voters' checkpoint covers them all. */
  isAttestedAt(head: string | null): boolean {
    return this.anchor.hash === head && this.anchor.index === this.attested;
  }

  /** The admin who has this key. */
  adminOf(key: string): string | undefined {
    return [...this.trust.admins].find(([, admin]) => admin.keys.has(key))?.[0];
  }

  /** Whether a compromised key signed it, and no owner has released it. Such values are never carried into an intent. */
  isHeld(origin: Origin | undefined): boolean {
    return origin?.keys.some((key) => this.trust.gone.has(key)) === true && !this.fold.released.includes(origin.digest);
  }

  /** The signed fields of an object, or its defaults. */
  values(key: string): Values {
    return withDefaults(key, new Map(this.fold.objects[key]?.values));
  }

  /** The same for an object that is replaced whole: the site suspends it while it is held. */
  valuesInForce(key: string): Values {
    return this.isHeld(this.fold.objects[key]) ? withDefaults(key, new Map()) : this.values(key);
  }

  /** The present values that orders of this name have set, also those that are held. */
  stored<N extends ActionName>(name: N): Stored<Actions[N]>[] {
    return storedBy(this.fold, name);
  }

  /** What an approver types, such as `lyon/shop` or `lyon`; undefined if the order can be undone. */
  nameToType(action: Action): string | undefined {
    const name = call<string | null>('site.name_to_type', [this.handle, action, this.trust.name]) ?? undefined;
    return name === undefined || name === this.trust.name ? name : `${this.trust.name}/${name}`;
  }

  /** The bundle that begins with these bytes (base64); null unless a publisher of the site signed it. Throws if they are malformed. */
  async bundle(beginning: string): Promise<VerifiedBundle | null> {
    const bytes = unbase64(beginning);
    const envelope = parseEnvelope(bytes.subarray(4, 4 + new DataView(bytes.buffer, bytes.byteOffset).getUint32(0)));
    for (const [key, publisher] of envelope.type === BUNDLE ? this.trust.publishers : [])
      for (const { sig } of envelope.signatures) {
        if (!verify('ed25519', key, BUNDLE, envelope.payload, sig)) continue;
        const { driver, version } = JSON.parse(text(envelope.payload)) as VerifiedBundle;
        return { digest: base64url(await digest(envelope)), driver, version, publisher };
      }
    return null;
  }

  /** The bundles of earlier orders, for doors of 0.2.0 and before, which serve no manifests. */
  orderedBundles(): VerifiedBundle[] {
    const trusted = Object.entries(this.fold.bundles).filter(([, origin]) => !this.isHeld(origin));
    return trusted.map(([bundle, { driver, version }]) => ({ digest: bundle, driver, version, publisher: null }));
  }
}

export function withDefaults(key: string, values: Values): Values {
  // Only the maintenance policy is set field by field. Thresholds without `critical` are never critical.
  return values.size === 0 || key === MAINTENANCE_POLICY ? new Map([...(DEFAULTS.get(key) ?? []), ...values]) : values;
}
