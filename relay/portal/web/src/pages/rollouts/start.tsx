// The form for a new rollout. `plan.tsx` shows its plan, and starts it.

import { useEffect, useMemo, useState } from 'preact/hooks';
import { asProblem } from '../../api/client.ts';
import { CheckField, SelectField, TextField } from '../../dialogs/controls.tsx';
import { capabilities } from '../../signed/drivers.ts';
import { parseSelector } from '../../signed/fleet/selector.ts';
import { list } from '../../signed/sentence.ts';
import { CATALOGUE, described } from '../../state/cluster/catalogue.ts';
import { BLANK, type Draft, type FleetBundle, readDraft, usualBundle, usualCluster } from '../../state/fleet/draft.ts';
import { loadBundles } from '../../state/fleet/plan.ts';
import { plural, shortId } from '../../state/format.ts';
import { type Answer, type Printed, useQuery } from '../../state/tasks.ts';
import { terminal } from '../../state/terminal.ts';
import { Card } from '../../ui/card.tsx';
import { Cmd, Link } from '../../ui/parts.tsx';
import { Unanswered } from '../../ui/task.tsx';
import type { Fleet } from './parts.tsx';
import { PasskeyPlan, TerminalPlan } from './plan.tsx';

const KINDS = [
  { value: 'kubernetes', label: 'Upgrade Kubernetes' },
  { value: 'agents', label: 'Upgrade the agents' },
  { value: 'system', label: 'Update the operating system' },
  { value: 'option', label: 'Set a cluster option' },
];

/** Binds a control to a member of the draft. */
type Bind = <K extends keyof Draft>(name: K) => { value: Draft[K]; set(value: Draft[K]): void };

function OptionFields({ bind }: { bind: Bind }) {
  const spec = CATALOGUE.options.find(({ name }) => name === bind('option').value);
  return (
    <>
      <SelectField label="Option" {...bind('option')} options={CATALOGUE.options.map(({ name }) => ({ value: name }))} help={spec && described(spec)} />
      {bind('resets').value ? null : <TextField label="Value" {...bind('value')} help={spec && `It takes ${spec.takes}.`} />}
      <CheckField label="Reset it to its default" {...bind('resets')} />
    </>
  );
}

function VersionField({ bind, answer, offered, fleet }: { bind: Bind; answer: Answer<unknown>; offered: FleetBundle[]; fleet: string }) {
  if (!answer.value) return <Unanswered answer={answer}>Reading the fleet's bundles.</Unanswered>;
  const options = offered.map(({ digest, name, version }) => ({ value: digest, label: version, note: `${name}, ${shortId(digest)}` }));
  if (options.length > 0) return <SelectField label="Version" {...bind('bundle')} options={options} help="From the bundles at the fleet's relay." />;
  return (
    <div class="fld">
      <p class="muted">The relay has no bundle for this. Upload one first.</p>
      {terminal.value ? null : <Cmd on="your computer">qb fleet bundle push --help</Cmd>}
      <p class="gap row wrap">
        {terminal.value ? <Link to={`/?fleet=${fleet}&tab=manage`} class="btn sm">Upload a bundle</Link> : null}
        <button type="button" class="btn sm" onClick={answer.retry}>Check again</button>
      </p>
    </div>
  );
}

const WaveFields = ({ bind }: { bind: Bind }) => (
  <>
    <div class="field-pair">
      <TextField label="Sizes of the waves" {...bind('waves')} help="Numbers of sites, or percentages." />
      <TextField label="First sites (optional)" {...bind('canaries')} help="The others follow by name." />
      <TextField label="Soak time" {...bind('soak')} help="How long a site must be healthy afterwards." />
      <TextField label="Health timeout" {...bind('timeout')} help="A site fails if it is unhealthy this long." />
      <TextField label="Allowed failures" {...bind('failures')} help="How many sites may fail or stay silent." />
    </div>
    <CheckField label="Start outside the sites' maintenance windows" {...bind('ignoresWindows')} />
  </>
);

