// The form that schedules maintenance of machines.

import type { Task } from '../../signed/actions.ts';
import type { VerifiedSite } from '../../signed/site.ts';
import { sitePath } from '../../state/app.ts';
import { siteWindow, TASKS } from '../../state/calendar/orders.ts';
import { WEEKDAYS } from '../../state/calendar/window.ts';
import { clockText, dayAt, dayText, hoursText, isoDate } from '../../state/calendar/zone.ts';
import { byName, plural } from '../../state/format.ts';
import type { MaintainInput, Presets, ScheduleFields } from '../../state/forminput.ts';
import { bind, Confirmation, Picker, SelectField, TextField, unconfirmed } from '../controls.tsx';
import { defineForm } from '../form.ts';
import { DrainFields } from './drain.tsx';
import { dayName, drains, ORDER_NODES, readSchedule, type Scheduled, scheduleFields, selection } from './schedule.ts';
import { attempt } from './typed.ts';

interface FieldsProps {
  site: VerifiedSite;
  fields: ScheduleFields;
  edit(typed: Partial<ScheduleFields>): void;
}

const EFFECTS: Record<Task, string> = {
  'security-update': 'Drains each machine, installs security updates, and reboots it if needed.',
  update: 'Drains each machine, updates all its packages, and reboots it if needed.',
  reboot: 'Drains each machine, reboots it, and lets it take pods again.',
  drain: 'Evicts the pods. The machines get none until you uncordon them.',
  cordon: 'The machines keep their pods and get no new ones.',
  uncordon: 'The machines take pods again.',
  'power-off': 'Switches off every machine now. Only somebody on site can switch them on again.',
};

const options = (labels: Record<string, string>) => Object.entries(labels).map(([value, label]) => ({ value, label }));

function MachineFields(props: FieldsProps) {
  const { site, fields, edit } = props;
  const clusters = site.fold.clusters.map(({ name }) => ({ value: `cluster ${name}`, label: `Cluster ${name}` }));
  const machines = [...site.nodes].sort(byName).map(({ id, name, cluster }) => ({ value: site.host(id) ?? name, note: cluster ?? '' }));
  const selected = attempt(() => selection(site, fields))[0] ?? [];
  const parts = Array.from({ length: Math.ceil(selected.length / ORDER_NODES) }, (_, at) => {
    const part = selected.slice(at * ORDER_NODES, (at + 1) * ORDER_NODES);
    return { value: String(at), label: `${part[0]?.name} to ${part.at(-1)?.name}`, note: plural(part.length, 'machine') };
  });
  return (
    <>
      <SelectField label="Apply to" {...bind(props, 'scope')} options={[...options({ nodes: 'Selected machines', all: 'All machines' }), ...clusters]} help="Machines that join later are not included." />
      {fields.scope === 'nodes' ? <Picker many label="Machines" value={fields.nodes} set={(nodes) => edit({ nodes })} options={machines} /> : null}
      {parts.length > 1 ? <SelectField label="Part" {...bind(props, 'part')} options={parts} help={`An order takes ${ORDER_NODES} machines. Schedule each part separately.`} /> : null}
    </>
  );
}

const Weekdays = ({ fields: { weekdays }, edit }: FieldsProps) => (
  <fieldset class="seg wide fld weekdays" aria-label="Days of the week">
    {WEEKDAYS.map((name, day) => {
      const isOn = weekdays.includes(day);
      const toggle = (): void => edit({ weekdays: isOn ? weekdays.filter((other) => other !== day) : [...weekdays, day] });
      return <button key={name} type="button" class={isOn ? 'on' : ''} aria-pressed={isOn} onClick={toggle}>{dayName(day)}</button>;
    })}
  </fieldset>
);

