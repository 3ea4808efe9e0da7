// The sites of a fleet, worst first.

import { useState } from 'preact/hooks';
import { pairs } from '../signed/sentence.ts';
import { narrow, now } from '../state/app.ts';
import { pageOfCommand } from '../state/fleet/remedies.ts';
import { clusterVersions, earliest, portalText, type SiteHealth, type SiteSummary, versionsText } from '../state/fleet/summary.ts';
import { age, thousands } from '../state/format.ts';
import { siteAt, terminal } from '../state/terminal.ts';
import { TableCard } from '../ui/card.tsx';
import { Cmd, Empty, Link, Status, type Tone } from '../ui/parts.tsx';

/** How many rows are drawn at first, and added on request. */
const PAGE = 100;
const TONES: Record<SiteHealth, Tone> = { unverified: 'bad', offline: 'bad', critical: 'bad', warning: 'act', pending: 'idle', ok: 'ok' };

function backupText(site: SiteSummary, time: number): string {
  const taken = earliest(site, 'backup');
  return taken === null ? versionsText(site, 'kubernetes') && 'none' : `${age(time - taken)} ago`;
}

function certificateText(site: SiteSummary, time: number): string {
  const expires = earliest(site, 'certificate_expires');
  return expires === null ? '' : expires > time ? `${age(expires - time)} left` : 'expired';
}

const FACTS: [title: string, of: (site: SiteSummary, time: number) => string][] = [
  ['Nodes up', ({ report, isStale }) => (!report ? '' : isStale ? 'unknown' : `${report.node_count - report.nodes_down} of ${report.node_count}`)],
  ['Kubernetes', clusterVersions],
  ['Agent', (site) => versionsText(site, 'agent')],
  ['Backup', backupText],
  ['Certificates', certificateText],
  ['Portal', portalText],
  ['Report', ({ report }, time) => (report ? `${age(time - report.at)} ago` : '')],
];

/** Where a site's pages are. `qb portal` has its own names, and with `--site` it serves one site only. */
const addressOf = (site: SiteSummary): string | undefined =>
  !terminal.value || terminal.value.site?.id === site.site ? site.address : siteAt(site.site)?.address;

const Name = ({ site }: { site: SiteSummary }) => (
  <div class="grow">
    {addressOf(site) === undefined ? <b>{site.name}</b> : <Link to={`/${addressOf(site)}`} class="nm">{site.name}</Link>}
    <div class="sub2 any">{pairs(site.labels)}</div>
  </div>
);

/** `fleet` is the fleet's id. */
type Row = { fleet: string; site: SiteSummary };

function SiteRemedy({ fleet, site, command }: Row & { command: string }) {
  const [address, page] = [addressOf(site), pageOfCommand(command)];
  const to = page?.path.startsWith('?') ? `/${page.path}&fleet=${fleet}` : address && `/${address}/${page?.path}`;
  return (
    <>
      {to && page ? <p class="gap"><Link to={to} class="btn sm">{page.text}</Link></p> : null}
      <Cmd>{command}</Cmd>
    </>
  );
}

function Problems({ fleet, site }: Row) {
  const { problems } = site;
  const [worst, ...rest] = problems;
  if (!worst) return null;
  return (
    <details class="any">
      <summary>{worst.text}{rest.length > 0 ? <span class="faint"> and {rest.length} more</span> : null}</summary>
      {rest.map(({ text }) => <p key={text}>{text}</p>)}
      {[...new Set(problems.map(({ command }) => command))].map((command) => <SiteRemedy key={command} fleet={fleet} site={site} command={command} />)}
    </details>
  );
}

/** `at` is the time of the snapshot, and `isOld` says that it could not be refreshed. */
export function FleetSites({ fleet, sites, at, isOld }: { fleet: string; sites: SiteSummary[]; at: number; isOld: boolean }) {
  const [limit, setLimit] = useState(PAGE);
  if (sites.length === 0) return <Empty title="No site matches" />;
  const shown = sites.slice(0, limit).map((site) => (isOld ? { ...site, isStale: true } : site));
  const time = isOld ? now.value : at;
  const health = (site: SiteSummary) => <Status tone={isOld ? 'idle' : TONES[site.health]}>{isOld ? 'was ' : ''}{site.health}</Status>;
  return (
    <>
      {narrow.value ? (
        <ul class="card cards">
          {shown.map((site) => (
            <li key={site.site} data-row>
              <div class="row between"><Name site={site} />{health(site)}</div>
              <Problems fleet={fleet} site={site} />
              <div class="sub2">{FACTS.filter(([, of]) => of(site, time)).map(([title, of]) => `${title}: ${of(site, time)}`).join(' · ')}</div>
            </li>
          ))}
        </ul>
      ) : (
        <TableCard>
          <thead>
            <tr>
              <th scope="col" class="c15">Site</th>
              <th scope="col">Health</th>
              <th scope="col" class="c36">Why</th>
              {FACTS.map(([title]) => <th key={title} scope="col">{title}</th>)}
            </tr>
          </thead>
          <tbody>
            {shown.map((site) => (
              <tr key={site.site} data-row>
                <td><Name site={site} /></td>
                <td class="nowrap">{health(site)}</td>
                <td><Problems fleet={fleet} site={site} /></td>
                {FACTS.map(([title, of]) => <td key={title} class={site.isStale ? 'nowrap old' : 'nowrap'}>{of(site, time)}</td>)}
              </tr>
            ))}
          </tbody>
        </TableCard>
      )}
      {sites.length > limit ? <button type="button" class="btn gap" onClick={() => setLimit(limit + PAGE)}>Show more ({thousands(sites.length - limit)} left)</button> : null}
    </>
  );
}
