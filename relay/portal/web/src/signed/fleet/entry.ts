// The types of the entries of a fleet's log: see consensus/model/src/fleet/entry.

import type { Action, Actions, DrainChoices, Label, NewKey, Policy, Recovery, Role } from '../actions.ts';

/** What the names of a fleet's people begin with at its sites. */
export const ADMIN_PREFIX = 'fleet-';

export interface Founder {
  admin: string;
  name: string;
  keys: NewKey[];
}

/** Exactly one member is there. */
export interface Step {
  do?: Action;
  'upgrade-cluster'?: Action;
  'upgrade-agents'?: Omit<Actions['agent.upgrade'], 'first'>;
  'update-addon'?: Actions['cluster.addon.set'] & { reset: string[] };
  maintain?: Omit<Actions['node.maintain'], 'nodes' | 'until_ms'> & { cluster?: string; labels: Label[]; days: number; drain: DrainChoices };
  authorize?: { token: string; hosts: string[] };
  'label-node'?: { host: string; set: Label[]; remove: string[] };
  attach?: { cluster: string; control_plane: string[]; workers: string[]; ignore: string[] };
  reseal?: Action;
  'stop-upgrade'?: { cluster?: string };
  'set-policy'?: Partial<Policy>;
  'rotate-key'?: { cluster: string };
  'set-ntp'?: { host: string; servers: string[] };
}

/** A role at the sites that a selector matches. */
export interface Binding {
  role: Role;
  sites: string;
}

export interface ListedSite {
  site: string;
  name: string;
  labels: Label[];
}

export interface Rollout {
  waves: { sites: number; root: string }[];
  soak_ms: number;
  deadline_ms: number;
  max_failures: number;
  /** When sites start: empty for any time, `site` for each site's maintenance window. */
  window: string;
}

export interface Order {
  selector: string;
  expires_ms: number;
  steps: Step[];
  /** The Merkle root of what differs by site. */
  parts?: string;
  rollout?: Rollout;
  /** The orders of templates have one. */
  series?: string;
}

/** Exactly one member is there. */
export interface Change {
  add?: { admin: string; name: string; roles: Binding[]; keys: NewKey[] };
  remove?: Actions['admin.remove'];
  roles?: { admin: string; roles: Binding[] };
  key_add?: Actions['key.add'];
  key_revoke?: Actions['key.revoke'];
  policy?: { owners_needed: number };
  recovery?: Actions['recovery.set'];
}

/** Exactly one member is there. Those that the pages do not read are left out. */
export interface Body {
  found?: { name: string; founders: Founder[]; recovery: Recovery | null };
  people?: Change;
  recover?: { owners: Founder[]; recovery: Recovery | null };
  order?: Order;
  pause?: { order: number };
  resume?: { order: number; max_failures?: number };
  withdraw?: { order: number };
  sites?: { set: ListedSite[]; remove: string[] };
  channel_test?: { name: string };
  approved?: { payload: string };
}
