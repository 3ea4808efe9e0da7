// The forms that get a release of Kubernetes or a bundle file onto a site, and that build the site's package.

import { useState } from 'preact/hooks';
import { SelectField, TextField } from '../../dialogs/controls.tsx';
import { keyText } from '../../signed/keytext.ts';
import { route, sitePath } from '../../state/app.ts';
import { newestPatch } from '../../state/cluster/versions.ts';
import { data, useLive } from '../../state/data.ts';
import { shortId, size } from '../../state/format.ts';
import type { Operation } from '../../state/operations.ts';
import { type Printed, useQuery, useTask } from '../../state/tasks.ts';
import { architecturesOf } from '../../state/trusted/download.ts';
import { Copy, Link, ProblemCard } from '../../ui/parts.tsx';
import { Unanswered } from '../../ui/task.tsx';
import { Download, FileField, OperationForm, type SiteProps } from './parts.tsx';

const OTHER = { value: 'other', label: 'Another version' };
const PLACES = [{ value: 'here', label: 'This computer' }, { value: 'site', label: 'A node of the site' }];

/** An element of `qb release list -o json`. */
interface Release {
  version: string;
  end_of_support: string;
  supported: boolean;
  default: boolean;
}

function Stored() {
  const cluster = route.value.query.get('cluster');
  return cluster ? <Link to={sitePath('clusters', cluster, 'upgrade')} class="btn">Upgrade {cluster}</Link> : <Link to={sitePath('bundles')} class="btn">See the bundles</Link>;
}

export function KubernetesForm({ site }: SiteProps) {
  const releases = useQuery<Release[]>({ releases: {} });
  const [nodes, bundles] = [useLive(data.value?.nodes) ?? [], useLive(data.value?.bundles) ?? []];
  const [chosen, setVersion] = useState('');
  const [number, setNumber] = useState('');
  const [typed, setArchitectures] = useState('');
  const [place, setPlace] = useState('here');
  if (!releases.value) return <Unanswered answer={releases}>Reading the catalogue.</Unanswered>;
  const option = chosen || (releases.value.find((release) => release.default)?.version ?? '');
  const version = newestPatch(option === OTHER.value ? number : option, releases.value.map((one) => one.version));
  const inUse = architecturesOf(nodes).sort().join(' and ');
  const architectures = typed || inUse || 'amd64';
  const noteOf = (one: Release): string =>
    `${one.supported ? 'supported until' : 'support ended'} ${one.end_of_support}${bundles.some((b) => b.name === 'kubeadm' && b.version === one.version) ? '; at the site' : ''}`;
  const request: Operation | string = version === null ? 'Give a version such as 1.36.2, or a listed minor version such as 1.36.' : place === 'site' && architectures.includes(' and ')
    ? 'A node downloads for one architecture. Choose one, or download on this computer.'
    : { 'get-kubernetes': { site: site.id, version, architectures: architectures.split(' and '), on_site: place === 'site' } };
  return (
    <OperationForm kind="get-kubernetes" owner={site.id} verb="Download and store it" request={request} done={<Stored />} onDone={() => void data.value?.bundles.load()}>
      <p class="muted bottom">This downloads a release with its images, checks them, and signs the bundle with this computer's publisher key. No cluster changes.</p>
      <SelectField label="Version" value={option} set={setVersion} options={[...releases.value.map((one) => ({ value: one.version, note: noteOf(one) })), OTHER]} />
      {option === OTHER.value ? <TextField label="Version number" value={number} set={setNumber} help="Only a node with a newer catalogue can download a release that is not listed." /> : null}
      <SelectField label="Architecture" value={architectures} set={setArchitectures} options={['amd64', 'arm64', 'amd64 and arm64'].map((value) => ({ value }))} />
      <SelectField label="Download on" value={place} set={setPlace} options={PLACES} help="Choose a node if your own connection to the site is slow." />
    </OperationForm>
  );
}

/** The document of `qb bundle verify`. */
export interface VerifiedFile {
  digest: string;
  name: string;
  version: string;
  arch: string;
  size: number;
  publisher: string;
}

export const BundlePlan = ({ file, publisher }: { file: VerifiedFile; publisher?: string | undefined }) => (
  <>
    <p class="strong any">Store {file.name} {file.version} for {file.arch === 'any' ? 'all machines' : file.arch}: {size(file.size)}, id {shortId(file.digest)}.</p>
    <p class="muted gap any">Its content matches its manifest. It is signed by {publisher ? `${publisher}, with ` : ''}key <code>{keyText(file.publisher)}</code>.</p>
  </>
);

export const BundleField = ({ set }: { set(id: number | null): void }) => <FileField label="Bundle file" help="A .qbb file of Kubernetes, an add-on or the agent, up to 2 GiB." set={set} />;

export function UploadForm({ site }: SiteProps) {
  const [file, setFile] = useState<number | null>(null);
  const publishers = data.value?.proof.trust.value?.publishers;
  return (
    <OperationForm<VerifiedFile>
      kind="push-bundle" owner={site.id} verb="Send it to the site"
      request={file === null ? 'Choose a bundle file.' : { 'push-bundle': { site: site.id, file } }}
      showPlan={(plan) => <BundlePlan file={plan} publisher={publishers?.get(plan.publisher)} />}
      obstacle={({ publisher }) => (publishers && !publishers.has(publisher) ? 'The site does not trust this publisher. Get the key from the publisher, and trust it under Bundles first.' : null)}
      done={<Stored />} onDone={() => void data.value?.bundles.load()}
    >
      <p class="muted bottom">One node receives the bundle, and the others copy it from there.</p>
      <BundleField set={setFile} />
    </OperationForm>
  );
}

/** The document of `qb package build`, and the number of the file. */
type Built = Printed<{ format: string; arch: string; version: string; size: number; sha256: string; vendor_sha256: string }> & { file: number };

/** Builds the package as soon as the vendor's is uploaded. That signs nothing. */
export function PackageForm({ site }: SiteProps) {
  const task = useTask((request) => request['build-package']?.site === site.id, () => undefined);
  const [vendor, setVendor] = useState<number | null>(null);
  const build = (file: number | null): void => {
    setVendor(file);
    if (file !== null) task.start({ 'build-package': { site: site.id, vendor: file } });
  };
  const built = vendor !== null && task.state === 'done' ? (task.result as Built) : null;
  const problem = vendor !== null && task.problem;
  const name = built ? `qb-agent_${built.document.version}_${site.name}_${built.document.arch}.${built.document.format}` : '';
  return (
    <>
      <FileField label="The vendor's package" help="The deb or rpm of qb-agent. This computer adds the site's enrolment file, which holds no secret." set={build} />
      {task.state === 'running' ? <p class="muted" role="status">Building the package.</p> : null}
      {problem ? <ProblemCard problem={{ ...problem, title: 'There is no package' }} /> : null}
      {built ? (
        <div class="fld" role="status">
          <p class="row wrap"><Download file={built.file} name={name}>Download the {built.document.format}</Download><span class="muted any">{name}, {size(built.document.size)}</span></p>
          <p class="gap sub2">SHA-256 of the vendor's package, to compare with the vendor's SHA256SUMS</p>
          <p class="row"><code class="any">{built.document.vendor_sha256}</code><Copy text={built.document.vendor_sha256} label="Copy the digest" /></p>
        </div>
      ) : null}
    </>
  );
}
