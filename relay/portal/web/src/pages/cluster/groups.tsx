// The groups of a cluster's nodes, and what each node reports about them.

import type { ClusterView } from '../../api/schema.ts';
import { visible } from '../../signed/strict.ts';
import { OrderButton } from '../../ui/order.tsx';
import { InlineCmd, Observed, type Tone } from '../../ui/parts.tsx';

const TONES: Record<string, Tone> = { applied: 'ok', failed: 'bad' };
/** Most nodes that are listed. */
const LISTED = 10;

export function Groups({ c }: { c: ClusterView }) {
  const { groups = [], nodes = [] } = c.groups ?? {};
  const rank = (node: (typeof nodes)[number]): number => (node.state === 'failed' ? 0 : node.state !== 'applied' ? 1 : node.conflicts.length > 0 ? 2 : 3);
  const listed = [...nodes].sort((a, b) => rank(a) - rank(b)).slice(0, LISTED);
  return (
    <section class="card bottom">
      <div class="ch">
        <h2>Groups of nodes</h2>
        <OrderButton order="cluster.group.set" fields={{ cluster: c.name }} look="sm end">Add a group</OrderButton>
      </div>
      {groups.length + nodes.length === 0 ? <p class="pad muted">A group gives labels, taints and kubelet settings to the machines that it selects.</p> : null}
      <ul class="entries">
        {groups.map(({ name, selector, priority, labels, taints, settings }) => (
          <li key={`group ${name}`}>
            <div>
              <b>{name}</b>
              <p class="muted">{selector === '' ? 'All members' : `Machines with ${visible(selector)}`}, priority {priority}</p>
              <code>{visible([...labels, ...taints, ...settings].join(' '))}</code>
            </div>
            <p class="row wrap">
              <OrderButton order="cluster.group.set" fields={{ cluster: c.name, name }} look="sm">Edit<span class="vh"> {name}</span></OrderButton>
              <OrderButton order="cluster.group.remove" fields={{ cluster: c.name, name }} look="sm dz">Remove<span class="vh"> {name}</span></OrderButton>
            </p>
          </li>
        ))}
        {listed.map((node) => (
          <li key={`node ${node.host}`}>
            <div>
              {node.host}: {node.groups.join(', ') || 'no group'}
              <p class="muted">{visible([node.detail, ...node.conflicts].filter(Boolean).join('; '))}</p>
            </div>
            <Observed tone={TONES[node.state] ?? 'busy'}>{visible(node.state)}</Observed>
          </li>
        ))}
        {nodes.length > LISTED ? <li class="muted"><div>And {nodes.length - LISTED} more: <InlineCmd>{`qb cluster group list ${c.name}`}</InlineCmd></div></li> : null}
      </ul>
    </section>
  );
}
