// Plans a rollout in the page, for a passkey to sign. Under `qb portal`, the terminal plans it instead.

import { get } from '../../api/client.ts';
import type { FleetBundleView } from '../../api/schema.ts';
import { quoted } from '../../dialogs/operations/typed.ts';
import { parseDuration } from '../../dialogs/times.ts';
import { base64url, text, unbase64, unbase64url } from '../../signed/bytes.ts';
import { BUNDLE, digestOf } from '../../signed/dsse.ts';
import { parseEnvelope } from '../../signed/envelope.ts';
import type { FleetLog } from '../../signed/fleet/log.ts';
import { call } from '../../signed/module.ts';
import { list } from '../../signed/sentence.ts';
import { visible } from '../../signed/strict.ts';
import { addonSpec, CATALOGUE } from '../cluster/catalogue.ts';
import { asLabels, valuesFault, withTyped } from '../cluster/values.ts';
import { minorOf, supports } from '../cluster/versions.ts';
import { failure } from '../trusted/orders.ts';
import type { FleetBundle, RolloutRequest } from './draft.ts';
import { fleetData } from './load.ts';
import { type SiteSummary, withFleet } from './summary.ts';

/** For how long sites that were offline still carry out an order, in milliseconds, as for one of `qb`. */
const ORDER_LIFE_MS = 180 * 86_400_000;
const NO_DRAIN_CHOICES = { delete_emptydir_data: null, force: null, timeout_s: null, on_timeout: null };

/** What the rollout needs, and only `qb` can do. */
interface Remedy {
  why: string;
  command: string;
}

export interface PagePlan {
  sentence: string;
  /** The names of each wave's sites. */
  waves: string[][];
  warnings: string[];
  remedies: Remedy[];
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

/** The step for a request. Before an upgrade of Kubernetes, `qb` also updates add-ons, which a page cannot: see `addonRemedies`. */
function stepOf({ change, ignore_windows: isAnyTime }: RolloutRequest, bundle: FleetBundle | undefined): object {
  if ('option' in change) return optionStep(change.option.cluster, change.option.name, change.option.value);
  if ('agents' in change) return { 'upgrade-agents': { bundle: bundle?.digest, version: bundle?.version, batch: 1 } };
  if ('kubernetes' in change) return { 'upgrade-cluster': { 'cluster.upgrade': { ...change.kubernetes, driver: bundle?.name, batch: 1 } } };
  const task = change.system.security ? 'security-update' : 'update';
  const [window, days] = isAnyTime ? ['', 1] : ['site-if-set', 30];
  return { maintain: { name: `fleet-${task}`, task, labels: [], batch: 1, window, days, every_days: 0, drain: NO_DRAIN_CHOICES } };
}

/** The flags with which `qb` rolls an order out like this request. */
const rolloutFlags = ({ sites, waves, canaries, soak, health_timeout: timeout, max_failures: failures, ignore_windows: isAnyTime }: RolloutRequest): string => [
  sites === null ? '--all-sites' : `--sites ${quoted(sites)}`,
  `--waves ${quoted(waves)}`,
  ...(canaries.length > 0 ? [`--canary ${canaries.join(',')}`] : []),
  `--soak ${quoted(soak)} --health-timeout ${quoted(timeout)} --max-failures ${failures}`,
  ...(isAnyTime ? ['--ignore-windows'] : []),
].join(' ');

/** Names the add-ons of the catalogue that are not known to run on the new Kubernetes. One that is allowed on any version is among them, as the page cannot tell. */
function addonRemedies(log: FleetLog, sites: readonly SiteSummary[], request: RolloutRequest): Remedy[] {
  if (!('kubernetes' in request.change)) return [];
  const { cluster, version, bundle } = request.change.kubernetes;
  const found = sites.flatMap(({ name: site, report }) => {
    const own = report?.clusters.find(({ name }) => name === cluster);
    return (own && minorOf(own.version) < minorOf(version) ? own.addons : []).flatMap(({ key, value }) => {
      const release = addonSpec(key)?.releases.find((one) => one.version === value.version);
      return value.version === null || (release && supports(release.kubernetes, version)) ? [] : [{ site, addon: `${key} ${value.version}` }];
    });
  });
  if (found.length === 0) return [];
  const [addons, names] = [new Set(found.map(({ addon }) => addon)), new Set(found.map(({ site }) => site))];
  return [{
    why: `The upgrade may be refused at ${list([...names])}, because these add-ons are not known to run on Kubernetes ${version}: ${list([...addons])}. This page does not update add-ons. Start the rollout with qb instead, which updates them first.`,
    command: withFleet(`qb cluster upgrade ${cluster} --version ${quoted(version)} --bundle=${bundle} ${rolloutFlags(request)}`, log),
  }];
}

/** The command that makes the sites accept a publisher, if one of them does not. Its name is made of its key, so that it is no other's. */
function publisherRemedies(log: FleetLog, sites: readonly SiteSummary[], key: string | null): Remedy[] {
  if (key === null || sites.every(({ report }) => report?.publishers.includes(key))) return [];
  const name = `publisher-${Array.from(unbase64url(key, 32).subarray(0, 4), (byte) => byte.toString(16).padStart(2, '0')).join('')}`;
  return [{
    why: "To accept all bundles of this publisher, check with them that the key below is theirs, since only the relay names it. Then run the command, and plan again.",
    // A key can begin with a hyphen.
    command: `${withFleet('qb bundle trust --all-sites', log)} -- ${name} ${key}`,
  }];
}

/** Plans a request for the `sites` that it selects. `bundle` is the one that it names. Throws what is wrong with it. */
export function planRollout(log: FleetLog, sites: readonly SiteSummary[], request: RolloutRequest, bundle: FleetBundle | undefined): PagePlan {
  const [soak, timeout, now] = [parseDuration(request.soak), parseDuration(request.health_timeout), Date.now()];
  if (soak === null || timeout === null) throw failure('Give the soak time and the health timeout as times, such as 10m.');
  const order = { selector: request.sites ?? '', expires_ms: now + ORDER_LIFE_MS, steps: [stepOf(request, bundle)] };
  const byName = [...sites].sort((a, b) => (a.name < b.name ? -1 : 1));
  const reported = byName.map(({ site, name, report, refusal }) => [site, name, report && fleetData(log.id).signedReport(site), refusal]);
  const rules = [request.waves, request.canaries, soak, timeout, request.max_failures, !request.ignore_windows];
  const plan = call<Omit<PagePlan, 'warnings' | 'remedies'> & { warnings: [string, string[]][] }>('fleet.plan', [log.handle, now, order, reported, ...rules, bundle?.publisher ?? null]);
  const names = new Set(plan.waves.flat());
  const included = byName.filter(({ name }) => names.has(name));
  const remedies = [...publisherRemedies(log, included, bundle?.publisher ?? null), ...addonRemedies(log, included, request)];
  return { ...plan, remedies, sentence: visible(plan.sentence), warnings: plan.warnings.map(([what, names]) => `${what}: ${list(names)}.`) };
}
