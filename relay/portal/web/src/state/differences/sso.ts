// What the orders about single sign-on change, by the names that people read.

import type { Actions, SsoGroup, SsoKey, SsoProvider } from '../../signed/actions.ts';
import { keyText } from '../../signed/keytext.ts';
import type { VerifiedSite } from '../../signed/site.ts';

type Shown = Record<string, string | null>;

export const roleText = ({ role }: Pick<SsoGroup, 'role'>): string => role ?? 'grants only';

export const lifeText = (seconds: number | null): string =>
  seconds === null ? 'as long as its ID token' : seconds % 3_600 === 0 ? `${seconds / 3_600} h` : seconds % 60 === 0 ? `${seconds / 60} min` : `${seconds} s`;

function providerTexts(provider: SsoProvider | undefined, site: VerifiedSite): Shown {
  if (!provider) return {};
  return {
    issuer: provider.issuer,
    'client for qb': provider.cli_client,
    'secret of the client for qb': provider.cli_client_secret,
    'client for the portal': provider.portal_client,
    'flow in the portal': provider.portal_flow,
    scopes: provider.scopes.join(' '),
    'user name claim': provider.username_claim,
    'a login lasts': lifeText(provider.valid_for_s),
    'machines that fetch keys': provider.machines.map((node) => site.host(node) ?? keyText(node)).sort().join(', '),
    ...Object.fromEntries(provider.groups.map((group) => [`group ${group.name}`, `${group.claim}=${group.value} (${roleText(group)})`])),
  };
}

/** Long values are not shown, so the rows say which of them come and go. They are compared whole. */
function listTexts<T>(field: string, old: readonly T[], next: readonly T[], describe: (gone: T[]) => string): [Shown, Shown] {
  const only = (these: readonly T[], others: readonly T[], verb: string): Shown => {
    const found = these.filter((one) => !others.some((other) => JSON.stringify(other) === JSON.stringify(one)));
    return found.length > 0 ? { [field]: `${describe(found)} (${verb})` } : {};
  };
  return [only(old, next, 'removed'), only(next, old, 'added')];
}

const inOrder = (keys: readonly SsoKey[]): string[][] => keys.map(({ id, algorithm, key }) => [id || 'no id', algorithm, key]);

export const keysChange = (site: VerifiedSite, keys: readonly SsoKey[]): [Shown, Shown] =>
  listTexts('signing keys', inOrder(site.trust.sso?.keys ?? []), inOrder(keys), (found) => found.map(([id, algorithm]) => `${id} ${algorithm}`).join(', '));

export function providerChange({ provider, keys }: Actions['sso.set'], site: VerifiedSite): [Shown, Shown] {
  const old = site.trust.sso?.provider;
  const [keysBefore, keysAfter] = keys.length > 0 || old?.issuer !== provider.issuer ? keysChange(site, keys) : [];
  const [before, after] = listTexts('CA certificates', old?.ca_certificates ?? [], provider.ca_certificates, (found) => String(found.length));
  return [{ ...providerTexts(old, site), ...keysBefore, ...before }, { ...providerTexts(provider, site), ...keysAfter, ...after }];
}

export const providerRemoval = (site: VerifiedSite): [Shown, Shown] => [providerTexts(site.trust.sso?.provider, site), {}];
