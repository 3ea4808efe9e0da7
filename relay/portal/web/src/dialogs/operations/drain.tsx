// The choices for a drain: in a maintenance order, and as the site's policy.

import type { DrainChoices } from '../../signed/actions.ts';
import { changedFields, members } from '../../signed/objects.ts';
import type { DrainText } from '../../state/forminput.ts';
import { timeText } from '../../state/maintenance.ts';
import { SelectField, TextField } from '../controls.tsx';
import { defineForm } from '../form.ts';
import { parseDuration } from '../times.ts';
import { attempt, flags, refuse } from './typed.ts';

const DRAIN_POLICY = 'policy for drains';
const MAX_TIMEOUT_S = 7 * 86_400;

export function readDrain({ delete_emptydir_data, force, timeout_s = '', on_timeout }: DrainText): DrainChoices {
  const seconds = timeout_s.trim() === '' ? null : (parseDuration(timeout_s) ?? 0) / 1_000;
  if (seconds !== null && (!Number.isInteger(seconds) || seconds < 1 || seconds > MAX_TIMEOUT_S)) refuse('Enter a drain timeout from 1s to 168h, or leave it empty.');
  const choice = (text = ''): boolean | null => (text === '' ? null : text === 'true');
  const then = on_timeout === 'undo' || on_timeout === 'delete' ? on_timeout : null;
  return { delete_emptydir_data: choice(delete_emptydir_data), force: choice(force), timeout_s: seconds, on_timeout: then };
}

/** The flags of `qb` for these choices; empty if all are open. */
export function drainFlags({ delete_emptydir_data, force, timeout_s, on_timeout }: DrainChoices): string {
  const toggle = (name: string, on: boolean | null): string => (on === null ? '' : ` --${name}${on ? '' : '=off'}`);
  const timeout = flags({ timeout: timeout_s !== null && `${timeout_s}s`, 'on-timeout': on_timeout ?? '' });
  return toggle('delete-emptydir-data', delete_emptydir_data) + toggle('force', force) + timeout;
}

export const deletesMore = (choices: DrainChoices): boolean => choices.delete_emptydir_data === true || choices.force === true || choices.on_timeout === 'delete';

/** `unset` names what applies to an open choice. */
export function DrainFields({ typed, edit, unset }: { typed: DrainText; edit(typed: DrainText): void; unset: string }) {
  const bind = (name: keyof DrainText) => ({ value: typed[name] ?? '', set: (text: string) => edit({ [name]: text }) });
  const options = (labels: Record<string, string>) => Object.entries({ '': unset, ...labels }).map(([value, label]) => ({ value, label }));
  return (
    <>
      <SelectField label="Pods with emptyDir volumes" {...bind('delete_emptydir_data')} options={options({ true: 'Evict, and delete that data', false: 'Do not evict' })} />
      <SelectField label="Pods without a controller" {...bind('force')} options={options({ true: 'Evict; they are not recreated', false: 'Do not evict' })} />
      <TextField label="Drain timeout" {...bind('timeout_s')} placeholder={unset} help="How long a drain may make no progress, such as 30m." />
      <SelectField label="On timeout" {...bind('on_timeout')} options={options({ undo: 'Undo the drain', delete: 'Delete pods despite their budgets' })} />
    </>
  );
}

export const drainPolicy = defineForm<'drain-policy'>({ covers: { 'drain.set': { open: () => ({ kind: 'drain-policy' }) } } }, (input, { site, edit }) => {
  const current = site.values(DRAIN_POLICY);
  const timeout = current.get('timeout_s');
  const typed: DrainText = { ...Object.fromEntries(current), timeout_s: timeout ? timeText(Number(timeout)) : '', ...input };
  const [made, blocked] = attempt(() => {
    const policy = readDrain(typed);
    const fields = changedFields(current, members(policy));
    if (fields.length === 0) refuse('Change at least one value.');
    const changed = readDrain(Object.fromEntries(Object.entries(typed).filter(([field]) => fields.includes(field))));
    // `qb` cannot reset one choice alone.
    const steps = members(changed).size < fields.length ? [' --reset', drainFlags(policy)] : [drainFlags(changed)];
    const command = steps.filter(Boolean).map((step) => `qb node drain-policy${step}`).join(' && ');
    return { change: { action: { 'with.fields': { order: { 'drain.set': changed }, fields } } }, command, danger: deletesMore(changed) };
  });
  const left = <DrainFields typed={typed} edit={edit} unset="Default" />;
  return { title: 'Drain policy', icon: 'timer', change: null, blocked, command: 'qb node drain-policy', ...made, left };
});
