// The form that is made from an order's schema.

import type { Action, ActionName } from '../../signed/intent.ts';
import { utc } from '../../signed/sentence.ts';
import type { Json } from '../../signed/strict.ts';
import { sitePath } from '../../state/app.ts';
import type { Presets } from '../../state/forminput.ts';
import { Icon } from '../../ui/icons.tsx';
import { Confirmation, Picker, TextField, unconfirmed } from '../controls.tsx';
import { defineForm, type FormView, NO_HISTORY, orBlocked } from '../form.ts';
import { quoted } from '../operations/typed.ts';
import { ADOPTION_ORDERS } from './adoption.ts';
import { descriptionOf, hasPage, INDIRECT, titleOf } from './catalogue.ts';
import { type Field, readFields } from './fields.ts';
import { GROUP_ORDERS } from './groups.ts';
import { MACHINE_ORDERS } from './machines.tsx';
import { OPERATION_ORDERS } from './operations.ts';
import { isDeadline, SCHEMAS } from './schema.ts';
import type { OrderSpec, OrderSpecs } from './spec.ts';
import { TRUST_ORDERS } from './trust.ts';

export const SPECS: OrderSpecs = { ...MACHINE_ORDERS, ...ADOPTION_ORDERS, ...GROUP_ORDERS, ...OPERATION_ORDERS, ...TRUST_ORDERS };

/** The form of an order that has no other: all of it comes from the registry. */
const plainSpec = (order: ActionName): OrderSpec<Record<string, Json>> => ({
  showsStored: true,
  confirm: (body, site) => site.nameToType({ [order]: body } as Action)?.slice(site.trust.name.length + 1) ?? null,
  command: 'qb',
  commandLine: () => 'qb help',
});

const specOf = (order: ActionName) => (SPECS[order] as OrderSpec<Record<string, Json>> | undefined) ?? (Object.hasOwn(INDIRECT, order) || hasPage(order) ? undefined : plainSpec(order));

function Control({ field, set }: { field: Field; set(text: string): void }) {
  const { name, spec, choices, text, value, error, isList, isOptional } = field;
  const label = isOptional ? `${field.label} (optional)` : field.label;
  const help = [spec.help, isDeadline(name) && typeof value === 'number' ? `It ends at ${utc(value)}.` : ''].join(' ').trim();
  if (!choices) return <TextField label={label} help={help} error={error} value={text} set={set} placeholder={spec.placeholder} rows={isList ? 3 : undefined} />;
  const options = isOptional && !isList ? [{ value: '', label: spec.placeholder ?? 'Not set' }, ...choices] : choices;
  const chosen = isList ? text.split('\n').filter(Boolean) : [text];
  return <Picker label={label} help={help} error={error} options={options} many={isList} empty={spec.empty} value={chosen} set={(all) => set(all.join('\n'))} />;
}

/** What is typed after one field changed. Below another node or cluster, what was edited of the old one's values is dropped. */
function withText(typed: Presets, fields: readonly Field[], changed: Field, text: string, showsStored = false): Presets {
  const isSubject = changed.name === 'node' || changed.name === 'cluster';
  const below = isSubject && changed.value !== undefined ? fields.slice(fields.indexOf(changed) + 1) : [];
  const stale = below.filter(({ spec }) => showsStored || (spec.current ?? spec.choices)).map(({ name }) => name);
  return { ...Object.fromEntries(Object.entries(typed).filter(([name]) => !stale.includes(name))), [changed.name]: text };
}

/** What to do about the first field without a value. */
function nextStep(fields: readonly Field[]): string | null {
  const field = fields.find(({ value }) => value === undefined);
  if (!field) return null;
  if (field.choices?.length === 0 && field.spec.empty) return field.spec.empty;
  return `${field.error ? 'Correct' : field.choices ? 'Make a choice under' : 'Fill in'} "${field.label}".`;
}

const Warning = ({ text, isDanger }: { text: string; isDanger: boolean }) => (
  <div class={isDanger ? 'why bad note' : 'why act note'}>
    <span class={isDanger ? 't-bad' : 't-act'}><Icon name={isDanger ? 'octagon-x' : 'dia'} /></span>
    <div class="grow">{text}</div>
  </div>
);

export const orderForm = defineForm<'order', unknown>(
  { withoutHistory: true, load: async (d, site, { order }) => specOf(order)?.load?.(d, site) },
  ({ order, fields: typed = {}, confirmation }, context) => {
    const { site, edit } = context;
    const spec = specOf(order);
    const about = <p class="muted bottom">{descriptionOf(order)}</p>;
    const command = spec ? `${spec.command} --help` : 'qb help';
    const bare: FormView = { title: titleOf(order), icon: 'file-signature', change: null, command, left: about };
    if (!spec) return { ...bare, blocked: 'This order has no form of its own. Choose one under Actions.' };
    const unavailable = site.hasHistory || spec.withoutHistory ? spec.unavailable?.(context) : NO_HISTORY;
    if (unavailable) return { ...bare, blocked: unavailable };

    const { fields, body } = readFields(SCHEMAS[order], spec, typed, context, spec.showsStored ? site.stored(order).filter((one) => !site.isHeld(one)).map((one) => one.order as Record<string, Json>) : []);
    const fault = body ? spec.check?.(body, context) : nextStep(fields);
    const target = body && !fault ? (spec.confirm?.(body, site) ?? null) : null;
    const phrase = target === null ? null : [site.trust.name, target].filter(Boolean).join('/');
    const left = (
      <>
        {about}
        {fields.map((field) => <Control key={field.name} field={field} set={(text) => edit({ fields: withText(typed, fields, field, text, spec.showsStored) })} />)}
        {phrase ? <Confirmation name={phrase} value={confirmation} set={(text) => edit({ confirmation: text })} /> : null}
      </>
    );
    if (!body || fault) return { ...bare, left, blocked: fault ?? null };

    const [change, refusal] = orBlocked(spec.change?.(body, context) ?? { action: { [order]: body } as Action, expect: spec.expect?.(body, site) ?? [] });
    if (!change) return { ...bare, left, blocked: refusal };
    const warning = spec.warning?.(body, site);
    const follow = spec.follow?.(body);
    const line = (words: string, args: (string | number)[]): string => [words, ...args.map((arg) => quoted(String(arg)))].join(' ');
    return {
      ...bare,
      left,
      change,
      blocked: phrase && unconfirmed(phrase, confirmation),
      danger: phrase !== null,
      warn: warning ? <Warning text={warning} isDanger={phrase !== null} /> : null,
      command: spec.commandLine?.(body, site) ?? line(spec.command, spec.args?.(body, context) ?? []),
      after: spec.after?.(body, context),
      ...(follow ? { follow: [sitePath(...follow[0]), follow[1]] } : {}),
    };
  },
);
