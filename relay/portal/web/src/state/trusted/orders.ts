// Orders that a page of a trusted portal signs without a dialog: its button says what they do, and the passkey prompts.

import { ApiError, asProblem, getText } from '../../api/client.ts';
import type { NodeView } from '../../api/schema.ts';
import type { Actions } from '../../signed/intent.ts';
import type { Change } from '../../signed/orders.ts';
import { byKey, sorted } from '../../signed/schema.ts';
import type { VerifiedSite } from '../../signed/site.ts';
import type { SiteData } from '../data.ts';
import { deliver, draft, NO_KNOCK, payloadOf, type Progress, send } from '../sign.ts';
import { loadVerified } from '../verified.ts';
import { unfounded } from './founding.ts';

/** How long a new site may take to link to the relay and sign its state, in milliseconds. */
const START_MS = 60_000;

export const failure = (detail: string, remedy: string | null = null): ApiError => new ApiError({ type: 'refused', status: 0, title: 'This did not work', detail, remedy });
export const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

/** Throws unless the site has accepted the intent. */
async function accepted(sending: (report: (progress: Progress) => void) => Promise<void>): Promise<void> {
  const reports: Progress[] = [];
  await sending((progress) => reports.push(progress));
  const last = reports.at(-1);
  if (last?.step === 'failed') throw new ApiError(last.problem);
  const view = last?.step === 'answered' ? last.view : null;
  if (view?.state === 'doing' || view?.state === 'done') return;
  if (view?.state === 'pending') throw failure('Other owners have to approve this on the page Intents. Then try again.');
  throw failure(view?.detail ?? 'The site has not answered yet. Check that its machines are running, and try again.', view?.remedy ?? null);
}

/** Prompts for the signature of a change, and sends it. Rejects unless the site accepts it. */
export async function order(d: SiteData, site: VerifiedSite, change: Change): Promise<void> {
  const made = await draft(d, site, change);
  if (made.obstacle) throw failure(made.obstacle);
  await accepted((report) => send(d, made, report));
}

/** The site, as soon as it verifies and `isCurrent` holds. Rejects with the last error if that takes too long. */
export async function verifiedWhen(d: SiteData, isCurrent: (site: VerifiedSite) => boolean = () => true): Promise<VerifiedSite> {
  for (const end = Date.now() + START_MS; ; await pause(1_000)) {
    const site = await loadVerified(d).catch((e: unknown) => new ApiError(asProblem(e)));
    if (!(site instanceof ApiError) && isCurrent(site)) return site;
    if (Date.now() > end) throw site instanceof ApiError ? site : failure("The site's signed history does not show the last change yet. Try again.");
  }
}

const named = (nodes: readonly NodeView[]): Actions['node.authorize'] => ({
  nodes: sorted(nodes.map(({ id, name }) => ({ node: id, host: name, knock: NO_KNOCK })) as never[], byKey('node')),
});

/** Lets machines into the site whose id is `d.name`. The first one founds it if that is needed, with a signature of its own. */
export async function authorize(d: SiteData, machines: readonly NodeView[], isFounded: boolean): Promise<void> {
  const [first, ...others] = machines;
  if (first && !isFounded) {
    const site = await unfounded(await getText(`${d.base}/charter`));
    if (site.trust.site !== d.name) throw failure('The relay returned the charter of another site. Ask its operator.');
    await accepted((report) => deliver(d, site.trust.site, payloadOf(site, { action: { 'site.found': named([first]) } }), report));
  }
  const rest = isFounded ? machines : others;
  if (rest.length > 0) await order(d, await verifiedWhen(d), { action: { 'node.authorize': named(rest) } });
}
