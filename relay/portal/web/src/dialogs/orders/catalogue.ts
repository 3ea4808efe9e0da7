// All orders by topic, under the names that people look for, and those whose form is a page.

import type { ActionName } from '../../signed/actions.ts';
import { ORDER_NAMES, SCHEMAS } from './schema.ts';

const TITLED: Record<string, Partial<Record<ActionName, string>>> = {
  Nodes: {
    'node.authorize': 'Authorize machines',
    'token.mint': 'Create a join token',
    'token.revoke': 'Revoke a join token',
    'node.label': 'Label a node',
    'node.rename': 'Rename a node',
    'node.ntp': 'Set time servers',
    'shell.set': 'Allow or forbid shells',
    'node.declare.off': 'Declare a machine off',
    'node.revoke': 'Revoke a node',
  },
  Clusters: {
    'cluster.create': 'Create a cluster',
    'cluster.adopt': 'Adopt a cluster of kubeadm',
    'cluster.manage': 'Manage the nodes of an adopted cluster',
    'cluster.attach': 'Attach nodes',
    'cluster.detach': 'Detach nodes',
    'cluster.upgrade': 'Upgrade a cluster',
    'cluster.upgrade.stop': 'Stop a cluster upgrade',
    'cluster.addon.set': 'Install or change an add-on',
    'cluster.addon.remove': 'Remove an add-on',
    'cluster.configure': 'Change cluster options',
    'cluster.registry': 'Set the mirrors of a registry',
    'cluster.registry.login': 'Set the login for a registry',
    'cluster.label': 'Set Kubernetes labels and taints',
    'cluster.group.set': 'Set a group of nodes',
    'cluster.group.remove': 'Remove a group of nodes',
    'cluster.ca.rotate': 'Replace the certificate authorities of a cluster',
    'cluster.ca.pause': 'Change the pause of a rotation',
    'cluster.release': 'Release a cluster as plain kubeadm',
    'cluster.delete': 'Delete a cluster',
  },
  Backups: {
    'cluster.backup': 'Back up a cluster',
    'cluster.restore': 'Restore a cluster',
    'cluster.etcd.replace': 'Replace a damaged etcd member',
    'backup.schedule': 'Change the backup schedule',
    'backup.target.set': 'Add a backup target',
    'backup.target.remove': 'Remove a backup target',
    'backup.delete': 'Delete a backup',
    'backup.volumes': 'Turn backups of volumes on or off',
    'backup.volumes.restore': 'Restore volumes',
  },
  Maintenance: {
    'node.maintain': 'Cordon, drain, reboot or update nodes',
    'node.maintain.stop': 'Stop maintenance',
    'maintenance.set': 'Edit the maintenance policy',
    'drain.set': 'Edit the drain policy',
    'heal.set': 'Edit the healing policy',
    'heal.pause': 'Pause or resume healing',
    'heal.etcd': 'Let healing replace etcd members',
  },
  Alerts: {
    'alert.acknowledge': 'Acknowledge an alert',
    'alert.silence': 'Silence alerts',
    'alert.unsilence': 'End a silence',
    'alert.threshold': 'Change alert thresholds',
    'alert.channel.set': 'Add a notification channel',
    'alert.channel.test': 'Test a channel',
    'alert.channel.remove': 'Remove a channel',
  },
  People: {
    'admin.add': 'Add a person',
    'admin.role': 'Change a role',
    'admin.remove': 'Remove a person',
    'key.add': 'Add a key',
    'key.revoke': 'Revoke a key',
    'cluster.grant': 'Grant access to a cluster',
    'cluster.ungrant': 'End access to a cluster',
    'key.review': 'Review a compromised key',
    'trust.compact': 'Compact the trust log',
  },
  'Single sign-on': {
    'sso.set': 'Set up or change single sign-on',
    'sso.keys': "Replace the provider's keys",
    'sso.revoke': "End a person's logins",
    'sso.remove': 'Remove single sign-on',
  },
  Software: {
    'agent.upgrade': 'Upgrade the agents',
    'agent.upgrade.stop': 'Stop the agent upgrade',
    'publisher.add': 'Trust a publisher',
    'publisher.remove': 'Remove a publisher',
    'bundle.floor': 'Set the oldest allowed version',
  },
  'Policy and intents': {
    'policy.set': 'Edit the policy',
    'portal.set': 'Trust the portal',
    'recovery.set': 'Set recovery keys',
    'intent.cancel': 'Withdraw an intent',
    'intent.release': 'Release a held intent',
  },
  'Relays and fleet': {
    'relay.add': 'Add a relay',
    'relay.remove': 'Remove a relay',
    'fleet.label': 'Label the site in its fleet',
    'fleet.limit': 'Limit the fleet',
    'fleet.leave': 'Leave the fleet',
    'relay.register': 'Register at a relay',
    'fleet.join': 'Join a fleet',
  },
  Site: {
    'time.assert': "Set the site's time forward",
    'time.reset': "Set the site's time back",
    'site.resume': 'Resume a restored site',
    'site.found': 'Start a new site',
    'site.recover': 'Recover from lost voters',
    'site.restore': 'Restore the site',
  },
};

