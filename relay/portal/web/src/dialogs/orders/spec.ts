// What a form needs to know of an order besides its schema.

import type { ComponentChildren } from 'preact';
import type { ActionName, Actions } from '../../signed/actions.ts';
import type { Change } from '../../signed/orders.ts';
import type { VerifiedSite } from '../../signed/site.ts';
import type { Json } from '../../signed/strict.ts';
import type { SiteData } from '../../state/data.ts';
import { byName } from '../../state/format.ts';
import type { Option } from '../controls.tsx';
import type { Verified } from '../form.ts';
import type { Schema } from './schema.ts';

export interface Choice extends Option {
  /** What is signed for it; by default the value. */
  signed?: string;
}

export interface Facts<Loaded = unknown> extends Verified {
  loaded: Loaded;
  /** When the form was opened, in milliseconds by this computer's clock. */
  opened: number;
}

/** The values of the text fields and pickers above a field, by name. A node is given by its id. */
export type Above = Readonly<Record<string, string>>;

export interface FieldSpec<Loaded = unknown> {
  /** By default made from the field's name. */
  label?: string;
  help?: string;
  placeholder?: string;
  /** The text that it starts with, unless it has a current value. */
  initial?: string;
  /** The verified value that stays unless the person edits the field. */
  current?(facts: Facts<Loaded>, above: Above): Json | undefined;
  /** Makes it a picker. Fields for nodes, clusters and admins have one by default. */
  choices?(facts: Facts<Loaded>, above: Above): Choice[];
  /** Said when there are no choices. */
  empty?: string;
  /** Normalizes the text, or each element of a list. Throws a sentence if it is invalid. */
  clean?(text: string): string;
}

export interface OrderSpec<Body, Loaded = unknown> {
  /** Whether its fields open with the stored order for the same node, cluster or name, unless a compromised key signed that. */
  showsStored?: boolean;
  /** By the names of the members; those of nested objects go by their own names. */
  fields?: Record<string, FieldSpec<Loaded>>;
  /** Fields that the order does not have. `change` turns them into a part of the action. */
  extra?: Record<string, Schema>;
  /** The members that nobody types. */
  derived?: { [M in keyof Body]?: (facts: Facts<Loaded>, typed: Body) => Body[M] };
  /** Why the order does not apply to this site now. */
  unavailable?(facts: Facts<Loaded>): string | null;
  /** Why these values cannot be signed together. */
  check?(body: Body, facts: Facts<Loaded>): string | null;
  expect?(body: Body, site: VerifiedSite): string[];
  /** Replaces the plain action. */
  change?(body: Body, facts: Facts<Loaded>): Change | string;
  /** For a destructive order: the name to type after the site's, or '' for the site's alone. Null if this one needs none. */
  confirm?(body: Body, site: VerifiedSite): string | null;
  /** What to know before signing. */
  warning?(body: Body, site: VerifiedSite): string | null;
  /** The words of the equivalent command, and its arguments before quoting. */
  command: string;
  args?(body: Body, facts: Facts<Loaded>): (string | number)[];
  /** Replaces both, where the values decide which command it is. */
  commandLine?(body: Body, site: VerifiedSite): string;
  /** The path below the site, and the text, of the button that leads on. */
  follow?(body: Body): [string[], string];
  after?(body: Body, facts: Facts<Loaded>): ComponentChildren;
  load?(d: SiteData, site: VerifiedSite): Promise<Loaded>;
  /** Whether the trust log has all that it needs. */
  withoutHistory?: boolean;
}

export type OrderSpecs = { [N in ActionName]?: OrderSpec<Actions[N]> };

const nodeLists = new WeakMap<VerifiedSite, Choice[]>();

/** The verified nodes, by name. Namesakes are told apart by their fingerprints. */
export function nodeChoices(site: VerifiedSite): Choice[] {
  const list = nodeLists.get(site) ?? [...site.nodes].sort(byName).map(({ id, cluster }) => ({ value: hostOf(site, id), signed: id, note: cluster ?? '' }));
  nodeLists.set(site, list);
  return list;
}

export const namesAsChoices = (names: Iterable<string>): Choice[] => [...new Set(names)].sort().map((value) => ({ value }));
export const clusterChoices = (site: VerifiedSite): Choice[] => namesAsChoices(site.fold.clusters.map(({ name }) => name));
export const adminChoices = (site: VerifiedSite): Choice[] => [...site.trust.admins].map(([value, { role }]) => ({ value, note: role }));

export const hostOf = (site: VerifiedSite, node: string): string => site.host(node) ?? node;

/** How a command names a node: by its fingerprint if the name is not unique. */
export const nodeArg = (site: VerifiedSite, node: string): string => hostOf(site, node).replace(/^.* \((.*)\)$/, '$1');

/** An option of a command, once for each value. */
export const flags = (name: string, ...values: (string | null)[]): string[] => values.flatMap((value) => (value ? [name, value] : []));

export const pairText = ({ key, value }: { key: string; value: string }): string => `${key}=${value}`;
