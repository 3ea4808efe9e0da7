// Which cluster an order is about. Doors say it in the order's sentence only.

import type { IntentView } from '../api/schema.ts';

const NAME = '([a-z0-9-]+)';
const ATTACH = new RegExp(`^attach .* to ${NAME}(?:,|$)`);
const DETACH = new RegExp(`^detach .* from ${NAME}(?:;|$)`);
const GRANT = new RegExp(` in (?:all|namespace \\S+) of ${NAME}`);
const FORMS: Record<string, RegExp> = {
  'cluster.attach': ATTACH,
  'cluster.detach': DETACH,
  'cluster.grant': GRANT,
  'cluster.ungrant': GRANT,
  'cluster.configure': new RegExp(`options of ${NAME}`),
  'cluster.registry': new RegExp(`set registry \\S+ of ${NAME}`),
  'cluster.registry.login': new RegExp(`the login of ${NAME}`),
};
const OTHER = new RegExp(`^(?:.* )?cluster ${NAME}`);
/** Orders that a cluster's stages come from. */
const MOVES = new Set(['cluster.adopt', 'cluster.attach', 'cluster.detach', 'cluster.upgrade', 'cluster.restore', 'cluster.ca.rotate', 'cluster.delete', 'cluster.release']);

/** The cluster's whole name; null for an order about something else. */
export function clusterOf({ action, sentence }: Pick<IntentView, 'action' | 'sentence'>): string | null {
  if (!action.startsWith('cluster.') && !action.startsWith('backup.volumes') && action !== 'backup.delete') return null;
  return (FORMS[action] ?? OTHER).exec(sentence)?.[1] ?? null;
}

/** The newest order that makes a cluster what it is becoming. One that was refused, or still waits, moves nothing. */
export const moverOf = (cluster: string, intents: readonly IntentView[]): IntentView | undefined =>
  intents.find((i) => MOVES.has(i.action) && !['rejected', 'pending', 'held'].includes(i.state) && clusterOf(i) === cluster);
