// The registries of a cluster, and the nodes that do not have them yet.

import type { ClusterView, RegistryView } from '../../api/schema.ts';
import { Notice } from '../../dialogs/cluster/parts.tsx';
import { utc } from '../../signed/sentence.ts';
import { FormButton } from '../../ui/order.tsx';
import { Chip } from '../../ui/parts.tsx';

const describe = (one: RegistryView): string =>
  [
    one.mirrors.length > 0 && `${one.mirrors_only ? 'Only from' : 'First from'} ${one.mirrors.join(', ')}.`,
    one.insecure ? 'Its certificate is not verified.' : one.authorities > 0 && 'It has a certificate authority of its own.',
    one.login_since !== null && `Its login was set ${utc(one.login_since)}.`,
  ].filter(Boolean).join(' ');

export function Registries({ c }: { c: ClusterView }) {
  const { hosts = [], nodes = [] } = c.registries ?? {};
  const open = nodes.filter(({ applied }) => !applied);
  const [first] = open;
  return (
    <>
      {first ? (
        <Notice tone={first.remedy ? 'bad' : 'act'}>
          The registries are applied on {nodes.length - open.length} of {nodes.length} nodes. {first.host}: {[first.text, first.remedy].filter(Boolean).join('; ')}.
        </Notice>
      ) : null}
      <section class="card bottom">
        <div class="ch">
          <h2>Registries</h2>
          <FormButton look="sm end" input={{ kind: 'registry', cluster: c.name }}>Set a registry</FormButton>
          <FormButton look="sm" input={{ kind: 'registry-login', cluster: c.name }}>Set a login</FormButton>
        </div>
        <ul class="entries">
          {hosts.length === 0 ? <li class="muted">No registry has mirrors, a certificate authority or a login of its own.</li> : null}
          {hosts.map((one) => (
            <li key={one.host}>
              <div><b>{one.host}</b><p class="muted">{describe(one)}</p></div>
              {one.held ? <Chip tone="bad">on hold</Chip> : null}
              <p class="row wrap">
                <FormButton look="sm" about={one.host} input={{ kind: 'registry', cluster: c.name, host: one.host }}>Edit</FormButton>
                {one.host === '*' ? null : <FormButton look="sm" about={`of ${one.host}`} input={{ kind: 'registry-login', cluster: c.name, host: one.host }}>Login</FormButton>}
              </p>
            </li>
          ))}
        </ul>
      </section>
    </>
  );
}
