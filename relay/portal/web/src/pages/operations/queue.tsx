// The operations that disrupt machines now or are next, what they wait for, and how to cancel them.

import type { QueueEntryView, QueueView } from '../../api/schema.ts';
import { sitePath } from '../../state/app.ts';
import { Card, Rows } from '../../ui/card.tsx';
import { Cmd, Link, Observed, Remedy, Since } from '../../ui/parts.tsx';

const MAX_ROWS = 50;

const row = (entry: QueueEntryView) => [
  <>
    {entry.node === null ? 'not started' : <Link to={sitePath('nodes', entry.node)} class="a">{entry.node}</Link>}
    <div class="sub2">{entry.cluster}</div>
  </>,
  <>
    {entry.operation}
    <div class="sub2">{entry.takes.join(', ')}</div>
  </>,
  <>
    <Observed tone={entry.state === 'stalled' ? 'bad' : 'busy'}>{entry.state}</Observed> <Since at={entry.since} />
    <div>{entry.waiting_on?.text}</div>
    {entry.waiting_on?.command ? <Remedy on={entry.waiting_on.host}>{entry.waiting_on.command}</Remedy> : null}
  </>,
  <>
    {entry.cancel_command ? <Cmd>{entry.cancel_command}</Cmd> : null}
    <div class="muted">{entry.cancel_note}</div>
  </>,
];

export function Queue({ view }: { view: QueueView | null | undefined }) {
  if (!view) return <Card title="Queue"><p class="pad muted">The queue cannot be shown, because the agent or relay that answers is older than 0.4.</p></Card>;
  return (
    <Card title="Queue" note={view.entries.length > MAX_ROWS ? `The first ${MAX_ROWS} of ${view.entries.length}` : null}>
      <Rows
        heads={['Node', 'Operation', 'State', 'To cancel']}
        none={view.complete ? 'No operation is running or queued.' : 'The list is empty.'}
        rows={view.entries.slice(0, MAX_ROWS).map(row)}
      />
      {view.complete ? null : <p class="pad muted">The site does not use permits yet, so waiting maintenance and changes of settings and certificates are not listed.</p>}
    </Card>
  );
}
