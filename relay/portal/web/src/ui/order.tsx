// The buttons that open forms.

import { type ComponentChildren, createContext } from 'preact';
import { useContext } from 'preact/hooks';
import type { ActionName } from '../signed/actions.ts';
import { dialog, openOrder, route } from '../state/app.ts';
import type { FormInput, Presets } from '../state/forminput.ts';
import { formOfCommand } from '../state/remedies.ts';

interface OrderButtonProps {
  order: ActionName;
  fields?: Presets;
  /** Classes besides `btn`, such as `sm`, `p` or `dz`. */
  look?: string;
  children: ComponentChildren;
}

export const OrderButton = ({ order, fields, look = '', children }: OrderButtonProps) => (
  <button type="button" class={`btn ${look}`} onClick={() => openOrder(order, fields)}>{children}</button>
);

interface FormButtonProps {
  input: FormInput;
  /** Classes besides `btn`. */
  look?: string;
  /** What screen readers get after the text, to tell the buttons of a list apart. */
  about?: string;
  /** What they get instead of the text. */
  label?: string;
  children: ComponentChildren;
}

export const FormButton = ({ input, look = '', about, label, children }: FormButtonProps) => (
  <button type="button" class={`btn ${look}`} aria-label={label} onClick={() => { dialog.value = input; }}>
    {children}
    {about ? <span class="vh"> {about}</span> : null}
  </button>
);

/** Commands in a dialog get no button: it would discard what was typed. */
export const InDialog = createContext(false);

/** Opens the form that does what the command in this text does, if there is one. */
export function CommandButton({ text }: { text: string }) {
  const form = useContext(InDialog) || route.value.site === null ? null : formOfCommand(text);
  return form && <OrderButton {...form} look="sm">Open the form</OrderButton>;
}
