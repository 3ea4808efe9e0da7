// The signing moment: choices left, plan right, one bar with what is signed. The sentence and the
// names come from the payload's bytes, never from the form.

import type { ComponentChildren } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { asProblem } from '../api/client.ts';
import type { IntentState, PlanView, Problem } from '../api/schema.ts';
import { go, narrow, now, say, sitePath } from '../state/app.ts';
import { data, useLive } from '../state/data.ts';
import { differenceOf } from '../state/differences/all.ts';
import { browserKey } from '../state/keys.ts';
import { author, through } from '../state/session.ts';
import { ssoLogin } from '../state/sso/login.ts';
import { undo, undoOf } from '../state/undo.ts';
import { useReceiptCheck } from '../state/receipt.ts';
import { terminal } from '../state/terminal.ts';
import { draft, send, UNKNOWN_ORDER, wholeSet, type Draft, type Progress } from '../state/sign.ts';
import { age, duration, plural, shortHash } from '../state/format.ts';
import { text } from '../signed/bytes.ts';
import { stateOf } from '../pages/proposals.tsx';
import { useProposals } from '../state/proposals.ts';
import { roleFor } from '../signed/rights.ts';
import { sentence } from '../signed/sentence.ts';
import { visible } from '../signed/strict.ts';
import { Icon } from '../ui/icons.tsx';
import { Bytes } from '../ui/bytes.tsx';
import { Cmd, Findings, Ident, Link, ProblemCard, Rehearsal, Remedy, roleWord, Status } from '../ui/parts.tsx';
import { Differences } from '../ui/differences.tsx';
import type { VerifiedSite } from '../signed/site.ts';
import type { FormView } from './form.ts';
import { close, Frame } from './frame.tsx';
import { verb } from './verb.ts';

const DEBOUNCE_MS = 150;
/** A new plan must be seen before it can be signed. */
const IDLE_MS = 1_000;
const REFRESH_MS = 5 * 60_000;
const FORKED = 'This door shows another history than this browser saw before. Sign at a node of the site.';

interface SignProps extends FormView {
  site: VerifiedSite;
  /** Verifies the site anew. */
  reload: () => void;
  /** Called with each new plan. */
  planned: (plan: PlanView) => void;
}

const ANNOUNCEMENTS: Record<IntentState, string> = {
  held: 'Not submitted yet',
  pending: 'Waiting for more signatures',
  doing: 'Accepted by the site',
  done: 'Accepted by the site',
  rejected: 'Rejected by the site',
  unknown: 'Sent, the outcome is not known yet',
};

function ChangeLine({ line }: { line: string }) {
  const [, sign, rest = ''] = /^\s*(?:([-+~!]) )?(.*)$/s.exec(line) ?? [];
  if (!sign) return <li class="muted">{visible(rest)}</li>;
  const [subject, ...parts] = rest.split(/ {2,}/);
  const kind = sign === '+' ? 'add' : sign === '-' ? 'del' : 'chg';
  const said = sign === '!' ? 'warning' : { add: 'added', del: 'removed', chg: 'changed' }[kind];
  return (
    <li class={kind}>
      <span class="s" aria-hidden="true">{sign}</span>
      <span class="grow">
        <span class="vh">{said}: </span>
        <b>{visible(subject ?? '')}</b> <span class={sign === '!' ? 't-act' : 'muted'}>{visible(parts.join('  ')).replace(/ > /g, ' → ')}</span>
      </span>
    </li>
  );
}

