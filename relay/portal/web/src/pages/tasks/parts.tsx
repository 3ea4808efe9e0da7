// What the forms share that `qb portal` carries out: fields beside a plan, a file field, and the command's progress.

import type { ComponentChildren } from 'preact';
import { useEffect, useId, useState } from 'preact/hooks';
import { asProblem, requestBytes } from '../../api/client.ts';
import { Confirmation, unconfirmed } from '../../dialogs/controls.tsx';
import type { Difference } from '../../state/differences/rows.ts';
import { save } from '../../state/export.ts';
import { size } from '../../state/format.ts';
import { FILES, hasPart, type Operation, type SettingChange, upload } from '../../state/operations.ts';
import { type Printed, type Task, useTask } from '../../state/tasks.ts';
import { LogLines } from '../../ui/card.tsx';
import { Differences } from '../../ui/differences.tsx';
import { InDialog } from '../../ui/order.tsx';
import { ProblemCard, Status } from '../../ui/parts.tsx';
import { TaskButton, TaskOutcome } from '../../ui/task.tsx';

/** How long reading a file of 256 MiB from `qb portal` may take, in milliseconds. */
const DOWNLOAD_MS = 120_000;

/** The site that a form is for. Its id comes from this computer's configuration, so the site need not answer. */
export interface SiteProps {
  site: { id: string; name: string };
}

/** The one sentence of a page that a relay or a machine serves. `why` completes it. */
export const OnlyInPortal = ({ why }: { why: string }) => <p class="muted">Only qb portal on your computer can do this, because {why}.</p>;

const Transfer = ({ what, done, total }: { what: string; done: number; total: number }) => (
  <label class="transfer">
    <span class="any">{what}: {size(done)} of {size(total)}</span>
    <progress max={Math.max(total, 1)} value={done} />
  </label>
);

/** Uploads the chosen file to `qb portal`. `set` gets its number, and null while there is none. */
export function FileField({ label, help, set }: { label: string; help: string; set(id: number | null): void }) {
  const id = useId();
  const [file, setFile] = useState<File | null>(null);
  const [sent, setSent] = useState<number | null>(null);
  const [error, setError] = useState<string | null>(null);
  useEffect(() => {
    setError(null);
    setSent(file ? 0 : null);
    if (!file) return undefined;
    const cancel = new AbortController();
    void upload(file, setSent, cancel.signal).then(set, (e) => setError(asProblem(e).detail)).then(() => setSent(null));
    return () => cancel.abort();
  }, [file]);
  const choose = (chosen: File | undefined): void => {
    set(null);
    setFile(chosen ?? null);
  };
  return (
    <div class="fld">
      <label class="lbl" for={id}>{label}</label>
      <input id={id} type="file" class="file-field" aria-describedby={`${id}-notes`} onChange={(e) => choose(e.currentTarget.files?.[0])} />
      {file && sent !== null ? <Transfer what="Reading the file" done={sent} total={file.size} /> : null}
      <div id={`${id}-notes`} class="field-notes">
        <p class="t-bad" aria-live="polite">{error}</p>
        <p class="faint">{help}</p>
      </div>
    </div>
  );
}

/** Saves a file that a task has made. A link could not carry the portal's token. */
export function Download({ file, name, children }: { file: number; name: string; children: ComponentChildren }) {
  const [error, setError] = useState<string | null>(null);
  const download = (): void => {
    setError(null);
    requestBytes('GET', `${FILES}/${file}`, undefined, DOWNLOAD_MS).then((bytes) => save(name, 'application/octet-stream', bytes), (e) => setError(asProblem(e).detail));
  };
  return <><button type="button" class="btn p long" onClick={download}>{children}</button>{error ? <span class="t-bad block" role="alert">{error}</span> : null}</>;
}

/** What the command has printed, and how it ended. */
export function Progress({ task, done }: { task: Task; done: ComponentChildren }) {
  const { lines = [], transfer } = task.progress ?? {};
  return (
    <>
      {lines.length > 0 ? <details class="gap" open={task.state !== 'done'}><summary>Output of the terminal</summary><LogLines lines={lines} /></details> : null}
      {transfer && task.state === 'running' ? <Transfer {...transfer} /> : null}
      <TaskOutcome task={task} />
      {task.state === 'done' ? <div class="task-done" role="status"><Status tone="ok">Done</Status>{done}</div> : null}
    </>
  );
}

/** The members that the plans of most commands have some of. */
interface PlanDocument {
  sentence?: string;
  changes?: string[];
  signers?: number | null;
}

function CommonPlan({ plan }: { plan: PlanDocument | null }) {
  const { sentence = '', changes = [], signers } = plan ?? {};
  return (
    <>
      {sentence ? <p class="strong any">{sentence.charAt(0).toUpperCase() + sentence.slice(1)}.</p> : null}
      <LogLines lines={changes} />
      {signers && signers > 1 ? <p class="t-act gap">{signers} owners must sign it.</p> : null}
    </>
  );
}

