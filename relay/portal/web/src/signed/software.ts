// What admins have ordered each cluster to run: driver, versions and add-ons.

import type { ChosenSettings } from './actions.ts';
import type { Origin } from './origin.ts';

/** The first line of an add-on of the catalogue, as in agent/drivers/src/addon_sets/choice.rs. */
export const CHOICE_HEADER = 'apiVersion: addons.qb.io/v1';

export interface SignedAddon extends Origin {
  name: string;
  /** The signed lines of an add-on of the catalogue. Null for a manifest. */
  choice: string[] | null;
}

export interface Software {
  cluster: string;
  driver: string;
  settings: ChosenSettings | null;
  /** The version that all members have reached, and that of the last upgrade. */
  versions: string[];
  /** The last upgrade, whatever became of it. `intent` is the digest of its order. */
  upgrade: { intent: string; version: string; bundle: string } | null;
  addons: SignedAddon[];
}
