// Scheduled maintenance, the policies for maintenance, drains and healing, and the nodes being healed.

import type { CareView, DrainPolicyView, HealingView, MaintenancePolicyView } from '../api/schema.ts';
import { sitePath } from '../state/app.ts';
import { timeText } from '../state/maintenance.ts';
import { usePart } from '../state/data.ts';
import { plural } from '../state/format.ts';
import { Card, Rows } from '../ui/card.tsx';
import { FormButton } from '../ui/order.tsx';
import { Cmd, Link, Loading, PageHead, Stale, Status, Time } from '../ui/parts.tsx';
import { Queue } from './operations/queue.tsx';
import { Schedule } from './operations/schedule.tsx';
import { BackupTargets } from './operations/targets.tsx';
import { SystemUpdates } from './operations/updates.tsx';

/** The door names a command for what the buttons below do. */
const withoutCommand = (reason: string): string => reason.replace(/ \(run `qb heal \w+`\)|: qb heal set$/, '');

function HealingState({ view }: { view: HealingView }) {
  if (view.paused) return <Status tone="act">paused</Status>;
  if (view.budget === 0) return <Status tone="idle">off</Status>;
  return view.idle ? <Status tone="act">blocked</Status> : <Status tone="ok">on</Status>;
}

function Healing({ view }: { view: HealingView }) {
  const isOn = view.budget > 0;
  return (
    <>
      <Card title="Healing" note={<HealingState view={view} />}>
        <div class="cb">
          {view.idle ? <p class="bottom">Healing is inactive: {withoutCommand(view.idle)}</p> : null}
          <dl class="kv">
            <dt>Cordons</dt>
            <dd>{isOn ? `${plural(view.budget, 'node')} at a time, after ${timeText(view.cordon_after_s ?? 0)} unhealthy` : 'never'}</dd>
            <dt>Replaces</dt>
            <dd>{isOn && view.replace_after_s !== null ? `workers with nodes from the pool, ${timeText(view.replace_after_s)} after they are cordoned` : 'never'}</dd>
          </dl>
          <div class="row wrap gap">
            {isOn || view.paused ? <FormButton input={{ kind: 'pause-healing', paused: !view.paused }}>{view.paused ? 'Resume healing' : 'Pause healing'}</FormButton> : null}
            <FormButton input={{ kind: 'healing' }}>Edit healing policy</FormButton>
          </div>
        </div>
      </Card>
      <Card title="Unhealthy nodes">
        <Rows
          heads={['Node', 'State', 'Cause', 'Next']}
          none="There are no unhealthy nodes."
          rows={view.nodes.map((n) => [<Link to={sitePath('nodes', n.node)} class="a">{n.node}</Link>, n.state === 'sick' ? 'unhealthy' : n.state, n.cause, n.next === view.idle ? 'nothing' : n.next])}
        />
      </Card>
    </>
  );
}

function Consent({ view }: { view: MaintenancePolicyView }) {
  if (!view.consent) return <>not required</>;
  if (view.consent_until !== null) return <>given until <Time at={view.consent_until} /></>;
  return (
    <>
      required, not given yet
      <Cmd on="any machine of the site">sudo touch /etc/qb/consent</Cmd>
    </>
  );
}

const Policy = ({ view }: { view: MaintenancePolicyView }) => (
  <Card title="Drains, restarts and updates">
    <div class="cb">
      <dl class="kv">
        <dt>Site window</dt>
        <dd>{view.window ? <code>{view.window}</code> : 'none'}</dd>
        <dt>On-site consent</dt>
        <dd><Consent view={view} /></dd>
        <dt>Upgrades</dt>
        <dd>{view.drain_upgrades ? 'drain each node first' : 'do not drain nodes'}</dd>
      </dl>
      <div class="row wrap gap">
        <FormButton input={{ kind: 'maintenance' }}>Edit maintenance policy</FormButton>
      </div>
    </div>
  </Card>
);

const Drains = ({ view }: { view: DrainPolicyView }) => (
  <Card title="Drain policy">
    <div class="cb">
      <dl class="kv">
        <dt>Pods with emptyDir</dt>
        <dd>{view.delete_emptydir_data === null ? 'evicted, except by detaches and healing' : view.delete_emptydir_data ? 'evicted' : 'not evicted'}</dd>
        <dt>Pods without a controller</dt>
        <dd>{view.force ? 'evicted, except by upgrades' : 'not evicted'}</dd>
        <dt>Timeout</dt>
        <dd>{timeText(view.timeout_s ?? 1_800)}, then {view.on_timeout === 'delete' ? 'pods are deleted despite their budgets' : 'the drain is undone'}</dd>
      </dl>
      <div class="row wrap gap">
        <FormButton input={{ kind: 'drain-policy' }}>Edit drain policy</FormButton>
      </div>
    </div>
  </Card>
);

export function MaintenancePage() {
  const [policies, resource] = usePart<CareView>('care', 3_000);
  if (!policies) return <Loading resource={resource} what="policies" />;
  return (
    <>
      <PageHead title="Maintenance" sub="When machines are updated, rebooted or drained, and how unhealthy nodes are handled.">
        <FormButton look="p" input={{ kind: 'maintain' }}>Schedule maintenance</FormButton>
      </PageHead>
      <Stale resource={resource} />
      <div class="maintenance">
        <div>
          <Schedule />
          <Queue view={policies.queue} />
          <SystemUpdates />
          <BackupTargets />
        </div>
        <div>
          <Policy view={policies.maintenance} />
          {policies.drains ? <Drains view={policies.drains} /> : null}
          <Healing view={policies.healing} />
        </div>
      </div>
    </>
  );
}