function Plan({ plan }: { plan: PlanView }) {
  const [open, setOpen] = useState<string | null>(plan.nodes[0]?.node ?? null);
  const [all, setAll] = useState(false);
  const steps = (n: PlanView['nodes'][number]): number => n.stages.reduce((s, st) => s + st.steps.length, 0);
  const total = plan.nodes.reduce((s, n) => s + steps(n), 0);
  const errors = plan.findings.filter((f) => f.severity === 'error').length;
  const attaches = plan.nodes.some((n) => n.stages.some((s) => s.word === 'prepare'));
  const cp = plan.nodes.filter((n) => n.role === 'control-plane').length;
  const fate = (n: PlanView['nodes'][number]): string | undefined => plan.changes.find((c) => c.startsWith(`- ${n.host} `))?.split(' > ').at(-1);
  const detailed = plan.nodes.filter((n) => steps(n) > 0 && (all || n.node === open));
  return (
    <>
      <ul class="diff">
        {plan.changes.filter((c) => !plan.nodes.some((n) => c.startsWith(`- ${n.host} `))).map((c) => <ChangeLine key={c} line={c} />)}
        {plan.nodes.map((n) => (
          <li key={n.node} class={fate(n) ? 'del' : attaches ? 'add' : 'chg'}>
            <span class="s" aria-hidden="true">{fate(n) ? '-' : attaches ? '+' : '~'}</span>
            <span class="grow">
              <b>{n.host}</b> <span class="muted">{roleWord(n.role)}{fate(n) ? ` → ${fate(n)}` : attaches && n.first ? ', first' : ''}{n.zone ? ` · ${n.zone}` : ''}</span>
            </span>
            <button type="button" class="a" aria-expanded={open === n.node} onClick={() => setOpen(open === n.node ? null : n.node)}>{plural(steps(n), 'step')}</button>
          </li>
        ))}
      </ul>
      <div class="row wrap facts">
        {plan.rehearsal ? <Rehearsal /> : null}
        {plan.findings.length > 0 ? <Status tone={errors > 0 ? 'bad' : 'act'}>{plural(errors, 'error')}, {plural(plan.findings.length - errors, 'warning')} so far</Status> : attaches ? <span class="muted">Preflight runs first and stops the attach if it finds an error</span> : null}
        {attaches && cp > 0 && cp % 2 === 1 && cp > 1 ? <Status tone="ok">The control plane survives the loss of {cp === 3 ? 'one node' : 'two nodes'}</Status> : null}
      </div>
      {plan.findings.length > 0 ? <Findings findings={plan.findings} plain /> : null}
      {detailed.map((n) => (
        <section class="card stepsof" key={n.node}>
          <div class="ch">
            <b>{n.host}</b>
            <span class="muted">what will run, in order</span>
            {plan.nodes.length > 1 ? <button type="button" class="a end" onClick={() => setAll(!all)}>{all ? 'one node' : `all ${total} steps`}</button> : null}
          </div>
          <ol class="steps num">
            {n.stages.flatMap((st) => st.steps.map((s, i) => (
              <li key={`${st.word} ${i}`}>
                <span class="faint num">{n.stages.slice(0, n.stages.indexOf(st)).reduce((sum, x) => sum + x.steps.length, 0) + i + 1}</span>
                <span>{visible(s)}</span>
                <span class="t">{st.word}</span>
              </li>
            )))}
          </ol>
        </section>
      ))}
    </>
  );
}

/** What becomes of a proposal while its dialog is open. */
function ProposalProgress({ digest }: { digest: string }) {
  const { site, all } = useProposals(data.value);
  const found = all.find((one) => one.digest === digest);
  if (!site || !found) return null;
  const [tone, word] = stateOf(found, site);
  return <li><Status tone={tone}>Status: {word}</Status></li>;
}

