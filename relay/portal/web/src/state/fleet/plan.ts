// Plans a rollout in the page, for a passkey to sign. Under `qb portal`, the terminal plans it instead.

import { get } from '../../api/client.ts';
import type { FleetBundleView } from '../../api/schema.ts';
import { quoted } from '../../dialogs/operations/typed.ts';
import { parseDuration } from '../../dialogs/times.ts';
import { base64url, text, unbase64, unbase64url } from '../../signed/bytes.ts';
import { BUNDLE, digestOf } from '../../signed/dsse.ts';
import { parseEnvelope } from '../../signed/envelope.ts';
import type { FleetLog } from '../../signed/fleet/log.ts';
import { call, Refusal } from '../../signed/module.ts';
import { plainBundles, type Request } from '../../signed/orders.ts';
import { list } from '../../signed/sentence.ts';
import { visible } from '../../signed/strict.ts';
import { bundleName } from '../cluster/addons.ts';
import { addonSets } from '../cluster/catalogue.ts';
import { failure } from '../trusted/orders.ts';
import type { FleetBundle, RolloutRequest } from './draft.ts';
import { fleetData } from './load.ts';
import { type SiteSummary, withFleet } from './summary.ts';

/** For how long sites that were offline still carry out an order, in milliseconds, as for one of `qb`. */
const ORDER_LIFE_MS = 180 * 86_400_000;
const ADDON = bundleName('');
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
  /** The add-ons that are updated first, each with its new version and its sites. */
  first: string[];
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

/** The request for agent/orders. */
function requestOf({ change, ignore_windows: isAnyTime }: RolloutRequest, now: number): Request {
  if ('option' in change) return { 'set-options': { cluster: change.option.cluster, options: { [change.option.name]: change.option.value }, rotate_key: false } };
  if ('kubernetes' in change) return { 'upgrade-cluster': { ...change.kubernetes, batch: 1, ignore: [], drain: undefined } };
  if ('agents' in change) return { 'upgrade-agents': { ...change.agents, first: [], batch: 1 } };
  // A rollout only starts in a site's window. Without this one, the site's other machines would follow after it has closed.
  const [task, window] = [change.system.security ? 'security-update' : 'update', isAnyTime ? '' : 'site-if-set'];
  return { maintain: { task, nodes: [], batch: 1, window, start: now, every_days: 0, drain: NO_DRAIN_CHOICES } };
}

/** The flags with which `qb` rolls an order out like this request. */
const rolloutFlags = ({ sites, waves, canaries, soak, health_timeout: timeout, max_failures: failures, ignore_windows: isAnyTime }: RolloutRequest): string => [
  sites === null ? '--all-sites' : `--sites ${quoted(sites)}`,
  `--waves ${quoted(waves)}`,
  ...(canaries.length > 0 ? [`--canary ${canaries.join(',')}`] : []),
  `--soak ${quoted(soak)} --health-timeout ${quoted(timeout)} --max-failures ${failures}`,
  ...(isAnyTime ? ['--ignore-windows'] : []),
].join(' ');

const accepts = (site: SiteSummary | undefined, { publisher }: FleetBundle): boolean => Boolean(publisher && site?.report?.publishers.includes(publisher));

/**
 * The bundles that a plan chooses from, last those that most sites accept. A relay could add bundles of its own, so apart from the
 * chosen one, each needs a publisher that one of the sites names in its report.
 */
function usable(all: readonly FleetBundle[], sites: readonly SiteSummary[], { change }: RolloutRequest): FleetBundle[] {
  const chosen = 'kubernetes' in change ? change.kubernetes.bundle : 'agents' in change ? change.agents.bundle : null;
  const counted = all.map((bundle) => ({ bundle, count: sites.filter((site) => accepts(site, bundle)).length }));
  return counted.filter(({ bundle, count }) => bundle.state === 'complete' && (count > 0 || bundle.digest === chosen)).sort((a, b) => a.count - b.count).map(({ bundle }) => bundle);
}

