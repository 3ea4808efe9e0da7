// What runs in a cluster, and the services of one of its nodes.

import type { ServiceLogView, WorkloadsView } from '../api/schema.ts';
import { now } from '../state/app.ts';
import { usePart } from '../state/data.ts';
import { age, plural } from '../state/format.ts';
import { Card, LogLines, Rows } from '../ui/card.tsx';
import { Loading, Observed, Remedy, Stale, Status, Time } from '../ui/parts.tsx';

export function Workloads({ cluster }: { cluster: string }) {
  const [view, resource] = usePart<WorkloadsView>(`clusters/${cluster}/workloads`, 15_000);
  if (!view) return <Loading resource={resource} what="workloads" />;
  const spaces = [...view.namespaces].sort((a, b) => b.pods - b.pods_ready - (a.pods - a.pods_ready));
  return (
    <>
      <Stale resource={resource} />
      <Card title="Failures" note={`read ${age(now.value - view.read)} ago`}>
        <ul>
          {view.failures.map(({ trouble: t, lines }) => (
            <li key={t.about} class="fd">
              <h3><Status tone="bad">{t.about}</Status><span class="grow">{t.reason}{t.restarts > 0 ? `, ${plural(t.restarts, 'restart')}` : ''}</span></h3>
              <LogLines lines={lines} />
              {t.remedy ? <Remedy>{t.remedy}</Remedy> : null}
            </li>
          ))}
        </ul>
        {view.failures.length === 0 ? <p class="pad muted">Nothing is failing.</p> : view.logs ? null : <p class="pad muted">Logs are shown only to operators and owners, in the portal of a voter.</p>}
      </Card>
      <Card title="Namespaces">
        <Rows heads={['Name', 'Healthy pods', 'Restarts']} none="There are no pods." rows={spaces.map((s) => [s.name, <Observed tone={s.pods_ready < s.pods ? 'act' : 'ok'}>{s.pods_ready} of {s.pods}</Observed>, s.restarts])} />
      </Card>
      <Card title="Warning events">
        <Rows
          heads={['Last seen', 'Object', 'Message']}
          none="There are no warning events."
          rows={view.warnings.map((w) => [Date.parse(w.last) ? <Time at={Date.parse(w.last)} /> : '', w.about, `${w.reason}${w.count > 1 ? ` (${w.count} times)` : ''}: ${w.message}`])}
        />
      </Card>
    </>
  );
}

export function Services({ node }: { node: string }) {
  const [logs, resource] = usePart<ServiceLogView[]>(`nodes/${encodeURIComponent(node)}/logs`, 15_000);
  if (!logs) return <Loading resource={resource} what="services" />;
  return (
    <>
      <Stale resource={resource} />
      {logs.map((log) => <Card key={log.service} title={log.service} note={log.lines.length === 0 ? 'no log output' : null}><LogLines lines={log.lines} /></Card>)}
    </>
  );
}
