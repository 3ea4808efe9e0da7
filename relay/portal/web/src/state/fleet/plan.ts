// Plans a rollout in the page, for a passkey to sign. Under `qb portal`, the terminal plans it instead.

import { get } from '../../api/client.ts';
import type { FleetBundleView } from '../../api/schema.ts';
import { parseDuration } from '../../dialogs/times.ts';
import { base64url, text, unbase64 } from '../../signed/bytes.ts';
import { BUNDLE, digestOf } from '../../signed/dsse.ts';
import { parseEnvelope } from '../../signed/envelope.ts';
import type { FleetLog } from '../../signed/fleet/log.ts';
import { call } from '../../signed/module.ts';
import { list } from '../../signed/sentence.ts';
import { visible } from '../../signed/strict.ts';
import { CATALOGUE } from '../cluster/catalogue.ts';
import { asLabels, valuesFault, withTyped } from '../cluster/values.ts';
import { failure } from '../trusted/orders.ts';
import type { FleetBundle, RolloutRequest } from './draft.ts';
import { fleetData } from './load.ts';
import type { SiteSummary } from './summary.ts';

/** For how long sites that were offline still carry out an order, in milliseconds, as for one of `qb`. */
const ORDER_LIFE_MS = 180 * 86_400_000;
const NO_DRAIN_CHOICES = { delete_emptydir_data: null, force: null, timeout_s: null, on_timeout: null };

export interface PagePlan {
  sentence: string;
  /** The names of each wave's sites. */
  waves: string[][];
  warnings: string[];
  /** What is signed, and what goes to the relay with it. */
  body: object;
  parts: string;
}

/** Reads a bundle's manifest without checking its signature, as each site does that. Null unless it has the digest that the relay names. */
async function readBundle({ digest, size, received, head }: FleetBundleView): Promise<FleetBundle | null> {
  const bytes = unbase64(head);
  // The envelope follows its length, which has four bytes.
  const { payload, signatures } = parseEnvelope(bytes.subarray(4, 4 + new DataView(bytes.buffer).getUint32(bytes.byteOffset)));
  if (base64url(await digestOf(BUNDLE, payload)) !== digest) return null;
  const { name, version } = JSON.parse(text(payload));
  return { digest, name: visible(name), version: visible(version), state: received === size ? 'complete' : 'incomplete', publisher: signatures[0]?.keyid.split(':').at(-1) ?? null };
}

/** The bundles at a fleet's relay. Those that cannot be read are left out, as in `qb fleet bundle list`. */
export async function loadBundles(fleet: string): Promise<FleetBundle[]> {
  const views = await get<FleetBundleView[]>(`/v1/fleets/${fleet}/bundles`);
  return (await Promise.all(views.map((view) => readBundle(view).catch(() => null)))).filter((bundle) => bundle !== null);
}

function optionStep(cluster: string, name: string, value: string | null): object {
  const typed = { ...Object.fromEntries(name === 'cis' && value === 'on' ? CATALOGUE.cisNeeds : []), [name]: value ?? '' };
  const values = withTyped(CATALOGUE.options, new Map(), typed);
  const fault = valuesFault(CATALOGUE.options, values);
  if (fault) throw failure(fault);
  return { do: { 'with.fields': { order: { 'cluster.configure': { cluster, options: asLabels(values) } }, fields: Object.keys(typed).sort() } } };
}

/** The step that the commands of `qb` make of the same request. */
function stepOf({ change, ignore_windows: isAnyTime }: RolloutRequest, bundle: FleetBundle | undefined): object {
  if ('option' in change) return optionStep(change.option.cluster, change.option.name, change.option.value);
  if ('agents' in change) return { 'upgrade-agents': { bundle: bundle?.digest, version: bundle?.version, batch: 1 } };
  if ('kubernetes' in change) return { 'upgrade-cluster': { 'cluster.upgrade': { ...change.kubernetes, driver: bundle?.name, batch: 1 } } };
  const task = change.system.security ? 'security-update' : 'update';
  const [window, days] = isAnyTime ? ['', 1] : ['site-if-set', 30];
  return { maintain: { name: `fleet-${task}`, task, labels: [], batch: 1, window, days, every_days: 0, drain: NO_DRAIN_CHOICES } };
}

/** Plans a request for the `sites` that it selects. `bundle` is the one that it names. Throws what is wrong with it. */
export function planRollout(log: FleetLog, sites: readonly SiteSummary[], request: RolloutRequest, bundle: FleetBundle | undefined): PagePlan {
  const [soak, timeout, now] = [parseDuration(request.soak), parseDuration(request.health_timeout), Date.now()];
  if (soak === null || timeout === null) throw failure('Give the soak time and the health timeout as times, such as 10m.');
  const order = { selector: request.sites ?? '', expires_ms: now + ORDER_LIFE_MS, steps: [stepOf(request, bundle)] };
  const byName = [...sites].sort((a, b) => (a.name < b.name ? -1 : 1));
  const reported = byName.map(({ site, name, report, refusal }) => [site, name, report && fleetData(log.id).signedReport(site), refusal]);
  const rules = [request.waves, request.canaries, soak, timeout, request.max_failures, !request.ignore_windows];
  const plan = call<Omit<PagePlan, 'warnings'> & { warnings: [string, string[]][] }>('fleet.plan', [log.handle, now, order, reported, ...rules, bundle?.publisher ?? null]);
  return { ...plan, sentence: visible(plan.sentence), warnings: plan.warnings.map(([what, names]) => `${what}: ${list(names)}.`) };
}
