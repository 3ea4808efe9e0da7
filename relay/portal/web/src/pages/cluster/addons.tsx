// The add-ons of a cluster, and the catalogue.

import type { AddonView, BundleView, ClusterView } from '../../api/schema.ts';
import { sitePath } from '../../state/app.ts';
import { bundleName, nextVersion } from '../../state/cluster/addons.ts';
import { type AddonSpec, addonSpec, CATALOGUE, described } from '../../state/cluster/catalogue.ts';
import { supports } from '../../state/cluster/versions.ts';
import { data, useLive } from '../../state/data.ts';
import { plural } from '../../state/format.ts';
import { useHasModule } from '../../state/module.ts';
import { Card } from '../../ui/card.tsx';
import { FormButton } from '../../ui/order.tsx';
import { Link, Loading, Observed, Remedy } from '../../ui/parts.tsx';

const STATES = { applied: ['ok', 'applied'], waits: ['busy', 'waiting'], failed: ['bad', 'failed'] } as const;

/** The form for charts, with these fields filled in. */
const chartForm = (fields: Record<string, string>): string => `${sitePath('actions', 'install-chart')}?${new URLSearchParams(fields)}`;

function Installed({ c, addon }: { c: ClusterView; addon: AddonView }) {
  const { name, version, state, removed } = addon;
  const [[tone, word], spec, target] = [STATES[state], addonSpec(name), { cluster: c.name, addon: name }];
  // A chart or a large manifest is rendered by `qb`. It may have the name of an add-on of the catalogue.
  const isApplication = ['inputs=', 'namespace='].every((key) => addon.values?.some((word) => word.startsWith(key)));
  const isChart = addon.values?.some((word) => word.startsWith('chart='));
  const next = useHasModule() && !isApplication && spec && version && nextVersion(spec, version, c.version);
  return (
    <li>
      <div>
        <p class="row wrap">
          <b>{name}</b>
          <span class="muted">{version ?? (removed ? '' : `own manifest, ${plural(addon.lines, 'line')}`)}</span>
          <Observed tone={tone}>{removed && state !== 'failed' ? 'removing' : word}</Observed>
        </p>
        <p class="muted mono">{addon.values?.join(' ')}</p>
        <p class={state === 'failed' ? 't-bad' : 'muted'}>{addon.text}</p>
        {addon.remedy ? <Remedy>{addon.remedy}</Remedy> : null}
      </div>
      {removed ? null : (
        <p class="row wrap">
          {next ? <FormButton look="sm p" about={`of ${name}`} input={{ kind: 'addon', ...target, version: next }}>Update to {next}</FormButton> : null}
          {isApplication ? (
            <Link to={chartForm(target)} class="btn sm">{isChart ? 'Change' : 'Replace with a chart'}<span class="vh"> {name}</span></Link>
          ) : (
            <FormButton look="sm" about={name} input={{ kind: version ? 'addon' : 'addon-manifest', ...target }}>{version ? 'Configure' : 'Replace'}</FormButton>
          )}
          <FormButton look="sm dz" about={name} input={{ kind: 'addon-remove', ...target }}>Remove</FormButton>
        </p>
      )}
    </li>
  );
}

function Offer({ c, spec, bundles }: { c: ClusterView; spec: AddonSpec; bundles: readonly BundleView[] }) {
  const fitting = spec.releases.filter((one) => supports(one.kubernetes, c.version));
  const atSite = fitting.find(({ version }) => bundles.some((b) => b.name === bundleName(spec.name) && b.version === version && b.publisher));
  const hasNetwork = c.settings?.cni !== 'none' || c.addons.some((one) => !one.removed && addonSpec(one.name)?.isPodNetwork);
  const note = atSite ? 'Bundle at the site' : fitting.length > 0 ? 'Needs its bundle first' : `Not for Kubernetes ${c.version}`;
  return (
    <li class="zone">
      <h3>{spec.name} <span class="faint">{(atSite ?? fitting[0])?.version}</span></h3>
      <p class="muted fill">{described(spec)}</p>
      {spec.isPodNetwork && hasNetwork ? <p class="faint">This cluster already has a pod network.</p> : (
        <p class="row between">
          <span class="faint">{note}</span>
          <FormButton look={atSite ? 'sm p' : 'sm'} about={spec.name} input={{ kind: 'addon', cluster: c.name, addon: spec.name }}>Install</FormButton>
        </p>
      )}
    </li>
  );
}

export function Addons({ c }: { c: ClusterView }) {
  const resource = data.value?.bundles;
  const bundles = useLive(resource);
  const offers = CATALOGUE.addons.filter(({ name }) => !c.addons.some((one) => one.name === name && !one.removed));
  offers.sort((a, b) => Number(a.isPodNetwork) - Number(b.isPodNetwork));
  return (
    <>
      <section class="card bottom">
        <div class="ch">
          <h2>Installed</h2>
          <span class="muted">{c.members.length === 0 ? 'applied once the cluster has nodes' : 'applied again every 10 minutes'}</span>
          <FormButton look="sm end" input={{ kind: 'addon-manifest', cluster: c.name }}>Add a manifest</FormButton>
          <Link to={chartForm({ cluster: c.name })} class="btn sm">Install a chart</Link>
        </div>
        {c.addons.length === 0 ? <p class="pad muted">No add-ons are installed.</p> : (
          <ul class="entries">{c.addons.map((addon) => <Installed key={addon.name} c={c} addon={addon} />)}</ul>
        )}
      </section>
      {bundles ? (
        <Card title="Catalogue">
          <ul class="catalogue cb">{offers.map((spec) => <Offer key={spec.name} c={c} spec={spec} bundles={bundles} />)}</ul>
        </Card>
      ) : resource && <Loading resource={resource} what="bundles" />}
    </>
  );
}
