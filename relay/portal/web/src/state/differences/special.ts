// What some orders change, by the names that people read. Other standing orders need no entry: their fields are shown as they are.

import type { Action, ActionName, Actions, Label, Policy } from '../../signed/intent.ts';
import { keyText } from '../../signed/keytext.ts';
import { members } from '../../signed/objects.ts';
import { utc } from '../../signed/sentence.ts';
import type { VerifiedSite } from '../../signed/site.ts';
import { type Difference, rowsOf } from './rows.ts';
import { keysChange, providerChange, providerRemoval } from './sso.ts';

type Grantee = Actions['cluster.ungrant'];
const isSameGrantee = (a: Grantee, b: Grantee): boolean => a.cluster === b.cluster && a.admin === b.admin && a.namespace === b.namespace;

export const floorOf = (site: VerifiedSite, driver: string): string | null => site.trust.floors.get(driver) ?? null;

/** The settings of a cluster for a registry. */
export const registryOf = (site: VerifiedSite, { cluster, host }: { cluster: string; host: string }) =>
  site.stored('cluster.registry').find(({ order }) => order.cluster === cluster && order.host === host);

/** Values by the names that people read. Null and empty ones are not set. */
type Shown = Record<string, string | number | null>;

const labelTexts = (labels: readonly Label[]): Shown => Object.fromEntries(labels.map(({ key, value }) => [`label ${key}`, value || '(empty)']));
const hostOf = (site: VerifiedSite, node: string): string => site.host(node) ?? keyText(node);
const one = (name: string, old: string | null | undefined, next: string | null): [Shown, Shown] => [{ [name]: old ?? null }, { [name]: next }];

const policyTexts = (policy: Policy, site: VerifiedSite): Shown => ({
  'owners needed': policy.owners_needed,
  'further orders that need approval': policy.cosigned.join(', '),
  'age limit for orders': `${policy.anchor_max_age_ms / 3_600_000} h`,
  'nodes that may vote': policy.voters === 'all' ? 'all' : policy.voters.nodes.nodes.map((node) => hostOf(site, node)).sort().join(', '),
  'what browsers may sign': policy.browser_actions.join(', '),
});

const tokenTexts = (a: Actions['token.mint'] | undefined): Shown =>
  a ? { machines: a.uses, expires: utc(a.expires_ms), 'host names': a.host ?? 'any', networks: a.addresses.join(', ') || 'any', ...labelTexts(a.labels) } : {};

const grantTexts = (a: Actions['cluster.grant'] | undefined): Shown => (a ? { role: a.role, ends: a.until_ms === null ? 'never' : utc(a.until_ms) } : {});
const grantOf = (site: VerifiedSite, to: Grantee) => site.stored('cluster.grant').find(({ order }) => isSameGrantee(order, to))?.order;

const recoveryTexts = (recovery: Actions['recovery.set']['recovery']): Shown =>
  recovery ? { 'recovery keys': recovery.keys.map(keyText).join(', '), 'keys needed': recovery.threshold } : {};

const limitTexts = (limits: Actions['fleet.limit']['limits'] | undefined): Shown =>
  limits ? { 'highest role': limits.role, 'refused orders': limits.refused.join(', ') } : {};

/** Certificates are told apart by the ends of their signatures. */
function registryTexts(a: Actions['cluster.registry'] | undefined): Shown {
  if (!a) return {};
  const certificates = a.trust.join('').split('-----END CERTIFICATE-----').filter(Boolean);
  return {
    mirrors: a.mirrors.join(', '),
    'only its mirrors are asked': a.mirrors_only ? 'yes' : null,
    'certificate authorities': certificates.map((text) => `…${text.slice(-12)}`).join(', '),
    'its certificate is not verified': a.insecure ? 'yes' : null,
  };
}

const BEFORE_AND_AFTER: { [N in ActionName]?: (a: Actions[N], site: VerifiedSite) => [Shown, Shown] } = {
  'node.rename': (a, site) => one('name', site.node(a.node)?.name, a.name),
  'node.revoke': (a, site) => {
    const node = site.node(a.node);
    return one(hostOf(site, a.node), node?.cluster ? `${node.role} in ${node.cluster}` : 'authorized', a.then === 'wipe' ? 'revoked and wiped' : 'revoked');
  },
  'token.mint': (a) => [{}, tokenTexts(a)],
  'token.revoke': (a, site) => [tokenTexts(site.fold.tokens.map((mint) => mint['token.mint']).find(({ token }) => token === a.token)), {}],
  'cluster.delete': (a) => one(`cluster ${a.cluster}`, 'exists', 'deleted'),
  'cluster.release': (a) => one(`cluster ${a.cluster}`, 'exists', 'released'),
  'cluster.registry': (a, site) => [registryTexts(registryOf(site, a)?.order), registryTexts(a)],
  'cluster.grant': (a, site) => [grantTexts(grantOf(site, a)), grantTexts(a)],
  'cluster.ungrant': (a, site) => [grantTexts(grantOf(site, a)), {}],
  'agent.upgrade': (a, site) => one('ordered version of the agent', site.fold.agentUpgrade?.version, a.version),
  'policy.set': (a, site) => [policyTexts(site.trust.policy, site), policyTexts(a.policy, site)],
  'publisher.add': (a, site) => one(`publisher key ${keyText(a.key)}`, site.trust.publishers.get(a.key), a.publisher),
  'publisher.remove': (a, site) => one(`publisher key ${keyText(a.key)}`, site.trust.publishers.get(a.key), null),
  'bundle.floor': (a, site) => one(`oldest version of ${a.driver}`, floorOf(site, a.driver), a.version),
  'relay.add': (a, site) => one(`relay key ${keyText(a.key)}`, site.trust.relays.get(a.key), a.url),
  'relay.remove': (a, site) => one(`relay key ${keyText(a.key)}`, site.trust.relays.get(a.key), null),
  'recovery.set': (a, site) => [recoveryTexts(site.trust.chosenRecovery), recoveryTexts(a.recovery)],
  'sso.set': providerChange,
  'sso.keys': (a, site) => keysChange(site, a.keys),
  'sso.remove': (_, site) => providerRemoval(site),
  'fleet.limit': (a, site) => [limitTexts(site.trust.membership?.limits), limitTexts(a.limits)],
  'fleet.leave': (_, site) => one('fleet', site.trust.membership?.joined.name, null),
  'fleet.label': (a, site) => {
    const old = site.trust.membership?.labels ?? [];
    return [labelTexts(old), labelTexts([...old.filter(({ key }) => !a.remove.includes(key)), ...a.set])];
  },
};

/** What one of these orders changes; null for other actions. */
export function standingDifference(site: VerifiedSite, action: Action): Difference[] | null {
  const [[name, body]] = Object.entries(action) as [[ActionName, never]];
  const [old, next] = BEFORE_AND_AFTER[name]?.(body, site).map(members) ?? [];
  return old && next ? rowsOf(old, next) : null;
}
