// The plain orders for nodes, join tokens, agents and clusters.

import type { Actions, Taint, TaintEffect } from '../../signed/actions.ts';
import { utf8 } from '../../signed/bytes.ts';
import type { Action } from '../../signed/intent.ts';
import { generateKeyPair } from '../../signed/keypair.ts';
import { keyText } from '../../signed/keytext.ts';
import { merge, objectChange, type Values } from '../../signed/objects.ts';
import { changeFor } from '../../signed/orders.ts';
import { byText, sorted } from '../../signed/schema.ts';
import { utc } from '../../signed/sentence.ts';
import type { VerifiedBundle, VerifiedSite } from '../../signed/site.ts';
import { save } from '../../state/export.ts';
import { plural, shortId } from '../../state/format.ts';
import { wholeSet } from '../../state/sign.ts';
import { loadBundles } from '../../state/verified.ts';
import { invalid } from './schema.ts';
import { flags, hostOf, nodeArg, nodeChoices, type OrderSpec, type OrderSpecs, pairText } from './spec.ts';

const WEEK_MS = 7 * 86_400_000;
/** The site refuses a token for more than a week, so there is a margin for clocks that differ. */
const CLOCK_MARGIN_MS = 5 * 60_000;

interface NewToken {
  key: string;
  /** The secret file, as in consensus/model's `token::secret_text`. */
  file: string;
}

async function newToken(site: VerifiedSite): Promise<NewToken> {
  const unable = (): never => invalid('This browser cannot make Ed25519 keys. Use a newer one, or run qb token mint.');
  const pair = await generateKeyPair('Ed25519', { extractable: true }).catch(unable);
  const { x: key = unable(), d: seed = unable() } = await crypto.subtle.exportKey('jwk', pair.privateKey);
  return { key, file: `qb-join-token-1 ${site.trust.site} ${seed}\n` };
}

const mintToken: OrderSpec<Actions['token.mint'], NewToken> = {
  withoutHistory: true,
  load: (_, site) => newToken(site),
  derived: { token: ({ loaded }) => loaded.key },
  fields: {
    uses: { label: 'Number of machines', initial: '1' },
    expires_ms: { label: 'Valid for', initial: '24h', help: 'At most 7 days, counted from now.' },
    host: { label: 'Host names', placeholder: 'rack1-*', help: '* stands for any characters, ? for one.' },
    addresses: { label: 'Networks', placeholder: '10.20.1.0/24', help: 'One per line. Machines may join only from these.' },
    labels: { label: 'Labels for the machines', placeholder: 'rack=r1', help: 'One per line.' },
  },
  check: (a, { opened }) => (a.expires_ms > opened + WEEK_MS ? 'A token is valid for at most 7 days. Enter a shorter time.' : null),
  change: (a, { opened }) => ({ action: { 'token.mint': { ...a, expires_ms: Math.min(a.expires_ms, opened + WEEK_MS - CLOCK_MARGIN_MS) } } }),
  warning: () => "This page makes the token's secret, so whoever serves the page could learn it.",
  command: 'qb token mint',
  args: (a, { opened }) => [
    ...['--uses', a.uses, '--expires', `${Math.ceil((a.expires_ms - opened) / 60_000)}m`],
    ...[...flags('--host', a.host), ...flags('--cidr', ...a.addresses), ...flags('--label', ...a.labels.map(pairText))],
  ],
  after: (a, { site, loaded }) => (
    <div class="why act gap">
      <div class="grow">
        <p><b>Download the token before you close this dialog.</b> It is a secret, and is stored nowhere else.</p>
        <p class="bottom">
          Once the site has accepted it, copy it to each machine as <code>/etc/qb/join.token</code>, owned by root with mode 0600.
          Then install or restart the agent there, and delete your copy.
        </p>
        <button type="button" class="btn p" onClick={() => save(`${site.trust.name}-${keyText(a.token)}.token`, 'application/octet-stream', loaded.file)}>
          Download the token
        </button>
      </div>
    </div>
  ),
};

const upgradeAgents: OrderSpec<Actions['agent.upgrade'], VerifiedBundle[]> = {
  load: async (d, site) => (await loadBundles(d, site)).filter(({ driver }) => driver === 'agent'),
  unavailable: ({ loaded }) => (loaded.length > 0 ? null : 'The site has no bundle of the agent from a trusted publisher. Upload one with qb bundle push.'),
  derived: { version: ({ loaded }, a) => loaded.find(({ digest }) => digest === a.bundle)?.version ?? '' },
  fields: {
    bundle: { label: 'Version', choices: ({ loaded }) => loaded.map((b) => ({ value: b.digest, label: b.version, note: `by ${b.publisher}, ${shortId(b.digest)}` })) },
    first: { label: 'Nodes to upgrade first', help: 'The others follow once these work.' },
    batch: { label: 'Nodes at a time', initial: '1', help: 'Voters are always upgraded one by one.' },
  },
  command: 'qb agent upgrade',
  args: (a, { site }) => [a.bundle, '--first', a.first.map((node) => nodeArg(site, node)).join(), '--batch', a.batch],
  follow: () => [['bundles'], 'Follow the upgrade'],
};

