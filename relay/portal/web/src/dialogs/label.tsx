// Changing the labels of a node.

import { labelFault } from '../signed/names.ts';
import { changedFields, labelsKey, type Values } from '../signed/objects.ts';
import { changeFor } from '../signed/orders.ts';
import { sitePath } from '../state/app.ts';
import { wholeSet } from '../state/sign.ts';
import { type Form, orBlocked } from './form.ts';

const MOST_LABELS = 32;

/** The labels in a text, and the first rule that they break. */
function readLabels(text: string): { values: Values; fault: string | null } {
  const values = new Map<string, string>();
  let fault: string | null = null;
  for (const line of text.split('\n').map((each) => each.trim()).filter(Boolean)) {
    const [key = '', ...rest] = line.split('=');
    const broken = values.has(key) ? 'repeats a key: name each key once' : labelFault(key, rest.join('='));
    fault ??= broken && `${line} ${broken}.`;
    values.set(key, rest.join('='));
  }
  return { values, fault: values.size > MOST_LABELS ? `A node can have at most ${MOST_LABELS} labels.` : fault };
}

export const label: Form<'label'> = ({ node, edited }, { site, edit }) => {
  const current = site.values(labelsKey(node.id));
  // The text is compared with the labels that it was made from, so that it removes none that others have set since.
  const { from, text } = edited ?? { from: current, text: [...current].map((pair) => pair.join('=')).sort().join('\n') };
  const { values, fault } = readLabels(text);
  const fields = changedFields(from, values);
  const labels = Object.fromEntries(fields.map((name) => [name, values.get(name) ?? null]));
  const obstacle = site.mismatch([node]) ?? fault ?? (fields.length === 0 ? 'The node already has these labels.' : null);
  const [fieldWise, blocked] = orBlocked(obstacle ?? changeFor(site, { 'label-node': { node: node.id, labels } }));
  // A label is no reason to raise the site's feature level, which ends the way back to 0.2.0.
  const whole = fieldWise && wholeSet(site, fieldWise);
  return {
    title: `Labels of ${node.name}`,
    icon: 'pen-line',
    change: whole ? { ...whole, expect: [`node/${node.id}`] } : fieldWise,
    blocked,
    command: [`qb node label ${node.name}`, ...fields.map((name) => (values.has(name) ? `${name}=${values.get(name)}` : `${name}-`))].join(' '),
    follow: [sitePath('nodes', node.name), `See ${node.name}`],
    left: (
      <label class="fld block">
        <span class="lbl">Labels, one per line, key=value</span>
        <textarea rows={7} value={text} spellcheck={false} aria-invalid={fault !== null} onInput={(e) => edit({ edited: { from, text: e.currentTarget.value } })} />
        <span class="faint">Labels that you do not add, change or remove stay as they are.</span>
      </label>
    ),
  };
};
