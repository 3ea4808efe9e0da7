// Creating a cluster.

import type { NodeView } from '../api/schema.ts';
import { changeFor } from '../signed/orders.ts';
import { sitePath } from '../state/app.ts';
import { shortHash } from '../state/format.ts';
import { capabilities } from '../signed/drivers.ts';
import { isName } from '../signed/names.ts';
import type { VerifiedBundle } from '../signed/site.ts';
import { chosen, PODS, readSettings, SERVICES, settingsFlags } from '../signed/settings.ts';
import { Link, Rehearsal } from '../ui/parts.tsx';
import { type Form, orBlocked } from './form.ts';
import { close } from './frame.tsx';
import { isMember } from '../state/filter.ts';

/** The bundle of a new cluster unless somebody picks one: the newest of Kubernetes where a machine can run it. */
export function preferred(usable: VerifiedBundle[], nodes: readonly Pick<NodeView, 'executor' | 'state'>[]): VerifiedBundle | undefined {
  const able = nodes.some((n) => n.executor && isMember(n));
  const fitting = usable.filter((b) => capabilities(b.driver)[able ? 'kubernetes' : 'simulated']);
  return fitting.sort((a, b) => b.version.localeCompare(a.version, 'en', { numeric: true }))[0] ?? usable[0];
}

export const create: Form<'create'> = (input, { site, bundles, observed, edit }) => {
  const { clusters } = site.fold;
  const usable = bundles.filter((b) => capabilities(b.driver).kubernetes || capabilities(b.driver).simulated);
  let free = 100;
  while (site.cluster(`clus${free}`)) free++;
  const { name = site.hasHistory ? `clus${free}` : '', networks = { pods: '', services: '', endpoints: '', cni: '' } } = input;
  const setNetworks = (typed: typeof networks): void => edit({ networks: typed });
  const bundle = input.bundle === undefined ? preferred(usable, observed) : usable.find((b) => b.digest === input.bundle);
  const taken = clusters.some((c) => c.name === name && c.isExact);
  const asked = capabilities(bundle?.driver).networks ? readSettings(networks) : {};
  const settings = typeof asked === 'string' ? undefined : chosen(asked);
  const fault = usable.length === 0 ? 'The site has no bundle from a trusted publisher.' : !bundle ? 'Choose a bundle.' : !isName(name) ? 'A name has 1 to 63 lower case letters, digits and -.' : taken ? `There is already a cluster ${name}.` : typeof asked === 'string' ? `${asked}.` : null;
  const [change, blocked] = orBlocked(fault ?? (bundle ? changeFor(site, { 'create-cluster': { cluster: name, bundle: bundle.digest, settings } }, [{ ...bundle, name: bundle.driver }]) : null));
  return {
    title: 'Create a cluster',
    icon: 'boxes',
    change,
    blocked,
    command: `qb cluster create ${name}${bundle ? ` --driver ${bundle.driver} --bundle ${bundle.digest}` : ''}${settings ? settingsFlags(settings) : ''}`,
    follow: [sitePath('clusters', name), `Open ${name}`],
    left: (
      <>
        <label class="fld block">
          <span class="lbl">Name</span>
          <span class="inp"><input value={name} maxLength={63} autocomplete="off" spellcheck={false} aria-invalid={bundle !== undefined && (!isName(name) || taken)} onInput={(e) => edit({ name: e.currentTarget.value })} /></span>
          <span class="faint">Lower case letters, digits and -. Node names in Kubernetes contain it.</span>
        </label>
        <fieldset class="fld">
          <legend class="lbl">Bundle</legend>
          {usable.length === 0 ? (
            <>
              <p class="muted">This door shows no signed bundle from a trusted publisher.</p>
              <p class="gap"><Link to={sitePath('bundles')} class="btn" onFollow={close}>Add a bundle</Link></p>
            </>
          ) : (
            <ul class="pick">
              {usable.map((b) => (
                <li key={b.digest} class={b.digest === bundle?.digest ? 'on' : ''}>
                  <label class="row grow">
                    <input type="radio" name="bundle" checked={b.digest === bundle?.digest} onChange={() => edit({ bundle: b.digest })} />
                    <span class="grow"><span class="nm">{b.driver} {b.version}</span><span class="sub2 block">{b.publisher === null ? 'named in an earlier order' : `signed by ${b.publisher}`}, {shortHash(b.digest)}</span></span>
                    {capabilities(b.driver).simulated ? <Rehearsal /> : null}
                  </label>
                </li>
              ))}
            </ul>
          )}
        </fieldset>
        {capabilities(bundle?.driver).networks ? (
          <details class="fld">
            <summary>Networks and endpoint</summary>
            <p class="faint">They cannot be changed later. No node may have an address in these networks.</p>
            {FIELDS.map(([field, label, hint]) => (
              <label key={field} class="fld block">
                <span class="lbl">{label}</span>
                <span class="inp"><input name={field} value={networks[field]} placeholder={hint} maxLength={1100} autocomplete="off" spellcheck={false} aria-invalid={typeof asked === 'string' && networks[field] !== ''} onInput={(e) => setNetworks({ ...networks, [field]: e.currentTarget.value })} /></span>
              </label>
            ))}
            <label class="row">
              <input type="checkbox" checked={networks.cni !== ''} onChange={(e) => setNetworks({ ...networks, cni: e.currentTarget.checked ? 'none' : '' })} />
              <span>An add-on provides the pod network, not qb: Calico, Cilium, Flannel or your own</span>
            </label>
            <p class="faint">Names or addresses of your own load balancer: up to 4, the first optionally with a port. The API server's certificates include them.</p>
          </details>
        ) : null}
      </>
    ),
  };
};

const FIELDS = [
  ['pods', 'Pods', PODS],
  ['services', 'Services', SERVICES],
  ['endpoints', 'Endpoints', 'k8s.example.com:6443'],
] as const;
