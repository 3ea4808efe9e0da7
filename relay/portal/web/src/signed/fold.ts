// Nodes, clusters and settings of a verified site, in the shapes that forms read. relay/portal/wasm/src/site/view.rs makes the view.

import type { Action, ActionName, Actions, ChosenSettings, NodeRole } from './actions.ts';
import type { Operations, Stored } from './operations.ts';
import type { Origin } from './origin.ts';
import { CHOICE_HEADER, type Software } from './software.ts';

export interface VerifiedNode {
  id: string;
  name: string;
  probation: boolean;
  /** Null in the pool, and where no signed record says it. */
  cluster: string | null;
  role: NodeRole | null;
}

export interface VerifiedCluster {
  name: string;
  /** False if the leader chose members, or a restore changed them: the chain does not record the result. */
  isExact: boolean;
}

/** What the site decided about an order. */
export interface RecordedOutcome {
  digest: string;
  /** The number of its audit record. */
  index: number;
  /** By the site's time, in milliseconds since 1970. */
  at: number;
  outcome: 'accepted' | 'pending' | 'rejected';
  /** 0 if the order changed no object's generation. */
  generation: number;
}

export interface StandingObject extends Origin {
  /** When its last order was accepted, by the site's time. */
  at: number;
  /** The order that would set all of it; null if it was removed. */
  action: Action | null;
  values: [string, string][];
  /** The fields that a compromised key has set. */
  heldFields: string[];
  /** Whether a compromised key has signed any order behind it. */
  hasHeldOrder: boolean;
}

/** Somebody who has signed by single sign-on. */
export interface SeenPerson {
  admin: string;
  username: string;
  /** The keys of their logins, newest first, with the site's time of each one's last signature. */
  keys: { key: string; at: number }[];
}

interface Plain {
  /** The site's time at its last record, in milliseconds since 1970. */
  time: number;
  /** The ids of revoked nodes. Backups that they signed stay valid. */
  formerNodes: string[];
  /** By the key of `objectChange`. */
  objects: Record<string, StandingObject>;
  /** The join tokens that are neither revoked nor expired. */
  tokens: Pick<Actions, 'token.mint'>[];
  /** Digests of held intents that an owner released. */
  released: string[];
  /** Whether the site is known to accept `with.fields`. */
  acceptsFields: boolean;
  /** The last one that was ordered and not stopped. It may have ended. */
  agentUpgrade: { digest: string; version: string } | null;
  /** The outcomes of the latest orders, oldest first, one for each order. */
  outcomes: RecordedOutcome[];
  /** The people who last signed by single sign-on, newest first. */
  ssoPeople: SeenPerson[];
}

type Ordered = Origin & { version: string; bundle: string };

export interface FoldView extends Plain {
  nodes: VerifiedNode[];
  clusters: (VerifiedCluster & Ordered & { driver: string; settings: ChosenSettings | null; upgrade: Ordered | null })[];
}

export interface Fold extends Plain {
  /** By id. */
  nodes: Record<string, VerifiedNode>;
  clusters: VerifiedCluster[];
  software: Software[];
  /** The bundles that clusters run or are ordered to run, by digest. */
  bundles: Record<string, Origin & { driver: string; version: string }>;
  operations: Operations;
}

/** The present values that orders of this name have set. */
export const storedBy = <N extends ActionName>({ objects }: Pick<Fold, 'objects'>, name: N): Stored<Actions[N]>[] =>
  Object.values(objects).flatMap(({ action, digest, keys, at }) => (action && name in action ? [{ digest, keys, at, order: (action as Actions)[name] }] : []));

const ordersOf = (cluster: FoldView['clusters'][number]): Ordered[] => (cluster.upgrade ? [cluster, cluster.upgrade] : [cluster]);

function softwareOf(view: FoldView): Software[] {
  const addons = storedBy(view, 'cluster.addon.set');
  return view.clusters.map((one) => ({
    cluster: one.name,
    driver: one.driver,
    settings: one.settings,
    versions: [...new Set(ordersOf(one).map(({ version }) => version))],
    upgrade: one.upgrade && { intent: one.upgrade.digest, version: one.upgrade.version, bundle: one.upgrade.bundle },
    addons: addons.filter(({ order }) => order.cluster === one.name).map(({ digest, keys, order }) => ({ digest, keys, name: order.addon, choice: order.manifest[0] === CHOICE_HEADER ? order.manifest : null })),
  }));
}

function operationsOf(view: FoldView): Operations {
  const [channels, tests] = [storedBy(view, 'alert.channel.set'), storedBy(view, 'alert.channel.test')];
  return {
    channels,
    // Saving a channel sends a test message, too.
    tests: channels.map((channel) => tests.find(({ order, at }) => order.name === channel.order.name && at >= channel.at) ?? channel),
    targets: storedBy(view, 'backup.target.set'),
    maintenance: storedBy(view, 'node.maintain'),
  };
}

export const readFold = (view: FoldView): Fold => ({
  ...view,
  nodes: Object.fromEntries(view.nodes.map((node) => [node.id, node])),
  clusters: view.clusters.map(({ name, isExact }) => ({ name, isExact })),
  software: softwareOf(view),
  // A cluster's origin is the order that created it, whose bundle an upgrade may have replaced: the later entry wins.
  bundles: Object.fromEntries(view.clusters.flatMap((one) => ordersOf(one).map(({ bundle, digest, keys, version }) => [bundle, { digest, keys, version, driver: one.driver }]))),
  operations: operationsOf(view),
});
