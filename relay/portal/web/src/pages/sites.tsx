// All sites behind this door: is anything wrong anywhere?

import { useEffect } from 'preact/hooks';
import type { SiteView } from '../api/schema.ts';
import { go, route, setQuery } from '../state/app.ts';
import { fleets, sites, useLive } from '../state/data.ts';
import { byName, plural, shortId } from '../state/format.ts';
import { Icon } from '../ui/icons.tsx';
import { Cmd, Empty, isOld, Link, Loading, PageHead, Stale, Status, type Tone } from '../ui/parts.tsx';
import { liveDirectory } from '../state/mysites.ts';
import { directory, type Directory } from '../state/terminal.ts';
import { Lazy } from '../ui/lazy.tsx';
import { NewFleetLink, NewSiteLink } from '../ui/setuplinks.tsx';
import { siteTone } from '../ui/sitetone.ts';
import { FleetPage } from './fleet.tsx';

const RANK: Record<Tone, number> = { bad: 0, act: 1, busy: 2, reh: 2, idle: 3, ok: 4 };

/** The first page. */
export function HomePage() {
  const all = directory.value;
  const setup = route.value.query.get('setup') ?? (all?.signer === null ? 'new' : null);
  if (setup !== null) return <Lazy>{({ SetupPage }) => <SetupPage id={setup} />}</Lazy>;
  return all ? <TerminalHome all={all} /> : <DoorHome />;
}

/** The list of all sites, or the fleet that the address names. A fleet that has all sites opens by itself. */
function TerminalHome({ all }: { all: Directory }) {
  useLive(liveDirectory);
  const wanted = route.value.query.get('fleet');
  const fleet = all.fleets.find(({ id }) => (wanted === null ? all.sites.every((site) => site.fleet === id) : id === wanted));
  if (fleet) return <FleetPage key={fleet.id} fleet={fleet} others={all.fleets.filter((other) => other !== fleet)} />;
  return <Lazy frame={(notice) => <main class="main wide" id="main" tabIndex={-1}>{notice}</main>}>{({ MySitesPage }) => <MySitesPage all={all} />}</Lazy>;
}

/** The reader's fleet, or the list of sites if there is none. A door of 0.2 answers 404 for fleets. */
function DoorHome() {
  const all = useLive(fleets) ?? (fleets.problem.value?.status === 404 ? [] : null);
  const wanted = route.value.query.get('fleet');
  if (!all) return <main class="main wide" id="main" tabIndex={-1}><Loading resource={fleets} what="sites" /></main>;
  const fleet = all.find(({ id }) => wanted === null || id === wanted);
  return fleet ? <FleetPage key={fleet.id} fleet={fleet} others={all.filter((other) => other !== fleet)} /> : <SitesPage />;
}

export function SitesPage() {
  const list = useLive(sites);
  useEffect(() => {
    document.title = 'Sites · qb';
  }, []);
  // A door of a site shows one site: it is the page.
  useEffect(() => {
    if (list?.length === 1 && history.state !== 'stay') go(`/${(list[0] as SiteView).name}`, true);
  }, [list]);
  // Two sites can have the same name. The door, and the commands on their pages, then need the id.
  const counts = new Map<string, number>();
  for (const { name } of list ?? []) counts.set(name, (counts.get(name) ?? 0) + 1);
  const line = (route.value.query.get('where') ?? '').toLowerCase();
  const rows = (list ?? []).filter((s) => s.name.includes(line)).sort((a, b) => RANK[siteTone(a, false)[0]] - RANK[siteTone(b, false)[0]] || byName(a, b));
  return (
    <main class="main wide" id="main" tabIndex={-1}>
      <PageHead title="Sites" sub="Sites with problems first, then by name"><NewFleetLink /><NewSiteLink /></PageHead>
      <Stale resource={sites} />
      {(list?.length ?? 0) > 8 ? (
        <label class="inp filters">
          <Icon name="filter" small />
          <span class="vh">Filter by name</span>
          <input type="search" autofocus={(list?.length ?? 0) > 40} placeholder="a name" value={line} spellcheck={false} onInput={(e) => setQuery('where', e.currentTarget.value)} />
        </label>
      ) : null}
      {list === undefined ? (
        <Loading resource={sites} what="sites" />
      ) : rows.length === 0 && line ? (
        <Empty title="No site matches" />
      ) : rows.length === 0 ? (
        <Empty title="No site yet">
          <p class="muted">A site is a group of machines, usually in one building. Create it in the portal on your own computer, so that its keys are never in a web page.</p>
          <Cmd>qb portal</Cmd>
        </Empty>
      ) : (
        <section class="card">
          <ul class="rows">
            {rows.map((s) => {
              const [tone, word] = siteTone(s, isOld(sites));
              const isUnique = counts.get(s.name) === 1;
              return (
                <li key={s.id} data-row>
                  <Link to={`/${isUnique ? s.name : s.id}`} class="nm grow">
                    {isUnique ? s.name : `${s.name} (${shortId(s.id)})`}
                  </Link>
                  <Status tone={tone}>{word}</Status>
                  <span class="muted hide-s">{s.trusts_portal ? 'trusts its portal' : 'locked'}</span>
                  <span class="muted hide-s">{plural(s.counts.pool + s.counts.attached + s.counts.detaching, 'node')}</span>
                  <span class="muted hide-s">{plural(s.clusters, 'cluster')}</span>
                </li>
              );
            })}
          </ul>
        </section>
      )}
    </main>
  );
}
