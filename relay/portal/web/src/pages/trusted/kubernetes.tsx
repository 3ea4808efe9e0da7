// The form that gets a further version of Kubernetes, for an owner's passkey at a trusted portal.

import { useState } from 'preact/hooks';
import type { DownloadableView, DownloadView } from '../../api/schema.ts';
import { go, route, sitePath } from '../../state/app.ts';
import { compareVersions } from '../../state/cluster/versions.ts';
import { type SiteData, useLive } from '../../state/data.ts';
import { download, storedBundle } from '../../state/trusted/download.ts';
import { verifiedWhen } from '../../state/trusted/orders.ts';
import { Downloading, Failure, useRelease, useWork } from './parts.tsx';

/** With `?cluster=NAME`, it offers the next version of that cluster, and leads on to its upgrade. */
export function GetKubernetes({ d }: { d: SiteData }) {
  const [nodes, clusters] = [useLive(d.nodes) ?? [], useLive(d.clusters)];
  const cluster = clusters?.find(({ name }) => name === route.value.query.get('cluster'));
  const prefer = (all: DownloadableView[]): DownloadableView | undefined =>
    (cluster && all.filter(({ version }) => compareVersions(version, cluster.version) > 0).at(-1)) ?? all.find((release) => release.default);
  const [wanted, fields] = useRelease(d, nodes, prefer);
  const [progress, setProgress] = useState<DownloadView | null>(null);
  const work = useWork();
  const start = (): void => {
    if (!wanted) return;
    const path = route.value.path;
    work.start(async () => {
      const isStored = await storedBundle(d, await verifiedWhen(d), wanted.release.version, wanted.arch);
      if (!isStored) await download(d, wanted, setProgress).finally(() => setProgress(null));
      await d.bundles.load();
      // The download goes on while other pages of the portal are open.
      if (route.value.path === path) go(cluster ? sitePath('clusters', cluster.name, 'upgrade') : sitePath('bundles'));
    });
  };
  return (
    <section class="card pad">
      <p class="muted bottom">One of your machines downloads the release with its images, and checks them. No cluster changes.</p>
      <div inert={work.isBusy}>{fields}</div>
      <button type="button" class="btn p" disabled={!wanted || work.isBusy} onClick={start}>Download it</button>
      <p class="faint gap">Your passkey approves the download. If the site has too many, it first withdraws the approval of the oldest that no cluster uses.</p>
      <Downloading view={progress} />
      <Failure work={work} />
    </section>
  );
}
