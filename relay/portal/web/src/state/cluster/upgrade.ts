// What stands in the way of a cluster's upgrade. It reads a door's view, so it may refuse an order but adds nothing to one.

import type { ClusterView } from '../../api/schema.ts';
import { nextVersion } from './addons.ts';
import { addonSpec } from './catalogue.ts';
import { compareVersions, isSingleStep, minorOf, rangeText, supports } from './versions.ts';

export interface Blocker {
  text: string;
  /** Set if the site accepts the order anyway. */
  isWarning?: true;
  /** The add-on to change, with its next version if the catalogue has one. */
  addon?: { name: string; version: string | undefined };
}

function addonBlockers(c: ClusterView, to: string): Blocker[] {
  return c.addons.flatMap(({ name, version, kubernetes, removed }) => {
    if (removed || !version || !kubernetes || supports(kubernetes, to)) return [];
    const spec = addonSpec(name);
    const next = spec && nextVersion(spec, version, c.version, to);
    const remedy = next ? `Update it to ${next} first.` : `The catalogue has no version for both ${c.version} and ${to}. Remove it, or allow it on any version.`;
    return [{ text: `The add-on ${name} ${version} is for Kubernetes ${rangeText(kubernetes)}. ${remedy}`, addon: { name, version: next } }];
  });
}

const someOf = (names: string[]): string => names.slice(0, 3).join(', ') + (names.length > 3 ? ` and ${names.length - 3} more` : '');

/** Everything that the view shows against an upgrade to `to`. It needs the module. Only a plan knows which pods would block a drain. */
export function upgradeBlockers(c: ClusterView, to: string): Blocker[] {
  if (compareVersions(to, c.version) <= 0) return [{ text: `The cluster runs ${c.version}. Choose a newer version.` }];
  if (!isSingleStep(c.version, to)) return [{ text: `Minor versions cannot be skipped. Upgrade to 1.${minorOf(c.version) + 1} first.` }];
  if (c.upgrade?.state === 'rolling') return [{ text: `The upgrade to ${c.upgrade.version} is running. Wait for it, or stop it.` }];
  const all = addonBlockers(c, to);
  if (c.upgrade?.state === 'halted' && c.upgrade.done > 0 && compareVersions(to, c.upgrade.version) < 0)
    all.push({ text: `Some nodes already run ${c.upgrade.version}. Resume that upgrade.` });
  if (c.members.length === 0) all.push({ text: 'The cluster has no nodes. Attach some, or create it again with the new version.' });
  // `qb` waits for the pods of an add-on that it has updated, too.
  const unready = c.addons.filter((addon) => addon.state !== 'applied' && c.members.length > 0).map(({ name }) => name);
  if (unready.length > 0) all.push({ text: `Some add-ons are not applied: ${someOf(unready)}. Let them become ready first.`, isWarning: true });
  const down = c.members.filter((m) => m.unwell.length > 0 || m.waiting_on?.code === 'node.silent').map(({ host }) => host);
  if (down.length > 0) all.push({ text: `The upgrade would wait for unhealthy nodes: ${someOf(down)}. Repair or detach them.`, isWarning: true });
  return all;
}
