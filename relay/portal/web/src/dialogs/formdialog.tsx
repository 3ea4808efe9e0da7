// The dialog of a form: it verifies the site, and then shows the form.

import { useEffect, useState } from 'preact/hooks';
import { asProblem } from '../api/client.ts';
import type { Problem } from '../api/schema.ts';
import { dialog, type FormInput } from '../state/app.ts';
import { type SiteData, useLive } from '../state/data.ts';
import { ProblemCard } from '../ui/parts.tsx';
import type { Verified } from './form.ts';
import { fillForm, loadForm } from './forms.ts';
import { Frame } from './frame.tsx';
import { SignDialog } from './sign.tsx';

/** A door can be a moment behind its checkpoint, or have none yet after a start. */
const RETRY_MS = 3_000;

/** A form stays with the site that it verified when it opened, so its anchor is the state that the person saw. */
export function FormDialog({ d, input }: { d: SiteData; input: FormInput }) {
  const observed = useLive(d.nodes);
  // The form that creates a cluster takes over no value, and follows new bundles and clusters. The door's lists say when.
  const follows = input.kind === 'create';
  const listed = JSON.stringify([useLive(follows ? d.bundles : undefined), useLive(follows ? d.clusters : undefined)?.length]);
  const [opened] = useState(Date.now());
  const [planned, setPlanned] = useState<string[]>([]);
  const [state, setState] = useState<Verified | null>(null);
  const [failure, setFailure] = useState<Problem | null>(null);
  const [turn, setTurn] = useState(0);
  const reload = (): void => setTurn((last) => last + 1);
  useEffect(() => {
    let isCurrent = true;
    loadForm(d, input.kind).then(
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
  if (state && observed) {
    const edit = (typed: Partial<FormInput>): void => {
      dialog.value = { ...dialog.peek(), ...typed } as FormInput;
    };
    const view = fillForm(input, { ...state, observed, planned, opened, edit });
    return <SignDialog {...view} site={state.site} reload={reload} planned={(plan) => setPlanned(plan.nodes.map((n) => n.node))} />;
  }
  const problem = state ? d.nodes.problem.value : failure;
  return (
    <Frame title="Verifying the site" icon="file-signature" small>
      <div class="dpad">{problem ? <ProblemCard problem={problem} /> : <p class="muted" role="status">This browser is checking the signatures in the site's audit log. The first time takes longest.</p>}</div>
    </Frame>
  );
}