type ClusterLabels = Actions['cluster.label'] & { remove?: string[] };

const labelsInCluster = (site: VerifiedSite, cluster = '', node = ''): Values => site.values(`labels of ${node} in cluster ${cluster}`);

/** The order that sets exactly these fields. The name of a taint's field is `key:Effect`. */
function withAllLabels(order: Actions['cluster.label'], values: Values): Action {
  const all = [...values].map(([field, value]) => ({ key: field.replace(/:.*/, ''), effect: (field.split(':')[1] ?? '') as TaintEffect, value }));
  const labels = sorted(all.filter(({ effect }) => !effect).map(({ key, value }) => ({ key, value })), byText('key'));
  const taints = sorted(all.filter(({ effect }) => effect), (taint) => utf8(`${(taint as Taint).key}\0${(taint as Taint).effect}`));
  return { 'cluster.label': { ...order, labels, taints } };
}

const labelInCluster: OrderSpec<ClusterLabels> = {
  derived: { host: ({ site }, a) => site.node(a.node)?.name ?? '' },
  extra: { remove: { type: 'array', items: { type: 'string' }, minItems: 0 } },
  fields: {
    node: {
      // The leader may have attached a node that no intent names.
      choices: ({ site }, { cluster = '' }) =>
        nodeChoices(site).filter(({ signed = '' }) => (site.node(signed)?.cluster ?? (site.cluster(cluster)?.isExact === false && cluster)) === cluster),
      empty: 'Choose a cluster that has nodes.',
    },
    labels: { label: 'Labels to set', placeholder: 'disk=ssd', help: 'One per line. Other labels stay.' },
    taints: { label: 'Taints to set', placeholder: 'gpu=yes:NoSchedule', help: 'The effects are NoSchedule, PreferNoSchedule and NoExecute.' },
    remove: {
      label: 'Labels and taints to remove',
      choices: ({ site }, { cluster, node }) => [...labelsInCluster(site, cluster, node)].map(([value, note]) => ({ value, note })),
      empty: 'None has been set with qb.',
    },
  },
  check: ({ labels, taints, remove = [] }) => (labels.length + taints.length + remove.length === 0 ? 'Set or remove at least one label or taint.' : null),
  warning: (a) => (a.taints.some(({ effect }) => effect === 'NoExecute') ? 'NoExecute evicts all pods that do not tolerate the taint.' : null),
  change: ({ remove = [], ...body }, { site }) => {
    const order = { 'cluster.label': body };
    const values: Values = objectChange(order)?.values ?? new Map();
    const fields = [...new Set([...values.keys(), ...remove])].sort();
    const whole = withAllLabels(body, merge(labelsInCluster(site, body.cluster, body.node), { key: '', values, fields }));
    const fieldWise = { action: { 'with.fields': { order, fields } }, whole };
    // A label is no reason to raise the site's feature level.
    return wholeSet(site, fieldWise) ?? fieldWise;
  },
  command: 'qb cluster label',
  commandLine: ({ cluster, host, labels, taints, remove = [] }) => {
    const removed = (isTaint: boolean): string[] => remove.filter((field) => field.includes(':') === isTaint).map((field) => `${field}-`);
    const changes = { label: [...removed(false), ...labels.map(pairText)], taint: [...removed(true), ...taints.map((t) => `${pairText(t)}:${t.effect}`)] };
    return Object.entries(changes).flatMap(([verb, words]) => (words.length > 0 ? `qb cluster ${verb} ${cluster} ${host} ${words.join(' ')}` : [])).join('; ');
  },
};

/** The cluster whose only control plane node this is. */
function endedCluster(site: VerifiedSite, id: string): string | null {
  const cluster = site.node(id)?.cluster ?? null;
  const planes = site.nodes.filter((node) => node.cluster === cluster && node.role === 'control-plane');
  return planes.length === 1 && planes[0]?.id === id ? cluster : null;
}

function revocationWarning({ node }: Actions['node.revoke'], site: VerifiedSite): string {
  const ended = endedCluster(site, node);
  const always = `${hostOf(site, node)} leaves site ${site.trust.name} permanently: its key ${keyText(node)} is never accepted again.`;
  if (ended) return `${always} It is the last control plane node of ${ended}: the cluster and all its data will be deleted.`;
  const isKnown = site.fold.clusters.every(({ isExact }) => isExact);
  return isKnown ? always : `${always} If it is the last control plane node of a cluster, that cluster and all its data will be deleted.`;
}

