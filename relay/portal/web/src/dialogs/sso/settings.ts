// From what is typed in the form for `sso.set` to the order, and back.

import type { Actions, SsoGroup, SsoProvider } from '../../signed/actions.ts';
import { byteLength } from '../../signed/bytes.ts';
import { isUrl } from '../../signed/named.ts';
import { isName } from '../../signed/names.ts';
import { byKey, byText, sorted } from '../../signed/schema.ts';
import type { VerifiedSite } from '../../signed/site.ts';
import { parseJwks } from '../../signed/sso/jwks.ts';
import { GROUP_PREFIX } from '../../signed/sso/names.ts';
import { isPlain } from '../../signed/strict.ts';
import type { GroupFields, PresetName, ProviderFields } from '../../state/forminput.ts';
import { durationText } from '../../state/units.ts';
import { flags, quoted, readCertificates, refuse } from '../operations/typed.ts';
import { nodeArg } from '../orders/spec.ts';
import { parseDuration } from '../times.ts';

const MOST = { groups: 64, machines: 7, scopes: 8, certificates: 2 };
const DEFAULT_MACHINES = 5;

interface Preset {
  /** The form of its issuer URL. */
  issuer: string;
  scopes: string;
  usernameClaim: string;
  /** The claim that lists groups. */
  claim: string;
  flow: SsoProvider['portal_flow'];
  /** What to do at the provider. */
  advice: string;
}

/** The defaults of `qb sso set`. */
const USUAL = { scopes: 'email profile', usernameClaim: 'email', claim: 'groups', flow: 'code' } as const;

export const PRESETS = {
  Authentik: {
    ...USUAL,
    issuer: 'https://HOST/',
    usernameClaim: 'preferred_username',
    advice: 'Make two applications with public providers. Give both the same signing key and the issuer mode "Same identifier is used for all providers". The slug of each must be its client id.',
  },
  'Entra ID': {
    ...USUAL,
    issuer: 'https://login.microsoftonline.com/TENANT-ID/v2.0',
    usernameClaim: 'preferred_username',
    advice: "Make two app registrations. The portal's needs the platform Single-page application. Add the groups claim to both; it lists groups by their object ids.",
  },
  Okta: {
    ...USUAL,
    issuer: 'https://COMPANY.okta.com',
    scopes: 'email profile groups',
    flow: 'implicit',
    usernameClaim: 'preferred_username',
    advice: "Make a native and a single-page app. In each, allow the grant type Implicit and set a groups claim filter under Sign On. Add the portal's origin to Trusted Origins, for CORS.",
  },
  Google: {
    ...USUAL,
    issuer: 'https://accounts.google.com',
    claim: 'hd',
    flow: 'implicit',
    advice: 'Make a desktop client and a web client. Google sends no groups: use the claim hd for your domain, or email for one person.',
  },
  Keycloak: {
    ...USUAL,
    issuer: 'https://HOST/realms/REALM',
    usernameClaim: 'preferred_username',
    advice: "Make two public clients, each with a Group Membership mapper. Add the portal's origin to its client's Web origins.",
  },
  Other: { ...USUAL, issuer: 'https://login.example', advice: "Make two public clients. The portal's must allow requests from the portal's origin (CORS)." },
} satisfies Record<PresetName, Preset>;

function presetOf(issuer: string): PresetName {
  if (issuer.startsWith('https://login.microsoftonline.com/')) return 'Entra ID';
  if (issuer === PRESETS.Google.issuer) return 'Google';
  if (issuer.includes('/application/o/')) return 'Authentik';
  return /\.okta\.com(\/|$)/.test(issuer) ? 'Okta' : issuer.includes('/realms/') ? 'Keycloak' : 'Other';
}

export const emptyGroup = (preset: PresetName): GroupFields => ({ name: '', claim: PRESETS[preset].claim, value: '', role: 'viewer' });

/** The fields that choosing a preset fills in. Groups that are typed stay. */
export function withPreset(fields: ProviderFields, preset: PresetName): Partial<ProviderFields> {
  const { scopes, usernameClaim, flow, issuer } = PRESETS[preset];
  const groups = fields.groups.map((group) => (group.name || group.value ? group : emptyGroup(preset)));
  return { preset, scopes, usernameClaim, flow, groups, issuer: preset === 'Google' ? issuer : fields.issuer === PRESETS.Google.issuer ? '' : fields.issuer };
}

