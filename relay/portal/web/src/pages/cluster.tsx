// A cluster: is it up, what is qb doing to it?

import { signal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import type { ClusterView, IntentView, MemberView, NodeView } from '../api/schema.ts';
import { dialog, narrow, now, route, say, sitePath } from '../state/app.ts';
import { authorLabel } from '../signed/sso/names.ts';
import { data, useLive } from '../state/data.ts';
import { age, plural, shortId, spent } from '../state/format.ts';
import { visible } from '../signed/strict.ts';
import { Icon } from '../ui/icons.tsx';
import { Chip, clusterTone, Cmd, Empty, Findings, Ident, isHeard, Link, Loading, Observed, PageHead, Rehearsal, Remedy, roleWord, Stale, Status, Time, type Tone, Why } from '../ui/parts.tsx';
import { Overview } from './overview.tsx';
import { Lazy } from '../ui/lazy.tsx';
import { FormButton, OrderButton } from '../ui/order.tsx';
import { mayDownload, Reach, useKubeconfig } from './trusted/kubeconfig.tsx';
import { Workloads } from './workloads.tsx';
import { History } from './events.tsx';
import { moverOf } from '../state/orders.ts';
import { useOrders } from '../state/outcomes.ts';
import { through } from '../state/session.ts';
import { joinStarts, tracks, type Track } from '../state/timeline.ts';
import { Timeline } from '../ui/timeline.tsx';
import { Tabs } from '../ui/controls.tsx';
import { TableCard } from '../ui/card.tsx';
import { isOutdated } from '../state/freshness.ts';
import { hasJoined, tolerance } from '../state/health.ts';

const BUSY = new Set(['preflight', 'initializing', 'upgrading', 'deleting', 'releasing']);
export const UPKEEP_TABS: [string, string][] = [['addons', 'Add-ons'], ['options', 'Options'], ['upgrade', 'Upgrade'], ['backups', 'Backups']];
const shown = signal<string | null>(null);

const isBusy = (c: ClusterView): boolean => BUSY.has(c.state) || c.members.some((m) => m.work && m.work.state !== 'done') || c.stages.some((s) => s.began !== null && s.ended === null && s.word !== 'ready');

function Stages({ c }: { c: ClusterView }) {
  const words = ['preflight', 'prepare', 'initialize', 'join', 'ready'];
  const leave = c.stages.filter((s) => !words.includes(s.word));
  const list = (leave.length > 0 ? c.stages.map((s) => s.word) : words).map((word) => ({ word, stage: c.stages.find((s) => s.word === word) }));
  // What was not needed is not shown as waiting: a join of no further node for instance.
  const over = c.state === 'ready' || c.state === 'degraded';
  return (
    <ol class="stg">
      {list.map(({ word, stage }) => {
        const done = stage?.ended != null || (word === 'ready' && over);
        const runs = stage?.began != null && !done;
        // A halt ends the stage of an upgrade, too.
        const halted = done && word === 'upgrade' && c.upgrade?.state === 'halted';
        const tone: Tone = halted ? 'bad' : done ? 'ok' : runs ? 'busy' : 'idle';
        const what =
          stage === undefined
            ? over && word !== 'ready' ? 'not needed' : ''
            : done
              ? stage.ended != null && stage.began != null ? `${stage.of > 0 && word !== 'preflight' && word !== 'ready' ? `${stage.done} of ${stage.of}, ` : ''}${spent(stage.ended - stage.began)}` : ''
              : runs ? `${stage.done} of ${stage.of}, ${age(now.value - (stage.began ?? 0))}` : '';
        return (
          <li key={word} class={tone} aria-current={runs ? 'step' : undefined}>
            <Status tone={tone}>
              <span class="l1">{word[0]?.toUpperCase()}{word.slice(1)}</span>
              <span class="vh">{halted ? ', halted' : done ? ', done' : runs ? ', running' : ', later'}</span>
            </Status>
            <div class="l2 faint">{what}</div>
          </li>
        );
      })}
    </ol>
  );
}

function MemberCard({ m }: { m: MemberView }) {
  const w = m.work;
  return (
    <section class="card">
      <div class="ch">
        <h2>{m.host}</h2>
        {w ? <Status tone={w.state === 'failed' ? 'bad' : w.state === 'done' ? 'ok' : 'busy'}>{w.stage}</Status> : <Status tone={m.done === 'none' ? 'idle' : 'ok'}>{m.done === 'none' ? 'not started' : m.done}</Status>}
        {w ? <span class="faint end">step {w.step} of {w.steps}</span> : null}
      </div>
      {w ? (
        <ol class="steps">
          {Array.from({ length: w.steps }, (_, i) => i + 1).map((i) => {
            const tone: Tone = i < w.step || w.state === 'done' ? 'ok' : i > w.step ? 'idle' : w.state === 'failed' ? 'bad' : 'busy';
            return (
              <li key={i}>
                <Status tone={tone}>{''}</Status>
                <span class={i === w.step ? 'strong' : tone === 'idle' ? 'faint' : 'muted'}>{i === w.step ? visible(w.title) : `step ${i}`}</span>
                <span class="t">{i === w.step ? (w.state === 'done' ? 'done' : `${w.state} ${age(now.value - w.since)}`) : ''}</span>
              </li>
            );
          })}
        </ol>
      ) : (
        <p class="pad muted">{m.waiting_on ? `${m.host} ${m.waiting_on.text}.` : 'No order is running on this node.'}</p>
      )}
      {w?.error ? (
        <div class="pad">
          <p class="t-bad strong">{visible(w.error)}</p>
          {m.waiting_on?.command ? <Remedy on={m.host}>{m.waiting_on.command}</Remedy> : null}
        </div>
      ) : null}
    </section>
  );
}

function WhyCard({ intent }: { intent: IntentView | undefined }) {
  const admins = data.value?.admins.value.value ?? [];
  if (!intent) return null;
  const who = admins.find((a) => a.admin === intent.by);
  return (
    <section class="card">
      <div class="ch">
        <h2>Why this is happening</h2>
      </div>
      <dl class="kv cb">
        <dt>Ordered by</dt>
        <dd class="row">
          {who?.keys[0] ? <Ident of={who.keys[0].key} /> : null}
          <span>
            {who?.name ?? authorLabel(intent.by)}
            <span class="sub2 block">{who?.role ?? ''}</span>
          </span>
        </dd>
        <dt>Order</dt>
        <dd>{visible(intent.sentence)}</dd>
        <dt>Intent</dt>
        <dd class="mono">{intent.id.slice(0, 10)}…{intent.id.slice(-4)}</dd>
        {intent.at !== null ? (
          <>
            <dt>Accepted</dt>
            <dd>
              <Time at={intent.at} />
              {intent.generation !== null ? ` as generation ${intent.generation}` : ''}
            </dd>
          </>
        ) : null}
        <dt>Proof</dt>
        <dd>
          {intent.index === null ? 'not verified yet' : <Link to={`${sitePath('audit')}?open=${intent.index}`}>audit entry {intent.index}</Link>}
        </dd>
      </dl>
    </section>
  );
}

function Progress({ c, nodes }: { c: ClusterView; nodes: NodeView[] }) {
  const d = data.value;
  const events = d?.events.value ?? [];
  const intents = useOrders(d).orders ?? [];
  const intent = moverOf(c.name, intents);
  const all: Track[] = tracks(c, events, now.value, joinStarts(c, nodes, now.value));
  const errors = c.findings.filter((f) => f.severity === 'error');
  const mine = c.members.find((m) => m.node === shown.value) ?? c.members.find((m) => m.work?.state === 'failed') ?? c.members.find((m) => m.work && m.work.state !== 'done') ?? c.members[0];
  const began = Math.min(...c.stages.map((s) => s.began ?? Infinity));
  const ends = c.stages.map((s) => s.ended ?? (s.began !== null && s.word !== 'ready' ? now.value : s.began ?? 0));
  const took = Math.max(...ends) - began;
  return (
    <>
      {c.waiting_on ? <Why waits={c.waiting_on} /> : null}
      {c.findings.length > 0 ? (
        <section class="card gap bottom">
          <div class="ch">
            <h2>Preflight</h2>
            <Status tone={errors.length > 0 ? 'bad' : 'act'}>{plural(errors.length, 'error')}, {plural(c.findings.length - errors.length, 'warning')}</Status>
          </div>
          <Findings findings={c.findings} />
        </section>
      ) : null}
      <section class="card">
        <div class="ch">
          <h2>{intent ? `${intent.sentence[0]?.toUpperCase()}${intent.sentence.slice(1)}` : 'Last change'}</h2>
          <span class="muted">{Number.isFinite(took) ? (isBusy(c) ? `${spent(took)} so far` : `took ${spent(took)}`) : ''}</span>
          {intent ? <code class="end faint">{intent.id.slice(0, 10)}</code> : null}
        </div>
        <div class="cb">
          <Stages c={c} />
        </div>
        {all.length > 0 ? <Timeline tracks={all} now={now.value} running={isBusy(c)} pick={(id) => (shown.value = id)} picked={mine?.node ?? null} /> : null}
      </section>
      <div class="two gap">
        {mine ? <MemberCard m={mine} /> : <span />}
        <WhyCard intent={intent} />
      </div>
    </>
  );
}

function Members({ c, nodes }: { c: ClusterView; nodes: NodeView[] }) {
  return (
    <TableCard>
      <thead>
        <tr>
          <th scope="col">Name</th>
          <th scope="col">Role</th>
          <th scope="col">Zone</th>
          <th scope="col">State</th>
          <th scope="col">Completed stage</th>
          <th scope="col"><span class="vh">Actions</span></th>
        </tr>
      </thead>
      <tbody>
        {c.members.map((m) => {
          const n = nodes.find((x) => x.id === m.node);
          const tone: Tone = m.unwell.length > 0 || m.waiting_on?.code === 'step.failed' || m.waiting_on?.code === 'node.silent' ? 'bad' : m.waiting_on ? 'busy' : 'ok';
          return (
            <tr key={m.node} data-row>
              <td><Link to={sitePath('nodes', m.host)} class="nm">{m.host}</Link></td>
              <td class="nowrap">{roleWord(m.role)}</td>
              <td class="nowrap">{n?.facts?.zone}</td>
              <td>
                <Observed tone={tone}>{m.unwell.length > 0 ? 'unhealthy' : m.waiting_on?.code === 'node.silent' ? 'silent' : m.waiting_on ? 'waiting' : 'healthy'}</Observed>
                <div class="sub2">{m.unwell.join(', ') || m.waiting_on?.text || visible(m.upkeep?.trouble ?? '')}</div>
              </td>
              <td>{m.done === 'none' ? '' : m.done}</td>
              <td class="num nowrap">
                {c.rehearsal ? null : <OrderButton order="cluster.label" fields={{ cluster: c.name, node: m.host }} look="sm">Labels and taints</OrderButton>}{' '}
                <FormButton look="sm" input={{ kind: 'detach', cluster: c.name, nodes: [{ id: m.node, name: m.host }] }}>Detach</FormButton>
              </td>
            </tr>
          );
        })}
      </tbody>
    </TableCard>
  );
}

function Topology({ c, nodes }: { c: ClusterView; nodes: NodeView[] }) {
  const zones = new Map<string, MemberView[]>();
  for (const m of c.members) {
    const zone = nodes.find((n) => n.id === m.node)?.facts?.zone || 'no zone';
    zones.set(zone, [...(zones.get(zone) ?? []), m]);
  }
  const { tone, text, spare } = tolerance(c, isOutdated());
  const largest = Math.max(0, ...[...zones.values()].map((list) => list.filter((m) => m.role === 'control-plane').length));
  return (
    <section class="card">
      <div class="cb">
        <p class="row wrap">
          <Status tone={tone}>{text}</Status>
          {tone === 'ok' || tone === 'act' ? <span class="muted">{largest <= spare ? 'It also survives the loss of any one zone.' : 'Losing one zone can stop the control plane.'}</span> : null}
        </p>
        <div class="zones">
          {[...zones].sort().map(([zone, list]) => (
            <div class="zone" key={zone}>
              <h2>{zone}</h2>
              {list.map((m) => (
                <p key={m.node} class="row between">
                  <span class="nm">{m.host}</span>
                  <span class="faint">{roleWord(m.role)}</span>
                </p>
              ))}
            </div>
          ))}
        </div>
      </div>
    </section>
  );
}

function Access({ c, nodes }: { c: ClusterView; nodes: NodeView[] }) {
  const made = c.members.filter((m) => m.role === 'control-plane' && hasJoined(m));
  const up = made.filter((m) => nodes.some((n) => n.id === m.node && isHeard(n))).length;
  const ready = c.endpoint !== null;
  return (
    <section class="card">
      <div class="cb">
        <dl class="kv">
          <dt>API server</dt>
          <dd class="mono">{c.endpoint ?? 'not yet'}</dd>
          {c.settings ? (
            <>
              <dt>Custom endpoints</dt>
              <dd class="mono">{c.settings.endpoints.map((e, at) => (at === 0 ? `${e}:${c.settings?.port}` : e)).join(', ') || <span class="faint">none</span>}</dd>
              <dt>Pods</dt>
              <dd class="mono">{c.settings.pods}</dd>
              <dt>Services</dt>
              <dd class="mono">{c.settings.services}</dd>
              {c.settings.cni === 'none' ? (
                <>
                  <dt>Pod network</dt>
                  <dd>provided by an add-on</dd>
                </>
              ) : null}
            </>
          ) : null}
          <dt>State</dt>
          <dd>{isOutdated() ? 'unknown' : ready ? `${up} of ${plural(made.length, 'control plane node')} reporting` : 'Ready when the API server answers.'}</dd>
        </dl>
        {c.endpoint && mayDownload(data.value) ? (
          <p class="muted gap">A kubeconfig that you download here is valid for about an hour. <Reach endpoint={c.endpoint} /> One that qb makes renews itself.</p>
        ) : <p class="muted gap">Create a kubeconfig in a terminal, where its key stays.</p>}
        {ready && !c.rehearsal ? (
          <>
            {/* Who comes by a relay reaches the cluster through qb's tunnel only. */}
            {through.value === 'relay' ? null : <Cmd>{`qb cluster kubeconfig ${c.name} --merge`}</Cmd>}
            <Cmd>{`qb kubectl ${c.name} -- get nodes`}</Cmd>
          </>
        ) : <Cmd>{`qb cluster show ${c.name}`}</Cmd>}
        {c.rehearsal ? <p class="gap"><Rehearsal /> <span class="muted">The rehearsal driver runs stand-in processes, so kubectl does not work.</span></p> : null}
      </div>
    </section>
  );
}

export function ClusterPage({ name }: { name: string }) {
  const d = data.value;
  const list = d?.clusters.value.value;
  const c = list?.find((x) => x.name === name);
  const busy = c !== undefined && isBusy(c);
  useLive(d?.clusters, busy);
  const nodes = useLive(d?.nodes, busy) ?? [];
  const state = c?.state;
  const [kubeconfigButton, kubeconfigOutcome] = useKubeconfig(d, c);
  useEffect(() => {
    if (state === 'ready' && !isOutdated()) say(`${name} is ready`);
  }, [name, state]);
  if (!d) return null;
  if (!list) return <Loading resource={d.clusters} what="this cluster" />;
  if (!c)
    return (
      <Empty title={`There is no cluster ${name}`}>
        <Link to={sitePath('clusters')} class="btn">All clusters</Link>
      </Empty>
    );
  const pool = nodes.filter((n) => n.state === 'pool').length;
  const ofKubernetes: [string, string][] = c.rehearsal ? [] : [['overview', 'Overview'], ['workloads', 'Workloads'], ...UPKEEP_TABS];
  const tabs: [string, string][] = [
    ...ofKubernetes,
    ['progress', 'Progress'],
    ['nodes', `Nodes ${c.members.length}`],
    ['topology', 'Topology'],
    ['access', 'Access'],
    ['history', 'History'],
  ];
  const isEmpty = c.members.length === 0 && c.stages.length === 0;
  // Links of 0.2.0 name the tab that held backups, upgrade and add-ons.
  const named = route.value.tab === 'upkeep' ? 'backups' : route.value.tab;
  const tab = named ?? (busy ? 'progress' : !c.rehearsal ? 'overview' : c.state === 'ready' ? 'nodes' : 'progress');
  const events = d.events.value.filter((e) => e.subject === c.name || e.text.endsWith(` ${c.name}`));
  const attach = (
    <button type="button" data-key="t" class={c.members.length === 0 ? 'btn p' : 'btn'} disabled={pool === 0 || c.state === 'deleting' || c.state === 'releasing'} onClick={() => (dialog.value = { kind: 'attach', cluster: c.name, nodes: [] })}>
      <Icon name="plug" />
      Attach nodes
    </button>
  );
  return (
    <>
      <PageHead
        title={c.name}
        status={
          <>
            <Observed tone={clusterTone(c.state, c.waiting_on)}>{c.state}</Observed>
            {c.rehearsal ? <Rehearsal /> : null}
          </>
        }
        sub={`${c.driver}${c.adopted ? `, adopted and ${c.adopted}` : ''} · ${c.version} · bundle ${shortId(c.bundle)} · generation ${c.generation}`}
      >
        {c.members.length > 0 && !c.adopted ? attach : null}
        {kubeconfigButton}
        {c.adopted ? <OrderButton order="cluster.adopt" fields={{ name: c.name, bundle: c.bundle }}>Adopt nodes</OrderButton> : null}
        {c.adopted === 'watched' ? <OrderButton order="cluster.manage" fields={{ cluster: c.name }}>Manage</OrderButton> : null}
        {c.members.length > 0 && !c.adopted ? <Link class="btn" to={`${sitePath('preflight')}?of=${c.name}`}>Preflight</Link> : null}
        {c.rehearsal || c.adopted || c.members.length === 0 ? null : <OrderButton order="cluster.ca.rotate" fields={{ cluster: c.name, pause_minutes: '1h' }}>Rotate CA</OrderButton>}
        {c.rehearsal || c.members.length === 0 ? null : <OrderButton order="cluster.release" fields={{ cluster: c.name }}>Release</OrderButton>}
        {c.adopted ? null : <OrderButton order="cluster.delete" fields={{ cluster: c.name }} look="dz">Delete</OrderButton>}
      </PageHead>
      <Stale resource={d.clusters} />
      {kubeconfigOutcome}
      {isEmpty && c.rehearsal ? null : (
        <Tabs name={c.name} tabs={isEmpty ? [['overview', 'Overview'], ...UPKEEP_TABS] : tabs} current={tab} path={(id) => sitePath('clusters', c.name, id)} />
      )}
      {!c.rehearsal && UPKEEP_TABS.some(([id]) => id === tab) ? <Lazy>{({ ClusterUpkeep }) => <ClusterUpkeep c={c} tab={tab} />}</Lazy>
        : isEmpty ? (
          <Empty title="This cluster has no nodes yet">
            <p class="muted">Attach one, three or five nodes to start its control plane. The pool has {plural(pool, 'free node')}.</p>
            {pool > 0 ? attach : <Link to={sitePath('add')} class="btn p">Add machines</Link>}
          </Empty>
        )
        : tab === 'overview' ? <Overview c={c} />
        : tab === 'workloads' ? <Workloads cluster={c.name} />
        : tab === 'nodes' ? <Members c={c} nodes={nodes} />
        : tab === 'topology' ? <Topology c={c} nodes={nodes} />
        : tab === 'access' ? <Access c={c} nodes={nodes} />
        : tab === 'history' ? (events.length === 0 ? <Empty title="There are no events" /> : <History events={events} />)
        : <Progress c={c} nodes={nodes} />}
      {narrow.value ? null : <p class="sub2 gap"><Chip tone="o">g c</Chip> all clusters</p>}
    </>
  );
}
