// Preflight: would it work, and what do I fix first?

import { batch, signal } from '@preact/signals';
import { useEffect, useState } from 'preact/hooks';
import { ApiError, asProblem, get, post } from '../api/client.ts';
import type { Finding, NodeView, PreflightCause, PreflightDiff, PreflightNode, PreflightRun, PreflightView, Problem } from '../api/schema.ts';
import { visibleIn } from '../signed/strict.ts';
import { go, narrow, now, route, say, setQuery, sitePath } from '../state/app.ts';
import { data, useLive, type SiteData } from '../state/data.ts';
import { clock, duration, plural, size, thousands } from '../state/format.ts';
import { changes, clockOf, hostNames, requestFor, ROOMY, subjectOf, subjectWords } from '../state/preflight.ts';
import { Icon } from '../ui/icons.tsx';
import { Chip, Cmd, Empty, Findings, Link, Loading, PageHead, ProblemCard, Status, Time, type Tone } from '../ui/parts.tsx';
import { Matrix } from './matrix.tsx';

/** How often an unfinished run is polled. */
const FOLLOW_MS = 500;
/** After this long a run is called old. */
const OLD_MS = 600_000;
/** Findings, changes and runs that are shown before somebody asks for more. */
const FIRST = 20;

const asked = signal(false);
/** Why the last run could not be made, and why an earlier one is not shown. */
const failed = signal<Problem | null>(null);
const lost = signal<Problem | null>(null);

const CAUSES: Record<PreflightCause, string> = { asked: 'manual', attach: 'before an attach', upgrade: 'before an upgrade', schedule: 'scheduled' };

const isError = (f: Finding): boolean => f.severity === 'error';

/** "2 errors, 1 warning", "no findings". */
function Count({ errors, warnings, missing = 0 }: { errors: number; warnings: number; missing?: number }) {
  const words = [errors && plural(errors, 'error'), warnings && plural(warnings, 'warning'), missing && `${missing} not known`].filter(Boolean);
  const tone: Tone = errors > 0 ? 'bad' : warnings > 0 ? 'act' : missing > 0 ? 'idle' : 'ok';
  return <Status tone={tone}>{words.join(', ') || 'no findings'}</Status>;
}

async function run(d: SiteData, subject: string): Promise<void> {
  if (asked.value) return;
  batch(() => {
    asked.value = true;
    failed.value = null;
    setQuery('run', null);
  });
  try {
    const question = requestFor(subject, d.clusters.value.value ?? []);
    const view = visibleIn(await post<PreflightView>(`${d.base}/preflight`, question, 60_000));
    await d.preflights.load();
    d.preflight.value = view;
    say(view.findings.length === 0 ? 'Preflight: no findings' : `Preflight: ${plural(view.findings.filter(isError).length, 'error')}`);
  } catch (e) {
    failed.value = asProblem(e);
  }
  asked.value = false;
}

/** Keeps a run in `d.preflight`, and polls until it has finished. */
function useRun(d: SiteData | null, name: string | undefined, follow: boolean): void {
  useEffect(() => {
    // It was said of the run before.
    lost.value = null;
    const held = d?.preflight.peek();
    if (!d || !name || (!follow && held?.run === name && !held.running)) return undefined;
    let timer: ReturnType<typeof setTimeout> | undefined;
    let over = false;
    const poll = async (): Promise<void> => {
      let again = follow ? FOLLOW_MS : 0;
      try {
        const view = visibleIn(await get<PreflightView>(`${d.base}/preflight/${encodeURIComponent(name)}`));
        if (over) return;
        d.preflight.value = view;
        lost.value = null;
        if (view.running) again = FOLLOW_MS;
      } catch (e) {
        if (over) return;
        // The first run of all is not there before it began.
        if (!follow) lost.value = asProblem(e);
        if (!(e instanceof ApiError && e.problem.status === 404)) again = 5_000;
      }
      if (again > 0) timer = setTimeout(() => void poll(), again);
    };
    void poll();
    return () => {
      over = true;
      clearTimeout(timer);
    };
  }, [d, name, follow]);
}

/** The first of a long list, and a button for the others. */
function useFirst<T>(all: readonly T[], first = FIRST): [readonly T[], preact.ComponentChildren] {
  const [whole, setWhole] = useState(false);
  if (whole || all.length <= first) return [all, null];
  return [all.slice(0, first), <button type="button" class="btn sm q" onClick={() => setWhole(true)}>Show {thousands(all.length - first)} more</button>];
}