interface FormProps<Plan> {
  kind: keyof Operation;
  /** Tells the forms for a fleet's settings apart. */
  part?: keyof SettingChange;
  /** The id of the site or fleet, by which a reloaded page finds its running task. */
  owner: string;
  /** The operation, or what is missing for it. */
  request: Operation | string;
  verb: string;
  /** The fields. */
  children: ComponentChildren;
  /** Shown after it has succeeded. */
  done: ComponentChildren;
  onDone?(): void;
  /** For a command that can fail after it has changed something. */
  onFail?(): void;
  /** Whether the plan is made as soon as the form opens. */
  plansAtOnce?: boolean;
  /** Gets each plan, for fields that depend on it. */
  onPlan?(plan: Plan): void;
  showPlan?(plan: Plan): ComponentChildren;
  /** Why a plan cannot be carried out; null if it can. */
  obstacle?(plan: Plan): string | null;
  differences?: readonly Difference[];
  /** What must be typed, if the change cannot be undone. */
  confirm?: string | undefined;
}

/** A change can be run only while the plan on the screen is that of the fields. */
export function OperationForm<Plan = PlanDocument>(props: FormProps<Plan>) {
  const { kind, part, owner, request, confirm } = props;
  const operation = typeof request === 'string' ? null : request;
  const isOwn = (other: Operation | undefined): boolean => Object.values(other?.[kind] ?? {}).includes(owner) && (!part || hasPart(other, part));
  const planning = useTask(({ plan }) => isOwn(plan), () => undefined);
  const running = useTask(({ run }) => isOwn(run), () => props.onDone?.());
  const [typed, setTyped] = useState('');
  const [showsRun, setShowsRun] = useState(true);
  const [planned, setPlanned] = useState('');
  const isCurrent = planned === JSON.stringify(operation);
  const printed = planning.state === 'done' && isCurrent ? (planning.result as Printed<Plan>) : null;
  const makePlan = (): void => {
    setShowsRun(false);
    setPlanned(JSON.stringify(operation));
    if (operation) planning.start({ plan: operation });
  };
  useEffect(() => void (props.plansAtOnce && makePlan()), []);
  useEffect(() => void (printed && props.onPlan?.(printed.document)), [printed]);
  useEffect(() => void (running.state === 'running' && setShowsRun(true)), [running.state]);
  useEffect(() => void (running.state === 'failed' && props.onFail?.()), [running.state]);
  const isBusy = planning.state === 'running' || running.state === 'running';
  const hasRun = showsRun && running.state !== 'idle';
  const isOver = hasRun && (running.state === 'done' || running.state === 'pending');
  const obstacle = printed && props.obstacle?.(printed.document);
  const canRun = printed && !obstacle && !(confirm && unconfirmed(confirm, typed));
  return (
    <InDialog.Provider value={true}>
      <div class="task-form">
        <section class="card pad">
          <fieldset disabled={isBusy}>
            <legend class="vh">{props.verb}</legend>
            {props.children}
            <button type="button" class={printed ? 'btn' : 'btn p'} disabled={!operation} onClick={makePlan}>{printed ? 'Plan again' : 'Show the plan'}</button>
          </fieldset>
        </section>
        <section class="card">
          <div class="ch"><h2>Plan</h2></div>
          <div class="cb">
            {planning.state === 'running' ? <p class="muted" role="status">Making the plan. If this lasts, look at the terminal: it may be asking you something.</p>
              : planning.state === 'unknown' ? <TaskOutcome task={planning} />
              : planning.problem && isCurrent ? <ProblemCard problem={{ ...planning.problem, title: 'There is no plan' }} />
              : printed || hasRun ? null
              : <p class="muted">{operation ? 'Choose "Show the plan". That changes nothing.' : (request as string)}</p>}
            {printed ? (
              <>
                {props.showPlan ? props.showPlan(printed.document) : <CommonPlan plan={printed.document as PlanDocument | null} />}
                <LogLines lines={printed.warnings} />
                {isOver ? null : <Differences rows={props.differences ?? []} caption="Changes" />}
                {isOver ? null : obstacle ? <p class="t-act gap any">{obstacle}</p> : (
                  <div class="gap">
                    {confirm ? <Confirmation name={confirm} value={typed} set={setTyped} /> : null}
                    <TaskButton task={running} look={confirm ? 'dz' : 'p'} request={canRun && operation ? { run: operation } : null}>{props.verb}</TaskButton>
                  </div>
                )}
              </>
            ) : null}
            {hasRun ? <Progress task={running} done={props.done} /> : null}
          </div>
        </section>
      </div>
    </InDialog.Provider>
  );
}
