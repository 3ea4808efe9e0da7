// The table of all forms that sign.

import { asProblem } from '../api/client.ts';
import type { SiteData } from '../state/data.ts';
import type { FormInput } from '../state/forminput.ts';
import { loadBundles, loadVerified } from '../state/verified.ts';
import { acknowledge, silence, threshold, unsilence } from './alerts.tsx';
import { authorize, reauthorize } from './authorize.tsx';
import { create } from './create.tsx';
import { type Form, type FormContext, type FormKind, type FormView, NO_HISTORY, type Verified } from './form.ts';
import { label } from './label.tsx';
import { healing, maintenance, pauseHealing } from './maintenance.tsx';
import { attach, detach } from './members.tsx';
import { orderForm } from './orders/form.tsx';
import { proposal } from './proposal.tsx';
import { CLUSTER_FORMS } from './cluster/forms.ts';
import { PEOPLE_FORMS } from './people/forms.ts';
import { SSO_FORMS } from './sso/forms.tsx';
import { OPERATIONS_FORMS } from './operations/forms.ts';

export const FORMS: { [K in FormKind]: Form<K> } = {
  ...CLUSTER_FORMS,
  ...PEOPLE_FORMS,
  ...SSO_FORMS,
  ...OPERATIONS_FORMS,
  order: orderForm,
  acknowledge, attach, authorize, create, detach, healing, label, maintenance, 'pause-healing': pauseHealing, proposal, reauthorize, silence, threshold, unsilence,
};

/** The forms that resolve no name and take over no value. */
const WITHOUT_HISTORY: readonly FormKind[] = ['acknowledge', 'authorize', 'create', 'pause-healing', 'silence', 'unsilence'];

export type FormState = Verified & { loaded: unknown };

const formOf = (input: FormInput) => FORMS[input.kind] as Form<FormKind>;
const canWork = (input: FormInput, { hasHistory }: Verified['site']): boolean =>
  hasHistory || formOf(input).withoutHistory === true || WITHOUT_HISTORY.includes(input.kind);

/** Runs the form's own `load`, if it has one. */
export async function loadExtra(d: SiteData, site: Verified['site'], input: FormInput): Promise<unknown> {
  return canWork(input, site) ? formOf(input).load?.(d, site, input) : undefined;
}

/** Fetches and verifies all that a form needs. Throws if the door fails or its answers do not verify. */
export async function loadForm(d: SiteData, input: FormInput): Promise<FormState> {
  const site = await loadVerified(d);
  const [bundles, loaded] = await Promise.all([input.kind === 'create' || formOf(input).bundles ? loadBundles(d, site) : [], loadExtra(d, site, input)]);
  return { site, bundles, loaded };
}

export function fillForm(input: FormInput, context: FormContext<FormKind>): FormView {
  const form = formOf(input);
  if (canWork(input, context.site)) return form(input, context);
  // Its `load` has not run.
  const view = form.load ? ({ title: 'This form is not available', icon: 'terminal', command: 'qb' } as const) : form(input, context);
  return { title: view.title, icon: view.icon, change: null, blocked: NO_HISTORY, command: `${view.command.split(' ', 3).join(' ')} --help`, left: null };
}

/** The view after its asynchronous step. If that fails, the view is blocked. */
export async function settle(view: FormView): Promise<FormView> {
  try {
    return view.prepare ? { ...view, change: await view.prepare.run() } : view;
  } catch (e) {
    return { ...view, change: null, blocked: asProblem(e).detail };
  }
}
