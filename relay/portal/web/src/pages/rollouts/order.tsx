// One order of a fleet: why it stands, its controls, its waves and its sites.

import type { ComponentChildren } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import type { Rollout } from '../../signed/fleet/entry.ts';
import type { LoggedOrder } from '../../signed/fleet/log.ts';
import { pairs } from '../../signed/sentence.ts';
import { visible } from '../../signed/strict.ts';
import { control, pageSigner } from '../../state/fleet/entries.ts';
import { countsOf, isOpen, type Progress, type SiteProgress } from '../../state/fleet/progress.ts';
import { withFleet } from '../../state/fleet/summary.ts';
import { age, capitalized, plural, thousands } from '../../state/format.ts';
import { type Control, useTask } from '../../state/tasks.ts';
import { siteAt } from '../../state/terminal.ts';
import { durationText } from '../../state/units.ts';
import { Card, Rows } from '../../ui/card.tsx';
import { Filter, Segmented } from '../../ui/controls.tsx';
import { Cmd, Link, ProblemCard, Time } from '../../ui/parts.tsx';
import { TaskButton, TaskOutcome } from '../../ui/task.tsx';
import { EntryFailure } from '../trusted/fork.tsx';
import { useWork } from '../trusted/parts.tsx';
import { canSign, Counts, type Fleet, Reasons, SignElsewhere, State, useProgress } from './parts.tsx';

/** How many more sites each click shows. */
const PAGE = 50;

function rulesText({ window, soak_ms: soak, deadline_ms: deadline }: Rollout, maxFailures: number): string {
  const when = window === '' ? 'at any time' : window === 'site' ? 'in their maintenance windows' : `in the window ${visible(window)}`;
  const health = `must be healthy for ${durationText(soak)}, and fail if they are unhealthy for ${durationText(deadline)}`;
  return `Sites start ${when}. They ${health}. ${maxFailures === 0 ? 'No site' : plural(maxFailures, 'site')} may fail or stay silent.`;
}

/** Why no further site starts; null if nothing holds the order up. */
function standstill({ state, lostWave, failures }: Progress, { maxFailures }: LoggedOrder): string | null {
  if (state === 'withdrawn') return 'Sites that have received the withdrawal start no further step. Nothing is undone.';
  if (state === 'paused') return 'Sites that have received the pause start no further step.';
  if (state === 'expired') return 'The order has expired. Sign a new one for the remaining sites.';
  if (state !== 'halted') return null;
  if (lostWave !== null) return `Every site of wave ${lostWave} has failed, so the rollout cannot continue.`;
  return `${plural(failures, 'site has', 'sites have')} failed, and the limit is ${maxFailures}. Allow more failures, or withdraw the rollout.`;
}

type Controlled = { fleet: Fleet; logged: LoggedOrder; progress: Progress };
type Button = (verb: Control, look: string, text: string) => ComponentChildren;

function TerminalControls(order: Controlled) {
  const target = { fleet: order.fleet.snapshot.log.id, order: order.logged.seq };
  const task = useTask(({ control }) => control?.fleet === target.fleet && control.order === target.order, order.fleet.refresh);
  const button: Button = (verb, look, text) => <TaskButton task={task} request={{ control: { ...target, verb } }} look={look}>{text}</TaskButton>;
  return <><Controls {...order} button={button} /><TaskOutcome task={task} /></>;
}

function PasskeyControls(order: Controlled) {
  const [work, { log }] = [useWork(), order.fleet.snapshot];
  // The log grows in place, so its head is noted with the state of the order that is shown.
  const seen = useMemo(() => log.digests.length - 1, [order.logged]);
  const button: Button = (verb, look, text) => {
    const body = Object.fromEntries(Object.entries(verb).map(([name, rest]) => [name, { order: order.logged.seq, ...rest }]));
    return <button type="button" class={`btn ${look}`} disabled={work.isBusy} onClick={() => work.start(() => control(log.id, body, seen))}>{text}</button>;
  };
  return <><Controls {...order} button={button} /><EntryFailure work={work} shown={order.logged.isPaused} /></>;
}

function Controls({ logged, progress, button }: Controlled & { button: Button }) {
  // A silent site holds up later waves like one that has failed.
  const lastWave = logged.order.rollout?.waves.length ?? 0;
  const silent = progress.rows.filter((row) => isOpen(row) && row.site.isStale && (row.wave ?? lastWave) < lastWave);
  const needed = progress.failures + silent.length;
  const isOpenAnywhere = progress.rows.some(isOpen) || progress.hidden > 0;
  const canRaise = isOpenAnywhere && lastWave > 0 && progress.lostWave === null && needed > logged.maxFailures;
  return (
    <p class="row wrap gap">
      {logged.isPaused ? button({ resume: {} }, 'p', 'Resume') : isOpenAnywhere && button({ pause: {} }, '', 'Pause')}
      {canRaise && button({ resume: { max_failures: needed } }, 'long', `Continue despite ${plural(needed, 'failed or silent site')}`)}
      {button({ withdraw: {} }, 'dz', 'Withdraw')}
      <span class="faint">An upgrade or update that has begun at a site continues there.</span>
    </p>
  );
}

