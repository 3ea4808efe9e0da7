// Intents: what was ordered, and how far it is.

import { useState } from 'preact/hooks';
import { asProblem } from '../api/client.ts';
import type { IntentState, IntentView, Problem } from '../api/schema.ts';
import { approve, read, type Open } from '../state/approve.ts';
import { now, sitePath } from '../state/app.ts';
import { data, useLive } from '../state/data.ts';
import { differenceOf } from '../state/differences/all.ts';
import { age } from '../state/format.ts';
import { clusterOf } from '../state/orders.ts';
import { type Order, useOrders } from '../state/outcomes.ts';
import { useProposals } from '../state/proposals.ts';
import { author, authorName, signingKey, through } from '../state/session.ts';
import { terminal } from '../state/terminal.ts';
import { text } from '../signed/bytes.ts';
import { whyNotSign } from '../signed/rights.ts';
import { sentence } from '../signed/sentence.ts';
import { visible } from '../signed/strict.ts';
import { Bytes } from '../ui/bytes.tsx';
import { Differences } from '../ui/differences.tsx';
import { Cmd, Empty, InlineCmd, Link, Loading, PageHead, ProblemCard, Remedy, Stale, Status, Time, type Tone } from '../ui/parts.tsx';
import { ProposalList } from './proposals.tsx';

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
  const may = d && who && i.approvals?.missing.includes(who) && !d.memory.forked.value && !d.proof.forbids.value;
  const obstacle = open && whyNotSign(open.site.trust, signingKey(), open.intent.action);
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
      {open ? <Differences rows={differenceOf(open.site, open.intent.action)} /> : null}
      {open ? <Bytes text={text(open.envelope.payload)} /> : null}
      {obstacle ? (
        <p class="t-act">{obstacle} Sign it in qb portal, or with this command.</p>
      ) : open ? (
        <button type="button" class="btn p long" disabled={busy} onClick={() => void sign(open)}>{busy && terminal.value ? 'Waiting for your answer at the terminal' : 'Sign'}: {visible(sentence(open.intent.action, open.site))}, ordered by {open.intent.by}</button>
      ) : (
        <button type="button" class="btn" onClick={() => void read(d, i).then(setOpen, (e: unknown) => setProblem(asProblem(e)))}>Read and sign</button>
      )}
      {command}
    </div>
  );
}

const isQueued = (i: IntentView): boolean => i.state === 'pending' && i.queued === true;

function IntentRow({ i }: { i: Order }) {
  const relay = through.value === 'relay';
  const [tone, said] = INTENT[isQueued(i) ? 'held' : i.state];
  // What no node of the site signed is the relay's word.
  const word = i.audited === 'accepted' ? 'accepted' : relay && i.state === 'held' ? 'queued at the relay' : relay && i.state === 'unknown' ? 'not verified' : said;
  const cluster = clusterOf(i);
  return (
    <li class="fd" data-row tabIndex={-1}>
      <h3>
        <span class="grow">
          {cluster ? <Link to={sitePath('clusters', cluster, 'progress')}>{visible(i.sentence)}</Link> : visible(i.sentence)}
          <span class="sub2 block">
            {authorName(i.by)} · <span class="mono" title={i.id}>{i.id.slice(0, 10)}</span>
            {i.at !== null ? <> · <Time at={i.at} /></> : null}
            {i.generation ? ` · generation ${i.generation}` : ''}
            {i.index !== null ? <> · <Link to={`${sitePath('audit')}?open=${i.index}`}>{i.audited ? 'verified by ' : ''}audit entry {i.index}</Link></> : null}
          </span>
        </span>
        <Status tone={tone}>{word}</Status>
      </h3>
      {i.detail ? <p>{visible(i.detail)}</p> : null}
      {(i.state === 'rejected' || i.state === 'held') && i.remedy ? <div class="ind"><Remedy>{i.remedy}</Remedy></div> : null}
      {i.waiting_on ? <p>{i.waiting_on.subject} {visible(i.waiting_on.text)}. Waiting for {age(now.value - i.waiting_on.since)}.</p> : null}
      {i.state !== 'pending' ? null : i.queued ? <div class="ind"><Cmd>{`qb intent withdraw ${i.id}`}</Cmd></div> : <Approve i={i} />}
    </li>
  );
}

const UNVERIFIED = 'Outcome not verified yet';

const Unverified = ({ failure }: { failure: string | null }) => (
  <p class="muted bottom" role="status">
    {failure === null
      ? "This browser looks for these in the audit log. An outcome is shown once the site's voters have signed it."
      : <>The audit log cannot be verified: {visible(failure).replace(/\.$/, '')}. At the site, <InlineCmd>qb intent list</InlineCmd> shows the outcomes.</>}
  </p>
);

export function IntentsPage() {
  const d = data.value;
  const { orders, failure } = useOrders(d);
  const proposals = useProposals(d);
  // The row of a proposal stands for the intents that opened and closed it. An approval has its own progress.
  const shown = new Set(proposals.all.flatMap(({ digest, state, decided }) => [digest, state === 'approved' ? null : decided?.digest]));
  const list = orders?.filter(({ digest }) => !shown.has(digest));
  useLive(d?.admins);
  if (!d) return null;
  if (!list) return <Loading resource={d.intents} what="intents" />;
  const groups: [string, Order[]][] = [
    ['Needs a signature', list.filter((i) => i.state === 'pending' && !i.queued)],
    ['Queued', list.filter((i) => i.state === 'held' || isQueued(i))],
    ['Running', list.filter((i) => i.state === 'doing')],
    [UNVERIFIED, list.filter((i) => i.state === 'unknown')],
    ['Done', list.filter((i) => i.state === 'done')],
    ['Refused', list.filter((i) => i.state === 'rejected')],
  ];
  const open = groups.slice(0, 4).some(([, l]) => l.length > 0) || proposals.all.some(({ state }) => state === 'open');
  const section = ([title, l]: [string, Order[]]) => l.length > 0 && (
    <>
      <div class="sec"><h2>{title}</h2><span class="c">{l.length}</span></div>
      {title === UNVERIFIED ? <Unverified failure={failure} /> : null}
      <section class="card"><ul>{l.map((i) => <IntentRow key={i.digest} i={i} />)}</ul></section>
    </>
  );
  return (
    <>
      <PageHead title="Intents" sub="Signed changes and their progress" />
      <Stale resource={d.intents} />
      {orders?.length === 0 ? <Empty title="There are no intents yet" /> : open ? null : <p class="muted">Nothing is in progress.</p>}
      {proposals.failure ? (
        <p class="muted" role="status">
          This page cannot verify proposals: {visible(proposals.failure).replace(/\.$/, '')}. <InlineCmd>qb intent list</InlineCmd> shows them.
        </p>
      ) : null}
      <ProposalList proposals={proposals} open />
      {groups.slice(0, 4).map(section)}
      <ProposalList proposals={proposals} open={false} />
      {groups.slice(4).map(section)}
    </>
  );
}
