// Alerts: what is firing, what does it mean, what to type?

import rules from '../api/alerts.json';
import type { AlertView } from '../api/schema.ts';
import { FormButton } from '../ui/order.tsx';
import { Rules } from './rules.tsx';
import { route, setQuery, sitePath } from '../state/app.ts';
import { data, useLive } from '../state/data.ts';
import { plural } from '../state/format.ts';
import { visible } from '../signed/strict.ts';
import { Empty, Link, Loading, PageHead, Remedy, Since, Stale, Status, Time, type Tone } from '../ui/parts.tsx';
import { Segmented } from '../ui/controls.tsx';
import { isMember } from '../state/filter.ts';
import { isOutdated } from '../state/freshness.ts';
import { withSite } from '../state/commands.ts';

/** What each alert means, and what helps: written by the tests of qb-model from its table of alerts. */
const RULES: Record<string, string[]> = rules;
const LAYERS: Record<string, string> = { host: 'Host', kubernetes: 'Kubernetes', 'add-on': 'Add-on', qb: 'qb' };

const alertTone = (a: AlertView): Tone => (a.resolved !== null ? 'ok' : a.silenced ? 'idle' : a.severity === 'critical' ? 'bad' : 'act');
/** Worst, then oldest. */
const byRank = (a: AlertView, b: AlertView): number => Number(!b.silenced) - Number(!a.silenced) || Number(b.severity === 'critical') - Number(a.severity === 'critical') || a.since - b.since;

export function AlertRow({ a, isNode }: { a: AlertView; isNode: boolean }) {
  // What a relay raises is not the site's to silence.
  const ofSite = data.value?.rules.value.value?.rules.some((r) => r.rule === a.rule);
  const [means = '', defaultRemedy = ''] = RULES[a.rule] ?? [];
  const remedy = a.remedy ?? defaultRemedy.replaceAll('NAME', a.subject);
  return (
    <li class="fd" data-row tabIndex={-1}>
      <h3>
        <Status tone={alertTone(a)}>{a.resolved !== null ? 'resolved' : a.silenced ? 'silenced' : a.severity}</Status>
        <span class="grow">
          {isNode ? <Link to={sitePath('nodes', a.subject)}>{a.subject}</Link> : visible(a.subject)} {withSite(visible(a.text))}
        </span>
        <span class="chip o">{LAYERS[a.layer] ?? visible(a.layer)}</span>
        <code class="chip o hide-s">{visible(a.rule)}</code>
      </h3>
      <p>
        Started <Since at={a.since} /> ago{a.resolved !== null ? <>, resolved <Time at={a.resolved} /></> : null}. {means}
        {a.silenced ? <> <b>{a.silenced.by} silenced it until <Time at={a.silenced.until} />: {a.silenced.reason}</b></> : null}
        {a.acknowledged_by && a.resolved === null ? <> <b>{a.acknowledged_by} acknowledged it.</b></> : null}
      </p>
      {remedy && a.resolved === null ? (
        <div class="ind">
          <Remedy>{remedy}</Remedy>
          {ofSite && !a.silenced ? (
            <div class="row wrap gap">
              {a.acknowledged_by ? null : <FormButton input={{ kind: 'acknowledge', rule: a.rule, subject: a.subject, since: a.since }}>Acknowledge</FormButton>}
              <FormButton input={{ kind: 'silence', rule: a.rule, subject: a.subject }}>Silence</FormButton>
            </div>
          ) : null}
        </div>
      ) : null}
    </li>
  );
}

export function AlertsPage() {
  const d = data.value;
  const all = useLive(d?.alerts);
  const nodes = useLive(d?.nodes) ?? [];
  const clusters = d?.clusters.value.value ?? [];
  if (!d) return null;
  if (!all) return <Loading resource={d.alerts} what="alerts" />;
  const layer = route.value.query.get('layer') ?? '';
  const layers = [...new Set(all.map((a) => a.layer))].sort();
  const layerText = (l: string) => `${l ? (LAYERS[l] ?? visible(l)) : 'All'} ${all.filter((a) => a.resolved === null && (!l || a.layer === l)).length}`;
  const list = all.filter((a) => !layer || a.layer === layer);
  const firing = list.filter((a) => a.resolved === null).sort(byRank);
  const over = list.filter((a) => a.resolved !== null);
  const members = nodes.filter(isMember).length;
  const row = (a: AlertView) => <AlertRow key={`${a.rule} ${a.subject} ${a.since}`} a={a} isNode={nodes.some((n) => n.name === a.subject)} />;
  return (
    <>
      <PageHead
        title="Alerts"
        status={firing.length > 0 ? <Status tone={firing.some((a) => a.severity === 'critical') ? 'bad' : 'act'}>{firing.length} firing</Status> : null}
        sub="Critical alerts first, then the oldest. The site also raises alerts while the relay cannot be reached."
      />
      <Stale resource={d.alerts} />
      {layers.length > 1 ? (
        <div class="row wrap filters">
          <Segmented label="Layer" options={['', ...layers]} value={layer} set={(l) => setQuery('layer', l)} text={layerText} />
        </div>
      ) : null}
      {firing.length === 0 && isOutdated() ? (
        <Empty title="Alerts are unknown, because the site cannot be reached" />
      ) : firing.length === 0 ? (
        <Empty title="Nothing is firing">
          <p class="muted">{plural(members, 'node')} and {plural(clusters.length, 'cluster')} are monitored.{over[0] ? <> The last alert was resolved <Time at={Math.max(...over.map((a) => a.resolved ?? 0))} />.</> : ''}</p>
        </Empty>
      ) : (
        <>
          <div class="sec"><h2>Firing</h2><span class="c">{firing.length}</span></div>
          <section class="card"><ul>{firing.map(row)}</ul></section>
        </>
      )}
      {over.length > 0 ? (
        <>
          <div class="sec"><h2>Resolved</h2><span class="c">last 24 h</span></div>
          <section class="card"><ul>{over.map(row)}</ul></section>
        </>
      ) : null}
      <Rules />
    </>
  );
}
