// Intents and events.

import { useMemo, useState } from 'preact/hooks';
import { asProblem } from '../api/client.ts';
import type { IntentState, IntentView, Problem } from '../api/schema.ts';
import { approve, read, type Open } from '../state/approve.ts';
import { now, route, setQuery, sitePath } from '../state/app.ts';
import { data, useLive } from '../state/data.ts';
import { age, plural } from '../state/format.ts';
import { clusterOf } from '../state/orders.ts';
import { author, cannotSign, through } from '../state/session.ts';
import { terminal } from '../state/terminal.ts';
import { text } from '../signed/bytes.ts';
import type { ActionName } from '../signed/intent.ts';
import { sentence } from '../signed/sentence.ts';
import { visible } from '../signed/strict.ts';
import { Bytes } from '../ui/bytes.tsx';
import { Differences } from '../ui/differences.tsx';
import { Cmd, Empty, InlineCmd, Link, Loading, PageHead, ProblemCard, Remedy, Stale, Status, Time, type Tone } from '../ui/parts.tsx';
import { EventRow } from './site.tsx';
import { Filter, Segmented } from '../ui/controls.tsx';

const INTENT: Record<IntentState, [Tone, string]> = {
  held: ['busy', 'queued'],
  pending: ['act', 'waiting for signatures'],
  doing: ['busy', 'running'],
  done: ['ok', 'done'],
  rejected: ['bad', 'refused'],
  unknown: ['idle', 'not known'],
};

/** An open intent: signed here if this key may. The command that does it is there in any case. */
function Approve({ i }: { i: IntentView }) {
  const d = data.value;
  const [open, setOpen] = useState<Open | null>(null);
  const [problem, setProblem] = useState<Problem | null>(null);
  const [busy, setBusy] = useState(false);
  const who = author.value?.admin.admin;
  const may = d && who && i.approvals?.missing.includes(who) && cannotSign(i.action as ActionName) === null;
  const command = <Cmd>{`qb intent approve ${i.digest}`}</Cmd>;
  if (!d || !may) return <div class="ind">{command}</div>;
  const sign = async (what: Open): Promise<void> => {
    setBusy(true);
    setProblem(null);
    const said = await approve(d, what);
    setBusy(false);
    setOpen(null);
    if ('title' in said) setProblem(said);
  };
  return (
    <div class="ind">
      {problem ? <ProblemCard problem={problem} /> : null}
      {open ? <Differences rows={open.site.difference(open.intent.action)} /> : null}
      {open ? <Bytes text={text(open.envelope.payload)} /> : null}
      {open ? (
        <button type="button" class="btn p long" disabled={busy} onClick={() => void sign(open)}>{busy && terminal.value ? 'Waiting for your answer at the terminal' : 'Sign'}: {visible(sentence(open.intent.action, open.site))}, ordered by {open.intent.by}</button>
      ) : (
        <button type="button" class="btn" onClick={() => void read(d, i).then(setOpen, (e: unknown) => setProblem(asProblem(e)))}>Read and sign</button>
      )}
      {command}
    </div>
  );
}

