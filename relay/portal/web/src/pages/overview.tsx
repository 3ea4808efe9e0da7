// A cluster at a glance: does it work, what is wrong, what does it have?

import type { ClusterView, LossesView } from '../api/schema.ts';
import { authorLabel } from '../signed/sso/names.ts';
import { now, sitePath } from '../state/app.ts';
import { data, useLive } from '../state/data.ts';
import { age, plural, size } from '../state/format.ts';
import { assess, HEALTH_TONES, lastBackup, survivesOneLoss } from '../state/health.ts';
import { clusterOf } from '../state/orders.ts';
import { useOrders } from '../state/outcomes.ts';
import { Card, Rows } from '../ui/card.tsx';
import { isOld, Link, Meter, Remedy, Status, Time } from '../ui/parts.tsx';
import { isOutdated } from '../state/freshness.ts';

function Requested({ label, part, whole, show }: { label: string; part: number; whole: number; show: (n: number) => string }) {
  return (
    <>
      <dt>{label}</dt>
      <dd class="row wrap"><Meter part={part} whole={whole} label={label} /><span class="faint">{show(part)} of {show(whole)}</span></dd>
    </>
  );
}

/** What the list of losses leaves out, in the words of `qb cluster health`. */
function lossesNote({ more, partial }: LossesView): string | null {
  const notes = [
    more > 0 && `Something also depends on ${plural(more, 'other machine')}.`,
    partial && 'This list is incomplete: in a cluster of this size, only local claims are checked.',
  ];
  return notes.filter(Boolean).join(' ') || null;
}

export function Overview({ c }: { c: ClusterView }) {
  const d = data.value;
  const unreached = isOutdated() || (d ? isOld(d.clusters as never) : false);
  const health = assess(c, useLive(d?.alerts) ?? [], unreached);
  const changes = (useOrders(d).orders ?? []).filter((i) => clusterOf(i) === c.name).slice(0, 5);
  const k = c.kubernetes?.nodes ? c.kubernetes : null;
  const survives = survivesOneLoss(c, health);
  const upkeeps = c.members.flatMap((m) => m.upkeep ?? []);
  // No certificate is accepted for longer than its authority.
  const ends = Math.min(...upkeeps.flatMap((u) => [u, ...(u.authorities ?? [])]).filter((u) => u.ends > 0).map((u) => u.ends));
  const backup = lastBackup(c);
  const control = c.members.filter((m) => m.role === 'control-plane').length;
  return (
    <div class="two">
      <div>
        <Card title="Health" note={k && !unreached ? `${k.nodes_ready} of ${k.nodes} nodes ready, ${k.pods_ready} of ${k.pods} pods healthy, ${age(now.value - k.read)} ago` : null}>
          <p class="pad strong"><Status tone={HEALTH_TONES[health.state]}>{c.name} {health.text}.</Status></p>
          <ul class={unreached ? 'old' : ''}>
            {health.problems.map((p) => (
              <li key={p.about + p.text} class="fd">
                <h3><span class="grow">{p.about}: {p.text}</span></h3>
                {p.remedy ? <Remedy>{p.remedy}</Remedy> : null}
              </li>
            ))}
          </ul>
        </Card>
        {k?.losses && survives !== null ? (
          <Card title="If a machine is lost" note={lossesNote(k.losses)}>
            <Rows
              heads={['Machine', 'Effect']}
              none="The cluster survives the loss of any one machine."
              rows={k.losses.nodes.map((n) => [n.node, <>{n.effects.map((e) => <p key={e.kind + e.about}>{e.about} {e.text}</p>)}{n.more > 0 ? <p>and {n.more} more</p> : null}</>])}
            />
          </Card>
        ) : null}
        <Card title="Recent changes">
          <Rows heads={['When', 'Order', 'By']} none="There are no recent changes." rows={changes.map((i) => [i.at === null ? '' : <Time at={i.at} />, `${i.sentence} (${i.state})`, authorLabel(i.by)])} />
        </Card>
      </div>
      <div class={unreached ? 'old' : ''}>
        <Card title="Cluster">
          <dl class="kv cb">
            <dt>Version</dt>
            <dd>{c.version}</dd>
            <dt>Members</dt>
            <dd><Link to={sitePath('clusters', c.name, 'nodes')}>{control} control plane, {plural(c.members.length - control, 'worker')}</Link></dd>
            <dt>Certificates</dt>
            <dd>{!Number.isFinite(ends) ? 'not known' : ends > now.value ? `valid for ${age(ends - now.value)}` : 'expired'}</dd>
            <dt>Last backup</dt>
            <dd><Link to={sitePath('clusters', c.name, 'backups')}>{backup !== null ? `${age(now.value - backup)} ago` : 'none yet'}</Link></dd>
          </dl>
        </Card>
        {c.options?.length || c.options_held?.length || c.options_wait ? (
          <Card title="Options" note={c.options_wait ? `Not yet applied on all nodes: ${c.options_wait}` : null}>
            <Rows heads={['Option', 'Value']} none="No options are set." rows={c.options.map((o) => [o.slice(0, o.indexOf('=')), o.slice(o.indexOf('=') + 1)])} />
            {c.options_held?.length ? (
              <p class="pad">
                On hold, because a compromised key changed them: {c.options_held.join(', ')}. <Link to={sitePath('clusters', c.name, 'options')}>See the options</Link>.
              </p>
            ) : null}
          </Card>
        ) : null}
        {c.grants?.length ? (
          <Card title="Granted roles">
            <Rows heads={['Admin', 'Role', 'Namespace', 'Until']} none="" rows={c.grants.map((g) => [g.admin, g.role, g.namespace ?? 'all', g.until === null ? '' : <Time at={g.until} />])} />
          </Card>
        ) : null}
        {k ? (
          <Card title="Requested by pods">
            <dl class="kv cb">
              <Requested label="Cores" part={k.requested.cpu_milli} whole={k.allocatable.cpu_milli} show={(n) => String(n / 1000)} />
              <Requested label="Memory" part={k.requested.memory_bytes} whole={k.allocatable.memory_bytes} show={size} />
              <Requested label="Pods" part={k.requested.pods} whole={k.allocatable.pods} show={String} />
            </dl>
          </Card>
        ) : null}
      </div>
    </div>
  );
}