const pem = (der: string): string => `-----BEGIN CERTIFICATE-----\n${der.replace(/.{64}(?=.)/g, '$&\n')}\n-----END CERTIFICATE-----`;

/** What the form starts with: the verified provider, or defaults in which the voters fetch the keys. */
export function providerFields(site: VerifiedSite): ProviderFields {
  const provider = site.trust.sso?.provider;
  const voters = sorted(site.covered.voters, byKey()).slice(0, DEFAULT_MACHINES);
  const blank = { issuer: '', cliClient: '', cliSecret: '', portalClient: '', life: '8h', isPinned: false, machines: voters, jwks: '', certificates: '' };
  if (!provider) return { ...blank, preset: 'Other', scopes: USUAL.scopes, usernameClaim: USUAL.usernameClaim, flow: USUAL.flow, groups: [emptyGroup('Other')] };
  return {
    preset: presetOf(provider.issuer),
    issuer: provider.issuer,
    cliClient: provider.cli_client ?? '',
    cliSecret: provider.cli_client_secret ?? '',
    portalClient: provider.portal_client ?? '',
    flow: provider.portal_flow,
    scopes: provider.scopes.join(' '),
    usernameClaim: provider.username_claim,
    life: provider.valid_for_s === null ? '' : durationText(provider.valid_for_s * 1_000),
    groups: provider.groups.map((group) => ({ ...group, role: group.role ?? 'none' })),
    isPinned: provider.machines.length === 0,
    machines: provider.machines.length > 0 ? provider.machines : voters,
    jwks: '',
    certificates: provider.ca_certificates.map(pem).join('\n'),
  };
}

/** Null if it is empty. */
function readText(typed: string, what: string, maxBytes: number): string | null {
  const text = typed.trim();
  return byteLength(text) <= maxBytes && isPlain(text) ? text || null : refuse(`Shorten ${what} to ${maxBytes} bytes, without invisible characters.`);
}

function readIssuer(typed: string): string {
  return isUrl(typed.trim()) ? typed.trim() : refuse("Enter the provider's issuer URL, which begins with https://.");
}

function readGroup({ name: typed, claim, value, role }: GroupFields): SsoGroup {
  const name = typed.trim();
  if (!isName(name) || !isName(GROUP_PREFIX + name)) refuse('Give each group a name of up to 57 lowercase letters, digits and inner hyphens.');
  return {
    name,
    claim: readText(claim, 'a claim', 128) ?? refuse(`Enter the claim that lists the group ${name}.`),
    value: readText(value, "a group's value", 256) ?? name,
    role: role === 'none' ? null : role === 'viewer' || role === 'operator' ? role : refuse(`Choose a role for the group ${name}.`),
  };
}

function readGroups(rows: readonly GroupFields[]): SsoGroup[] {
  const groups = rows.filter(({ name, value }) => `${name}${value}`.trim() !== '').map(readGroup);
  if (groups.length === 0 || groups.length > MOST.groups) refuse(`List 1 to ${MOST.groups} groups. Only their members can log in.`);
  if (new Set(groups.map(({ name }) => name)).size < groups.length) refuse('Give each group another name.');
  return sorted(groups as never[], byText('name'));
}

function readLife(typed: string): number | null {
  if (typed.trim() === '') return null;
  const seconds = (parseDuration(typed) ?? 0) / 1_000;
  return Number.isInteger(seconds) && seconds >= 60 && seconds <= 86_400 ? seconds : refuse('Let a login last from 1m to 24h.');
}

function readScopes(typed: string): string[] {
  const scopes = [...new Set(typed.split(/[\s,]+/))].filter((scope) => scope !== '' && scope !== 'openid');
  return scopes.length <= MOST.scopes && scopes.every((scope) => /^[!-~]{1,128}$/.test(scope)) ? scopes : refuse(`Give at most ${MOST.scopes} scopes, each one word of ASCII.`);
}

