// The button that opens the form of an order.

import { type ComponentChildren, createContext } from 'preact';
import { useContext } from 'preact/hooks';
import type { ActionName } from '../signed/actions.ts';
import { openOrder, route } from '../state/app.ts';
import type { Presets } from '../state/forminput.ts';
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

/** Commands in a dialog get no button: it would discard what was typed. */
export const InDialog = createContext(false);

/** Opens the form that does what the command in this text does, if there is one. */
export function CommandButton({ text }: { text: string }) {
  const form = useContext(InDialog) || route.value.site === null ? null : formOfCommand(text);
  return form && <OrderButton {...form} look="sm">Open the form</OrderButton>;
}
