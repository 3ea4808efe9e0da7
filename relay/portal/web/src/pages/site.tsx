// A site: is it healthy, and what needs me? Voters and the mesh are on the second tab.

import type { SiteView } from '../api/schema.ts';
import { dialog, route, sitePath } from '../state/app.ts';
import { type Need, needsOf } from '../state/attention.ts';
import { useProposals } from '../state/proposals.ts';
import { data, useLive } from '../state/data.ts';
import { plural, shortId } from '../state/format.ts';
import { isOutdated } from '../state/freshness.ts';
import { lacksLeader } from '../state/health.ts';
import { Tabs } from '../ui/controls.tsx';
import { SetupLinks } from '../ui/setuplinks.tsx';
import { Icon } from '../ui/icons.tsx';
import { Link, Loading, PageHead, Stale, Status, type Tone } from '../ui/parts.tsx';
import { ProofLine } from '../ui/proofline.tsx';
import { siteTone } from '../ui/sitetone.ts';
import { SiteMesh } from './sitemesh.tsx';
import { SiteOverview } from './siteoverview.tsx';

const TABS = [['overview', 'Overview'], ['mesh', 'Voters and mesh']] as const;

/** The state in the title. It counts what the page lists, which includes alerts and orders. */
function headline(site: SiteView, needs: readonly Need[]): [Tone, string] {
  const [worst] = needs;
  if (!worst || isOutdated() || !site.founded || lacksLeader(site)) return siteTone(site, isOutdated());
  return [worst.tone, plural(needs.length, 'item needs attention', 'items need attention')];
}

export function SitePage() {
  const d = data.value;
  const site = useLive(d?.site);
  const nodes = useLive(d?.nodes);
  const clusters = useLive(d?.clusters);
  const alerts = useLive(d?.alerts) ?? [];
  const intents = useLive(d?.intents) ?? [];
  const proposals = useProposals(d).all;
  if (!d) return null;
  if (!site) return <Loading resource={d.site} what="the site" />;
  const needs = needsOf(site, alerts, intents, proposals);
  const [tone, word] = headline(site, needs);
  const tab = route.value.object === 'mesh' ? 'mesh' : 'overview';
  return (
    <>
      <PageHead
        title={site.name}
        status={<Status tone={tone}>{word}</Status>}
        sub={<>Site id <span class="mono" title={site.id}>{shortId(site.id)}</span> · <Link to={sitePath('policy')} class="underlined">{(d.proof.trust.value?.trustsPortal ?? site.trusts_portal) ? 'Trusts its portal' : 'Locked'}</Link> · Time zone: {Intl.DateTimeFormat().resolvedOptions().timeZone}</>}
      >
        <SetupLinks site={site} />
        <Link to={sitePath('add')} class="btn">
          <Icon name="package-plus" />
          Add machines
        </Link>
        <button type="button" class="btn p" onClick={() => { dialog.value = { kind: 'create' }; }} disabled={!site.founded}>
          <Icon name="plus" />
          Create a cluster
        </button>
      </PageHead>
      <Stale resource={d.site} />
      <ProofLine d={d} />
      <Tabs name={site.name} tabs={[...TABS]} current={tab} path={(id) => (id === 'mesh' ? sitePath('site', id) : sitePath())} />
      {!nodes ? <Loading resource={d.nodes} what="nodes" />
        : tab === 'mesh' ? <SiteMesh site={site} nodes={nodes} />
        : !clusters ? <Loading resource={d.clusters} what="clusters" />
        : <SiteOverview d={d} site={site} nodes={nodes} clusters={clusters} needs={needs} />}
    </>
  );
}