/** What is checked of every host: the code that speaks of it, and what is there. */
const CHECKS: readonly [string, string | null, (facts: NonNullable<NodeView['facts']>) => string][] = [
  ['System', null, (f) => f.os],
  ['Kernel', null, (f) => f.kernel.split('-')[0] ?? ''],
  ['Cores', 'HOST-CORES', (f) => String(f.cores)],
  ['Memory', 'HOST-MEMORY', (f) => size(f.memory_bytes)],
  ['Disk free', 'HOST-DISK', (f) => size(f.disk_free_bytes)],
];

interface Host {
  n: PreflightNode;
  name: string | undefined;
  /** Findings that have it as their subject. */
  own: Finding[];
  facts: NodeView['facts'] | undefined;
  ahead: number | null;
}

function HostRow({ n, name, own, facts, ahead, running }: Host & { running: boolean }) {
  const chip = (f: Finding, text: string) => <Chip key={f.code + f.text} tone={isError(f) ? 'bad' : 'act'} icon>{text}</Chip>;
  const busy = own.filter((f) => f.code === 'PORT-BUSY');
  const other = own.filter((f) => f.code !== 'PORT-BUSY' && !CHECKS.some(([, code]) => code === f.code));
  return (
    <tr>
      <td><Link class="nm" to={sitePath('nodes', n.host)}>{name}</Link></td>
      {CHECKS.map(([word, code, fact]) => {
        const f = own.find((x) => x.code === code);
        return <td class="nowrap" key={word}>{f ? chip(f, f.found || f.code) : facts ? fact(facts) : ''}</td>;
      })}
      <td class="nowrap">{ahead === null ? '' : `${ahead} ms`}</td>
      <td>
        {running ? null : !n.answered ? <Status tone="idle">not known</Status> : n.serving ? 'used by the cluster' : busy.length === 0 ? <Status tone="ok">yes</Status> : busy.map((f) => chip(f, /^\S+\/(tcp|udp)/.exec(f.text)?.[0] ?? f.code))}
      </td>
      <td>{other.map((f) => chip(f, f.code))}</td>
    </tr>
  );
}

function Hosts({ view, nodes }: { view: PreflightView; nodes: readonly NodeView[] }) {
  const names = hostNames(view.nodes);
  const rows = view.nodes.map((n, i): Host => {
    const own = view.findings.filter((f) => f.subject === n.host);
    return { n, name: names[i], own, facts: nodes.find((x) => x.id === n.node)?.facts, ahead: clockOf(view, i) };
  });
  const found = rows.filter((r) => r.own.length > 0 || !r.n.answered);
  const [shown, more] = useFirst(rows.length > ROOMY ? [...found, ...rows.filter((r) => !found.includes(r))] : rows, rows.length > ROOMY ? Math.min(found.length, FIRST) : ROOMY);
  return (
    <section class="card gap">
      <div class="ch">
        <h2>Hosts</h2>
        <span class="muted">{rows.length > ROOMY ? `${plural(rows.length - found.length, 'host')} without findings` : 'current data of the machines, and the findings of this run'}</span>
        <span class="end">{more}</span>
      </div>
      {narrow.value ? (
        <ul class="cards">
          {shown.map(({ n, name, own, facts }) => (
            <li key={n.node}>
              <span class="row between">
                <Link class="nm" to={sitePath('nodes', n.host)}>{name}</Link>
                {view.running ? null : n.answered ? <Count errors={own.filter(isError).length} warnings={own.filter((f) => !isError(f)).length} /> : <Status tone="idle">no answer</Status>}
              </span>
              {facts ? <span class="sub2">{CHECKS.map(([, , fact]) => fact(facts)).join(' · ')}</span> : null}
            </li>
          ))}
        </ul>
      ) : shown.length > 0 ? (
        <div class="tblx">
          <table>
            <thead>
              <tr>
                <th scope="col">Host</th>
                {CHECKS.map(([word]) => <th scope="col" key={word}>{word}</th>)}
                <th scope="col">Clock</th>
                <th scope="col">Ports free</th>
                <th scope="col">Other findings</th>
              </tr>
            </thead>
            <tbody>
              {shown.map((r) => <HostRow key={r.n.node} running={view.running} {...r} />)}
            </tbody>
          </table>
        </div>
      ) : null}
    </section>
  );
}

