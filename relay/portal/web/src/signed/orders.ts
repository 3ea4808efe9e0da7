// Requests, and the orders and intents that they lead to. agent/orders decides both, as it does for `qb`.

import type { Action, ChosenSettings, DrainChoices, NodeRole, PlacedNode } from './actions.ts';
import { type Bytes, random, utf8 } from './bytes.ts';
import { call, Refusal } from './module.ts';
import type { VerifiedSite } from './site.ts';

/** New values by name. Null resets or removes one. */
export type Changes = Record<string, string | null>;

/** A bundle whose manifest was verified. Its name is that of its driver, or `addon-NAME`. */
export type Bundle = Record<'digest' | 'name' | 'version', string>;

export const plainBundles = (all: readonly Bundle[]): Bundle[] => all.map(({ digest, name, version }) => ({ digest, name, version }));

export interface SetAddon {
  cluster: string;
  addon: string;
  version?: string | undefined;
  bundle?: string | undefined;
  options?: Changes;
  any_kubernetes?: boolean;
}

/** See agent/orders/src/request.rs. Nodes are named by their ids. An order that has no request is signed as it is. */
export type Request =
  | { 'create-cluster': { cluster: string; bundle: string; settings: ChosenSettings | undefined } }
  | { 'upgrade-cluster': { cluster: string; version: string; bundle: string; batch: number; ignore: string[]; drain: DrainChoices | undefined } }
  | { 'upgrade-agents': { bundle: string; first: string[]; batch: number } }
  | { maintain: { task: string; nodes: string[]; batch: number; window: string; start: number; every_days: number; drain: DrainChoices } }
  | { 'set-addon': SetAddon }
  | { 'set-options': { cluster: string; options: Changes; rotate_key: boolean } }
  | { attach: { cluster: string; control_plane?: string[]; nodes?: string[]; count?: number; control_planes?: number; ignore?: string[] | undefined } }
  | { 'label-node': { node: string; labels: Changes } }
  | { 'set-ntp': { node: string; servers: string[] } };

export interface Change {
  action: Action;
  /** Objects that must not have changed when the site gets the intent, such as `cluster/shop`. */
  expect?: string[];
  /** For `with.fields`: the whole set with the same effect, which older sites accept. It is signed only on request. */
  whole?: Action;
  /** Cites the proposal that this change approves. An approval is never proposed again. */
  note?: string;
}

/**
 * The order for a request, or a sentence that says why there is none. Of `bundles` with one name and version, the last is preferred.
 * Add-ons and upgrades need the `catalogue`.
 */
export function changeFor(site: VerifiedSite, request: Request, bundles: readonly Bundle[] = [], catalogue: object = {}): Change | string {
  try {
    const [order, next] = call<{ action: Action; expect: string[]; whole: Action | null }[]>('orders.plan', [site.handle, request, plainBundles(bundles), catalogue]);
    if (!order || next) return 'This takes several orders. Make this change with qb.';
    return { action: order.action, expect: order.expect, ...(order.whole && { whole: order.whole }) };
  } catch (e) {
    if (e instanceof Refusal) return e.message;
    throw e;
  }
}

/** The same for a step that has no form. Throws the sentence. */
export function requireChange(...request: Parameters<typeof changeFor>): Change {
  const change = changeFor(...request);
  if (typeof change === 'string') throw new Error(change);
  return change;
}

/** The bytes of the intent for a change by the admin `by`, as of now. Throws if no site would accept it. */
export function draftIntent(site: VerifiedSite, { action, expect = [], note }: Change, by: string): Bytes {
  const newlyNamed = site.nodes.filter(({ id, name }) => site.covered.nodes.get(id) !== name).map(({ id }) => id);
  return utf8(call('orders.intent', [site.handle, site.anchor, action, expect, by, Date.now(), newlyNamed, note ?? null], random(16)));
}

/** The request to attach nodes with exactly these roles. */
export function attachRequest(cluster: string, placed: readonly PlacedNode[], ignore?: string[]): Request {
  const withRole = (role: NodeRole): string[] => placed.filter((one) => one.role === role).map(({ node }) => node);
  return { attach: { cluster, control_plane: withRole('control-plane'), nodes: withRole('worker'), control_planes: 0, ignore } };
}
