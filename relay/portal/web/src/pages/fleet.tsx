// A fleet: who needs me and why, which versions run where, and how far orders have come.

import { useComputed } from '@preact/signals';
import { useEffect, useMemo } from 'preact/hooks';
import type { FleetView } from '../api/schema.ts';
import { signatory } from '../signed/members.ts';
import { list } from '../signed/sentence.ts';
import { now, route, setQuery } from '../state/app.ts';
import { save } from '../state/export.ts';
import { type FleetData, fleetData, type FleetSnapshot } from '../state/fleet/load.ts';
import { componentText, hasEnded, HEALTHS, openOrders, search, sitesCsv, type SiteSummary, summarize, versionsOf } from '../state/fleet/summary.ts';
import { plural, shortId, thousands } from '../state/format.ts';
import { CURRENT_MS } from '../state/freshness.ts';
import { signingKey } from '../state/session.ts';
import { terminal } from '../state/terminal.ts';
import { Card, Rows } from '../ui/card.tsx';
import { Filter, Segmented, Tabs } from '../ui/controls.tsx';
import { Lazy } from '../ui/lazy.tsx';
import { Empty, Link, PageHead, ProblemCard, Status, Time } from '../ui/parts.tsx';
import { NewSiteLink } from '../ui/setuplinks.tsx';
import { FleetSites } from './fleetsites.tsx';

const REFRESH_MS = 5_000;
const LAZY_TABS = new Map<string, 'Rollouts' | 'FleetPeople' | 'FleetUpkeep'>([['orders', 'Rollouts'], ['people', 'FleetPeople'], ['manage', 'FleetUpkeep']]);

const param = (name: string): string => route.value.query.get(name) ?? '';

/** This page's address with some parameters changed. */
function withParams(changed: Record<string, string>): string {
  const all = Object.entries({ ...Object.fromEntries(route.value.query), ...changed });
  return `/?${new URLSearchParams(all.filter(([, value]) => value))}`;
}

const SitesLink = ({ names, filter }: { names: string[]; filter: Record<string, string> }) => <Link to={withParams({ tab: '', ...filter })}>{list(names)}</Link>;

function Versions({ sites, at }: { sites: SiteSummary[]; at: number }) {
  const rows = versionsOf(sites).map((used) => [used.name, hasEnded(used, at) ? <Status tone="bad">ended {used.end}</Status> : used.end || (used.name.startsWith('agent ') ? 'none published' : 'unknown'), <SitesLink names={used.sites} filter={{ runs: used.name }} />]);
  return (
    <Card title="Versions in use" note="From each site's last report">
      <Rows heads={['Version', 'End of support', 'Sites']} rows={rows} none="No site has reported a version." />
    </Card>
  );
}

/** Only the newest removal is named: a site that lacks an earlier one lacks that one, too. */
function Removals({ sites }: { sites: SiteSummary[] }) {
  const open = sites.filter(({ unconfirmed }) => unconfirmed.length > 0);
  const newest = open[0]?.unconfirmed.at(-1);
  if (!newest) return null;
  return (
    <p class="why act">
      <span class="grow any">
        <b>{plural(open.length, 'site has', 'sites have')} not confirmed: {newest.text}.</b> The old rights may still apply at <SitesLink names={open.map(({ name }) => name)} filter={{ unconfirmed: 'removal' }} />.
      </span>
    </p>
  );
}

/** The sites at which the reader has a role. The relay returns no reports of the others. */
function visibleSites({ log, sites, at }: FleetSnapshot): SiteSummary[] {
  const reader = log.people && signatory(log.people.admins, signingKey(), at);
  return summarize(log, sites, at).filter(({ labels }) => !reader || log.people?.roleAt(reader.admin, labels));
}

