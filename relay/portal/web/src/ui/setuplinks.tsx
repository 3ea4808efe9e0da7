// The ways into the setup of a new site. Its pages load on demand.

import type { SiteView } from '../api/schema.ts';
import { siteAt, terminal } from '../state/terminal.ts';
import { Link } from './parts.tsx';

/** The address of a site's checklist. `id` is `new` for a site that does not exist yet. */
export const setupPath = (id: string): string => `/?setup=${encodeURIComponent(id)}`;

export const NewSiteLink = () => <Link to={setupPath('new')} class="btn">New site</Link>;

export const NewFleetLink = () => <Link to={setupPath('fleet')} class="btn">{terminal.value ? 'Create or add a fleet' : 'New fleet'}</Link>;

/** For a site's own page. A fleet's template sets its sites up by itself. */
export function SetupLinks({ site }: { site: SiteView }) {
  const isUnfinished = terminal.value || site.trusts_portal ? site.clusters === 0 && !siteAt(site.id)?.fleet : !site.founded;
  return (
    <>
      {site.trusts_portal && !terminal.value ? <NewFleetLink /> : null}
      {isUnfinished ? <Link to={setupPath(site.id)} class="btn">Continue the setup</Link> : <NewSiteLink />}
    </>
  );
}