function Todo({ view }: { view: PreflightView }) {
  const [first, more] = useFirst(view.findings);
  const missing = view.missing;
  const names = new Set(hostNames(view.nodes));
  const pair = (subject: string): string | null => {
    const ends = subject.split(' > ');
    return ends.length === 2 && ends.every((e) => names.has(e)) ? ends.join(':') : null;
  };
  return (
    <section class="card">
      <div class="ch">
        <h2>What to do</h2>
        {view.findings.length > 0 ? <span class="muted">in this order</span> : null}
      </div>
      {view.findings.length > 0 ? <Findings findings={first} pair={pair} /> : view.running ? <p class="pad muted">Findings appear when the run is finished.</p> : view.hosts === 0 && missing.length === 0 ? <p class="pad muted">There were no machines to check.</p> : (
        <p class="pad row">
          <span class={missing.length > 0 ? 't-idle' : 't-ok'}><Icon name={missing.length > 0 ? 'ring' : 'circle-check'} /></span>
          <span>No findings{missing.length > 0 ? ' among the known results' : ''}. {plural(view.hosts, 'host')}, {plural(view.pairs, 'pair')}, {plural(view.probes, 'probe')} in {duration(view.ms)}.</span>
        </p>
      )}
      {more}
      {missing.length > 0 && !view.running ? (
        <ul class="fds">
          {missing.map((m) => (
            <li class="fd" key={m.subject + m.text}>
              <h3><Status tone="idle">{m.subject}: not known</Status></h3>
              <p>{m.text}</p>
            </li>
          ))}
        </ul>
      ) : null}
    </section>
  );
}

function Changed({ diff }: { diff: PreflightDiff }) {
  const [first, more] = useFirst(changes(diff));
  return (
    <section class="card bottom">
      <div class="ch">
        <h2>Changed since the last run without an error</h2>
        <span class="muted"><Time at={diff.at} /></span>
        <Link class="a end" to={`${sitePath('preflight')}?run=${diff.run}`}>Open that run</Link>
      </div>
      {first.length === 0 ? <p class="pad muted">Nothing that preflight checks has changed. The problem may be temporary.</p> : (
        <ul class="diff bare">
          {first.map((c) => (
            <li key={c.who + c.what} class={c.sign === '+' ? 'add' : c.sign === '-' ? 'del' : 'chg'}>
              <span class="s">{c.sign}</span>
              <span class="any"><b>{c.who}</b> {c.what}</span>
            </li>
          ))}
        </ul>
      )}
      {more}
    </section>
  );
}

function Runs({ runs, shown }: { runs: readonly PreflightRun[]; shown: string | undefined }) {
  const [first, more] = useFirst(runs, 8);
  return (
    <section class="card gap">
      <div class="ch"><h2>Runs</h2></div>
      <ul class="rows runs">
        {first.map((r) => (
          <li key={r.run}>
            <Link to={`${sitePath('preflight')}?run=${r.run}`} class="nm" current={r.run === shown}><Time at={r.began} /></Link>
            <span class="grow">
              {r.running ? <Status tone="busy">running</Status> : <Count errors={r.errors} warnings={r.warnings} />}
              <span class="sub2 block">{r.cluster ?? 'pool'}, {plural(r.hosts, 'host')}, {CAUSES[r.cause]}</span>
            </span>
          </li>
        ))}
      </ul>
      {more}
    </section>
  );
}

const Old = ({ at }: { at: number }) => (now.value - at > OLD_MS ? <> · <span class="t-act">the results may be outdated</span></> : null);

/** What a run is about, how far it is, and how large. */
function About({ view }: { view: PreflightView }) {
  const counts = `${plural(view.hosts, 'host')}, ${plural(view.pairs, 'pair')}`;
  if (view.running) return <>{subjectWords(subjectOf(view))} · {counts} · {duration(view.ms)} so far</>;
  return (
    <>
      {subjectWords(subjectOf(view))} · run <Time at={view.began} /> in {duration(view.ms)} · {counts}, {plural(view.probes, 'probe')}
      {view.cause !== 'asked' ? ` · ${CAUSES[view.cause]}` : ''}
      <Old at={view.began} />
    </>
  );
}

