// A node: what is this machine, why is it in this state?

import type { NodeView } from '../api/schema.ts';
import { dialog, now, route, sitePath } from '../state/app.ts';
import { data, useLive } from '../state/data.ts';
import { diskPercent, diskOf, loadPercent, memoryPercent } from '../state/filter.ts';
import { age, duration, plural, size } from '../state/format.ts';
import { updateCounts, updateNames } from '../state/updates.ts';
import { visible } from '../signed/strict.ts';
import { Icon } from '../ui/icons.tsx';
import { Chip, Cmd, Copy, Empty, Ident, isHeard, Link, Loading, Meter, nodeTone, Observed, PageHead, Rehearsal, ReportAge, roleWord, Stale, Status, Why } from '../ui/parts.tsx';
import { NodeCharts } from '../ui/lasthour.tsx';
import { Card } from '../ui/card.tsx';
import { AlertRow } from './alerts.tsx';
import { Services } from './workloads.tsx';
import { History } from './events.tsx';
import { nodeWord } from './nodetable.tsx';
import { Tabs } from '../ui/controls.tsx';
import { FormButton, OrderButton } from '../ui/order.tsx';

const TABS = [
  ['now', 'Now'],
  ['services', 'Services'],
  ['facts', 'Facts'],
  ['history', 'History'],
] as const;

/** What a member may not do yet and why, and the name under which it was authorized if it has another one now. */
function limits(n: NodeView): [string, string][] {
  const rows: [string, string][] = [];
  for (const m of n.maintenance ?? []) if (m.state !== 'done') rows.push([`Maintenance ${m.name}`, `${m.task}: ${m.state} ${m.text}`]);
  if (n.updates) rows.push(['System updates', [updateCounts(n.updates), updateNames(n.updates)].filter(Boolean).join(': ')]);
  if (n.updates?.needs_reboot) rows.push(['Reboot', 'It is needed for installed updates to take effect.']);
  if (n.let_in_as) rows.push(['Authorized as', n.let_in_as]);
  if (n.probation) rows.push(['On probation', 'It cannot vote or run a control plane until an administrator ends its probation.']);
  if (n.no_vote) rows.push(['No vote', 'No owner authorized it. It may vote once an owner authorizes it again.']);
  if (n.quarantine.length > 0) rows.push(['Quarantine', `${n.quarantine.join(' and ')} have the same key. On one of them run: qb-agent identity reset; then authorize this node again.`]);
  return rows;
}

/** The alerts that fire about a node. */
function Conditions({ n }: { n: NodeView }) {
  useLive(data.value?.rules);
  const firing = useLive(data.value?.alerts)?.filter((a) => a.resolved === null && a.subject === n.name) ?? [];
  return firing.length > 0 ? <Card title="Alerts"><ul>{firing.map((a) => <AlertRow key={a.rule} a={a} isNode={false} />)}</ul></Card> : null;
}