const FORMS_ON_PAGES = {
  'site.found': { why: "it takes the owner's permanent key" },
  'site.recover': { why: 'the site has no majority that could vouch for what this page shows' },
  'site.restore': { why: 'the backup must be decrypted and verified where your key is' },
  'relay.register': { why: 'this page may contact only its own address' },
  'fleet.join': { why: 'it takes your keys for both the site and the fleet' },
  'key.review': { why: "it takes an owner's permanent key and the whole history of each setting" },
  'back-up': { title: 'Back up the site', why: 'the backup is verified and encrypted there' },
  'get-kubernetes': { title: 'Add a Kubernetes version', why: "the bundle is signed with the publisher's key" },
  'get-addon': { title: 'Download an add-on', why: "the bundle is signed with the publisher's key" },
  'install-chart': { title: 'Install a chart', why: 'the chart is rendered and its images are downloaded there' },
  'upload-bundle': { title: 'Upload a bundle', why: 'the file is verified there before it is sent' },
};

export type PageForm = keyof typeof FORMS_ON_PAGES;

/** The forms that `qb portal` carries out: see pages/tasks. `why` says why no other door can. Those that are no order have a title. */
export const PAGE_FORMS: Record<PageForm, { title?: string; why: string }> = FORMS_ON_PAGES;

export const hasPage = (name: string): name is PageForm => Object.hasOwn(PAGE_FORMS, name);

/** The orders that nobody gives by themselves, with an order whose form signs each, or `proposal`. */
export const INDIRECT: Record<string, ActionName | 'proposal'> = {
  'sso.rotate': 'sso.keys',
  'with.fields': 'maintenance.set',
  'with.drain': 'node.maintain',
  'with.deletion': 'cluster.addon.remove',
  'proposal.open': 'proposal',
  'proposal.close': 'proposal',
};

export const descriptionOf = (order: ActionName): string => SCHEMAS[order].description?.replaceAll('`', '') ?? '';

const untitled = ORDER_NAMES.filter((order) => !Object.hasOwn(INDIRECT, order) && !Object.values(TITLED).some((titles) => order in titles));

/** An order needs no title here: it is then listed under the first sentence of its description. */
export const TOPICS: typeof TITLED = { ...TITLED, 'Other orders': Object.fromEntries(untitled.map((order) => [order, descriptionOf(order).replace(/\.( .*)?$/s, '')])) };

const TITLES = new Map(Object.values(TOPICS).flatMap((topic) => Object.entries(topic)) as [ActionName, string][]);

export const isListed = (order: ActionName): boolean => TITLES.has(order);
export const titleOf = (order: ActionName): string => TITLES.get(order) ?? order;

/** The orders that `openOrder` has a form for, with their titles. */
export const ORDERS_WITH_FORMS = [...TITLES];
