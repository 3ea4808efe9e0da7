// What an order of a fleet changes, from its signed bytes and its verified parts: see consensus/model/src/fleet/step/order.rs.

import { utf8 } from '../bytes.ts';
import { list, pairs, sentence } from '../sentence.ts';
import { type Order, parseJson } from './entry.ts';
import { sitesText } from './sentence.ts';
import { type Step, StepForm, stepName } from './step.ts';
import type { OwnSteps } from './waves.ts';

/** The most steps of single sites that a name has. */
const NAMED_STEPS = 3;

function stepSentence(step: Step): string {
  const { 'upgrade-agents': agents, 'update-addon': addon, 'stop-upgrade': stop, maintain, authorize, attach } = step;
  const action = step.do ?? step['upgrade-cluster'] ?? step.reseal;
  if (action) return sentence(action, { host: () => null });
  if (agents) return `upgrade the agents to ${agents.version}`;
  if (addon) return `set add-on ${addon.addon} of cluster ${addon.cluster}`;
  if (maintain) return `run ${maintain.task} on all nodes${maintain.cluster ? ` of ${maintain.cluster}` : ''}${maintain.labels.length > 0 ? ` with ${pairs(maintain.labels)}` : ''}`;
  if (stop) return `stop running and waiting upgrades of ${stop.cluster ? `cluster ${stop.cluster}` : 'the agents'}`;
  if (authorize) return `authorize ${list(authorize.hosts)}`;
  if (attach) return `attach ${list([...attach.control_plane, ...attach.workers])} to ${attach.cluster}`;
  if (step['label-node']) return `change the labels of ${step['label-node'].host}`;
  if (step['set-ntp']) return `set the time servers of ${step['set-ntp'].host}`;
  if (step['rotate-key']) return `encrypt the Secrets of ${step['rotate-key'].cluster} with a new key`;
  if (step['set-policy']) return `change the security policy: ${Object.keys(step['set-policy']).join(', ')}`;
  return stepName(step);
}

/** A piece can be signed and yet be invalid, or come from a newer release. */
function pieceSentence(piece: string): string {
  try {
    return stepSentence(parseJson<Step>(utf8(piece), StepForm, 'step'));
  } catch {
    return 'run a step that this page cannot read';
  }
}

/** The steps that most sites have, and the number of the others. Empty if there is none. */
function ownSentence(own: OwnSteps): string {
  const counts = new Map<string, number>();
  for (const [piece, sites] of own) {
    const text = pieceSentence(piece);
    counts.set(text, (counts.get(text) ?? 0) + sites);
  }
  const named = [...counts].sort(([, a], [, b]) => b - a).slice(0, NAMED_STEPS).map(([text]) => text);
  const more = counts.size - named.length;
  return [...named, ...(more > 0 ? [`and ${more} more`] : [])].join('; ');
}

/** What an order changes, and where. One without common steps is named by `own`, the steps of its verified parts. */
export function orderSentence({ steps, selector, parts, rollout, series }: Order, own: OwnSteps = new Map()): string {
  const what = steps.map(stepSentence).join('; ') || ownSentence(own) || (series ? 'apply a template' : 'make changes that differ by site');
  const waves = rollout ? `, in waves of ${rollout.waves.map(({ sites }) => sites).join(', ')}` : '';
  return `${what}, at ${parts && !selector ? 'the listed sites' : sitesText(selector)}${waves}`;
}