function Now({ n }: { n: NodeView }) {
  const d = data.value;
  const disk = diskOf(n);
  const value = (v: number | null, what: string) => (v === null ? <span class="faint">not known</span> : <Meter part={v} whole={100} label={what} />);
  return (
    <div class="two">
      <section class="card">
        <div class="ch">
          <h2>{isHeard(n) ? 'Now' : 'When it last reported'}</h2>
          <span class="faint end">
            last report <ReportAge node={n} fetched={d?.nodes.at.value ?? 0} />
          </span>
        </div>
        <dl class={isHeard(n) ? 'kv cb' : 'kv cb old'}>
          <dt>Load</dt>
          <dd class="row">
            {value(loadPercent(n), 'Load')}
            <span class="faint">{n.load_milli !== null ? `${(n.load_milli / 1000).toFixed(2)} over one minute` : ''}</span>
          </dd>
          <dt>Memory</dt>
          <dd class="row">
            {value(memoryPercent(n), 'Memory')}
            <span class="faint">{n.facts && n.memory_used_bytes !== null ? `${size(n.memory_used_bytes)} of ${size(n.facts.memory_bytes)}` : ''}</span>
          </dd>
          <dt>Disk</dt>
          <dd class="row">
            {value(diskPercent(n), 'Disk')}
            <span class="faint">{disk ? `${size(disk.free)} free of ${size(disk.whole)}` : ''}</span>
          </dd>
          <dt>Uptime</dt>
          <dd>{n.uptime_s != null ? duration(n.uptime_s * 1000) : <span class="faint">not known</span>}</dd>
          <dt>Zone</dt>
          <dd>{n.facts?.zone || <span class="faint">not known</span>}</dd>
          <dt>Cluster</dt>
          <dd>
            {n.cluster ? (
              <>
                <Link to={sitePath('clusters', n.cluster)}>{n.cluster}</Link>, {roleWord(n.role)}
              </>
            ) : (
              <span class="faint">none</span>
            )}
          </dd>
          <dt>Labels</dt>
          <dd class="row wrap">{n.labels.length === 0 ? <span class="faint">none</span> : n.labels.map((l) => <Chip key={l} tone="o">{visible(l)}</Chip>)}</dd>
          {limits(n).map(([word, text]) => (
            <>
              <dt>{word}</dt>
              <dd>{visible(text)}</dd>
            </>
          ))}
        </dl>
      </section>
      <section class="card">
        <div class="ch">
          <h2>Identity</h2>
        </div>
        <div class="cb">
          <p class="row">
            <Ident of={n.id} big />
            <code>{n.fingerprint}</code>
          </p>
          <p class="words6">{n.words}</p>
          <p class="sub2">The same as <code>sudo qb-agent id</code> prints on the machine.</p>
          <p class="row clip">
            <code class="clip">{n.id}</code>
            <Copy text={n.id} label="Copy the node's key" />
          </p>
        </div>
      </section>
    </div>
  );
}

function FactsTab({ n }: { n: NodeView }) {
  const f = n.facts;
  if (!f) return <Empty title="No facts yet"><p class="muted">The answering node has not received a report from this node.</p></Empty>;
  const rows: [string, string][] = [
    ['Host name', f.host],
    ['Addresses', f.addresses.join(', ')],
    ['Cores', String(f.cores)],
    ['Memory', size(f.memory_bytes)],
    ['Disk', `${size(f.disk_bytes)}, ${size(f.disk_free_bytes)} free`],
    ['System', f.os],
    ['Kernel', f.kernel],
    ['Architecture', f.arch],
    ['Agent', f.agent],
    ...(n.executor ? [['Executor', n.executor] as [string, string]] : []),
    ['Zone', f.zone || 'not known'],
  ];
  return (
    <section class="card">
      <dl class="kv cb">
        {rows.map(([k, v]) => (
          <>
            <dt>{k}</dt>
            <dd>{visible(v)}</dd>
          </>
        ))}
      </dl>
    </section>
  );
}