export const MACHINE_ORDERS: OrderSpecs = {
  'node.rename': {
    fields: { name: { label: 'New name' } },
    check: (a, { site }) => {
      const cluster = site.node(a.node)?.cluster;
      if (cluster) return `${hostOf(site, a.node)} cannot be renamed while it is a member of ${cluster}. Detach it first.`;
      return site.nodes.some(({ name }) => name === a.name) ? `A node is already named ${a.name}. Enter another name.` : null;
    },
    expect: (a) => [`node/${a.node}`],
    command: 'qb node rename',
    args: (a, { site }) => [nodeArg(site, a.node), a.name],
    follow: (a) => [['nodes', a.name], `See ${a.name}`],
  },
  'node.revoke': {
    fields: {
      // biome-ignore lint/suspicious/noThenProperty: node.revoke has a field of that name.
      then: {
        label: 'What the machine does',
        initial: 'isolate',
        choices: () => [
          { value: 'isolate', label: 'Isolate', note: 'Its workloads keep running, and it takes no more orders.' },
          { value: 'wipe', label: 'Wipe', note: 'It leaves its cluster, and deletes its keys and data.' },
        ],
      },
    },
    confirm: (a, site) => endedCluster(site, a.node) ?? nodeArg(site, a.node),
    warning: revocationWarning,
    command: 'qb node revoke',
    args: (a, { site }) => [nodeArg(site, a.node), '--then', a.then],
    follow: () => [['nodes'], 'See the nodes'],
  },
  'node.declare.off': {
    derived: { host: ({ site }, a) => site.nodes.find(({ id }) => id === a.node)?.name ?? '' },
    fields: { force: { label: 'Move its pods even if its address answers', initial: 'false' } },
    confirm: (a) => a.host,
    warning: (a) => `If ${a.host} is only cut off and still runs, its pods will run twice and can damage their data.`,
    command: 'qb node declare-off',
    args: (a, { site }) => [nodeArg(site, a.node), ...(a.force ? ['--force'] : [])],
  },
  'node.ntp': {
    showsStored: true,
    change: (request, { site }) => changeFor(site, { 'set-ntp': request }),
    fields: {
      servers: {
        label: 'Time servers',
        help: "Host names or IP addresses, one per line. Without any, the machine's own configuration applies.",
      },
    },
    command: 'qb node set-ntp',
    args: (a, { site }) => [nodeArg(site, a.node), ...(a.servers.length > 0 ? a.servers : ['--reset'])],
  },
  'shell.set': {
    fields: { allow: { label: 'Who may open root shells' }, renew_s: { label: 'Renew every', initial: '15m' } },
    command: 'qb node shell-policy',
    args: (a) => ['--allow', a.allow, '--renew-every', `${a.renew_s}s`],
  },
  'token.mint': mintToken as OrderSpec<Actions['token.mint']>,
  'token.revoke': {
    fields: {
      token: {
        choices: ({ site }) =>
          site.fold.tokens.map(({ 'token.mint': t }) => ({ value: keyText(t.token), signed: t.token, note: `for ${plural(t.uses, 'machine')}, until ${utc(t.expires_ms)}` })),
        empty: 'The site has no valid join token.',
      },
    },
    command: 'qb token revoke',
    args: (a) => [keyText(a.token)],
  },
  'agent.upgrade': upgradeAgents as OrderSpec<Actions['agent.upgrade']>,
  'agent.upgrade.stop': {
    unavailable: ({ site }) => (site.fold.agentUpgrade ? null : 'No upgrade of agents is running.'),
    derived: { upgrade: ({ site }) => site.fold.agentUpgrade?.digest ?? '' },
    warning: (_, site) => `Nodes that already run ${site.fold.agentUpgrade?.version} keep it.`,
    command: 'qb agent stop',
  },
  'cluster.label': labelInCluster,
  'cluster.ca.rotate': {
    confirm: (a) => a.cluster,
    warning: (a, site) =>
      `The control plane of ${a.cluster} at site ${site.trust.name} restarts three times. After the pause, all its old certificates and tokens are refused. If a node was stolen, revoke it first.`,
    command: 'qb cluster rotate-ca',
    args: (a) => [a.cluster, '--pause', `${a.pause_minutes}m`],
  },
  'cluster.etcd.replace': {
    command: 'qb cluster replace-etcd',
    args: (a, { site }) => [a.cluster, nodeArg(site, a.node)],
  },
  'heal.etcd': {
    command: 'qb heal etcd',
    args: (a) => [a.allowed ? 'on' : 'off'],
  },
  'cluster.ca.pause': {
    confirm: (a) => a.cluster,
    warning: (a, site) => `When the pause ends, ${a.cluster} at site ${site.trust.name} refuses all its old certificates and tokens.`,
    command: 'qb cluster rotate-ca',
    args: (a) => [a.cluster, '--set-pause', `${a.pause_minutes}m`],
  },
  'cluster.release': {
    expect: (a) => [`cluster/${a.cluster}`],
    confirm: (a) => a.cluster,
    warning: (a, site) => `${a.cluster} at site ${site.trust.name} keeps running without qb. Certificates, backups and network policies become your job.`,
    command: 'qb cluster release',
    args: (a) => [a.cluster],
    follow: () => [['clusters'], 'See the clusters'],
  },
  'cluster.delete': {
    expect: (a) => [`cluster/${a.cluster}`],
    confirm: (a) => a.cluster,
    warning: (a, site) => `Everything that runs in ${a.cluster} at site ${site.trust.name} stops, and its data is deleted.`,
    command: 'qb cluster delete',
    args: (a) => [a.cluster],
    follow: () => [['clusters'], 'See the clusters'],
  },
};
