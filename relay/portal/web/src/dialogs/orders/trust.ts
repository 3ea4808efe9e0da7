// The plain orders for the policy, grants, publishers, relays, recovery keys, the fleet and the site's time.

import type { Policy } from '../../signed/actions.ts';
import { ensure } from '../../signed/intent.ts';
import { keyText, keyWords } from '../../signed/keytext.ts';
import { isUrl } from '../../signed/named.ts';
import { isName } from '../../signed/names.ts';
import { utc } from '../../signed/sentence.ts';
import type { VerifiedSite } from '../../signed/site.ts';
import { optionsKey } from '../../state/cluster/options.ts';
import { floorOf, standingDifference } from '../../state/differences/special.ts';
import { isListed, titleOf } from './catalogue.ts';
import { invalid, ORDER_NAMES } from './schema.ts';
import { adminChoices, type Choice, type Facts, type FieldSpec, flags, nodeArg, type OrderSpecs, pairText } from './spec.ts';

const UNCHANGED = 'Change at least one value.';
/** One admin alone must be able to sign these. */
const NEVER_COSIGNED = ['intent.cancel', 'site.found'];

/** Includes the `current` names that this page does not list, so that an edit keeps them. */
function orderChoices(current: readonly string[]): Choice[] {
  const listed = new Map<string, string>(ORDER_NAMES.filter(isListed).map((name) => [name, titleOf(name)]));
  return [...new Set([...listed.keys(), ...current])].sort().map((value) => ({ value, note: listed.get(value) ?? '' }));
}

const NAMESPACE: FieldSpec = {
  help: 'Leave it empty for the whole cluster.',
  clean: (text) => (isName(text) ? text : invalid('A namespace has up to 63 lower-case letters, digits and hyphens.')),
};

const GRANTEE: FieldSpec = {
  label: 'Person or group',
  choices: ({ site }) => [...adminChoices(site), ...(site.trust.sso?.subjects.map((value) => ({ value, note: 'single sign-on' })) ?? [])],
};

const keyChoices = (names: ReadonlyMap<string, string>): Choice[] => [...names].map(([value, label]) => ({ value, label, note: keyText(value) }));
const outsideFleet = ({ site }: Facts): string | null => (site.trust.membership ? null : 'This site is not in a fleet.');

const policyFlags = (policy: Policy, site: VerifiedSite): Record<string, string> => ({
  '--owners-needed': String(policy.owners_needed),
  '--cosigned': policy.cosigned.join() || 'none',
  '--anchor-max-age': `${Math.round(policy.anchor_max_age_ms / 1_000)}s`,
  '--voters': policy.voters === 'all' ? 'all' : policy.voters.nodes.nodes.map((node) => nodeArg(site, node)).join(),
  '--browser-actions': policy.browser_actions.join() || 'none',
});

/** Scheme, host and port, as qb writes a relay's address. */
function relayAddress(text: string): string {
  try {
    const { origin, href } = new URL(text);
    ensure(href === `${origin}/` && isUrl(origin), 'it is not an origin');
    return origin;
  } catch {
    return invalid('Enter the address as https://HOST or https://HOST:PORT.');
  }
}

const clockWarning = ({ seen_ms }: { seen_ms: number }): string =>
  `The site's last record is from ${utc(seen_ms)}. The site takes over this computer's time, so correct this clock and the machines' clocks first.`;

