// The form that gets the bundle of an add-on of the catalogue onto a site.

import { useState } from 'preact/hooks';
import { CheckField, SelectField } from '../../dialogs/controls.tsx';
import { isName } from '../../signed/names.ts';
import { route, sitePath } from '../../state/app.ts';
import { addonSpec, CATALOGUE, described } from '../../state/cluster/catalogue.ts';
import { rangeText } from '../../state/cluster/versions.ts';
import { data } from '../../state/data.ts';
import { FormButton } from '../../ui/order.tsx';
import { Link } from '../../ui/parts.tsx';
import { OperationForm, type SiteProps } from './parts.tsx';

/** The query may preset `addon` and `version`, and name the `cluster` whose form follows. */
export function AddonForm({ site }: SiteProps) {
  const { query } = route.value;
  const [name, setName] = useState(query.get('addon') ?? '');
  const [version, setVersion] = useState(query.get('version') ?? '');
  const [allowsUnverified, setAllowsUnverified] = useState(false);
  const cluster = query.get('cluster') ?? '';
  const spec = addonSpec(name) ?? CATALOGUE.addons[0];
  const release = spec?.releases.find((one) => one.version === version) ?? spec?.releases[0];
  if (!spec || !release) return null;
  const done = isName(cluster)
    ? <FormButton look="p" input={{ kind: 'addon', cluster, addon: spec.name, version: release.version }}>Continue with {spec.name} in {cluster}</FormButton>
    : <Link to={sitePath('bundles')} class="btn">See the bundles</Link>;
  return (
    <OperationForm
      kind="get-addon" owner={site.id} verb="Download and store it"
      request={{ 'get-addon': { site: site.id, name: spec.name, version: release.version, allow_unverified_images: allowsUnverified } }}
      done={done} onDone={() => void data.value?.bundles.load()}
    >
      <p class="muted bottom">This downloads an add-on with its images, checks them, and signs the bundle with this computer's publisher key. No cluster changes.</p>
      <SelectField label="Add-on" value={spec.name} set={setName} options={CATALOGUE.addons.map((one) => ({ value: one.name }))} help={described(spec)} />
      <SelectField label="Version" value={release.version} set={setVersion} options={spec.releases.map((one) => ({ value: one.version }))} help={`For Kubernetes ${rangeText(release.kubernetes)}.`} />
      <CheckField label="Allow unverified images" value={allowsUnverified} set={setAllowsUnverified} help="Some versions have images without a pinned digest or a signature. They are then taken as their registry sends them." />
    </OperationForm>
  );
}
