// The silences of a site, its channels, and the rules of its alerts.

import { alerts } from '../signed/sentence.ts';
import { data, useLive } from '../state/data.ts';
import { Card, Rows } from '../ui/card.tsx';
import { Lazy } from '../ui/lazy.tsx';
import { FormButton } from '../ui/order.tsx';
import { Chip, Time } from '../ui/parts.tsx';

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
            <FormButton label={`End the silence of ${alerts(s)}`} input={{ kind: 'unsilence', rule: s.rule, subject: s.subject }}>End</FormButton>,
          ])}
        />
      </Card>
      <details class="card bottom">
        <summary class="pad strong">All {view.rules.length} rules</summary>
        <Rows
          heads={['Alert', 'Condition', 'Actions']}
          none="There are no rules."
          rows={view.rules.map((r) => [
            <code>{r.rule}</code>,
            <>{r.fires} {r.changed ? <Chip tone="o">customized</Chip> : null}</>,
            r.unit ? <FormButton label={`Thresholds of ${r.rule}`} input={{ kind: 'threshold', rule: r.rule }}>Thresholds</FormButton> : null,
          ])}
        />
      </details>
      <Lazy>{({ Channels }) => <Channels />}</Lazy>
    </div>
  );
}