/** The command that makes the sites accept a publisher. Its name is made of its key, so that it is no other's. */
function publisherRemedy(log: FleetLog, key: string, sites: string[]): Remedy {
  const name = `publisher-${Array.from(unbase64url(key, 32).subarray(0, 4), (byte) => byte.toString(16).padStart(2, '0')).join('')}`;
  return {
    why: `It will fail at ${list(sites)}, where the bundle's publisher is not accepted. Only the relay names the key below, so ask the publisher whether it is theirs. Then accept all their bundles with this command, and plan again.`,
    // A key can begin with a hyphen.
    command: `${withFleet('qb bundle trust --all-sites', log)} -- ${name} ${key}`,
  };
}

/** What the module has refused, with the way on. */
function refused(error: unknown, log: FleetLog, request: RolloutRequest): unknown {
  if (!(error instanceof Refusal)) return error;
  if (error.code === 'misfit') return failure(`${error.message} Change that on the pages of the site, or leave the site out by its labels.`);
  if (error.code !== 'missing-bundle' || !('kubernetes' in request.change)) return failure(error.message);
  const { cluster, version, bundle } = request.change.kubernetes;
  const command = withFleet(`qb cluster upgrade ${cluster} --version ${quoted(version)} --bundle=${bundle} ${rolloutFlags(request)}`, log);
  return failure(`${error.message} That add-on has to be updated before Kubernetes. Start the rollout with qb, which downloads the add-on and sends it to the relay.`, command);
}

/** What `fleet.plan` answers. */
interface Planned extends Pick<PagePlan, 'sentence' | 'waves' | 'body' | 'parts'> {
  /** For each site's name, the bundle of each of its steps. */
  installed: [site: string, bundles: (string | null)[]][];
  warnings: [text: string, sites: string[]][];
}

/** The sites that have each value, in the order in which the values first appear. */
function sitesBy(pairs: [value: string, site: string][]): [string, string[]][] {
  const groups = new Map<string, Set<string>>();
  for (const [value, site] of pairs) groups.set(value, (groups.get(value) ?? new Set<string>()).add(site));
  return [...groups].map(([value, sites]) => [value, [...sites]]);
}

/** Plans a request for the `sites` that it selects, with the bundles at the fleet's relay. Throws what is wrong with it. */
export function planRollout(log: FleetLog, sites: readonly SiteSummary[], request: RolloutRequest, stored: readonly FleetBundle[]): PagePlan {
  const [soak, timeout, now] = [parseDuration(request.soak), parseDuration(request.health_timeout), Date.now()];
  if (soak === null || timeout === null) throw failure('Give the soak time and the health timeout as times, such as 10m.');
  const bundles = usable(stored, sites, request);
  const order = { selector: request.sites ?? '', expires_ms: now + ORDER_LIFE_MS, steps: [] };
  const byName = new Map([...sites].sort((a, b) => (a.name < b.name ? -1 : 1)).map((site) => [site.name, site]));
  const reported = [...byName.values()].map(({ site, name, isConnected, report, refusal }) => [site, name, isConnected, report && fleetData(log.id).signedReport(site), refusal]);
  const rules = [request.waves, request.canaries, soak, timeout, request.max_failures, !request.ignore_windows];
  let planned: Planned;
  try {
    planned = call('fleet.plan', [log.handle, now, order, reported, ...rules, requestOf(request, now), plainBundles(bundles), addonSets()]);
  } catch (error) {
    throw refused(error, log, request);
  }
  const { installed, sentence, warnings, ...rest } = planned;
  const installs = installed.flatMap(([name, own]) => own.flatMap((digest) => bundles.filter((one) => one.digest === digest)).map((bundle) => ({ name, bundle })));
  const unaccepted = installs.flatMap(({ name, bundle }): [string, string][] => (bundle.publisher && !accepts(byName.get(name), bundle) ? [[bundle.publisher, name]] : []));
  const addons = installs.flatMap(({ name, bundle }): [string, string][] => (bundle.name.startsWith(ADDON) ? [[`${bundle.name.slice(ADDON.length)} to ${bundle.version}`, name]] : []));
  return {
    ...rest,
    sentence: visible(sentence),
    first: sitesBy(addons).map(([what, names]) => `${what}, at ${list(names)}`),
    warnings: warnings.map(([what, names]) => `${visible(what)}: ${list(names)}.`),
    remedies: sitesBy(unaccepted).map(([key, names]) => publisherRemedy(log, key, names)),
  };
}