function Outcome({ progress, made, follow }: { progress: Progress; made: Draft; follow?: [string, string] | null | undefined }) {
  const site = data.value?.name ?? '';
  const relay = through.value === 'relay';
  const view = progress.step === 'answered' ? progress.view : null;
  const receipt = useReceiptCheck(data.value, view, relay);
  const latest = useLive(data.value?.intents)?.find(({ digest }) => digest === made.digest);
  const waits = latest?.waiting_on ? `: ${latest.waiting_on.subject} ${visible(latest.waiting_on.text)}` : '';
  if (progress.step === 'failed') return <ProblemCard problem={progress.problem} />;
  const line = (tone: 'ok' | 'busy' | 'bad' | 'act', what: ComponentChildren) => <li><Status tone={tone}>{what}</Status></li>;
  const accepted = view?.state === 'doing' || view?.state === 'done';
  // At a relay only what a node signed is the site's word.
  const own = accepted && (!relay || (receipt !== null && 'by' in receipt));
  return (
    <div class="bottom" aria-live="polite">
      <ul class="outcome">
        {progress.step === 'signing' ? line('busy', terminal.value ? 'Waiting for your answer at the terminal' : 'Signing') : line('ok', `Signed and sent to ${site}`)}
        {progress.step === 'sent' ? line('busy', `Waiting for the outcome, ${age(now.value - progress.at)}`) : null}
        {own && made.isProposal ? line('ok', `Proposed. Nothing changes unless an ${roleFor(made.order)} approves it within 7 days`) : null}
        {own && made.isProposal ? <ProposalProgress digest={made.digest} /> : null}
        {own && view && !made.isProposal ? line('ok', `Accepted by ${site}${view.generation !== null ? `, generation ${view.generation}` : ''}, in ${duration(progress.step === 'answered' ? progress.at - progress.sent : 0)}`) : null}
        {view?.state === 'doing' ? (latest?.state === 'done' ? line('ok', 'Finished') : line('busy', `In progress${waits}`)) : null}
        {view?.state === 'pending' ? line('act', 'Accepted, waiting for more signatures') : null}
        {view?.state === 'held' ? line('busy', `${relay ? 'Waiting at the relay' : 'Waiting at the site'}: ${visible(view.detail ?? view.waiting_on?.text ?? 'it is scheduled for later, or depends on an earlier intent')}`) : null}
        {view?.state === 'unknown' ? line('busy', relay && view.detail ? `No receipt yet: ${visible(view.detail)}` : 'Received, the outcome is not known yet') : null}
        {receipt && 'by' in receipt ? line('ok', `Receipt signed by ${receipt.by}, verified in this browser${receipt.index !== null ? `: audit entry ${receipt.index}` : ''}`) : null}
        {receipt && 'why' in receipt ? line('act', `The relay reports that it was accepted; ${visible(receipt.why)}`) : null}
        {view?.state === 'rejected' ? line('bad', `Rejected: ${visible(view.detail ?? view.reason ?? '')}`) : null}
      </ul>
      {(view?.state === 'rejected' || view?.state === 'held') && view.remedy ? <Remedy>{view.remedy}</Remedy> : null}
      {view && view.state !== 'rejected' ? (
        <p class="row wrap">
          <code class="faint dlg-id">{made.intent.id}</code>
          {follow ? <button type="button" class="btn p" onClick={() => { close(); go(follow[0]); }}>{follow[1]}</button> : null}
          <button type="button" class="btn" onClick={close}>Close</button>
        </p>
      ) : null}
    </div>
  );
}

