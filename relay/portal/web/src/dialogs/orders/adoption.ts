// The orders that take over a cluster which plain kubeadm made.

import type { Actions } from '../../signed/actions.ts';
import { byKey, sorted } from '../../signed/schema.ts';
import type { VerifiedBundle, VerifiedSite } from '../../signed/site.ts';
import { shortId } from '../../state/format.ts';
import { loadBundles } from '../../state/verified.ts';
import { invalid, readValue, type Schema } from './schema.ts';
import { type Choice, hostOf, nodeArg, nodeChoices, type OrderSpec, type OrderSpecs } from './spec.ts';

type Adoption = Actions['cluster.adopt'];
type TypedAdoption = Adoption & { name?: string; control_planes?: string[]; workers?: string[]; node_names?: string[] };
type TypedManagement = Actions['cluster.manage'] & { only?: string[] };

const NODES: Schema = { type: 'array', items: { type: 'string', title: 'NodeId' }, minItems: 0, uniqueItems: true };

/** The nodes of a cluster; for null, the machines of the pool. */
const choicesIn = (site: VerifiedSite, cluster: string | null): Choice[] => nodeChoices(site).filter(({ signed = '' }) => site.node(signed)?.cluster === cluster);

function readNames(text: string): string {
  const [, machine = '', name = ''] = /^([^=]+)=(.+)$/.exec(text) ?? invalid(`Write ${text} as machine=name.`);
  return `${machine}=${readValue({ type: 'string', title: 'HostName' }, 'name', name, 0)}`;
}

function nodesOf(site: VerifiedSite, { control_planes = [], workers = [], node_names = [] }: TypedAdoption): Adoption['nodes'] {
  const names = new Map(node_names.map((pair) => pair.split('=') as [string, string]));
  return sorted([...new Set([...control_planes, ...workers])], byKey()).map((node) => {
    const machine = site.node(node)?.name ?? '';
    return { node, name: names.get(machine) ?? machine, role: control_planes.includes(node) ? 'control-plane' : 'worker' };
  });
}

/** The plan compares version, names and roles with what the machines run, and says where they differ. */
const adopt: OrderSpec<TypedAdoption, VerifiedBundle[]> = {
  load: async (d, site) => (await loadBundles(d, site)).filter(({ driver }) => driver === 'kubeadm'),
  unavailable: ({ loaded }) => (loaded.length > 0 ? null : 'The site needs a bundle of the version that the cluster runs. Upload one with qb bundle push.'),
  extra: { name: { type: 'string', title: 'Name' }, control_planes: NODES, workers: NODES, node_names: { type: 'array', items: { type: 'string' }, minItems: 0 } },
  derived: {
    cluster: (_, a) => a.name ?? '',
    version: ({ loaded }, a) => loaded.find(({ digest }) => digest === a.bundle)?.version ?? '',
    nodes: ({ site }, a) => nodesOf(site, a),
  },
  fields: {
    bundle: {
      label: 'Version that the cluster runs',
      choices: ({ loaded }) => loaded.map((b) => ({ value: b.digest, label: b.version, note: `by ${b.publisher}, ${shortId(b.digest)}` })),
    },
    name: { label: 'Name of the cluster', help: 'A new name, or that of an adopted cluster to add nodes to it.' },
    control_planes: { label: 'Control plane nodes', choices: ({ site }) => choicesIn(site, null), empty: 'The pool has no machine.' },
    workers: { choices: ({ site }) => choicesIn(site, null), empty: 'The pool has no machine.' },
    node_names: { label: 'Names in Kubernetes', placeholder: 'cp1=cp1.example.com', help: 'One per line, for machines whose Node has another name.', clean: readNames },
  },
  check: ({ nodes, control_planes = [], workers = [], node_names = [] }, { site }) => {
    const twice = workers.find((node) => control_planes.includes(node));
    const unknown = node_names.find((pair) => !nodes.some(({ node }) => pair.startsWith(`${site.node(node)?.name}=`)));
    if (twice) return `Choose one role for ${hostOf(site, twice)}.`;
    return nodes.length === 0 ? 'Choose at least one machine.' : unknown ? `${unknown} names none of the chosen machines.` : null;
  },
  change: ({ cluster, version, bundle, nodes }) => ({ action: { 'cluster.adopt': { cluster, version, bundle, nodes } } }),
  command: 'qb cluster adopt',
  args: (a, { site }) => [a.cluster, ...a.nodes.map(({ node }) => nodeArg(site, node)), '--bundle', a.bundle],
  follow: (a) => [['clusters', a.cluster], `See ${a.cluster}`],
};

const manage: OrderSpec<TypedManagement> = {
  extra: { only: NODES },
  fields: {
    only: { label: 'Nodes', help: 'Without any, all that are only watched.', choices: ({ site }, { cluster = '' }) => choicesIn(site, cluster), empty: 'Choose a cluster that has nodes.' },
  },
  warning: () => 'From then on the certificates of these nodes are renewed unasked, which restarts their control plane.',
  change: ({ cluster, only = [] }) => ({ action: { 'cluster.manage': only.length > 0 ? { cluster, nodes: only } : { cluster } }, expect: [`cluster/${cluster}`] }),
  command: 'qb cluster manage',
  args: ({ cluster, only = [] }, { site }) => [cluster, ...only.map((node) => nodeArg(site, node))],
  follow: (a) => [['clusters', a.cluster], `See ${a.cluster}`],
};

export const ADOPTION_ORDERS: OrderSpecs = { 'cluster.adopt': adopt as OrderSpec<Adoption>, 'cluster.manage': manage };
