// From what is typed for a rollout to the request that the terminal or `plan.ts` plans. Both check all values again.

import { capabilities } from '../../signed/drivers.ts';
import { parseSelector } from '../../signed/fleet/selector.ts';
import { isName } from '../../signed/names.ts';
import { compareVersions, isSingleStep } from '../cluster/versions.ts';

/** A bundle at the fleet's relay, as `qb fleet bundle list` prints it. */
export interface FleetBundle {
  digest: string;
  name: string;
  version: string;
  state: string;
  /** The key that has signed it. */
  publisher?: string | null;
}

type Change =
  | { kubernetes: { cluster: string; version: string; bundle: string } }
  | { agents: { bundle: string } }
  | { system: { security: boolean } }
  | { option: { cluster: string; name: string; value: string | null } };

export interface RolloutRequest {
  change: Change;
  /** A label selector; null for all sites. */
  sites: string | null;
  waves: string;
  canaries: string[];
  soak: string;
  health_timeout: string;
  max_failures: number;
  ignore_windows: boolean;
}

export const BLANK = {
  kind: 'kubernetes',
  cluster: '',
  bundle: '',
  option: '',
  value: '',
  resets: false,
  isSecurityOnly: false,
  isForAll: true,
  selector: '',
  waves: '1,10%,rest',
  canaries: '',
  soak: '10m',
  timeout: '30m',
  failures: '0',
  ignoresWindows: false,
};

export type Draft = typeof BLANK;

type Reported = Record<'name' | 'driver' | 'version', string>;

/** The name that most of the sites' clusters of Kubernetes have; empty if there is none. */
export function usualCluster(clusters: readonly Reported[]): string {
  const counts = new Map<string, number>();
  for (const { name, driver } of clusters) if (capabilities(driver).kubernetes) counts.set(name, (counts.get(name) ?? 0) + 1);
  return [...counts].sort(([a, m], [b, n]) => n - m || (a < b ? -1 : 1))[0]?.[0] ?? '';
}

/** The first of the `offered` bundles that is newer for one of these clusters, and that all can take; empty if there is none. */
export const usualBundle = (clusters: readonly Reported[], offered: readonly FleetBundle[]): string =>
  offered.find(({ version: to }) => clusters.every(({ version }) => isSingleStep(version, to)) && clusters.some(({ version }) => compareVersions(to, version) > 0))?.digest ?? '';

function changeOf(draft: Draft, offered: readonly FleetBundle[]): Change | string {
  const { kind, cluster, option } = draft;
  if (kind === 'system') return { system: { security: draft.isSecurityOnly } };
  if (kind !== 'agents' && !cluster) return 'Choose a cluster.';
  if (kind === 'option') {
    const value = draft.resets ? null : draft.value.trim();
    return option && value !== '' ? { option: { cluster, name: option, value } } : 'Choose an option and its value.';
  }
  const bundle = offered.find(({ digest }) => digest === draft.bundle);
  if (!bundle) return 'Choose a version.';
  return kind === 'agents' ? { agents: { bundle: bundle.digest } } : { kubernetes: { cluster, version: bundle.version, bundle: bundle.digest } };
}

/** The request, or a sentence that says what is missing. `offered` are the bundles that fit the kind of change. */
export function readDraft(draft: Draft, offered: readonly FleetBundle[]): RolloutRequest | string {
  const change = changeOf(draft, offered);
  const sites = draft.isForAll ? null : draft.selector.trim();
  const canaries = draft.canaries.split(/[\s,]+/).filter(Boolean);
  if (typeof change === 'string') return change;
  if (sites === '' || (sites && !parseSelector(sites))) return 'Give labels such as region=south,size!=small.';
  if (!canaries.every(isName)) return 'Give the first sites by name, separated by commas.';
  if (!/^\d{1,5}$/.test(draft.failures.trim())) return 'Give the allowed failures as a whole number.';
  const [waves, soak, timeout] = [draft.waves.trim(), draft.soak.trim(), draft.timeout.trim()];
  return { change, sites, waves, canaries, soak, health_timeout: timeout, max_failures: Number(draft.failures), ignore_windows: draft.ignoresWindows };
}
