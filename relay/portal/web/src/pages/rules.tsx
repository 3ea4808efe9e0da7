// The silences of a site, its channels, and the rules of its alerts.

import type { ChannelView } from '../api/schema.ts';
import { alerts } from '../signed/sentence.ts';
import { dialog } from '../state/app.ts';
import { data, useLive, usePart } from '../state/data.ts';
import { Card, Rows } from '../ui/card.tsx';
import { Chip, Loading, Time } from '../ui/parts.tsx';
import { withSite } from '../state/commands.ts';
import { through } from '../state/session.ts';

/** Only a relay knows whether it can send on a channel. */
const LastMessage = ({ c }: { c: ChannelView }) => (
  <>
    {c.error ? <span class="t-bad">{withSite(c.error)}</span> : c.sent === null ? 'none yet' : <Time at={c.sent} />}
    {c.for_relays && through.value !== 'relay' ? <div class="sub2">{withSite('To see whether the relay can send, run qb alert channel list.')}</div> : null}
  </>
);

function Channels() {
  const [all, resource] = usePart<ChannelView[]>('alerts/channels', 15_000);
  if (!all) return <Loading resource={resource} what="the channels" />;
  return (
    <Card title="Channels">
      <Rows
        heads={['Channel', 'To', 'Minimum severity', 'Last message']}
        none={withSite('No notification channel is configured. An owner can add one with qb alert channel add.')}
        rows={all.map((c) => [c.name, c.to.join(', ') || `${c.kind} at ${c.url}`, c.severity, <LastMessage c={c} />])}
      />
    </Card>
  );
}

export function Rules() {
  // A site of release 0.1.0 has none to show.
  const view = useLive(data.value?.rules);
  if (!view) return null;
  return (
    <div class="gap">
      <Card title="Silences">
        <Rows
          heads={['Alerts', 'Until', 'Reason', 'Actions']}
          none="Nothing is silenced."
          rows={view.silences.map((s) => [
            alerts(s),
            <Time at={s.until} />,
            `${s.reason} (${s.by})`,
            <button type="button" class="btn" aria-label={`End the silence of ${alerts(s)}`} onClick={() => { dialog.value = { kind: 'unsilence', rule: s.rule, subject: s.subject }; }}>End</button>,
          ])}
        />
      </Card>
      <Channels />
      <details class="card">
        <summary class="pad strong">All {view.rules.length} rules</summary>
        <Rows
          heads={['Alert', 'Condition', 'Actions']}
          none="There are no rules."
          rows={view.rules.map((r) => [
            <code>{r.rule}</code>,
            <>{r.fires} {r.changed ? <Chip tone="o">customized</Chip> : null}</>,
            r.unit ? <button type="button" class="btn" aria-label={`Thresholds of ${r.rule}`} onClick={() => { dialog.value = { kind: 'threshold', rule: r.rule }; }}>Thresholds</button> : null,
          ])}
        />
      </details>
    </div>
  );
}
