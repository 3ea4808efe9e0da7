// The dialog that is open.

import { useEffect, useState } from 'preact/hooks';
import { asProblem } from '../api/client.ts';
import type { Problem } from '../api/schema.ts';
import { dialog, type FormInput } from '../state/app.ts';
import { data, type SiteData, useLive } from '../state/data.ts';
import { Cmd, ProblemCard } from '../ui/parts.tsx';
import type { Verified } from './form.ts';
import { fillForm, isForm, loadForm } from './forms.ts';
import { SignDialog } from './sign.tsx';
import { close, Frame } from './frame.tsx';
import { Help, Search } from './search.tsx';

/** What a key in a browser never signs: the whole command, and what it means. */
function Terminal({ title, what, command, icon }: { title: string; what: string; command: string; icon: 'octagon-x' | 'terminal' }) {
  return (
    <Frame title={title} icon={icon} small>
      <div class="dpad">
        <p>{what}</p>
        <p class="muted gap">A browser's key may not sign this. On the computer where <code>qb</code> has your key, run:</p>
        <Cmd>{command}</Cmd>
        <p class="faint gap">It shows the plan and asks before it signs. This page then shows the progress.</p>
        <p class="gap"><button type="button" class="btn" onClick={close}>Close</button></p>
      </div>
    </Frame>
  );
}

/** A door can be a moment behind its checkpoint, or have none yet after a start. */
const RETRY_MS = 3_000;

/** A form stays with the site that it verified when it opened, so its anchor is the state that the person saw. */
function FormDialog({ d, input }: { d: SiteData; input: FormInput }) {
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

export function Dialogs() {
  const open = dialog.value;
  if (!open) return null;
  if (isForm(open)) return data.value && <FormDialog key={`${data.value.name} ${open.kind}`} d={data.value} input={open} />;
  const node = (id: string): string => data.value?.nodes.value.value?.find((n) => n.id === id)?.name ?? id;
  switch (open.kind) {
    case 'revoke': return <Terminal icon="octagon-x" title={`Revoke ${node(open.node)}`} what={`${node(open.node)} leaves the site permanently: its key is never accepted again. With --then wipe, the node also deletes its keys and state.`} command={`qb node revoke ${node(open.node)}`} />;
    case 'delete': return <Terminal icon="octagon-x" title={`Delete ${open.cluster}`} what={`Everything that runs in ${open.cluster} stops, and its nodes return to the pool. Only an owner can order this.`} command={`qb cluster delete ${open.cluster}`} />;
    case 'search': return <Search />;
    case 'help': return <Help />;
    case 'login': return null;
  }
}
