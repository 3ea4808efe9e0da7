// A form is a pure function from what was typed and what was verified to a change and its controls. It has no state and
// makes no requests, so test/lying_door can run every form against altered answers.

import type { ComponentChildren } from 'preact';
import type { NodeView } from '../api/schema.ts';
import type { NodeRef, VerifiedBundle, VerifiedSite } from '../signed/site.ts';
import type { FormInput } from '../state/app.ts';
import type { Change } from '../state/sign.ts';
import type { IconName } from '../ui/icons.tsx';

export type FormKind = FormInput['kind'];
export type InputOf<K extends FormKind> = Extract<FormInput, { kind: K }>;

export interface Verified {
  site: VerifiedSite;
  /** Loaded only for the form that creates a cluster. */
  bundles: readonly VerifiedBundle[];
}

export interface FormContext<K extends FormKind> extends Verified {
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
}

export type Form<K extends FormKind> = (input: InputOf<K>, context: FormContext<K>) => FormView;

export const hasNode = (chosen: readonly NodeRef[], id: string): boolean => chosen.some((node) => node.id === id);

/** A copy of a selection in which a node is selected or deselected. */
export const withNode = (chosen: readonly NodeRef[], node: NodeRef, on: boolean): NodeRef[] => [...chosen.filter(({ id }) => id !== node.id), ...(on ? [node] : [])];