export const TRUST_ORDERS: OrderSpecs = {
  'policy.set': {
    withoutHistory: true,
    fields: {
      owners_needed: { help: 'How many owners must sign an order that only owners may give.', current: ({ site }) => site.trust.policy.owners_needed },
      cosigned: {
        label: 'Further orders that need approval',
        current: ({ site }) => site.trust.policy.cosigned,
        choices: ({ site }) => orderChoices(site.trust.policy.cosigned).filter(({ value }) => !NEVER_COSIGNED.includes(value)),
      },
      anchor_max_age_ms: { label: 'Age limit for orders', help: 'From 1h to 7d.', current: ({ site }) => site.trust.policy.anchor_max_age_ms },
      voters: {
        label: 'Nodes that may vote',
        help: 'If you select none, any node that an owner authorized may vote.',
        current: ({ site }) => (site.trust.policy.voters === 'all' ? [] : site.trust.policy.voters.nodes.nodes),
      },
      browser_actions: {
        label: 'What browsers may sign',
        help: 'This applies to passkeys too. Other orders become proposals.',
        current: ({ site }) => site.trust.policy.browser_actions,
        choices: ({ site }) => orderChoices(site.trust.policy.browser_actions),
      },
    },
    check: (a, { site }) => (standingDifference(site, { 'policy.set': a })?.length ? null : UNCHANGED),
    warning: ({ policy }, site) => {
      const added = policy.browser_actions.filter((name) => !site.trust.policy.browser_actions.includes(name));
      return added.length > 0 ? `Whoever serves these pages, such as a relay, could then make a browser sign ${added.join(', ')}.` : null;
    },
    command: 'qb policy set',
    args: (a, { site }) => Object.entries(policyFlags(a.policy, site)).filter(([flag, value]) => value !== policyFlags(site.trust.policy, site)[flag]).flat(),
  },
  'cluster.grant': {
    fields: {
      admin: GRANTEE,
      namespace: NAMESPACE,
      role: { initial: 'view', help: 'A ClusterRole of Kubernetes, such as view, edit, admin or cluster-admin.', clean: (text) => text.toLowerCase() },
      until_ms: { label: 'Duration', placeholder: '8h', help: 'Without one, the grant lasts until somebody ends it.' },
    },
    warning: (a, site) =>
      a.namespace !== null && a.role !== 'view' && (site.values(optionsKey(a.cluster)).get('pod-security') ?? 'privileged') === 'privileged'
        ? `Whoever may create pods in one namespace can become root on the nodes. To prevent that, set pod-security to baseline in the options of ${a.cluster}.`
        : null,
    command: 'qb cluster grant',
    args: (a, { opened }) => {
      const duration = a.until_ms === null ? null : `${Math.ceil((a.until_ms - opened) / 60_000)}m`;
      return [a.cluster, a.admin, '--role', a.role, ...flags('-n', a.namespace), ...flags('--for', duration)];
    },
  },
  'cluster.ungrant': {
    fields: { admin: GRANTEE, namespace: NAMESPACE },
    command: 'qb cluster ungrant',
    args: (a) => [a.cluster, a.admin, ...flags('-n', a.namespace)],
  },
  'publisher.add': {
    withoutHistory: true,
    fields: { publisher: { label: 'Name of the publisher' }, key: { label: 'Public key', help: 'Get it from the publisher.' } },
    warning: (a) => `Software that this key signs can run as root on your machines. Check its fingerprint with the publisher: ${keyText(a.key)}.`,
    command: 'qb bundle trust',
    args: (a) => [a.publisher, a.key],
  },
  'publisher.remove': {
    withoutHistory: true,
    fields: { key: { label: 'Publisher', choices: ({ site }) => keyChoices(site.trust.publishers), empty: 'The site trusts no publisher.' } },
    command: 'qb bundle distrust',
    args: (a) => [a.key],
  },
  'bundle.floor': {
    fields: {
      driver: { initial: 'kubeadm' },
      version: { label: 'Oldest version', placeholder: '1.34.0', help: 'Leave it empty to allow any version.', current: ({ site }, { driver = '' }) => floorOf(site, driver) },
    },
    check: (a, { site }) => (a.version === floorOf(site, a.driver) ? UNCHANGED : null),
    command: 'qb bundle floor',
    args: (a) => [a.driver, a.version ?? 'none'],
  },
  'relay.add': {
    withoutHistory: true,
    fields: {
      url: { label: 'Address', placeholder: 'https://relay.example.com', clean: relayAddress },
      key: { label: 'Public key', help: "Get it from the relay's operator. This page cannot contact the relay to check it." },
    },
    check: (a, { site }) => (site.trust.relays.has(a.key) ? `The site already trusts this key, at ${site.trust.relays.get(a.key)}. Remove that relay first.` : null),
    warning: (a) => `Compare the key's words with the relay's operator: ${keyWords(a.key).join(' ')}. The relay shows the site once you have also registered it there.`,
    command: 'qb relay add',
    args: (a) => [a.url, `--relay-key=${a.key}`],
  },
  'relay.remove': {
    withoutHistory: true,
    fields: { key: { label: 'Relay', choices: ({ site }) => keyChoices(site.trust.relays), empty: 'The site trusts no relay.' } },
    confirm: () => '',
    warning: (_, site) =>
      site.trust.relays.size > 1 ? 'Nobody can reach the site through this relay afterwards.' : 'This is the last relay. Afterwards the site can be reached only at its own machines.',
    command: 'qb relay remove',
    args: (a) => [a.key],
  },
  'portal.set': {
    withoutHistory: true,
    // A lock takes more than this order.
    unavailable: ({ site }) => (site.trust.trustsPortal ? 'The site trusts its portal already. The page Policy says how to lock it.' : null),
    derived: { trusted: () => true },
    confirm: () => '',
    warning: () => "Whoever controls the relay's pages could then become root on the machines. A later lock cannot undo that.",
    command: 'qb site unlock',
  },
  'trust.compact': {
    withoutHistory: true,
    derived: { summary: ({ site }) => site.trust.summary },
    command: 'qb admin compact',
  },
  'recovery.set': {
    withoutHistory: true,
    // The old keys are not preset: a thief of an owner's key may have chosen them.
    fields: {
      threshold: { label: 'Keys that must sign together', initial: '1' },
      keys: { label: 'Public keys', help: 'All of them, one per line. Keep their secret halves offline. To remove the recovery keys, empty both fields.' },
    },
    check: ({ recovery }) => (recovery && recovery.threshold > recovery.keys.length ? 'More keys must sign than there are. Add keys, or lower the number.' : null),
    confirm: () => '',
    warning: (a) => (a.recovery ? 'These keys can replace all owners, and decrypt backups.' : 'Without recovery keys, nobody can replace owners who have lost their keys.'),
    command: 'qb recovery set',
    commandLine: ({ recovery }) => (recovery ? `qb recovery set ${recovery.keys.join()} --threshold ${recovery.threshold}` : 'qb recovery remove'),
  },
  'fleet.label': {
    withoutHistory: true,
    unavailable: outsideFleet,
    fields: {
      set: { label: 'Labels to set', placeholder: 'region=south', help: 'One per line. Other labels stay.' },
      remove: {
        label: 'Labels to remove',
        choices: ({ site }) => site.trust.membership?.labels.map(({ key, value }) => ({ value: key, note: value })) ?? [],
        empty: 'The site has no labels.',
      },
    },
    check: (a) => (a.set.length + a.remove.length === 0 ? 'Set or remove at least one label.' : null),
    warning: () => "This changes only the site. The fleet's list of sites keeps the old labels until an owner uses the form Join a fleet again.",
    command: 'qb fleet label',
    args: (a, { site }) => [site.trust.name, ...a.set.map(pairText), ...a.remove.map((key) => `${key}-`)],
  },
  'fleet.limit': {
    withoutHistory: true,
    unavailable: outsideFleet,
    fields: {
      role: { label: "Highest role of the fleet's people", current: ({ site }) => site.trust.membership?.limits.role },
      refused: {
        label: 'Orders that they may not sign',
        current: ({ site }) => site.trust.membership?.limits.refused,
        choices: ({ site }) => orderChoices(site.trust.membership?.limits.refused ?? []),
      },
    },
    check: (a, { site }) => (standingDifference(site, { 'fleet.limit': a })?.length ? null : UNCHANGED),
    warning: () => "A fleet with any limit cannot change the site's limits, admins or policy.",
    command: 'qb fleet limit',
    args: ({ limits }, { site }) => {
      const allowed = site.trust.membership?.limits.refused.filter((name) => !limits.refused.includes(name)) ?? [];
      return [site.trust.name, '--max-role', limits.role, ...flags('--refuse', limits.refused.join()), ...flags('--allow', allowed.join())];
    },
  },
  'fleet.leave': {
    withoutHistory: true,
    unavailable: outsideFleet,
    derived: { fleet: ({ site }) => site.trust.membership?.joined.fleet ?? '' },
    confirm: () => '',
    warning: () => "The fleet's people lose their access. The fleet lists the site until one of its owners removes it on the fleet's tab Manage.",
    command: 'qb fleet leave',
    args: (_, { site }) => [site.trust.name],
  },
  'time.assert': { derived: { seen_ms: ({ site }) => site.fold.time }, warning: clockWarning, command: 'qb site time assert' },
  'time.reset': { derived: { seen_ms: ({ site }) => site.fold.time }, warning: clockWarning, confirm: () => '', command: 'qb site time reset' },
  'site.resume': {
    withoutHistory: true,
    unavailable: ({ site }) => (site.trust.root ? null : 'This site has not been restored, so there is nothing to resume.'),
    derived: { epoch: ({ site }) => site.trust.root?.epoch ?? 0 },
    warning: () => 'Changes after the backup are lost, including revocations. Review the admins, keys and nodes first.',
    command: 'qb site resume',
  },
};
