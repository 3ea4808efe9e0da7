// The controls of forms. Each has a label, optional help, and shows its error next to itself.

import type { ComponentChildren } from 'preact';
import { useId, useState } from 'preact/hooks';
import { Filter } from '../ui/controls.tsx';

interface Described {
  label: string;
  help?: ComponentChildren;
  /** A whole sentence. */
  error?: string | null | undefined;
}

interface Control<T> extends Described {
  value: T;
  set(value: T): void;
}

export interface Option {
  value: string;
  /** By default the value. */
  label?: string;
  /** Shown next to the label, and searched with it. */
  note?: string;
}

const Notes = ({ id, help, error }: Described & { id: string }) => (
  <div id={`${id}-notes`} class="field-notes">
    <p class="t-bad" aria-live="polite">{error}</p>
    {help ? <p class="faint">{help}</p> : null}
  </div>
);

const described = (id: string, { error }: Described) => ({ id, 'aria-invalid': Boolean(error), 'aria-describedby': `${id}-notes` });

/** A line of text, or several with `rows`. */
export function TextField(props: Control<string> & { placeholder?: string | undefined; rows?: number | undefined; secret?: boolean }) {
  const id = useId();
  const common = { ...described(id, props), value: props.value, placeholder: props.placeholder, spellcheck: false, autocomplete: 'off' };
  const onInput = (e: { currentTarget: { value: string } }): void => props.set(e.currentTarget.value);
  return (
    <div class="fld">
      <label class="lbl" for={id}>{props.label}</label>
      {props.rows ? (
        <textarea {...common} autocapitalize="off" rows={props.rows} onInput={onInput} />
      ) : (
        <span class="inp"><input {...common} autocapitalize="off" {...(props.secret ? ({ type: 'password', autocomplete: 'new-password' } as const) : ({ type: 'text' } as const))} onInput={onInput} /></span>
      )}
      <Notes {...props} id={id} />
    </div>
  );
}

/** One of a few options. While the value is none of them, it asks to choose. */
export function SelectField(props: Control<string> & { options: readonly Option[] }) {
  const id = useId();
  return (
    <div class="fld">
      <label class="lbl" for={id}>{props.label}</label>
      <span class="inp">
        <select {...described(id, props)} value={props.value} onChange={(e) => props.set(e.currentTarget.value)}>
          {props.options.some(({ value }) => value === props.value) ? null : <option value={props.value} disabled>Choose</option>}
          {props.options.map(({ value, label, note }) => <option key={value} value={value}>{label ?? value}{note ? ` (${note})` : ''}</option>)}
        </select>
      </span>
      <Notes {...props} id={id} />
    </div>
  );
}

export function CheckField(props: Control<boolean>) {
  const id = useId();
  return (
    <div class="fld">
      <label class="row">
        <input {...described(id, props)} type="checkbox" class="ck" checked={props.value} onChange={(e) => props.set(e.currentTarget.checked)} />
        {props.label}
      </label>
      <Notes {...props} id={id} />
    </div>
  );
}

/** A longer list gets a search box. */
const SHORT_LIST = 6;
/** At most this many options are drawn; the search finds the rest. */
const DRAWN = 80;

/** One or, with `many`, several of any number of options. `empty` is shown if there is none. */
export function Picker(props: Control<readonly string[]> & { options: readonly Option[]; many?: boolean; empty?: string | undefined }) {
  const { label, value, set, options, many, empty = 'There is nothing to choose from.' } = props;
  const id = useId();
  const [query, setQuery] = useState('');
  // What was preset comes first. Later choices stay in place, so that no row moves under the pointer.
  const [preset] = useState(() => new Set(value));
  const chosen = new Set(value);
  const found = options
    .filter((option) => `${option.label ?? option.value} ${option.note ?? ''}`.toLowerCase().includes(query.trim().toLowerCase()))
    .sort((a, b) => Number(preset.has(b.value)) - Number(preset.has(a.value)));
  const drawn = found.filter((option, at) => at < DRAWN || chosen.has(option.value));
  const known = options.map((option) => option.value).filter((each) => chosen.has(each));
  const toggle = (one: string): void => set(!many ? [one] : chosen.has(one) ? known.filter((other) => other !== one) : [...known, one]);
  return (
    <fieldset class="fld picker" aria-describedby={`${id}-notes`}>
      <legend class="lbl">{label}</legend>
      {options.length > SHORT_LIST ? <Filter label={`Search: ${label}`} hint="Search" value={query} set={setQuery} /> : null}
      <ul class="pick">
        {drawn.map((option) => (
          <li key={option.value} class={chosen.has(option.value) ? 'on' : ''}>
            <label class="row grow">
              <input type={many ? 'checkbox' : 'radio'} class={many ? 'ck' : ''} name={id} checked={chosen.has(option.value)} onChange={() => toggle(option.value)} />
              <span class="grow">{option.label ?? option.value} <span class="faint">{option.note}</span></span>
            </label>
          </li>
        ))}
      </ul>
      {found.length === 0 ? <p class="muted">{options.length === 0 ? empty : 'Nothing matches the search.'}</p> : null}
      {found.length > drawn.length ? <p class="faint">Search to see the other {found.length - drawn.length}.</p> : null}
      {many && options.length > SHORT_LIST ? (
        <p class="row">
          <span class="faint grow">{known.length} selected</span>
          {query && found.length > 1 ? (
            <button type="button" class="a" onClick={() => set([...new Set([...known, ...found.map((option) => option.value)])])}>Select {found.length} matches</button>
          ) : null}
          {value.length > 0 ? <button type="button" class="a" onClick={() => set([])}>Clear</button> : null}
        </p>
      ) : null}
      <Notes {...props} id={id} />
    </fieldset>
  );
}

/** The typed confirmation of a destructive order. Use it with `unconfirmed`. */
export const Confirmation = ({ name, value, set }: { name: string; value: string | undefined; set(value: string): void }) => (
  <TextField label={`Type ${name} to confirm`} value={value ?? ''} set={set} />
);

/** Why a destructive order cannot be signed yet; null once `name` is typed. */
export const unconfirmed = (name: string, typed: string | undefined): string | null => (typed?.trim() === name ? null : `Type ${name} to confirm.`);

/** The value and the setter of a control for one text of a form's fields. */
export const bind = <Name extends string>({ fields, edit }: { fields: Record<NoInfer<Name>, string>; edit(typed: Partial<Record<string, string>>): void }, name: Name) => ({
  value: fields[name],
  set: (text: string) => edit({ [name]: text }),
});
