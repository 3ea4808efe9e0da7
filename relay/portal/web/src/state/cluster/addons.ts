// What forms and pages ask about add-ons of the catalogue. agent/orders has the rules, so all of it needs the module.

import { call, Refusal } from '../../signed/module.ts';
import type { Values } from '../../signed/objects.ts';
import { type Bundle, plainBundles, type SetAddon } from '../../signed/orders.ts';
import type { VerifiedSite } from '../../signed/site.ts';
import { type AddonSpec, addonSets, setOf } from './catalogue.ts';

/** A release of an add-on with its values. */
export interface Choice {
  version: string;
  bundle: string;
  /** The versions of Kubernetes to which the site holds the cluster; null for any. */
  kubernetes: string | null;
  values: Values;
}

export const bundleName = (addon: string): string => `addon-${addon}`;

/** The choice in the signed lines of an add-on; null for a manifest, and for lines that `qb` would not write. */
export function readChoice(lines: readonly string[]): Choice | null {
  const found = call<[string, string, string | null, Record<string, string>] | null>('addon.read', [lines]);
  return found && { version: found[0], bundle: found[1], kubernetes: found[2], values: new Map(Object.entries(found[3])) };
}

function unlessRefused<T>(name: string, args: unknown[]): T | undefined {
  try {
    return call<T | null>(name, args) ?? undefined;
  } catch (e) {
    if (e instanceof Refusal) return undefined;
    throw e;
  }
}

/** The version and bundle that a request means. Undefined if there is no version; the request's plan then says why. */
export const releaseOf = (site: VerifiedSite, request: SetAddon, bundles: readonly Bundle[]) =>
  unlessRefused<[version: string, bundle: string | null]>('addon.release', [site.handle, request, plainBundles(bundles), addonSets()]);

/** An option of the cluster that the add-on needs with these values, and that is not on. */
export const missingOption = (spec: AddonSpec, values: Values, ofCluster: Values) =>
  unlessRefused<string>('addon.lacks', [setOf(spec), Object.fromEntries(values), Object.fromEntries(ofCluster)]);

/** The next version on the way to the newest one that supports both versions of Kubernetes; none if there is no way. */
export const nextVersion = (spec: AddonSpec, from: string, running: string, coming = running) => unlessRefused<string>('addon.next', [setOf(spec), from, running, coming]);
