// Taking a backup, deleting its copies, and the site's schedule.

import type { Action, Actions } from '../../signed/intent.ts';
import type { Values } from '../../signed/objects.ts';
import { sitePath } from '../../state/app.ts';
import { backupKey } from '../../state/cluster/backups.ts';
import { CATALOGUE } from '../../state/cluster/catalogue.ts';
import { type Copy, loadCopies } from '../../state/cluster/load.ts';
import { wholeNumber } from '../../state/cluster/values.ts';
import { clock } from '../../state/format.ts';
import { Confirmation, SelectField, TextField, unconfirmed } from '../controls.tsx';
import { defineForm } from '../form.ts';
import { commandLine, Notice } from './parts.tsx';

export const backUp = defineForm<'backup'>(
  { covers: { 'cluster.backup': { needs: 'cluster', open: ({ cluster = '' }) => ({ kind: 'backup', cluster }) } } },
  ({ cluster }) => ({
    title: `Back up ${cluster}`,
    icon: 'shield-check',
    change: { action: { 'cluster.backup': { cluster } }, expect: [`cluster/${cluster}`] },
    command: commandLine('qb', 'cluster', 'backup', cluster),
    follow: [sitePath('clusters', cluster, 'backups'), 'See the backups'],
    left: <p class="muted bottom">Each control plane node saves Kubernetes' objects and Secrets, and verifies them by a trial restore. If backups of volumes are on, each node also backs up its local volumes.</p>,
  }),
);

export const deleteBackup = defineForm<'backup-delete', { siteName: string; copies: Copy[] }>(
  {
    // It asks for no cluster, because copies outlive theirs.
    covers: { 'backup.delete': { open: () => ({ kind: 'backup-delete' }) } },
    load: async (d, site) => ({ siteName: d.name, copies: await loadCopies(d, site) }),
  },
  ({ backup = '', confirmation }, { loaded: { siteName, copies }, opened, edit }) => {
    const chosen = copies.find(({ taken, cluster }) => backupKey(taken, cluster) === backup);
    const isLast = copies.filter(({ cluster }) => cluster === chosen?.cluster).length === 1;
    const none = copies.length > 0 ? 'Choose a backup.' : 'No reachable machine has a signed copy of a backup.';
    return {
      title: `Delete the copies of a backup at site ${siteName}`,
      icon: 'octagon-x',
      danger: true,
      change: chosen ? { action: { 'backup.delete': { cluster: chosen.cluster, taken_ms: chosen.taken } } } : null,
      // The id is computed from cluster and time, so typing it confirms what is signed.
      blocked: chosen ? unconfirmed(chosen.id, confirmation) : none,
      command: `qb backup delete ${chosen?.id ?? 'BACKUP'}`,
      warn: chosen && isLast && <Notice tone="bad">No reachable machine has a copy of any other backup of {chosen.cluster}.</Notice>,
      left: (
        <>
          <SelectField
            label="Backup"
            value={backup}
            set={(key) => edit({ backup: key })}
            options={copies.map(({ id, cluster, taken }) => ({ value: backupKey(taken, cluster), label: `${cluster}, ${clock(taken, opened)}`, note: id }))}
            help="The site's machines delete their copies. Files at off-site targets stay, and so does the backup on its control plane node."
          />
          {chosen ? <Confirmation name={chosen.id} value={confirmation} set={(text) => edit({ confirmation: text })} /> : null}
        </>
      ),
    };
  },
);

const SCHEDULE_KEY = 'backup schedule';
const SCHEDULE_FIELDS = [
  { name: 'every_minutes', label: 'Minutes between backups', least: 1, most: 1_440 },
  { name: 'hourly', label: 'Hourly backups kept at targets', least: 0, most: 65_535 },
  { name: 'daily', label: 'Daily backups kept at targets', least: 0, most: 65_535 },
  { name: 'monthly', label: 'Monthly backups kept at targets', least: 0, most: 65_535 },
] as const;

export const schedule = defineForm<'backup-schedule', string>(
  { covers: { 'backup.schedule': { open: () => ({ kind: 'backup-schedule' }) } }, load: async (d) => d.name },
  ({ values: typed = {}, confirmation }, { site, loaded: siteName, edit }) => {
    const current = new Map([...CATALOGUE.schedule, ...site.values(SCHEDULE_KEY)]);
    const rows = SCHEDULE_FIELDS.map(({ name, label, least, most }) => {
      const text = typed[name] ?? current.get(name) ?? '';
      return { name, label, text, error: wholeNumber(text, least, most) === null ? `${label} must be from ${least} to ${most}.` : null };
    });
    const changed = rows.filter(({ name }) => name in typed);
    const fault = rows.find(({ error }) => error)?.error ?? (changed.length > 0 ? null : 'Change a value to see the plan.');
    const isFirst = !site.fold.objects[SCHEDULE_KEY];
    const lowersCount = changed.some(({ name, text }) => name !== 'every_minutes' && Number(text) < Number(current.get(name)));
    const keepsFewer = !fault && (lowersCount || (isFirst && site.fold.operations.targets.length > 0));
    const appliedTo = (old: Values): Action => ({
      'backup.schedule': Object.fromEntries(rows.map(({ name }) => [name, Number(typed[name] ?? old.get(name))])) as Actions['backup.schedule'],
    });
    const action = { 'with.fields': { order: appliedTo(new Map(CATALOGUE.schedule)), fields: changed.map(({ name }) => name).sort() } };
    const flags = changed.map(({ name, text }) => (name === 'every_minutes' ? `--every=${Number(text)}m` : `--${name}=${Number(text)}`));
    return {
      title: `Backup schedule of site ${siteName}`,
      icon: 'timer',
      danger: keepsFewer,
      change: fault ? null : { action, whole: appliedTo(current) },
      blocked: fault ?? (keepsFewer ? unconfirmed(siteName, confirmation) : null),
      command: commandLine('qb', 'backup', 'schedule', ...(fault ? [] : flags)),
      warn: (isFirst || keepsFewer) && (
        <Notice tone={keepsFewer ? 'bad' : 'act'}>
          {isFirst ? 'Without a schedule, off-site targets keep all backups. ' : ''}Once you sign, backups beyond these numbers are deleted from the targets.
        </Notice>
      ),
      left: (
        <>
          <p class="muted bottom">The schedule applies to all clusters of the site.</p>
          {rows.map(({ name, label, text, error }) => (
            <TextField key={name} label={label} value={text} error={error} set={(value) => edit({ values: { ...typed, [name]: value } })} />
          ))}
          {keepsFewer ? <Confirmation name={siteName} value={confirmation} set={(text) => edit({ confirmation: text })} /> : null}
        </>
      ),
    };
  },
);
