// The options of a cluster, in the groups that the form shows.

import { CATALOGUE, type OptionSpec } from './catalogue.ts';

/** The number of the key for Secrets. People rotate the key and do not type its number. */
const SECRETS_KEY = 'secrets-key';
/** An option belongs to the last group that matches its name. */
const GROUPS: [string, RegExp][] = [
  ['Security', /^/],
  ['Nodes and pods', /^(kubelet\.|control-plane-workloads|nvidia-runtime)/],
  ['Images', /^(registry\.|image-)/],
  ['API server', /^api-server\./],
  ['OpenID Connect', /^api-server\.oidc-/],
];

const groupOf = (name: string): string | undefined => GROUPS.filter(([, rule]) => rule.test(name)).at(-1)?.[0];

export const OPTION_GROUPS: { title: string; specs: OptionSpec[] }[] = GROUPS.map(([title]) => ({
  title,
  specs: CATALOGUE.options.filter(({ name }) => name !== SECRETS_KEY && groupOf(name) === title),
}));

/** The key of a cluster's options among the verified objects. */
export const optionsKey = (cluster: string): string => `options of ${cluster}`;
