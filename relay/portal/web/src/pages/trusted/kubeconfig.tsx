// A kubeconfig from the browser, for an owner's passkey at a site that trusts its portal.

import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { asProblem } from '../../api/client.ts';
import type { ClusterView, Problem } from '../../api/schema.ts';
import { visible } from '../../signed/strict.ts';
import type { SiteData } from '../../state/data.ts';
import { save } from '../../state/export.ts';
import { ownSigner } from '../../state/session.ts';
import { loadParts } from '../../ui/lazy.tsx';
import { Cmd, ProblemCard, Time } from '../../ui/parts.tsx';

type Attempt = { cluster: string } & ({ isBusy: true } | { problem: Problem } | { file: string; expires: number });

/** Whether this page's key can get a certificate. */
export function mayDownload(d: SiteData | null): boolean {
  const trust = d?.proof.trust.value;
  return trust ? ownSigner(trust)?.class === 'trusted-passkey' : false;
}

/** From where a downloaded kubeconfig works, and what it allows. */
export const Reach = ({ endpoint }: { endpoint: string }) => (
  <>
    It works only from computers that reach <span class="mono">{visible(endpoint)}</span> in the site's network, not through the relay. Whoever has the file is
    the cluster's administrator until it expires.
  </>
);

/** The button, and what became of its last click. Both are null if this page can get no kubeconfig. */
export function useKubeconfig(d: SiteData | null, c: ClusterView | undefined): [button: ComponentChildren, outcome: ComponentChildren] {
  const [last, setLast] = useState<Attempt | null>(null);
  if (!d || !c?.endpoint || !mayDownload(d)) return [null, null];
  const [cluster, endpoint] = [c.name, c.endpoint];
  const attempt = last?.cluster === cluster ? last : null;
  const download = async (): Promise<void> => {
    setLast({ cluster, isBusy: true });
    const { file, content, expires } = await (await loadParts()).newKubeconfig(d, cluster, endpoint);
    save(file, 'application/octet-stream', content);
    setLast({ cluster, file, expires });
  };
  const isBusy = attempt !== null && 'isBusy' in attempt;
  return [
    <button key="button" type="button" class="btn" disabled={isBusy} onClick={() => void download().catch((e: unknown) => setLast({ cluster, problem: asProblem(e) }))}>Download a kubeconfig</button>,
    !attempt || 'isBusy' in attempt ? null : 'problem' in attempt ? <ProblemCard key="problem" problem={attempt.problem} /> : (
      <section key="saved" class="card pad bottom" role="status">
        <p><b>{attempt.file} is valid for about an hour, until <Time at={attempt.expires} />.</b> <Reach endpoint={endpoint} /></p>
        {c.rehearsal ? null : <Cmd on="your computer">{`kubectl --kubeconfig ${attempt.file} get nodes`}</Cmd>}
      </section>
    ),
  ];
}
