// The form that sets a Helm chart as an add-on. `qb portal` renders it.

import { useMemo, useState } from 'preact/hooks';
import { Notice } from '../../dialogs/cluster/parts.tsx';
import { CheckField, TextField } from '../../dialogs/controls.tsx';
import { isName } from '../../signed/names.ts';
import { visible } from '../../signed/strict.ts';
import { route, sitePath } from '../../state/app.ts';
import type { Operation } from '../../state/operations.ts';
import { Link } from '../../ui/parts.tsx';
import { Unanswered } from '../../ui/task.tsx';
import { type Present, usePresent, useUpload, type ValuesFile, ValuesFileField } from './chartvalues.tsx';
import { OperationForm, type SiteProps } from './parts.tsx';

const given = (text: string): string | null => text.trim() || null;

/** Says which of the present values the form does not have; null if it has all. */
function missingText({ signed, memory }: Present): string | null {
  if (!signed.has('chart')) return null;
  if (!memory) return 'This computer does not know the present values, and the site stores none. Give all of them again.';
  const sentences = [
    memory.withheld.length > 0 && `These values may be secret, so they are not stored: ${visible(memory.withheld.join(', '))}. Give them again in a file.`,
    memory.flags.length > 0 && `It was set with ${memory.flags.join(', ')}, which only qb cluster addon set takes.`,
  ];
  return sentences.filter(Boolean).join(' ') || null;
}

/** The fields, which start with what is `present`. */
export function ChartFields({ site, preset, present }: SiteProps & { preset: { cluster: string; addon: string }; present: Present }) {
  const { yaml, signed, memory } = present;
  const [cluster, setCluster] = useState(preset.cluster);
  const [addon, setAddon] = useState(preset.addon);
  const [chart, setChart] = useState(memory?.chart ?? signed.get('chart') ?? '');
  const [repo, setRepo] = useState(memory?.repo ?? '');
  const [version, setVersion] = useState(signed.get('chart-version') ?? '');
  const [namespace, setNamespace] = useState(signed.get('namespace') ?? '');
  const [typed, setTyped] = useState(() => yaml.valuesText(memory?.values ?? {}));
  const [file, setFile] = useState<ValuesFile | null>(null);
  const [dropsMissing, setDropsMissing] = useState(false);
  const [allowsUnverified, setAllowsUnverified] = useState(memory?.allow_unverified_images ?? false);
  // A run deletes its upload.
  const [runs, setRuns] = useState(0);
  const typedFault = useMemo(() => yaml.valuesFault(typed), [typed]);
  const values = useUpload(typedFault ? '' : yaml.joinValues(file?.text ?? '', typed), runs);
  const missing = missingText(present);
  const needsConsent = missing !== null && (!file || Boolean(memory?.flags.length));
  const source = { chart: chart.trim(), repo: given(repo), version: given(version), namespace: given(namespace) };
  const request: Operation | string = !isName(cluster) || !isName(addon) ? 'Name the cluster and the add-on, in lower case letters, digits and -.'
    : !source.chart || !/^(oci|https?):\/\//.test(source.repo ?? source.chart) ? "Give the chart's URL, or its name and the URL of its repository."
    : needsConsent && !dropsMissing ? 'Give what this form lacks, or choose to go on without it.'
    : typedFault ?? file?.fault
      ?? (typeof values === 'string' ? values : { 'set-chart': { site: site.id, chart: { cluster, addon, ...source, values, allow_unverified_images: allowsUnverified } } });
  return (
    <OperationForm
      kind="set-chart" owner={site.id} verb={addon && addon === preset.addon ? 'Change it' : 'Install it'} request={request}
      done={<Link to={sitePath('clusters', cluster, 'addons')} class="btn">See the add-ons</Link>} onDone={() => setRuns((count) => count + 1)}
    >
      <p class="muted bottom">Helm on this computer renders the chart. Its images are sent to the site with it, so the nodes need no internet. Folders and sets of manifests need <code>qb cluster addon set</code>.</p>
      <TextField label="Cluster" value={cluster} set={setCluster} />
      <TextField label="Name of the add-on" value={addon} set={setAddon} />
      <TextField label="Chart" value={chart} set={setChart} help="oci://HOST/PATH, or a name in the repository below." />
      <TextField label="Repository" value={repo} set={setRepo} help="Its URL. Leave it empty for an OCI registry." />
      <TextField label="Version" value={version} set={setVersion} help="Empty keeps the add-on's version, or takes the newest." />
      <TextField label="Namespace" value={namespace} set={setNamespace} help="Empty keeps the add-on's namespace, or takes default." />
      <TextField label="Values" rows={10} value={typed} set={setTyped} error={typedFault} help="They are written in YAML, and win over those in the file." />
      {missing ? <Notice>{missing}</Notice> : null}
      <ValuesFileField value={file} set={setFile} help="Give secrets here: the page does not show the file." />
      {needsConsent ? <CheckField label="Go on without what this form lacks" value={dropsMissing} set={setDropsMissing} help="The chart's defaults then apply." /> : null}
      <CheckField label="Accept images without a digest" value={allowsUnverified} set={setAllowsUnverified} help="They are taken as their registry sends them." />
    </OperationForm>
  );
}

/** The query may preset `cluster`, and for a change `addon`. */
export function ChartForm({ site }: SiteProps) {
  const { query } = route.value;
  const preset = { cluster: query.get('cluster') ?? '', addon: query.get('addon') ?? '' };
  const present = usePresent(preset.cluster, preset.addon);
  return present.value ? <ChartFields site={site} preset={preset} present={present.value} /> : <Unanswered answer={present}>Loading the form.</Unanswered>;
}
