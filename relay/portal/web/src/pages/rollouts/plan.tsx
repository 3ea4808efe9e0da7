// The plan of a new rollout, and its button. Whoever signs has made the plan: the terminal, or this page for a passkey.

import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { go } from '../../state/app.ts';
import type { Draft, FleetBundle, RolloutRequest } from '../../state/fleet/draft.ts';
import { append, mayTakeEffect } from '../../state/fleet/entries.ts';
import { type PagePlan, planRollout } from '../../state/fleet/plan.ts';
import type { SiteSummary } from '../../state/fleet/summary.ts';
import { capitalized, plural } from '../../state/format.ts';
import { type Printed, useQuery, useTask } from '../../state/tasks.ts';
import { Cmd } from '../../ui/parts.tsx';
import { TaskButton, TaskOutcome, Unanswered } from '../../ui/task.tsx';
import { EntryFailure } from '../trusted/fork.tsx';
import { useWork } from '../trusted/parts.tsx';
import { type Fleet, ordersPath } from './parts.tsx';

/** A wave with more sites is folded. */
const UNFOLDED = 30;

interface Planned {
  fleet: Fleet;
  /** A plan holds only while this stays the same object. */
  draft: Draft;
  /** The request, or what is missing for one. */
  rollout: RolloutRequest | string;
  /** The sites that it selects, and the bundles at the fleet's relay. */
  selected: SiteSummary[];
  bundles: FleetBundle[];
}

/** What `--plan` prints. */
interface Plan extends Pick<PagePlan, 'sentence' | 'waves'> {
  digest: string;
  /** How many people must sign. */
  signers: number;
  body: { order: { parts: string } };
}

const PlanView = ({ sentence, warnings, waves, first = [], remedies = [], signers = 1 }: Pick<PagePlan, 'sentence' | 'waves' | 'warnings'> & Partial<Pick<PagePlan, 'first' | 'remedies'>> & { signers?: number }) => (
  <>
    <p class="strong fld any">{capitalized(sentence)}</p>
    {first.length > 0 ? (
      <div class="fld any">
        <p>Add-ons that do not run on the new Kubernetes are updated first:</p>
        <ul class="causes">{first.map((step) => <li key={step}>{step}</li>)}</ul>
      </div>
    ) : null}
    {warnings.map((warning) => <p key={warning} class="why act any">{warning}</p>)}
    {remedies.map(({ why, command }) => <div key={command} class="fld"><p class="why act any">{why}</p><Cmd on="your computer">{command}</Cmd></div>)}
    {waves.map((names, at) => (
      <details key={names[0]} class="fld" open={names.length <= UNFOLDED}>
        <summary>Wave {at + 1}: {plural(names.length, 'site')}</summary>
        <p class="muted any">{[...names].sort().join(', ')}</p>
      </details>
    ))}
    {signers > 1 ? <p class="why act">It starts once {signers} owners have signed.</p> : null}
  </>
);

const NoPlan = ({ rollout }: Pick<Planned, 'rollout'>) => <p class="muted">{typeof rollout === 'string' ? rollout : 'The plan lists the sites of each wave, and changes nothing.'}</p>;

/** `children` is the button that starts it. */
const Buttons = ({ isPlanned, isDisabled, plan, children }: { isPlanned: boolean; isDisabled: boolean; plan(): void; children: ComponentChildren }) => (
  <p class="row wrap gap">
    <button type="button" class={children ? 'btn' : 'btn p'} disabled={isDisabled} onClick={plan}>{isPlanned ? 'Plan again' : 'Show the plan'}</button>
    {children}
  </p>
);

/** The terminal signs only while its plan is still the one that is shown here. */
export function TerminalPlan({ fleet, draft, rollout }: Planned) {
  const { log } = fleet.snapshot;
  const [planned, setPlanned] = useState<Draft | null>(null);
  const request = typeof rollout !== 'string' && planned === draft ? { fleet: log.id, rollout } : null;
  const plan = useQuery<Printed<Plan>>(request && { 'plan-rollout': request });
  const [firstNew] = useState(log.digests.length);
  const task = useTask((asked) => asked['start-rollout']?.fleet === log.id, async () => {
    await fleet.refresh();
    // Somebody else may have signed an order for the same sites meanwhile. Then the list shows both.
    const root = plan.value?.document.body.order.parts;
    const added = [...log.orders.values()].filter(({ seq, order }) => seq >= firstNew && root && order.parts === root);
    go(ordersPath(log, added.length === 1 ? added[0]?.seq : undefined), true);
  });
  const showPlan = (): void => {
    setPlanned(draft);
    plan.retry();
  };
  const problem = task.problem?.remedy?.endsWith('--plan') ? { ...task.problem, remedy: 'Plan again, and check the sites.' } : task.problem;
  const isSigned = task.state === 'done' || task.state === 'pending';
  const start = request && plan.value && !isSigned ? { 'start-rollout': { ...request, expect: plan.value.document.digest } } : null;
  return (
    <div class="cb">
      {request ? null : <NoPlan rollout={rollout} />}
      {plan.value ? <PlanView {...plan.value.document} warnings={plan.value.warnings} /> : request && <Unanswered answer={plan}>Verifying the sites' reports.</Unanswered>}
      <Buttons isPlanned={request !== null} isDisabled={typeof rollout === 'string' || task.state === 'running'} plan={showPlan}>
        {plan.value ? <TaskButton task={task} request={start}>Start the rollout</TaskButton> : null}
      </Buttons>
      <TaskOutcome task={{ ...task, problem }} />
    </div>
  );
}

/** The passkey signs exactly the order that is shown here. */
export function PasskeyPlan({ fleet, draft, rollout, selected, bundles }: Planned) {
  const { log } = fleet.snapshot;
  const [made, setMade] = useState<[Draft, PagePlan] | null>(null);
  const work = useWork();
  const plan = made?.[0] === draft ? made[1] : null;
  const showPlan = (): void => work.start(async () => {
    setMade(null);
    if (typeof rollout !== 'string') setMade([draft, planRollout(log, selected, rollout, bundles)]);
  });
  const start = ({ body, parts }: PagePlan): void => work.start(async () => {
    try {
      go(ordersPath(log, await append(log.id, body, parts)), true);
    } catch (error) {
      if (mayTakeEffect(error)) setMade(null);
      throw error;
    }
  });
  return (
    <div class="cb">
      {plan ? <PlanView {...plan} /> : <NoPlan rollout={rollout} />}
      <Buttons isPlanned={plan !== null} isDisabled={typeof rollout === 'string' || work.isBusy} plan={showPlan}>
        {plan ? <button type="button" class="btn p" disabled={work.isBusy} onClick={() => start(plan)}>Start the rollout</button> : null}
      </Buttons>
      <EntryFailure work={work} shown={plan} />
    </div>
  );
}
