// The orders for groups of nodes.

import type { Actions, Label, Taint } from '../../signed/actions.ts';
import { utf8 } from '../../signed/bytes.ts';
import { taintText } from '../../signed/objects.ts';
import { byText, sorted } from '../../signed/schema.ts';
import { invalid, readValue, SCHEMAS, type Schema } from './schema.ts';
import { type Above, type Facts, type FieldSpec, flags, namesAsChoices, type OrderSpec, type OrderSpecs, pairText } from './spec.ts';

type Group = Actions['cluster.group.set'];
/** The lists are typed as text, so that an existing group can fill them in. */
type TypedGroup = Group & { label_lines?: string[]; taint_lines?: string[]; setting_lines?: string[] };

const LINES: Schema = { type: 'array', items: { type: 'string' }, minItems: 0 };

const stored = ({ site }: Facts, { cluster, name }: Above): Group | undefined => site.stored('cluster.group.set').find(({ order }) => order.cluster === cluster && order.name === name)?.order;
const readMark = (list: 'labels' | 'taints', text: string) => readValue(SCHEMAS['cluster.group.set'].properties?.[list]?.items ?? {}, list, text, 0);

/** The site checks names and values of settings, in the plan. */
function readSetting(text: string): Label {
  const [, key = '', value = ''] = /^([^=]+)=(.+)$/.exec(text) ?? invalid(`Write ${text} as name=value.`);
  return { key, value };
}

/** A list that starts with what the group has. `read` throws a sentence if a line is invalid. */
const lines = (texts: (group: Group) => string[], read: (text: string) => unknown, spec: FieldSpec): FieldSpec => ({
  ...spec,
  current: (facts, above) => [stored(facts, above)].flatMap((group) => (group ? texts(group) : [])),
  clean: (text) => {
    read(text);
    return text;
  },
});

const taintId = (taint: Taint): string => `${taint.key}\0${taint.effect}`;
const hasRepeats = (ids: string[]): boolean => new Set(ids).size < ids.length;

const setGroup: OrderSpec<TypedGroup> = {
  extra: { label_lines: LINES, taint_lines: LINES, setting_lines: LINES },
  derived: {
    labels: (_, a) => sorted((a.label_lines ?? []).map((text) => readMark('labels', text) as Label), byText('key')),
    taints: (_, a) => sorted((a.taint_lines ?? []).map((text) => readMark('taints', text) as Taint), (taint) => utf8(taintId(taint as Taint))),
    settings: (_, a) => sorted((a.setting_lines ?? []).map(readSetting), byText('key')),
  },
  fields: {
    name: { label: 'Name of the group', placeholder: 'gpu', help: 'A group of this name is replaced.' },
    selector: {
      label: 'Machines',
      placeholder: 'kind=gpu',
      help: 'A selector over the labels of machines. Without one, all members are in the group.',
      current: (facts, above) => stored(facts, above)?.selector,
    },
    priority: {
      help: 'Where the groups of a node disagree, the highest priority wins, and then the first name.',
      current: (facts, above) => stored(facts, above)?.priority ?? 0,
    },
    label_lines: lines((group) => group.labels.map(pairText), (text) => readMark('labels', text), { label: 'Labels in Kubernetes', placeholder: 'accelerator=a100', help: 'One per line.' }),
    taint_lines: lines((group) => group.taints.map(taintText), (text) => readMark('taints', text), {
      label: 'Taints',
      placeholder: 'gpu:NoSchedule',
      help: 'The effects are NoSchedule, PreferNoSchedule and NoExecute.',
    }),
    setting_lines: lines((group) => group.settings.map(pairText), readSetting, {
      label: 'Settings',
      placeholder: 'kubelet.maxPods=60',
      help: 'One per line, such as kubelet.kubeReserved.memory=1Gi or runtime=nvidia. qb cluster group settings lists them.',
    }),
  },
  check: (a) => ([a.labels.map(({ key }) => key), a.taints.map(taintId), a.settings.map(({ key }) => key)].some(hasRepeats) ? 'Name each key once.' : null),
  warning: (a) => {
    const evicts = a.taints.some(({ effect }) => effect === 'NoExecute') ? 'NoExecute evicts all pods that do not tolerate the taint.' : '';
    return [a.selector === '' ? `Every member of ${a.cluster} is in this group.` : '', evicts].join(' ').trim() || null;
  },
  change: ({ cluster, name, selector, priority, labels, taints, settings }) => ({
    action: { 'cluster.group.set': { cluster, name, selector, priority, labels, taints, settings } },
  }),
  command: 'qb cluster group set',
  args: (a) => [
    ...[a.cluster, a.name, ...(a.selector === '' ? ['--all'] : ['--selector', a.selector]), ...flags('--priority', a.priority > 0 ? String(a.priority) : null)],
    ...[...flags('--label', ...a.labels.map(pairText)), ...flags('--taint', ...a.taints.map(taintText)), ...a.settings.map(pairText)],
  ],
  follow: (a) => [['clusters', a.cluster, 'options'], 'See the groups'],
};

export const GROUP_ORDERS: OrderSpecs = {
  'cluster.group.set': setGroup,
  'cluster.group.remove': {
    fields: {
      name: {
        label: 'Group',
        choices: ({ site }, { cluster }) => namesAsChoices(site.stored('cluster.group.set').flatMap(({ order }) => (order.cluster === cluster ? order.name : []))),
        empty: 'Choose a cluster that has groups.',
      },
    },
    warning: () => 'Its nodes lose its labels and taints, and restart their kubelet if it had settings.',
    command: 'qb cluster group remove',
    args: (a) => [a.cluster, a.name],
    follow: (a) => [['clusters', a.cluster, 'options'], 'See the groups'],
  },
};