function WaveList({ rollout, rows, isOld }: { rollout: Rollout; rows: SiteProgress[]; isOld: boolean }) {
  const waves = rollout.waves.map(({ sites }, at) => ({ number: at + 1, sites, own: rows.filter(({ wave }) => wave === at + 1) }));
  return (
    <Card title="Waves">
      <ol class="waves">
        {waves.map(({ number, sites, own }) => (
          <li key={number} class="fd">
            <div class="row wrap">
              <h3>Wave {number}</h3>
              <progress max={sites} value={own.filter(({ state }) => state === 'done').length} aria-label={`Sites of wave ${number} that are done`} />
              <span class="muted">{plural(sites, 'site')}</span>
              <Counts rows={own} isOld={isOld} />
            </div>
            <Reasons rows={own} />
          </li>
        ))}
      </ol>
    </Card>
  );
}

function SiteTable({ fleet: { isOld, snapshot }, rows }: { fleet: Fleet; rows: SiteProgress[] }) {
  const [search, setSearch] = useState('');
  const [state, setState] = useState('');
  const [limit, setLimit] = useState(PAGE);
  const words = search.toLowerCase().split(/\s+/).filter(Boolean);
  const has = ({ site, wave, detail }: SiteProgress, word: string): boolean =>
    /^wave=\d+$/.test(word) ? word === `wave=${wave}` : `${site.name} ${pairs(site.labels)} ${detail}`.toLowerCase().includes(word);
  const found = rows.filter((row) => words.every((word) => has(row, word)));
  const counts = new Map<string, number>([['', found.length], ...countsOf(found)]);
  const chosen = found.filter((row) => !state || row.state === state);
  const cells = chosen.slice(0, limit).map(({ site, ...row }) => [
    <Link to={`/${siteAt(site.site)?.address ?? site.address}`} class="nm">{site.name}</Link>,
    row.wave,
    <State of={row.state} isOld={isOld} />,
    site.report ? `${age(Math.max(0, snapshot.at - site.report.at))} ago${site.isConnected ? '' : ', offline'}` : 'no verified report',
    row.detail || null,
  ]);
  return (
    <>
      <div class="row wrap filters">
        <Filter label="Search the sites of this order" hint="a name, a label, a reason, or wave=2" value={search} set={setSearch} />
        <Segmented label="State" options={[...new Set([...counts.keys(), state])]} value={state} set={setState} text={(one) => `${one || 'All'} ${thousands(counts.get(one) ?? 0)}`} />
      </div>
      <Card title="Sites" note="From each site's signed report, worst first">
        <Rows heads={['Site', 'Wave', 'State', 'Reported', 'Why']} rows={cells} none="No site matches." />
      </Card>
      {chosen.length > limit ? <button type="button" class="btn" onClick={() => setLimit(limit + PAGE)}>Show more ({thousands(chosen.length - limit)} left)</button> : null}
    </>
  );
}

export function OrderPage({ fleet, logged }: { fleet: Fleet; logged: LoggedOrder }) {
  const { log } = fleet.snapshot;
  const { rollout } = logged.order;
  const progress = useProgress(fleet, logged, true);
  const { state, rows, problem, hidden } = progress;
  const why = standstill(progress, logged);
  const isControllable = !['withdrawn', 'expired', 'done', 'ended'].includes(state);
  const Signer = canSign(log) ? TerminalControls : pageSigner(log) === null ? null : PasskeyControls;
  const detail = problem?.status === 404 ? 'The relay lists them only for people with a role at all of its sites. If you have one, it has lost them in a restore.' : problem?.detail;
  return (
    <>
      <Card title={`Order ${logged.seq}`} note={<State of={state} isOld={fleet.isOld} />}>
        <div class="cb any">
          {why ? <p class={state === 'halted' ? 'why bad' : 'why'}>{why}</p> : null}
          <p class="strong">{capitalized(progress.name)}</p>
          <p class="muted">Signed by {logged.by}, <Time at={logged.issued} />. {rollout ? rulesText(rollout, logged.maxFailures) : 'All sites start at once.'}</p>
          {hidden > 0 ? <p class="t-act">Its state at {plural(hidden, 'further site')} is unknown: you have no role there, or no report of the fleet lists it.</p> : null}
          {state === 'failed' || (state === 'halted' && progress.failures > 0) ? (
            <div class="gap">
              <p>Once the cause is fixed, start a new rollout, or repeat this one for the sites that have failed:</p>
              <Cmd on="your computer">{withFleet(`qb fleet order retry ${logged.seq}`, log)}</Cmd>
            </div>
          ) : null}
          {isControllable && Signer ? <Signer fleet={fleet} logged={logged} progress={progress} /> : null}
        </div>
      </Card>
      {isControllable && !Signer ? <SignElsewhere log={log} /> : null}
      {problem && detail ? <ProblemCard problem={{ ...problem, title: "The order's sites and waves are not verified", detail, remedy: null }} retry={progress.retry} /> : null}
      {rollout && progress.waves ? <WaveList rollout={rollout} rows={rows} isOld={fleet.isOld} /> : null}
      <SiteTable fleet={fleet} rows={rows} />
    </>
  );
}
