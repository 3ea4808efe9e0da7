// The upgrade of a cluster: its progress, the versions on offer, and what blocks each.

import type { ClusterUpgradeView, ClusterView } from '../../api/schema.ts';
import { Blockers } from '../../dialogs/cluster/parts.tsx';
import { sitePath } from '../../state/app.ts';
import { upgradeBlockers } from '../../state/cluster/upgrade.ts';
import { compareVersions } from '../../state/cluster/versions.ts';
import { data, useLive } from '../../state/data.ts';
import { plural } from '../../state/format.ts';
import { useHasModule } from '../../state/module.ts';
import { Card } from '../../ui/card.tsx';
import { FormButton } from '../../ui/order.tsx';
import { Findings, Link, Loading, Observed, Time, Why } from '../../ui/parts.tsx';

const STATES = { rolling: ['busy', 'running'], halted: ['act', 'stopped'], done: ['ok', 'finished'] } as const;

function LastUpgrade({ c, upgrade: { state, version, done, since } }: { c: ClusterView; upgrade: ClusterUpgradeView }) {
  const [tone, word] = STATES[state];
  const errors = c.findings.filter(({ severity }) => severity === 'error');
  return (
    <section class="card bottom">
      <div class="ch">
        <h2>Upgrade to {version}</h2>
        <Observed tone={tone}>{word}</Observed>
        <span class="muted"><Time at={since} /></span>
        {state === 'rolling' ? <FormButton look="sm end" input={{ kind: 'upgrade', cluster: c.name, mode: 'stop' }}>Stop</FormButton> : null}
        {state === 'halted' ? <FormButton look="sm p end" input={{ kind: 'upgrade', cluster: c.name, mode: 'resume' }}>Resume</FormButton> : null}
      </div>
      {state === 'done' ? null : (
        <div class="cb">
          {/* The button Resume replaces the command of a stopped upgrade. */}
          {c.waiting_on ? <Why waits={c.waiting_on.code === 'upgrade.halted' ? { ...c.waiting_on, command: null } : c.waiting_on} /> : null}
          <label class="upgraded">
            {done} of {plural(c.members.length, 'node')} upgraded
            <progress value={done} max={c.members.length} />
          </label>
          {c.members.map(({ node, host, work }) =>
            work && work.state !== 'done' ? (
              <p key={node} class={work.error ? 't-bad' : 'muted'}><b>{host}</b>, step {work.step} of {work.steps}: {work.error ?? work.title}</p>
            ) : null,
          )}
          {errors.length > 0 ? <Findings findings={errors} plain /> : null}
          <Link class="btn sm gap" to={sitePath('clusters', c.name, 'progress')}>Progress of each node</Link>
        </div>
      )}
    </section>
  );
}

function Candidate({ c, version, isTrusted }: { c: ClusterView; version: string; isTrusted: boolean }) {
  const untrusted = { text: 'The site does not trust the publisher of this bundle. An owner can add the publisher.' };
  const blockers = isTrusted ? upgradeBlockers(c, version) : [untrusted];
  const isBlocked = blockers.some((blocker) => !('isWarning' in blocker));
  return (
    <li>
      <div>
        <p class="row wrap">
          <b>Kubernetes {version}</b>
          <Observed tone={isBlocked ? 'bad' : blockers.length > 0 ? 'act' : 'ok'}>{isBlocked ? 'blocked' : 'available'}</Observed>
          {isBlocked ? null : <FormButton look="sm p end" about={`to ${version}`} input={{ kind: 'upgrade', cluster: c.name, version }}>Plan the upgrade</FormButton>}
        </p>
        <Blockers cluster={c.name} all={blockers} />
      </div>
    </li>
  );
}

export function Upgrade({ c }: { c: ClusterView }) {
  const resource = data.value?.bundles;
  const newer = useLive(resource)?.filter(({ name, version }) => name === c.driver && compareVersions(version, c.version) > 0);
  const hasModule = useHasModule();
  const last = c.upgrade && <LastUpgrade c={c} upgrade={c.upgrade} />;
  if (c.upgrade?.state === 'rolling') return last;
  if (!newer) return <>{last}{resource && <Loading resource={resource} what="bundles" />}</>;
  const versions = [...new Set(newer.map(({ version }) => version))].sort(compareVersions);
  return (
    <>
      {last}
      <Card title="Newer versions" note={`${c.name} has ${c.version}`}>
        <p class="pad muted">
          {versions.length === 0
            ? 'The site has no newer version yet.'
            : 'An upgrade runs preflight, takes a backup, and upgrades the control plane before the workers. Its plan shows which pods would block a drain.'}
        </p>
        <ul class="entries">
          {versions.map((version) => (hasModule
            ? <Candidate key={version} c={c} version={version} isTrusted={newer.some((b) => b.version === version && b.publisher)} />
            : <li key={version}><b>Kubernetes {version}</b></li>))}
        </ul>
      </Card>
      <p class="row wrap">
        <Link to={`${sitePath('actions', 'get-kubernetes')}?cluster=${c.name}`} class={versions.length === 0 ? 'btn p' : 'btn'}>Add a Kubernetes version</Link>
        <Link to={`${sitePath('actions', 'upload-bundle')}?cluster=${c.name}`} class="btn">Upload a bundle</Link>
      </p>
    </>
  );
}
