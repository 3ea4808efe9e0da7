// One step of a new site's checklist.

import type { ComponentChildren } from 'preact';
import { Status } from '../../ui/parts.tsx';

const TITLES = {
  create: 'Create the site',
  register: 'Register at the relay',
  install: 'Install the agent',
  authorize: 'Authorize the machines',
  cluster: 'Create the first cluster',
  attach: 'Attach nodes',
};

export interface ItemProps {
  step: keyof typeof TITLES;
  state: 'done' | 'current' | 'later';
  note?: string | undefined;
  /** Keeps it open after it is done. */
  staysOpen?: boolean;
  /** Null if there is nothing to do in this step. */
  children?: ComponentChildren;
}

/** A step. One that is done can be opened again, for further machines. */
export function Item({ step, state, note, staysOpen = false, children }: ItemProps) {
  const status = <Status tone={state === 'done' ? 'ok' : 'act'}>{note ?? (state === 'done' ? 'done' : 'next')}</Status>;
  const head = <><h2 class="grow">{TITLES[step]}</h2>{state === 'later' ? null : status}</>;
  return (
    <li class="card" aria-current={state === 'current' ? 'step' : undefined}>
      {children ? (
        <details open={state === 'current' || staysOpen}><summary class="ch">{head}</summary><div class="cb">{children}</div></details>
      ) : (
        <div class="ch">{head}</div>
      )}
    </li>
  );
}