export function NodePage({ name }: { name: string }) {
  const d = data.value;
  const all = useLive(d?.nodes);
  const site = useLive(d?.site);
  if (!d) return null;
  if (!all) return <Loading resource={d.nodes} what="this node" />;
  const n = all.find((x) => x.name === name || x.id === name || x.fingerprint === name);
  if (!n)
    return (
      <Empty title={`There is no node ${name}`}>
        <Link to={sitePath('nodes')} class="btn">All nodes</Link>
      </Empty>
    );
  const tabs = TABS.filter(([id]) => id !== 'services' || (n.cluster && !n.rehearsal));
  const tab = route.value.tab ?? 'now';
  const events = d.events.value.filter((e) => e.subject === n.name);
  return (
    <>
      <PageHead
        title={n.name}
        status={
          <>
            <Observed tone={nodeTone(n)}>{nodeWord(n)}</Observed>
            {n.rehearsal ? <Rehearsal /> : null}
          </>
        }
        sub={
          <>
            {n.roles.length > 0 ? `${n.roles.join(', ')} · ` : ''}{n.state} for {age(now.value - n.since)} · <code>{n.fingerprint}</code>
          </>
        }
      >
        {n.state === 'waiting' && site?.founded ? (
          <button type="button" class="btn p" data-key="a" onClick={() => (dialog.value = { kind: 'authorize', nodes: [n] })}>
            <Icon name="pen-line" />
            Authorize 1 node
          </button>
        ) : null}
        {n.state === 'pool' && d.clusters.value.value?.[0] ? (
          <button type="button" class="btn p" data-key="t" onClick={() => (dialog.value = { kind: 'attach', nodes: [n] })}>
            <Icon name="plug" />
            Attach
          </button>
        ) : null}
        {n.state === 'attached' && n.cluster ? (
          <FormButton input={{ kind: 'detach', cluster: n.cluster ?? '', nodes: [n] }}>
            Detach
          </FormButton>
        ) : null}
        {n.state === 'pool' || n.state === 'attached' ? (
          <>
            <FormButton input={{ kind: 'label', node: n }}>
              Label
            </FormButton>
            {n.probation || n.no_vote || n.quarantine.length > 0 ? (
              <FormButton input={{ kind: 'reauthorize', node: n }}>{n.probation ? 'End probation' : 'Authorize again'}</FormButton>
            ) : null}
            {n.cluster ? (
              <OrderButton order="cluster.label" fields={{ cluster: n.cluster, node: n.name }}>Kubernetes labels</OrderButton>
            ) : (
              <OrderButton order="node.rename" fields={{ node: n.name }}>Rename</OrderButton>
            )}
            <OrderButton order="node.maintain" fields={{ nodes: n.name }}>Reboot or update</OrderButton>
            <OrderButton order="node.ntp" fields={{ node: n.name }}>Time servers</OrderButton>
            <OrderButton order="node.revoke" fields={{ node: n.name }} look="dz">Revoke</OrderButton>
          </>
        ) : null}
      </PageHead>
      <Stale resource={d.nodes} />
      {n.waiting_on ? <Why waits={n.waiting_on} /> : null}
      {n.work ? (
        <section class="card gap bottom">
          <div class="cb row wrap">
            <Status tone={n.work.state === 'failed' ? 'bad' : n.work.state === 'done' ? 'ok' : 'busy'}>{n.work.stage}</Status>
            <span class="grow">
              step {n.work.step} of {n.work.steps}: {visible(n.work.title)}
            </span>
            <span class="faint">{n.work.state}, {age(now.value - n.work.since)}</span>
          </div>
        </section>
      ) : null}
      <Tabs name={n.name} tabs={tabs} current={tab} path={(id) => (id === 'now' ? sitePath('nodes', n.name) : sitePath('nodes', n.name, id))} />
      {tab === 'services' ? (
        <Services node={n.id} />
      ) : tab === 'facts' ? (
        <FactsTab n={n} />
      ) : tab === 'history' ? (
        events.length === 0 ? (
          <Empty title="There are no events">
            <p class="muted">Since this door was started, no event names {n.name}.</p>
          </Empty>
        ) : (
          <History events={events} />
        )
      ) : (
        <>
          <Conditions n={n} />
          <Now n={n} />
          {n.state === 'waiting' || n.state === 'revoked' ? null : <NodeCharts n={n} />}
        </>
      )}
      {n.state === 'revoked' ? <p class="muted">Revoked {age(now.value - n.since)} ago. Its key is never accepted again. The audit log shows who revoked it.</p> : null}
      <div class="gap">
        <div class="lbl">Equivalent command</div>
        <Cmd>{`qb node show ${n.name}`}</Cmd>
        <p class="sub2">{plural(n.labels.length, 'label')} · generation {n.generation}</p>
      </div>
    </>
  );
}