function readAuthorities(typed: string): string[] {
  const blocks = [...readCertificates(typed).join('').matchAll(/-----BEGIN CERTIFICATE-----([^-]+)-----END/g)].map(([, der = '']) => der);
  return blocks.length <= MOST.certificates && blocks.every((der) => der.length <= 4_096) ? blocks : refuse('Paste at most two CA certificates, of up to 3 KiB each.');
}

/** A machine that was revoked may stay listed. */
function readMachines({ isPinned, machines }: ProviderFields, site: VerifiedSite): string[] {
  if (isPinned) return [];
  if (machines.length === 0 || machines.length > MOST.machines) refuse(`Choose 1 to ${MOST.machines} machines that can reach the provider, or pin its keys.`);
  if (!machines.every((node) => site.node(node)?.probation === false || site.trust.sso?.provider.machines.includes(node))) refuse('Choose only nodes of the site that are not on probation.');
  return sorted(machines, byKey());
}

/** The body of `sso.set`. Refuses with a sentence: call it in `attempt`. */
export function readProvider(fields: ProviderFields, site: VerifiedSite): Actions['sso.set'] {
  const issuer = readIssuer(fields.issuer);
  const [cli, portal] = [readText(fields.cliClient, 'a client id', 256), readText(fields.portalClient, 'a client id', 256)];
  if (cli === portal) refuse(cli ? 'Use two different clients, or a web page could sign with the rights of qb.' : 'Enter the id of at least one client.');
  const provider: SsoProvider = {
    issuer,
    cli_client: cli,
    cli_client_secret: cli && readText(fields.cliSecret, 'the client secret', 256),
    portal_client: portal,
    portal_flow: fields.flow,
    scopes: readScopes(fields.scopes),
    username_claim: readText(fields.usernameClaim, 'a claim', 128) ?? refuse('Enter the claim that has the user name.'),
    valid_for_s: readLife(fields.life),
    groups: readGroups(fields.groups),
    machines: readMachines(fields, site),
    ca_certificates: readAuthorities(fields.certificates),
  };
  const hasKeys = site.trust.sso?.provider.issuer === issuer && site.trust.sso.keys.length > 0;
  if (!fields.isPinned || (hasKeys && fields.jwks.trim() === '')) return { provider, keys: [] };
  const keys = parseJwks(fields.jwks);
  return { provider, keys: typeof keys === 'string' ? refuse(keys) : keys };
}

/** The equivalent command. */
export function providerCommand({ provider, keys }: Actions['sso.set'], site: VerifiedSite): string {
  const old = site.trust.sso?.provider.issuer === provider.issuer ? site.trust.sso.provider : null;
  const claim = provider.groups[0]?.claim ?? '';
  const settings = flags({
    issuer: provider.issuer,
    'cli-client': provider.cli_client ?? 'none',
    'cli-client-secret': provider.cli_client_secret ?? (old?.cli_client_secret ? 'none' : ''),
    'portal-client': provider.portal_client ?? 'none',
    'portal-flow': provider.portal_flow,
    scopes: provider.scopes.join() || 'none',
    'username-claim': provider.username_claim,
    'valid-for': provider.valid_for_s === null ? 'token' : durationText(provider.valid_for_s * 1_000),
    machines: provider.machines.map((node) => nodeArg(site, node)).join(),
    keys: keys.length > 0 && 'jwks.json',
    pin: keys.length === 0 && provider.machines.length === 0 && Boolean(old?.machines.length),
    'ca-file': provider.ca_certificates.length > 0 ? 'ca.pem' : old?.ca_certificates.length ? 'none' : '',
    'groups-claim': claim,
  });
  const listed = provider.groups.filter((group) => group.claim === claim).map(({ name, value, role }) => ` --group ${quoted(`${name}=${value}:${role ?? 'none'}`)}`);
  const others = provider.groups.filter((group) => group.claim !== claim).map((group) => `qb sso group add ${group.name}${flags({ claim: group.claim, value: group.value, role: group.role ?? 'none' })}`);
  const removed = (old?.groups ?? []).filter(({ name }) => !provider.groups.some((group) => group.name === name)).map(({ name }) => `qb sso group remove ${name}`);
  return [`qb sso set${settings}${listed.join('')}`, ...others, ...removed].join(' && ');
}
