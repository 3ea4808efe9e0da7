// A form is a pure function from what was typed and what was verified to a change and its controls. It has no state and
// makes no requests, so test/lying_door can run every form against altered answers.

import type { ComponentChildren } from 'preact';
import type { NodeView } from '../api/schema.ts';
import type { ActionName } from '../signed/actions.ts';
import type { Change } from '../signed/orders.ts';
import type { NodeRef, VerifiedBundle, VerifiedSite } from '../signed/site.ts';
import type { SiteData } from '../state/data.ts';
import type { FormInput, Presets } from '../state/forminput.ts';
import type { IconName } from '../ui/icons.tsx';

export type FormKind = FormInput['kind'];
export type InputOf<K extends FormKind> = Extract<FormInput, { kind: K }>;

export interface Verified {
  site: VerifiedSite;
  /** Empty unless the form declares `bundles`. */
  bundles: readonly VerifiedBundle[];
}

export interface FormContext<K extends FormKind, Loaded = unknown> extends Verified {
  /** What the form's `load` returned. */
  loaded: Loaded;
  /** The door's list of nodes, which is not verified. It is for display, and to narrow a choice among verified candidates. */
  observed: readonly NodeView[];
  /** Ids of the nodes in the door's last plan. */
  planned: readonly string[];
  /** When the form was opened, in milliseconds by this computer's clock. */
  opened: number;
  edit(typed: Partial<InputOf<K>>): void;
}

export interface FormView {
  title: string;
  icon: IconName;
  /** Null while the choices make no change yet. */
  change: Change | null;
  /** Why the choices cannot be signed as they are. */
  blocked?: string | null;
  command: string;
  left: ComponentChildren;
  /** Shown above the plan. */
  warn?: ComponentChildren;
  /** Where to go on after it was accepted: path and text of the button. */
  follow?: [string, string];
  danger?: boolean;
  /** The order would have no effect if a browser's key signed it, so such a key proposes it. */
  needsFullKey?: boolean;
  /** Shown below the outcome once the order is sent or proposed. Unlike `left`, it can still be clicked then. */
  after?: ComponentChildren;
  /** For a change that takes an asynchronous step, such as sealing a secret. Leave `change` null. */
  prepare?: Preparation | null;
}

export interface Preparation {
  /** Everything typed that `run` depends on. It runs again when this changes. The key stays in memory. */
  key: string;
  /** Makes no requests. The message of an error is shown as `blocked`. */
  run(): Promise<Change>;
}

/** The objects that a person can be asked to choose before a form opens. */
export type Subject = 'cluster' | 'node' | 'admin' | 'rule';

/** How a designed form is opened for an order, from the Actions page, the search or a remedy. */
export interface Opener {
  /** Chosen first, unless preset. `open` gets a verified name for it. */
  needs?: Subject;
  open(fields: Presets, site: VerifiedSite): FormInput;
}

export interface FormTraits<K extends FormKind, Loaded = unknown> {
  /** The orders for which this form replaces the one made from the schema. */
  covers?: Partial<Record<ActionName, Opener>>;
  /** Whether it needs the site's verified bundles. */
  bundles?: boolean;
  /** Whether it resolves no name and takes over no value, and so works after the site has dropped old audit records. */
  withoutHistory?: boolean;
  /** Fetches more data when the form opens, and on "Plan again". It must verify whatever enters the action. */
  load?(d: SiteData, site: VerifiedSite, input: InputOf<K>): Promise<Loaded>;
}

export type Form<K extends FormKind> = ((input: InputOf<K>, context: FormContext<K>) => FormView) & FormTraits<K>;

/** A form with traits. The type of `context.loaded` is what `traits.load` returns. */
export function defineForm<K extends FormKind, Loaded = undefined>(
  traits: FormTraits<K, Loaded>,
  view: (input: InputOf<K>, context: FormContext<K, Loaded>) => FormView,
): Form<K> {
  return Object.assign((input: InputOf<K>, context: FormContext<K>) => view(input, context as FormContext<K, Loaded>), traits);
}

export const NO_HISTORY = 'This door has neither the oldest audit records nor a signed state, so this browser cannot verify names and current values. Try again when the site is online, or make this change with qb.';

export const hasNode = (chosen: readonly NodeRef[], id: string): boolean => chosen.some((node) => node.id === id);

/** A copy of a selection in which a node is selected or deselected. */
export const withNode = (chosen: readonly NodeRef[], node: NodeRef, on: boolean): NodeRef[] => [...chosen.filter(({ id }) => id !== node.id), ...(on ? [node] : [])];

/** The result of `changeFor` as a change, or as the reason why there is none. Null stands for choices that are not complete. */
export const orBlocked = (planned: Change | string | null): [Change | null, string | null] => (typeof planned === 'string' ? [null, planned] : [planned, null]);
