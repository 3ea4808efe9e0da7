// What the pages of a trusted portal share: work that a button starts, recovery words, and the choice and progress of a download.

import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { asProblem } from '../../api/client.ts';
import type { DownloadableView, DownloadView, NodeView, Problem } from '../../api/schema.ts';
import { SelectField } from '../../dialogs/controls.tsx';
import { type SiteData, usePart } from '../../state/data.ts';
import { isMember } from '../../state/filter.ts';
import { architecturesOf, downloadText, type Wanted } from '../../state/trusted/download.ts';
import { ProblemCard } from '../../ui/parts.tsx';

export interface Work {
  isBusy: boolean;
  problem: Problem | null;
  /** The task behind `problem`, and what it threw. */
  failed: { task(): Promise<unknown>; error: unknown } | null;
  /** Runs `task` unless one is running, since a browser shows one passkey prompt at a time. */
  start(task: () => Promise<unknown>): void;
}

/** The state of what a button starts. */
export function useWork(): Work {
  const [isBusy, setBusy] = useState(false);
  const [failed, setFailed] = useState<Work['failed']>(null);
  const start = (task: () => Promise<unknown>): void => {
    if (isBusy) return;
    setFailed(null);
    setBusy(true);
    task().catch((error: unknown) => setFailed({ task, error })).finally(() => setBusy(false));
  };
  return { isBusy, problem: failed && asProblem(failed.error), failed, start };
}

export const Failure = ({ work }: { work: Work }) => (work.problem ? <div class="gap"><ProblemCard problem={work.problem} /></div> : null);

/** New recovery words. `children` say what they are for. */
export const Words = ({ words, children }: { words: string[]; children: ComponentChildren }) => (
  <div class="fld">
    <h3>Your recovery words</h3>
    <p class="muted">{children} Write them on paper: they are shown only now.</p>
    <ol class="paper mono" translate={false}>{words.map((word, at) => <li key={at}>{word}</li>)}</ol>
  </div>
);

/** The fields that choose a release for these machines, and what they choose, at first by `prefer`. That is null until the site has listed some. */
export function useRelease(d: SiteData, nodes: readonly NodeView[], prefer: (all: DownloadableView[]) => DownloadableView | undefined): [Wanted | null, ComponentChildren] {
  const [all, resource] = usePart<DownloadableView[]>('downloads', 60_000, d);
  const [version, setVersion] = useState('');
  const [chosenArch, setArch] = useState('');
  const inUse = architecturesOf(nodes.filter(isMember));
  const arch = chosenArch || inUse[0];
  const problem = resource.problem.value;
  if (!all || !arch) return [null, problem ? <ProblemCard problem={problem} /> : <p class="muted fld" role="status">Asking the site for its versions of Kubernetes.</p>];
  const offered = all.filter(({ architectures }) => architectures.includes(arch));
  const release = offered.find((one) => one.version === version) ?? prefer(offered) ?? offered[0];
  const note = ({ end_of_support: end }: DownloadableView): string => (!end ? '' : Date.parse(end) < Date.now() ? `support ended ${end}` : `supported until ${end}`);
  return [
    release ? { release, arch } : null,
    <>
      <SelectField label="Version of Kubernetes" value={release?.version ?? ''} set={setVersion} options={offered.map((one) => ({ value: one.version, note: note(one) }))} />
      {inUse.length > 1 ? <SelectField label="For machines with" value={arch} set={setArch} options={inUse.map((value) => ({ value }))} /> : null}
    </>,
  ];
}

/** How far a node is with a download. */
export function Downloading({ view }: { view: DownloadView | null }) {
  if (!view) return null;
  return (
    <label class="transfer" aria-live="polite">
      <span class="any">{downloadText(view)}. Keep this page open.</span>
      <progress max={Math.max(view.total, 1)} value={view.done} />
    </label>
  );
}
