// The options of a cluster, with their meanings and values.

import type { ClusterView } from '../../api/schema.ts';
import { Notice } from '../../dialogs/cluster/parts.tsx';
import { CATALOGUE } from '../../state/cluster/catalogue.ts';
import { OPTION_GROUPS } from '../../state/cluster/options.ts';
import { optionHelp } from '../../state/cluster/values.ts';
import { FormButton, OrderButton } from '../../ui/order.tsx';
import { Chip, Observed } from '../../ui/parts.tsx';
import { Registries } from './registries.tsx';
import { Groups } from './groups.tsx';

function Rollout({ c }: { c: ClusterView }) {
  if (c.members.length === 0) return <p class="muted bottom">Options are applied once the cluster has nodes.</p>;
  if (c.options_wait) return <Notice>The options are not yet applied on all nodes: {c.options_wait}.</Notice>;
  return <p class="bottom"><Observed tone="ok">options applied on all nodes</Observed></p>;
}

export function Options({ c }: { c: ClusterView }) {
  const valueFor = (name: string): string | undefined => c.options.find((pair) => pair.startsWith(`${name}=`))?.slice(name.length + 1);
  const unknown = c.options.filter((pair) => !CATALOGUE.options.some(({ name }) => pair.startsWith(`${name}=`)));
  return (
    <>
      <Groups c={c} />
      <Registries c={c} />
      <Rollout c={c} />
      {c.options_held?.length ? (
        <Notice tone="bad">
          A compromised key changed {c.options_held.join(', ')}. Set them again, or release the order that changed them.{' '}
          <OrderButton order="intent.release" look="sm">Release an order</OrderButton>
        </Notice>
      ) : null}
      {unknown.length > 0 ? <Notice>The cluster also has options of a newer release: {unknown.join(', ')}.</Notice> : null}
      {OPTION_GROUPS.map(({ title, specs }) => (
        <section class="card bottom" key={title}>
          <div class="ch">
            <h2>{title}</h2>
            <FormButton look="sm end" about={title} input={{ kind: 'options', cluster: c.name, group: title }}>Edit</FormButton>
          </div>
          <ul class="entries">
            {specs.map((spec) => (
              <li key={spec.name}>
                <div><b>{spec.name}</b><p class="muted">{optionHelp(spec)}</p></div>
                {c.options_held?.includes(spec.name) ? <Chip tone="bad">on hold</Chip> : null}
                {valueFor(spec.name) ? <code class="strong">{valueFor(spec.name)}</code> : <span class="faint">not set</span>}
              </li>
            ))}
          </ul>
        </section>
      ))}
    </>
  );
}