export function SignDialog({ title, icon, change: typed, blocked, command, left, warn, follow, danger, after, needsFullKey, site, reload, planned }: SignProps) {
  const [wantsWhole, setWantsWhole] = useState(false);
  const whole = typed && wholeSet(site, typed);
  const change = (wantsWhole && whole) || typed;
  const d = data.value;
  const [made, setMade] = useState<Draft | null>(null);
  const [problem, setProblem] = useState<Problem | null>(null);
  const [planning, setPlanning] = useState(false);
  // The change whose plan has been shown for long enough. After a keystroke, the draft is of an older one.
  const [readyFor, setReadyFor] = useState<string | null>(null);
  const [bytes, setBytes] = useState(false);
  const [progress, setProgress] = useState<Progress | null>(null);
  const [turn, setTurn] = useState(0);
  const generation = useRef(0);
  const shown = useRef({ left, command, title, follow, after });
  const wanted = change ? JSON.stringify(change) : '';
  const who = author.value?.admin.admin ?? '';
  const busy = progress !== null && progress.step !== 'failed' && !(progress.step === 'answered' && progress.view.state === 'rejected');
  const signed = progress !== null;

  useEffect(() => {
    // What was signed stays as it was, also if it failed, whatever happens to the choices or how long it takes.
    if (!d || signed) {
      generation.current++;
      return undefined;
    }
    if (!change) {
      generation.current++;
      setMade(null);
      setPlanning(false);
      return undefined;
    }
    const mine = ++generation.current;
    const run = (): void => {
      setPlanning(true);
      setReadyFor(null);
      draft(d, site, change, needsFullKey).then(
        (next) => {
          if (mine !== generation.current) return;
          setMade(next);
          planned(next.plan);
          setProblem(null);
          setPlanning(false);
          setTimeout(() => mine === generation.current && setReadyFor(wanted), IDLE_MS);
        },
        (e: unknown) => {
          if (mine !== generation.current) return;
          setProblem(asProblem(e));
          setMade(null);
          setPlanning(false);
        },
      );
    };
    const timer = setTimeout(run, DEBOUNCE_MS);
    const refresh = setInterval(run, REFRESH_MS);
    return () => {
      clearTimeout(timer);
      clearInterval(refresh);
    };
  }, [d, site, wanted, who, turn, signed]);

  if (!d) return null;
  // While it is on its way, the choices stay as they were.
  if (!busy) shown.current = { left, command, title, follow, after };
  const rejected = made?.plan.rejected ?? null;
  const errors = made?.plan.findings.filter((f) => f.severity === 'error').length ?? 0;
  const key = terminal.value?.signer ? { public: terminal.value.signer.key, fingerprint: terminal.value.signer.fingerprint } : (ssoLogin.value ?? browserKey.value);
  const hint = change?.note ? ' Whoever may sign it approves it in qb portal, or with the command shown.' : '';
  const obstacle = made?.obstacle && !made.isProposal ? made.obstacle + hint : null;
  const stop = d.memory.forked.value || d.proof.forbids.value ? FORKED : key ? obstacle : 'This browser has no key yet.';
  const isWaiting = made?.isProposal || (progress?.step === 'answered' && progress.view.state === 'pending');
  const person = author.value?.admin;
  const sign = (): void => {
    if (!made) return;
    void send(d, made, (p) => {
      setProgress(p);
      if (p.step === 'answered') say(made.isProposal && p.view.state === 'done' ? 'Proposed' : ANNOUNCEMENTS[p.view.state]);
      if (p.step === 'answered' && (p.view.state === 'doing' || p.view.state === 'done')) undo.value = undoOf(made.intent.action, made.site);
    });
  };
  const retry = (): void => {
    setProgress(null);
    setReadyFor(null);
    setTurn(turn + 1);
    reload();
  };
  const refusal = progress?.step === 'failed' ? progress.problem.type : progress?.step === 'answered' ? progress.view.reason : (problem ?? rejected)?.type;
  const offersWhole = whole !== null && !wantsWhole && UNKNOWN_ORDER.includes(refusal ?? '');
  const button = made ? `${made.isProposal ? 'Propose to' : 'Sign and'} ${verb(made.order)}` : 'Sign';
  return (
    <Frame title={shown.current.title} icon={icon} note={made?.isProposal ? 'Nothing changes until it is approved' : 'Nothing changes until you sign'}>
      <div class="dbody">
        <div class="l" inert={busy}>
          {shown.current.left}
          <div class="lbl">Equivalent command</div>
          <Cmd>{shown.current.command}</Cmd>
        </div>
        <div class={planning ? 'r dimmed' : 'r'} aria-busy={planning}>
          {progress && made ? <Outcome progress={progress} made={made} follow={isWaiting ? [sitePath('intents'), 'Open Intents'] : shown.current.follow} /> : null}
          {busy && progress?.step === 'answered' ? shown.current.after : null}
          {warn}
          {offersWhole ? (
            <div class="fld">
              <p class="bottom">A site with older or unreachable agents cannot change single values. You can sign the whole set instead: the other values come from its signed history.</p>
              <button type="button" class="btn" onClick={() => { setWantsWhole(true); retry(); }}>Plan the whole set</button>
            </div>
          ) : null}
          {made ? <Differences rows={differenceOf(made.site, made.order)} /> : null}
          <div class="row wrap between">
            <span class="lbl">This door's plan</span>
            {made ? <span class="faint">computed {age(now.value - made.at)} ago at audit entry {made.plan.head.index}</span> : null}
          </div>
          {problem ? <ProblemCard problem={problem} retry={retry} /> : null}
          {made ? <Plan plan={made.plan} key={made.digest} /> : problem ? null : <p class="muted">{change ? 'Loading the plan from the site.' : (blocked ?? 'Fill in the form to see the plan.')}</p>}
          {rejected ? <ProblemCard problem={{ ...rejected, title: 'The site would reject this' }} retry={retry} /> : null}
          {bytes && made ? <Bytes text={text(made.payload)} /> : null}
        </div>
      </div>
      <div class="df">
        {made ? (
          <div class="sig grow">
            {key && person ? <Ident of={key.public} big /> : <span class="noid"><Icon name="key-round" /></span>}
            <div class="grow">
              <div>
                <b>{stop ? 'To be signed:' : made.isProposal ? 'You propose:' : 'You sign:'}</b> {visible(sentence(made.order, made.site))} on site {d.name}
              </div>
              {made.isProposal && !signed ? <div class="muted">{made.obstacle} An {roleFor(made.order)} can approve it in qb portal or with qb.</div> : null}
              {warn && narrow.value && !signed ? <div class="t-act">Read the notes below the form first.</div> : null}
              {blocked && !signed && !stop ? <div class="t-act">{blocked}</div> : null}
              <div class="sub2">
                {stop ? (
                  <span class="t-act">{stop}</span>
                ) : (
                  <>as {person?.name}, {person?.role}, with the key {terminal.value ? 'of the terminal (confirm there)' : 'in this browser'} <code>{key?.fingerprint.slice(0, 9)}</code> · valid {made.isProposal ? '7 days' : duration(made.intent.expires_ms - made.intent.issued_ms)}</>
                )}{' '}
                ·{' '}
                <button type="button" class="a" aria-expanded={bytes} onClick={() => setBytes(!bytes)}>exact bytes</button>{' '}
                <code>{shortHash(made.digest)}</code>
              </div>
            </div>
          </div>
        ) : (
          <div class="sig grow"><span class="faint">{blocked ?? 'What you sign is shown here, word for word.'}</span></div>
        )}
        {progress && (progress.step === 'failed' || (progress.step === 'answered' && progress.view.state === 'rejected')) ? (
          <button type="button" class="btn" onClick={retry}>Plan again</button>
        ) : busy ? null : (
          <>
            <button type="button" class="btn" onClick={close}>Cancel</button>
            {rejected || errors > 0 ? (
              <span class="t-bad strong stopline">{errors > 0 ? `Blocked by ${plural(errors, 'error')}.` : 'This would be rejected.'} Change your selection, or fix the cause.</span>
            ) : stop ? (
              key && author.value ? null : <Link to={sitePath('keys')} class="btn p">Add key</Link>
            ) : (
              <button type="button" class={danger ? 'btn p dzp' : 'btn p'} disabled={!made || readyFor !== wanted || made.site !== site || planning || Boolean(blocked)} title={blocked ?? ''} onClick={sign}>
                <Icon name="file-signature" />
                {button}
              </button>
            )}
          </>
        )}
      </div>
    </Frame>
  );
}
