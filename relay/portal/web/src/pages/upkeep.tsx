// A cluster's backups, its next version and its add-ons.

import { useEffect, useState } from 'preact/hooks';
import type { BackupTargetsView, ClusterView, StoredBackupView } from '../api/schema.ts';
import { data, useLive, usePart } from '../state/data.ts';
import { backupId, size, thousands } from '../state/format.ts';
import { Card, Rows } from '../ui/card.tsx';
import { Cmd, Loading, Observed, Status, Time } from '../ui/parts.tsx';
import { withSite } from '../state/commands.ts';

function BackupId({ cluster, taken }: { cluster: string; taken: number }) {
  const [id, setId] = useState('');
  useEffect(() => void backupId(cluster, taken).then(setId), [cluster, taken]);
  return <code class="block">{id}</code>;
}

function Backups({ cluster }: { cluster: string }) {
  const [all, resource] = usePart<StoredBackupView[]>('backups', 15_000);
  const [outside, ofTargets] = usePart<BackupTargetsView>('backups/targets', 15_000);
  if (!all || !outside) return <Loading resource={all ? ofTargets : resource} what="backups" />;
  return (
    <>
      <Card title="Backups" note={outside.schedule ? `every ${outside.schedule.every_minutes} min` : 'once a day'}>
        <Rows
          heads={['Backup', 'Size', 'Stored on', 'Verified']}
          none="There is no backup yet."
          rows={all.filter((b) => b.cluster === cluster).map((b) => [<><BackupId cluster={cluster} taken={b.taken} /><Time at={b.taken} /></>, size(b.size), [...b.machines, ...b.targets].join(', '), b.keys === null ? '' : `${thousands(b.keys)} keys, revision ${b.revision}`])}
        />
        <div class="pad">
          <p class="muted">A backup holds Kubernetes' objects and secrets, not the contents of volumes. To take one now:</p>
          <Cmd>{`qb cluster backup ${cluster}`}</Cmd>
        </div>
      </Card>
      <Card title="Off-site copies">
        <Rows
          heads={['Target', 'Address', 'Newest copy']}
          none={withSite('No backup target is configured. An owner can add one with qb backup target add.')}
          rows={outside.targets.map((t) => {
            const newest = t.copies.find((copy) => copy.cluster === cluster);
            return [t.name, t.url, t.error ? <span class="t-bad">{t.error}</span> : newest ? <Status tone="ok"><Time at={newest.taken} /></Status> : 'none reported'];
          })}
        />
      </Card>
    </>
  );
}

const ADDON_STATES = { applied: ['ok', 'applied'], waits: ['busy', 'waiting'], failed: ['bad', 'failed'] } as const;

function Addons({ c }: { c: ClusterView }) {
  const rows = c.addons.map((a) => {
    const [tone, word] = ADDON_STATES[a.state];
    const what = (
      <>
        {a.name} {a.version}
        {(a.values ?? []).map((value) => <div key={value} class="muted mono">{value}</div>)}
        {a.text ? <div class="muted">{withSite([a.text, a.remedy].filter(Boolean).join('; '))}</div> : null}
      </>
    );
    return [what, <span class="nowrap"><Observed tone={tone}>{a.removed && a.state !== 'failed' ? 'removing' : word}</Observed></span>];
  });
  return (
    <Card title="Add-ons">
      <Rows heads={['Add-on', 'State']} none="No add-ons are installed." rows={rows} />
      <div class="pad">
        <p class="muted">Add-ons have full access to the cluster, so they are signed in a terminal. To list the available ones and preview an installation:</p>
        <Cmd>qb cluster addon catalogue</Cmd>
        <Cmd>{`qb cluster addon set ${c.name} traefik --plan`}</Cmd>
      </div>
    </Card>
  );
}

export function Upkeep({ c }: { c: ClusterView }) {
  const newer = (useLive(data.value?.bundles) ?? []).filter((b) => b.name === c.driver && b.version.localeCompare(c.version, 'en', { numeric: true }) > 0);
  return (
    <>
      <Backups cluster={c.name} />
      <Card title="Upgrade" note={`runs ${c.version}`}>
        <div class="pad">
          <p class="muted">{newer.length > 0 ? "A browser's key may not sign an upgrade. To preview it in a terminal:" : 'The site has no newer bundle. To list the available releases:'}</p>
          {newer.length === 0 ? <Cmd>qb release list</Cmd> : newer.map((b) => <Cmd key={b.digest}>{`qb cluster upgrade ${c.name} --version ${b.version} --plan`}</Cmd>)}
        </div>
      </Card>
      <Addons c={c} />
    </>
  );
}
