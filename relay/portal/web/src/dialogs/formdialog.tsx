// The dialog of a form: it verifies the site, and then shows the form.

import { useEffect, useLayoutEffect, useState } from 'preact/hooks';
import { asProblem } from '../api/client.ts';
import type { Problem } from '../api/schema.ts';
import type { VerifiedSite } from '../signed/site.ts';
import { dialog, go, sitePath } from '../state/app.ts';
import { type SiteData, useLive } from '../state/data.ts';
import type { FormInput } from '../state/forminput.ts';
import { ProblemCard } from '../ui/parts.tsx';
import { Picker } from './controls.tsx';
import { type FormView, type InputOf, NO_HISTORY, type Opener } from './form.ts';
import { fillForm, type FormState, loadForm, settle } from './forms.ts';
import { Frame } from './frame.tsx';
import { openerOf, SUBJECTS } from './openers.ts';
import { hasPage, titleOf } from './orders/catalogue.ts';
import { SignDialog } from './sign.tsx';

/** A door can be a moment behind its checkpoint, or have none yet after a start. */
const RETRY_MS = 3_000;

/** Runs the asynchronous step of a view. Its result counts only for the key and the site that it was made for. */
function usePrepared(view: FormView | null, site: VerifiedSite | undefined): FormView | null {
  const [done, setDone] = useState<{ key: string; site: typeof site; result: FormView } | null>(null);
  const key = view?.prepare?.key;
  useEffect(() => {
    let isCurrent = true;
    if (view && key !== undefined) void settle({ ...view, blocked: null }).then((result) => isCurrent && setDone({ key, site, result }));
    return () => {
      isCurrent = false;
    };
  }, [key, site]);
  if (!view?.prepare) return view;
  if (!done || done.key !== key || done.site !== site) return { ...view, change: null, blocked: 'Preparing the order.' };
  return { ...view, change: done.result.change, blocked: done.result.blocked ?? view.blocked ?? null };
}

/** Goes on to the designed form of an order, after asking what it is for if that is not preset. */
function OpenDesigned({ input: { order, fields = {} }, opener, site }: { input: InputOf<'order'>; opener: Opener; site: VerifiedSite }) {
  const { needs } = opener;
  const options = needs ? SUBJECTS[needs].choices(site) : [];
  const preset = needs && fields[needs];
  const [chosen, setChosen] = useState<readonly string[]>(options.length === 1 && !preset ? options.map(({ value }) => value) : []);
  // Without the history no name can be checked here. The form then says whether it can work.
  const isKnown = !needs || (Boolean(preset) && (!site.hasHistory || options.some(({ value }) => value === preset)));
  useLayoutEffect(() => {
    if (isKnown) dialog.value = opener.open(fields, site);
  }, [isKnown]);
  if (!needs || isKnown) return null;
  const proceed = (): void => {
    dialog.value = opener.open({ ...fields, [needs]: chosen[0] ?? '' }, site);
  };
  const error = preset && chosen.length === 0 ? `The site's signed history has no ${needs} ${preset}. Choose from the list.` : null;
  const empty = site.hasHistory ? `The site has no ${needs} yet.` : NO_HISTORY;
  return (
    <Frame title={titleOf(order)} icon="file-signature" small>
      <div class="dpad">
        <Picker label={SUBJECTS[needs].label} options={options} value={chosen} set={setChosen} error={error} empty={empty} />
        <button type="button" class="btn p" disabled={chosen.length === 0} onClick={proceed}>Continue</button>
      </div>
    </Frame>
  );
}

function edit(typed: Partial<FormInput>): void {
  // A file that was chosen may finish loading after its dialog was closed.
  if (dialog.peek()) dialog.value = { ...dialog.peek(), ...typed } as FormInput;
}

/** Leaves the dialog for the page of an order. Such a form must work while the site cannot be verified. */
function OpenPage({ order }: { order: string }) {
  useLayoutEffect(() => {
    dialog.value = null;
    go(sitePath('actions', order));
  }, []);
  return null;
}

export const FormDialog = ({ d, input }: { d: SiteData; input: FormInput }) =>
  input.kind === 'order' && hasPage(input.order) ? <OpenPage order={input.order} /> : <VerifiedForm d={d} input={input} />;

/** A form stays with the site that it verified when it opened, so its anchor is the state that the person saw. */
function VerifiedForm({ d, input }: { d: SiteData; input: FormInput }) {
  const observed = useLive(d.nodes);
  // The form that creates a cluster takes over no value, and follows new bundles and clusters. The door's lists say when.
  const follows = input.kind === 'create';
  const listed = JSON.stringify([useLive(follows ? d.bundles : undefined), useLive(follows ? d.clusters : undefined)?.length]);
  const [opened] = useState(Date.now());
  const [planned, setPlanned] = useState<string[]>([]);
  const [state, setState] = useState<FormState | null>(null);
  const [failure, setFailure] = useState<Problem | null>(null);
  const [turn, setTurn] = useState(0);
  const reload = (): void => setTurn((last) => last + 1);
  useLayoutEffect(() => {
    let isCurrent = true;
    loadForm(d, input).then(
      (next) => isCurrent && setState(next),
      (e: unknown) => {
        if (!isCurrent) return;
        // It also verifies again after its own intent, whose outcome must stay on the screen.
        if (!follows) setState(null);
        setFailure(asProblem(e));
        setTimeout(() => isCurrent && reload(), RETRY_MS);
      },
    );
    return () => {
      isCurrent = false;
    };
  }, [turn, listed]);
  const opener = input.kind === 'order' ? openerOf(input.order) : undefined;
  const view = usePrepared(state && observed && !opener ? fillForm(input, { ...state, observed, planned, opened, edit }) : null, state?.site);
  if (state && opener && input.kind === 'order') return <OpenDesigned input={input} opener={opener} site={state.site} />;
  if (state && view) return <SignDialog {...view} site={state.site} reload={reload} planned={(plan) => setPlanned(plan.nodes.map((n) => n.node))} />;
  const problem = state ? d.nodes.problem.value : failure;
  return (
    <Frame title="Verifying the site" icon="file-signature" small>
      <div class="dpad">{problem ? <ProblemCard problem={problem} /> : <p class="muted" role="status">This browser is checking the signatures in the site's audit log. The first time takes longest.</p>}</div>
    </Frame>
  );
}