function IntentRow({ i }: { i: IntentView }) {
  const relay = through.value === 'relay';
  const [tone, said] = INTENT[i.state];
  // What no node of the site signed is the relay's word.
  const word = relay && i.state === 'held' ? 'queued at the relay' : relay && i.state === 'unknown' ? 'not verified' : said;
  const cluster = clusterOf(i);
  const admins = data.value?.admins.value.value;
  return (
    <li class="fd" data-row tabIndex={-1}>
      <h3>
        <span class="grow">
          {cluster ? <Link to={sitePath('clusters', cluster, 'progress')}>{visible(i.sentence)}</Link> : visible(i.sentence)}
          <span class="sub2 block">
            {admins?.find((a) => a.admin === i.by)?.name ?? i.by} · <span class="mono" title={i.id}>{i.id.slice(0, 10)}</span>
            {i.at !== null ? <> · <Time at={i.at} /></> : null}
            {i.generation ? ` · generation ${i.generation}` : ''}
            {i.index !== null ? <> · <Link to={`${sitePath('audit')}?open=${i.index}`}>entry {i.index}</Link></> : null}
          </span>
        </span>
        <Status tone={tone}>{word}</Status>
      </h3>
      {i.detail ? <p>{visible(i.detail)}</p> : null}
      {(i.state === 'rejected' || i.state === 'held') && i.remedy ? <div class="ind"><Remedy>{i.remedy}</Remedy></div> : null}
      {i.waiting_on ? <p>{i.waiting_on.subject} {visible(i.waiting_on.text)}. Waiting for {age(now.value - i.waiting_on.since)}.</p> : null}
      {i.state === 'pending' ? <Approve i={i} /> : null}
    </li>
  );
}

export function IntentsPage() {
  const d = data.value;
  const list = useLive(d?.intents);
  useLive(d?.admins);
  if (!d) return null;
  if (!list) return <Loading resource={d.intents} what="intents" />;
  const groups: [string, IntentView[]][] = [
    ['Needs a signature', list.filter((i) => i.state === 'pending')],
    ['Queued', list.filter((i) => i.state === 'held')],
    ['Running', list.filter((i) => i.state === 'doing')],
    ['Done', list.filter((i) => i.state === 'done')],
    ['Refused', list.filter((i) => i.state === 'rejected')],
    // This door has no word of how they ended: most are done for long.
    ['Outcome not known here', list.filter((i) => i.state === 'unknown')],
  ];
  const open = groups.slice(0, 3).some(([, l]) => l.length > 0);
  return (
    <>
      <PageHead title="Intents" sub="Signed changes and their progress" />
      <Stale resource={d.intents} />
      {open ? null : <Empty title="Nothing is in progress"><p class="muted">Finished intents are verified on the Audit page.</p></Empty>}
      {groups.filter(([, l]) => l.length > 0).map(([title, l]) => (
        <>
          <div class="sec"><h2>{title}</h2><span class="c">{l.length}</span></div>
          <section class="card"><ul>{l.map((i) => <IntentRow key={i.digest} i={i} />)}</ul></section>
        </>
      ))}
    </>
  );
}

export function EventsPage() {
  const d = data.value;
  const all = d?.events.value ?? [];
  const filter = route.value.query.get('object') ?? '';
  const kind = route.value.query.get('kind') ?? '';
  const kinds = useMemo(() => [...new Set(all.map((e) => e.kind))].sort(), [all]);
  const list = all.filter((e) => (!kind || e.kind === kind) && (!filter || e.subject.includes(filter) || e.text.includes(filter)));
  return (
    <>
      <PageHead title="Events" sub="Events as the answering node recorded them, newest first" />
      <div class="row wrap filters">
        <Filter label="Filter by object" hint="a node, a cluster, a word" value={filter} set={(text) => setQuery('object', text)} />
        <Segmented label="Kind" options={['', ...kinds]} value={kind} set={(k) => setQuery('kind', k)} text={(k) => k || 'All'} />
      </div>
      {list.length === 0 ? (
        <Empty title="No event matches">
          <p class="muted">{plural(all.length, 'event')} without the filter.</p>
          {filter || kind ? <button type="button" class="btn" onClick={() => { setQuery('object', null); setQuery('kind', null); }}>Clear filter</button> : null}
        </Empty>
      ) : <section class="card"><ul>{list.slice(0, 300).map((e) => <EventRow key={e.seq} event={e} />)}</ul>{list.length > 300 ? <p class="pad faint">and {list.length - 300} more: <InlineCmd>qb events</InlineCmd></p> : null}</section>}
      <p class="gap"><InlineCmd>qb events --watch</InlineCmd></p>
    </>
  );
}
