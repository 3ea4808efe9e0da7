// What a person does in the forms for channels, backup targets and maintenance.

import type { OperationsInput } from '../../src/state/forminput.ts';
import type { Case } from './case.ts';

/** The site's own first door. No message needs to arrive. */
const SERVER = 'https://127.0.235.11:8443/hook';

/** Commands of qb that give the site what these cases need. */
export const OPERATIONS_SETUP: string[] = [`alert channel add hook webhook --url ${SERVER} --from node-2 --repeat 1h --no-wait`];

/** Sealing is random. Its recipients are still compared. */
const except = (action: unknown): string => JSON.stringify(action, (name, value) => (name === 'sealed' ? null : value));

export const OPERATIONS_CASES: Record<OperationsInput['kind'], [Case, ...Case[]]> = {
  channel: [{ input: () => ({ kind: 'channel', existing: 'hook', severity: 'critical' }), signs: /^send alerts to hook \(webhook\) at .*, from node-2$/, except }],
  'channel-test': [{ input: () => ({ kind: 'channel-test', name: 'hook' }), signs: /^send a test message to hook$/ }],
  'backup-target': [
    { input: () => ({ kind: 'backup-target', name: 'nas', type: 'share', address: '/mnt/nas' }), signs: /^copy backups to nas at file:\/\/\/mnt\/nas, from node-\d/, except },
  ],
  maintain: [
    {
      input: () => ({ kind: 'maintain', task: 'reboot', scope: 'cluster shop', when: 'weekly', zone: 'UTC', every: '7' }),
      signs: /^reboot node-1, node-2, 1 at a time, in the window sun 02:00-05:00 UTC, every 7 days$/,
    },
  ],
  'drain-policy': [{ input: () => ({ kind: 'drain-policy', timeout_s: '10m' }), signs: /^set timeout_s=600 in the policy for drains$/ }],
};