function Result({ view, runs, nodes, compares }: { view: PreflightView; runs: readonly PreflightRun[]; nodes: readonly NodeView[]; compares: boolean }) {
  return (
    <>
      {view.since_clean && compares ? <Changed diff={view.since_clean} /> : null}
      <div class="two">
        <div>
          <Matrix view={view} />
          <Hosts view={view} nodes={nodes} />
        </div>
        <div>
          <Todo view={view} />
          {runs.length > 0 ? <Runs runs={runs} shown={view.run} /> : null}
        </div>
      </div>
    </>
  );
}

export function PreflightPage() {
  const d = data.value;
  const nodes = useLive(d?.nodes);
  const clusters = useLive(d?.clusters) ?? [];
  const bundles = useLive(d?.bundles) ?? [];
  const runs = useLive(d?.preflights, asked.value);
  const { query } = route.value;
  // A subject in the address asks for its newest run, and for the next one.
  const of = query.get('of');
  const newest = runs?.find((r) => of === null || subjectOf(r) === of);
  const name = asked.value ? runs && 'latest' : (query.get('run') ?? newest?.run);
  useRun(d, name, asked.value);
  if (!d) return null;
  if (!nodes) return <Loading resource={d.nodes} what="nodes" />;
  const unreached = d.preflights.problem.value?.status === 0;
  const held = d.preflight.value;
  if (!runs && !held && (unreached || !d.preflights.problem.value)) return <Loading resource={d.preflights} what="preflight runs" />;
  const view = held && (asked.value || query.has('run') || of === null || subjectOf(held) === of) ? held : null;

  const pool = nodes.filter((n) => n.state === 'pool');
  const subjects = [...new Set(['rehearsal', ...bundles.map((b) => b.name)])].sort().map((driver) => `pool:${driver}`).concat(clusters.filter((c) => c.members.length > 0).map((c) => c.name));
  const usual = view ? subjectOf(view) : pool.length > 0 ? subjects[0] : subjects.at(-1);
  const subject = [of, usual].find((s) => s && subjects.includes(s)) ?? 'pool:rehearsal';
  const empty = subject.startsWith('pool:') && pool.length === 0;
  const running = asked.value || view?.running === true;
  const button = (
    <button type="button" class="btn p" data-key="r" disabled={running || empty} onClick={() => void run(d, subject)}>
      {running ? 'Running' : view ? 'Run again' : 'Run preflight'}
    </button>
  );
  const errors = view?.findings.filter(isError).length ?? 0;
  const diff = view?.since_clean;
  const compares = query.has('diff');
  return (
    <>
      <PageHead
        title="Preflight"
        status={!view ? null : view.running ? <Status tone="busy">{thousands(view.answered)} of {plural(view.probes, 'probe')}</Status> : <Count errors={errors} warnings={view.findings.length - errors} missing={view.missing.length} />}
        sub={view ? <About view={view} /> : 'Checks machines and network before they join a cluster'}
      >
        {subjects.length > 1 ? (
          <label class="inp">
            <span class="vh">What to check</span>
            <select value={subject} onChange={(e) => go(`${sitePath('preflight')}?of=${e.currentTarget.value}`)}>
              {subjects.map((s) => <option key={s} value={s}>{subjectWords(s)}</option>)}
            </select>
          </label>
        ) : null}
        {diff ? (
          <button type="button" class="btn" data-key="d" aria-pressed={compares} onClick={() => setQuery('diff', compares ? null : '1')}>
            <Icon name="timer" />
            Compare with {clock(diff.at, Date.now())}
          </button>
        ) : null}
        {view || lost.value ? button : null}
      </PageHead>
      {failed.value ? <ProblemCard problem={failed.value} retry={() => void run(d, subject)} /> : null}
      {lost.value ? <ProblemCard problem={lost.value} /> : null}
      {!view && name ? lost.value ? <Runs runs={runs ?? []} shown={undefined} /> : <Loading resource={d.preflights} what="this run" /> : !view ? (
        <Empty title="Not run yet">
          <p class="muted">It takes about a second and changes nothing. {empty ? 'The pool is empty: there is nothing to check.' : ''}</p>
          {button}
          <Cmd>qb preflight</Cmd>
        </Empty>
      ) : (
        <Result view={view} runs={runs ?? []} nodes={nodes} compares={compares} />
      )}
    </>
  );
}