/** The fleet's bundles, as the terminal or else the relay lists them. */
function useBundles(fleet: string): Answer<FleetBundle[]> {
  const [listed, setListed] = useState<Pick<Answer<FleetBundle[]>, 'value' | 'problem'>>({});
  const asked = useQuery<Printed<FleetBundle[]>>(terminal.value ? { bundles: { fleet } } : null);
  const load = (): void => void loadBundles(fleet).then((value) => setListed({ value }), (e: unknown) => setListed({ problem: asProblem(e) }));
  useEffect(() => (terminal.value ? undefined : load()), [fleet]);
  const { value, ...rest } = asked;
  return terminal.value ? { ...rest, ...(value && { value: value.document }) } : { ...listed, retry: load };
}

export function StartRollout({ fleet }: { fleet: Fleet }) {
  const { log } = fleet.snapshot;
  const [typed, setTyped] = useState(BLANK);
  const { kind } = typed;
  const selects = parseSelector(typed.isForAll ? '' : typed.selector.trim());
  const selected = fleet.sites.filter(({ labels }) => selects?.(labels));
  const clusters = fleet.sites.flatMap(({ report }) => report?.clusters ?? []);
  const names = [...new Set(clusters.map(({ name }) => name))].sort();
  const cluster = typed.cluster || usualCluster(clusters);
  const named = clusters.filter(({ name }) => name === cluster);
  const running = named.length > 0 && `${plural(named.length, 'site has', 'sites have')} it, at ${list([...new Set(named.map(({ version }) => version))])}.`;
  const rehearsals = selected.filter(({ report }) => report?.clusters.some(({ name, driver }) => name === cluster && capabilities(driver).simulated));
  const bundles = useBundles(log.id);
  const fitting = new Set(kind === 'agents' ? ['agent'] : named.map(({ driver }) => driver));
  const offered = (bundles.value ?? [])
    .filter(({ name, state }) => state === 'complete' && fitting.has(name))
    .sort((a, b) => b.version.localeCompare(a.version, 'en', { numeric: true }));
  const bundle = offered.some(({ digest }) => digest === typed.bundle) ? typed.bundle : kind === 'agents' ? (offered[0]?.digest ?? '') : usualBundle(named, offered);
  const draft = useMemo(() => ({ ...typed, cluster, bundle }), [typed, cluster, bundle]);
  const bind: Bind = (name) => ({ value: draft[name], set: (value) => setTyped((before) => ({ ...before, [name]: value })) });
  const rollout = readDraft(draft, offered);
  const Plan = terminal.value ? TerminalPlan : PasskeyPlan;
  return (
    <div class="rollout-form">
      <Card title="New rollout">
        <div class="cb">
          <SelectField label="Change" {...bind('kind')} options={KINDS} />
          {kind === 'kubernetes' || kind === 'option' ? (
            <SelectField
              label="Cluster"
              {...bind('cluster')}
              options={names.map((value) => ({ value }))}
              help={names.length > 0 ? running : 'No site has reported a cluster.'}
              error={rehearsals.length > 0 ? `The change will fail at ${list(rehearsals.map(({ name }) => name))}, where this cluster is a rehearsal.` : null}
            />
          ) : null}
          {kind === 'agents' || (kind === 'kubernetes' && draft.cluster) ? <VersionField bind={bind} answer={bundles} offered={offered} fleet={log.id} /> : null}
          {kind === 'option' ? <OptionFields bind={bind} /> : null}
          {kind === 'system' ? <CheckField label="Only security updates" {...bind('isSecurityOnly')} help="Each site updates its machines one at a time. They may restart." /> : null}
          <CheckField label="At all sites" {...bind('isForAll')} />
          {draft.isForAll ? null : (
            <TextField label="Labels of the sites" {...bind('selector')} placeholder="region=south,size!=small" help={draft.selector && `${plural(selected.length, 'site matches', 'sites match')}.`} />
          )}
          <WaveFields bind={bind} />
        </div>
      </Card>
      <Card title="Plan">
        <Plan fleet={fleet} draft={draft} rollout={rollout} selected={selected} bundles={bundles.value ?? []} />
      </Card>
    </div>
  );
}
