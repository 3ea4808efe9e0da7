// The backups of a cluster on a time line, newest first.

import { useEffect, useState } from 'preact/hooks';
import type { BackupTargetsView, ClusterView, StoredBackupView } from '../../api/schema.ts';
import { Notice } from '../../dialogs/cluster/parts.tsx';
import { backupKey, type ListedBackup, listBackups } from '../../state/cluster/backups.ts';
import { usePart } from '../../state/data.ts';
import { backupId, duration, plural, size } from '../../state/format.ts';
import { FormButton } from '../../ui/order.tsx';
import { InlineCmd, Loading, Remedy, Since, Stale, Time } from '../../ui/parts.tsx';
import { BackupTargets } from '../operations/targets.tsx';

const REFRESH_MS = 5_000;
const FIRST_SHOWN = 12;

function Entry({ cluster, backup: { taken, bytes, version, keys, host, copy } }: { cluster: string; backup: ListedBackup }) {
  const [id, setId] = useState('');
  useEffect(() => void backupId(cluster, taken).then(setId), [cluster, taken]);
  const facts = [size(bytes), version && `Kubernetes ${version}`, keys !== null && `${plural(keys, 'key')} in a trial restore`];
  const places = [host ? `On ${host}` : 'On no reachable control plane node', copy && `copies on ${copy.machines.join(', ')}`, copy?.targets.length && `off-site at ${copy.targets.join(', ')}`];
  return (
    <li class={host ? 'restorable' : ''}>
      <div>
        <p class="row wrap"><b><Time at={taken} /></b> <span class="muted"><Since at={taken} /> ago</span> <code>{id}</code></p>
        <p class="muted">{places.filter(Boolean).join(' · ')}</p>
        <p class="faint">{facts.filter(Boolean).join(' · ')}</p>
      </div>
      <p class="row">
        {copy ? <FormButton look="sm dz" about={`of ${id}`} input={{ kind: 'backup-delete', backup: backupKey(taken, cluster) }}>Delete copies</FormButton> : null}
        {host ? <FormButton look="sm" about={id} input={{ kind: 'restore', cluster, backup: backupKey(taken, host) }}>Restore</FormButton> : null}
      </p>
    </li>
  );
}

export function Backups({ c }: { c: ClusterView }) {
  const [copies, ofCopies] = usePart<StoredBackupView[]>('backups', REFRESH_MS);
  const [outside] = usePart<BackupTargetsView>('backups/targets', REFRESH_MS);
  const [showsAll, setShowsAll] = useState(false);
  // A restore needs no copy, so the backups on nodes are shown even if the copies cannot be listed.
  const all = listBackups(c, copies ?? []);
  const shown = showsAll ? all : all.slice(0, FIRST_SHOWN);
  return (
    <>
      {c.members.map(({ node, host, role, upkeep }) =>
        role === 'control-plane' && upkeep?.trouble ? (
          <Notice key={node} tone="bad"><b>{host}:</b> {upkeep.trouble} <Remedy on={host}>{upkeep.remedy}</Remedy></Notice>
        ) : null,
      )}
      <section class="card bottom">
        <div class="ch">
          <h2>Backups</h2>
          <span class="muted">{outside && (outside.schedule ? `every ${duration(outside.schedule.every_minutes * 60_000)}` : 'once a day')}</span>
          <p class="row end">
            <FormButton look="sm" input={{ kind: 'backup-schedule' }}>Edit schedule</FormButton>
            {c.members.length > 0 ? <FormButton look="sm p" input={{ kind: 'backup', cluster: c.name }}>Back up now</FormButton> : null}
          </p>
        </div>
        <ol class="entries backup-line">
          {shown.map((backup) => <Entry key={backupKey(backup.taken, backup.host ?? '')} cluster={c.name} backup={backup} />)}
        </ol>
        <div class="pad muted">
          {shown.length < all.length ? <button type="button" class="btn sm bottom" onClick={() => setShowsAll(true)}>Show all {all.length}</button> : null}
          <p>
            {copies && all.length === 0 ? 'No reachable machine has a backup. ' : ''}These backups hold Kubernetes' objects and Secrets. Local volumes have
            backups of their own, once you turn them on: see <InlineCmd>qb backup volumes list</InlineCmd>.
          </p>
          {shown.some(({ host }) => host === null) ? (
            <p>
              A browser cannot restore from a copy: that needs the key that it is sealed to, and root on a new machine. See{' '}
              <InlineCmd>qb backup adopt --help</InlineCmd>.
            </p>
          ) : null}
        </div>
      </section>
      {copies ? <Stale resource={ofCopies} /> : <Loading resource={ofCopies} what="the copies of backups" />}
      <BackupTargets cluster={c.name} />
    </>
  );
}
