// The list of sites of `qb portal` on a computer with several sites or a fleet.

import { useEffect } from 'preact/hooks';
import { route, setQuery } from '../state/app.ts';
import { withSite } from '../state/commands.ts';
import { byName, plural, shortId } from '../state/format.ts';
import { lacksLeader } from '../state/health.ts';
import { liveDirectory } from '../state/mysites.ts';
import type { Directory, KnownFleet, KnownSite } from '../state/terminal.ts';
import { Icon } from '../ui/icons.tsx';
import { Empty, isOld, Link, PageHead, Stale, Status, type Tone } from '../ui/parts.tsx';
import { NewFleetLink, NewSiteLink, setupPath } from '../ui/setuplinks.tsx';
import { siteTone } from '../ui/sitetone.ts';

/** How many sites of one fleet are listed here. The filter and the fleet's page find the others. */
const FLEET_ROWS = 20;

function toneOf({ status }: KnownSite): [Tone, string] {
  if (status?.view) return siteTone(status.view, isOld(liveDirectory));
  if (!status?.problem) return ['busy', 'connecting'];
  return ['bad', status.problem.status >= 500 ? 'unreachable' : 'no access'];
}

function SiteLink({ site }: { site: KnownSite }) {
  const label = site.address === site.name ? site.name : `${site.name} (${shortId(site.id)})`;
  return <Link to={`/${site.address}`} class="nm">{label}</Link>;
}

function SiteRow({ site }: { site: KnownSite }) {
  const [tone, word] = toneOf(site);
  const { view, problem } = site.status ?? {};
  const nodes = view ? view.counts.pool + view.counts.attached + view.counts.detaching : 0;
  return (
    <li data-row>
      <div class="grow">
        <SiteLink site={site} />
        {view ? <div class="sub2">{plural(nodes, 'node')}, {plural(view.clusters, 'cluster')}</div> : null}
        {problem ? <div class="sub2 any">{problem.detail}</div> : null}
        {problem?.remedy ? <div class="sub2 any hide-s">{withSite(problem.remedy, site.address)}</div> : null}
      </div>
      {(problem && problem.status >= 500) || view?.founded === false ? <Link to={`/${site.address}/actions/site.restore`} class="btn sm">Restore</Link> : null}
      {view?.founded && lacksLeader(view) ? <Link to={`/${site.address}/actions/site.recover`} class="btn sm">Recover</Link> : null}
      {problem || view?.clusters === 0 ? <Link to={setupPath(site.id)} class="btn sm">Setup</Link> : null}
      <Status tone={tone}>{word}</Status>
    </li>
  );
}

function FleetCard({ fleet, sites }: { fleet: KnownFleet; sites: KnownSite[] }) {
  const problem = fleet.status?.problem;
  return (
    <section class="card gap">
      <div class="ch">
        <h2 class="grow">Fleet {fleet.name}</h2>
        <Link to={`/?fleet=${fleet.id}`} class="btn">Status of all its sites</Link>
      </div>
      {problem ? <p class="pad any"><Status tone="bad">not available</Status> {problem.detail}</p> : null}
      <ul class="rows">
        {sites.slice(0, FLEET_ROWS).map((site) => <li key={site.id} data-row><SiteLink site={site} /></li>)}
        {sites.length > FLEET_ROWS ? <li class="muted">and {sites.length - FLEET_ROWS} more</li> : null}
      </ul>
    </section>
  );
}

export function MySitesPage({ all }: { all: Directory }) {
  useEffect(() => {
    document.title = 'Sites · qb';
  }, []);
  const filter = (route.value.query.get('where') ?? '').toLowerCase();
  // By name only: a row that moved when its status arrived could be clicked by mistake.
  const matching = all.sites.filter(({ name }) => name.includes(filter)).sort(byName);
  const sitesOf = (id: string | null): KnownSite[] => matching.filter(({ fleet }) => fleet === id);
  return (
    <main class="main wide" id="main" tabIndex={-1}>
      <PageHead title="Sites" sub="The sites of this computer and of your fleets"><NewFleetLink /><NewSiteLink /></PageHead>
      <Stale resource={liveDirectory} />
      {all.sites.length > 8 ? (
        <label class="inp filters">
          <Icon name="filter" small />
          <span class="vh">Filter by name</span>
          <input type="search" placeholder="a name" value={filter} spellcheck={false} onInput={(e) => setQuery('where', e.currentTarget.value)} />
        </label>
      ) : null}
      {filter && matching.length === 0 ? <Empty title="No site matches" /> : null}
      {sitesOf(null).length > 0 ? (
        <section class="card">
          <ul class="rows">{sitesOf(null).map((site) => <SiteRow key={site.id} site={site} />)}</ul>
        </section>
      ) : null}
      {all.fleets.map((fleet) => <FleetCard key={fleet.id} fleet={fleet} sites={sitesOf(fleet.id)} />)}
    </main>
  );
}