/** `isOld`: the relay has not answered since this snapshot. */
export function FleetOverview({ snapshot, isOld }: { snapshot: FleetSnapshot; isOld: boolean }) {
  const { log, at } = snapshot;
  const all = useMemo(() => visibleSites(snapshot), [snapshot]);
  const [tab, health, runs] = [param('tab'), param('health'), param('runs')];
  const found = search(all, param('where')).filter((s) => (!runs || s.components.some((one) => componentText(one) === runs)) && (!param('unconfirmed') || s.unconfirmed.length > 0));
  const having = (word: string): SiteSummary[] => found.filter((s) => !word || s.health === word);
  const sites = having(health);
  const orders = openOrders(log, all, at);
  const fleet = { snapshot, sites: all, isOld, refresh: () => fleetData(log.id).refresh() };
  const part = LAZY_TABS.get(tab);
  const options = ['', ...HEALTHS.filter((word) => word === health || having(word).length > 0)];
  return (
    <>
      <Removals sites={all} />
      <Tabs name={log.name} tabs={[['', `Sites ${thousands(sites.length)}`], ['versions', 'Versions'], ['orders', orders.length > 0 ? `Rollouts ${orders.length}` : 'Rollouts'], ['people', 'People'], ['manage', 'Manage']]} current={tab} path={(id) => withParams({ tab: id, order: '', change: '', person: '' })} />
      {part || all.length === 0 ? null : (
        <div class="row wrap filters">
          <Filter label="Search the sites" hint="a name, a problem, a version, or region=south" value={param('where')} set={(line) => setQuery('where', line)} />
          <Segmented label="Health" options={options} value={health} set={(word) => setQuery('health', word)} text={(word) => `${word && isOld ? 'was ' : ''}${word || 'All'} ${thousands(having(word).length)}`} />
          {['runs', 'unconfirmed'].filter(param).map((name) => <button key={name} type="button" class="btn long" onClick={() => setQuery(name, null)}>Clear: {name} {param(name)}</button>)}
          <button type="button" class="btn end hide-s" onClick={() => save(`${log.name}.csv`, 'text/csv', sitesCsv(sites))}>Export CSV</button>
        </div>
      )}
      {part ? <Lazy>{({ [part]: Part }) => <Part {...fleet} />}</Lazy>
        : all.length === 0 ? <Empty title="No site yet"><Link to={withParams({ tab: 'manage' })} class="btn p">Add a site</Link></Empty>
        : tab === 'versions' ? <Versions sites={sites} at={at} />
        : <FleetSites fleet={log.id} sites={sites} at={at} isOld={isOld} />}
    </>
  );
}

const PortalChoice = ({ log }: Pick<FleetSnapshot, 'log'>) => (log.people?.trustsPortal ? <Status tone="act">Trusts its portal</Status> : <Status tone="idle">Locked</Status>);

function Progress({ d }: { d: FleetData }) {
  const progress = d.progress.value;
  return <p class="muted pad">{progress ? `Verified ${thousands(progress[0])} of ${plural(progress[1], 'site')}. The list is not complete yet. The first visit takes longest.` : "Verifying the fleet's log."}</p>;
}

function FirstRows({ d }: { d: FleetData }) {
  const sites = d.firstRows.value;
  return sites.length > 0 ? <FleetSites fleet={d.id} sites={sites} at={Date.now()} isOld={false} /> : null;
}

export function FleetPage({ fleet, others }: { fleet: Pick<FleetView, 'id' | 'name'>; others: Pick<FleetView, 'id' | 'name'>[] }) {
  const d = fleetData(fleet.id);
  useEffect(() => {
    document.title = `${fleet.name} · qb`;
    void d.load();
    const timer = setInterval(() => document.hidden || d.load(), REFRESH_MS);
    return () => clearInterval(timer);
  }, [d]);
  const [snapshot, problem] = [d.snapshot.value, d.problem.value];
  const hasAged = useComputed(() => now.value - (d.snapshot.value?.at ?? 0) > 2 * CURRENT_MS).value;
  const origin = terminal.value ? '' : '. To check them without trusting the relay, run qb fleet status';
  return (
    <main class="main fleet" id="main" tabIndex={-1}>
      <PageHead title={`Fleet ${snapshot?.log.name ?? fleet.name}`} status={snapshot && <PortalChoice log={snapshot.log} />} sub={snapshot && <>Fleet id <span class="mono">{shortId(d.id)}</span> · Signatures checked at <Time at={snapshot.at} />{origin}.</>}>
        {others.map(({ id, name }) => <Link key={id} to={`/?fleet=${encodeURIComponent(id)}`} class="btn">Fleet {name}</Link>)}
        <Link to="/?fleet=none" class="btn">{terminal.value ? 'All sites' : 'All sites at this relay'}</Link>
        <NewSiteLink />
      </PageHead>
      {problem ? <ProblemCard problem={{ ...problem, remedy: null }} retry={() => void d.load()} /> : null}
      {snapshot?.lostEntry ? (
        <div class="why bad wrap" role="alert">
          <div class="grow">
            <b>The relay's log lacks entry {snapshot.lostEntry}, which this browser saw before.</b> Sites, orders and removals may be missing below.
          </div>
          <Link to={withParams({ tab: 'manage' })} class="btn sm">Repair the log</Link>
          <button type="button" class="btn sm" onClick={() => void d.acceptLog()}>Accept this log</button>
        </div>
      ) : null}
      {snapshot ? <FleetOverview snapshot={snapshot} isOld={hasAged || problem !== null} /> : problem ? null : <><Progress d={d} /><FirstRows d={d} /></>}
    </main>
  );
}