function TimeFields(props: FieldsProps) {
  const { when } = props.fields;
  const times = options({ now: 'Now', date: 'On a date', site: "In the site's window", weekly: 'On days of the week' });
  return (
    <>
      <SelectField label="When" {...bind(props, 'when')} options={times} help={when === 'site' ? siteWindow(props.site) : null} />
      {when === 'date' ? <TextField label="Date" {...bind(props, 'date')} placeholder="YYYY-MM-DD" /> : null}
      {when === 'weekly' ? <Weekdays {...props} /> : null}
      {when === 'date' || when === 'weekly' ? (
        <>
          <TextField label="Hours" {...bind(props, 'hours')} help="Machines begin only during these hours, and may finish later." />
          <TextField label="Time zone" {...bind(props, 'zone')} placeholder="Europe/Paris" />
        </>
      ) : null}
      {when === 'weekly' ? <TextField label="Except on (optional)" {...bind(props, 'except')} placeholder="YYYY-MM-DD, YYYY-MM-DD" /> : null}
      {when === 'date' ? null : <TextField label="Days between repeats" {...bind(props, 'every')} placeholder="Does not repeat" />}
    </>
  );
}

function OptionFields(props: FieldsProps) {
  const { fields, edit } = props;
  if (fields.when === 'date' && !drains(fields.task)) return null;
  return (
    <details class="fld options">
      <summary>More options</summary>
      {fields.when === 'date' ? null : <TextField label="Expires after" {...bind(props, 'lasts')} help="By default 1d, with a window 30d, and 3650d if it repeats." />}
      {drains(fields.task) ? (
        <>
          <TextField label="Machines at a time" {...bind(props, 'batch')} help="Voters and control plane nodes always go one by one." />
          <DrainFields typed={fields} edit={edit} unset="As in the drain policy" />
        </>
      ) : null}
    </details>
  );
}

function Preview({ made: { order, next, zone, replaces }, now }: { made: Scheduled; now: number }) {
  const lines = next.slice(0, 3).map((run) => {
    if (run.start === now) return 'As soon as it is signed';
    return `${dayText(dayAt(zone, run.start))}, ${order.window ? hoursText(zone, run) : clockText(zone, run.start)}`;
  });
  return (
    <div class="why">
      <dl class="kv">
        <dt>Begins</dt>
        <dd class="strong">{lines[0] ?? 'As soon as it is signed'}</dd>
        {lines.length > 1 ? <><dt>Next repeats</dt><dd>{lines.slice(1).join('; ')}</dd></> : null}
        <dt>Expires</dt>
        <dd>{isoDate(dayAt(zone, order.until_ms))} {clockText(zone, order.until_ms)}; machines that have not begun are skipped</dd>
        <dt>Time zone</dt>
        <dd>{zone}</dd>
        {replaces ? <><dt>Replaces</dt><dd>{order.name}, which this door reports as done</dd></> : null}
      </dl>
    </div>
  );
}

/** A preset task comes from a button or a remedy, and is meant for now. */
function open({ task = '', nodes = '', cluster }: Presets): MaintainInput {
  const preset = Object.hasOwn(TASKS, task) ? { task: task as Task, when: 'now' } : {};
  return { kind: 'maintain', nodes: nodes.split('\n').filter(Boolean), scope: cluster && !nodes ? `cluster ${cluster}` : 'nodes', ...preset };
}

export const maintain = defineForm<'maintain'>({ covers: { 'node.maintain': { open } } }, (input, { site, observed, opened, edit }) => {
  const fields = { ...scheduleFields(site), ...input };
  const [made, fault] = attempt(() => readSchedule(site, observed, fields, opened));
  const [props, isPowerOff] = [{ site, fields, edit }, fields.task === 'power-off'];
  return {
    title: isPowerOff ? `Power off site ${site.trust.name}` : 'Schedule maintenance',
    icon: 'timer',
    change: made && { action: made.action },
    blocked: fault ?? (isPowerOff ? unconfirmed(site.trust.name, input.confirmation) : null),
    danger: made?.danger ?? false,
    command: made?.command ?? 'qb node --help',
    warn: made && <Preview made={made} now={opened} />,
    follow: [sitePath('maintenance'), 'Show progress'],
    left: (
      <>
        <SelectField label="Task" value={fields.task} set={(task) => edit({ task: task as Task })} options={options(TASKS)} help={EFFECTS[fields.task]} />
        {isPowerOff ? (
          <Confirmation name={site.trust.name} value={input.confirmation} set={(confirmation) => edit({ confirmation })} />
        ) : (
          <>
            <MachineFields {...props} />
            <TimeFields {...props} />
            <OptionFields {...props} />
          </>
        )}
      </>
    ),
  };
});
