// The checklist from a new site to a ready cluster, at a relay whose portal the site trusts.

import type { ComponentChildren } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import type { DownloadView, NodeView } from '../../api/schema.ts';
import { TextField } from '../../dialogs/controls.tsx';
import { isName } from '../../signed/names.ts';
import { requireChange } from '../../signed/orders.ts';
import { chosen, PODS, readSettings, SERVICES } from '../../signed/settings.ts';
import { SiteData, useLive } from '../../state/data.ts';
import { isMember } from '../../state/filter.ts';
import { plural } from '../../state/format.ts';
import { causes } from '../../state/install.ts';
import { NAME_RULE, openSteps, type Step } from '../../state/newsite.ts';
import { download, storedBundle, type Wanted } from '../../state/trusted/download.ts';
import { authorize, failure, order, verifiedWhen } from '../../state/trusted/orders.ts';
import { Cmd, Link, Loading, PageHead } from '../../ui/parts.tsx';
import { Attach } from '../newsite/cluster.tsx';
import { Item, type ItemProps } from '../newsite/item.tsx';
import { Authorize } from '../newsite/machines.tsx';
import { PasskeyLink } from '../passkeylink.tsx';
import { Downloading, Failure, useRelease, useWork } from './parts.tsx';

function Install({ d, name }: { d: SiteData; name: string }) {
  const packages = useLive(d.packages);
  if (!packages) return <Loading resource={d.packages} what="the install command" />;
  return (
    <>
      {packages.line ? <Cmd on="each machine">{packages.line}</Cmd> : <p class="t-act">This relay offers no packages. Ask its operator to add them.</p>}
      <p class="muted gap">It installs the agent, and prints six words that identify the machine. <Link to={`/${name}/add`} class="underlined">Other ways to install</Link></p>
      <details>
        <summary>If no machine appears</summary>
        <ol class="causes">{causes(location.origin, name).map(({ what, command }) => <li key={what}>{what}.<Cmd on="the machine">{command}</Cmd></li>)}</ol>
      </details>
    </>
  );
}

function FirstCluster({ d, nodes }: { d: SiteData; nodes: NodeView[] }) {
  const [name, setName] = useState('main');
  const [networks, setNetworks] = useState({ pods: '', services: '', endpoints: '', cni: '' });
  const [progress, setProgress] = useState<DownloadView | null>(null);
  const [wanted, versionFields] = useRelease(d, nodes, (all) => all.find((release) => release.default));
  const [work, asked] = [useWork(), readSettings(networks)];
  const create = async (choice: Wanted): Promise<void> => {
    const { version } = choice.release;
    const stored = async () => storedBundle(d, await verifiedWhen(d), version, choice.arch);
    const bundle = (await stored()) ?? (await download(d, choice, setProgress).then(stored).finally(() => setProgress(null)));
    if (!bundle) throw failure('The site has stored Kubernetes, but does not list it yet. Try again.');
    const settings = typeof asked === 'string' ? undefined : chosen(asked);
    const site = await verifiedWhen(d);
    await order(d, site, requireChange(site, { 'create-cluster': { cluster: name, bundle: bundle.digest, settings } }, [{ digest: bundle.digest, name: 'kubeadm', version }]));
    await d.clusters.load();
  };
  const isValid = wanted !== null && isName(name) && typeof asked !== 'string';
  return (
    <>
      <div inert={work.isBusy}>
        <TextField label="Name of the cluster" value={name} set={setName} error={isName(name) ? null : NAME_RULE} />
        {versionFields}
        <details class="fld">
          <summary>Networks</summary>
          <div class="field-pair">
            <TextField label="Pod network" value={networks.pods} set={(pods) => setNetworks({ ...networks, pods })} placeholder={PODS} help="Neither network can be changed later, or contain a machine." />
            <TextField label="Service network" value={networks.services} set={(services) => setNetworks({ ...networks, services })} placeholder={SERVICES} />
          </div>
        </details>
      </div>
      {typeof asked === 'string' ? <p class="t-bad fld">{asked}.</p> : null}
      <button type="button" class="btn p" disabled={!isValid || work.isBusy} onClick={() => wanted && work.start(() => create(wanted))}>Create the cluster</button>
      <p class="faint gap">One of your machines downloads Kubernetes. Your passkey first approves that, and then creates the cluster.</p>
      <Downloading view={progress} />
      <Failure work={work} />
    </>
  );
}

/** `id` is the site's. Its state is never stored: it follows from what the relay shows. `locked` is shown for a locked site. */
export function TrustedChecklist({ id, locked }: { id: string; locked: ComponentChildren }) {
  const d = useMemo(() => new SiteData(id), [id]);
  const site = useLive(d.site, true);
  const nodes = useLive(site && d.nodes, true) ?? [];
  const clusters = useLive(site?.founded ? d.clusters : undefined, true) ?? [];
  const admitting = useWork();
  if (!site) return <Loading resource={d.site} what="the site" />;
  if (!site.trusts_portal) return <>{locked}</>;
  const open = openSteps({ needsRegistration: false, isFounded: site.founded && !admitting.isBusy && !admitting.problem, nodes, clusters });
  const item = (step: Step): ItemProps => ({ step, state: step === open[0] ? 'current' : open.includes(step) ? 'later' : 'done' });
  const waiting = nodes.filter(({ state }) => state === 'waiting');
  const members = `${plural(nodes.filter(isMember).length, 'node')}${waiting.length > 0 ? `, ${waiting.length} more waiting` : ''}`;
  const cluster = clusters.find(({ state }) => state === 'ready') ?? clusters[0];
  const admit = (ids: string[]): void => admitting.start(() => authorize(d, waiting.filter((node) => ids.includes(node.id)), site.founded).finally(() => d.site.load()));
  return (
    <>
      <PageHead title={`Set up ${site.name}`} sub={<>The site's words: <span class="mono">{site.words}</span></>}>
        {site.founded ? <Link to={`/${site.name}`} class="btn">Open the site</Link> : null}
      </PageHead>
      <PasskeyLink />
      <ol class="checklist">
        <Item step="create" state="done" note="trusts this portal" />
        <Item {...item('install')} note={nodes.length > 0 ? plural(nodes.length, 'machine') : 'no machine answers yet'} staysOpen={!site.founded}>
          <Install d={d} name={site.name} />
        </Item>
        <Item {...item('authorize')} note={site.founded ? members : undefined}>
          {(waiting.length > 0 || admitting.problem) && (
            <>
              <Authorize waiting={waiting} founder={undefined} button={(ids, label) => <button type="button" class="btn p" disabled={!ids || admitting.isBusy} onClick={() => ids && admit(ids)}>{label}</button>} />
              <Failure work={admitting} />
            </>
          )}
        </Item>
        <Item {...item('cluster')} note={cluster?.name}>{site.founded && !cluster && <FirstCluster d={d} nodes={nodes} />}</Item>
        <Item {...item('attach')} note={cluster && `${cluster.name}: ${cluster.state}`}>{cluster && <Attach home={`/${site.name}`} cluster={cluster} />}</Item>
      </ol>
    </>
  );
}
