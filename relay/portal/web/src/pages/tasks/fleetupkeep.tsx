// The tab Manage of a fleet: changes that wait for signatures, its list of sites, its bundles and settings, and the repair of its log.

import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { Picker } from '../../dialogs/controls.tsx';
import { visible } from '../../signed/strict.ts';
import { pageSigner } from '../../state/fleet/entries.ts';
import { type Printed, useQuery, useTask } from '../../state/tasks.ts';
import { directory } from '../../state/terminal.ts';
import { Link } from '../../ui/parts.tsx';
import { TaskButton, Unanswered } from '../../ui/task.tsx';
import { canSign, type Fleet } from '../rollouts/parts.tsx';
import { TrustedFleet } from '../trusted/fleet.tsx';
import { whyNotHere } from './fleetpeople.tsx';
import { FleetChannels, FleetPolicy, FleetRecovery } from './fleetsettings.tsx';
import { OnlyInPortal, OperationForm, Progress } from './parts.tsx';
import { BundleField, BundlePlan, type VerifiedFile } from './software.tsx';

const Heading = ({ children }: { children: string }) => <div class="sec"><h2>{children}</h2></div>;

/** Its forms are made only while it is open, since each polls the terminal. */
function Section({ title, children }: { title: string; children: ComponentChildren }) {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <div class="sec"><h2>{title}</h2><button type="button" class="btn sm" aria-expanded={isOpen} aria-label={`${isOpen ? 'Hide' : 'Show'}: ${title}`} onClick={() => setOpen(!isOpen)}>{isOpen ? 'Hide' : 'Show'}</button></div>
      {isOpen ? children : null}
    </>
  );
}

/** `qb` has verified these against the fleet's log. The terminal shows a change in full before it asks. */
function Waiting({ fleet, refresh }: { fleet: string; refresh(): Promise<void> }) {
  const answer = useQuery<Printed<{ id: string; have: number; need: number; sentence: string; entry: { by: string } }[]>>({ waiting: { fleet } });
  const task = useTask(({ run }) => run?.approve?.fleet === fleet, () => void refresh().then(answer.retry));
  return (
    <section class="card pad">
      {answer.value?.document.length === 0 ? <p class="muted">No change waits for signatures.</p> : null}
      {answer.value?.document.map(({ id, have, need, sentence, entry }) => (
        <p key={id} class="row wrap bottom">
          <span class="grow any">{visible(sentence)}<span class="sub2 block">Proposed by {entry.by}; {have} of {need} signatures</span></span>
          <TaskButton task={task} look="" request={{ run: { approve: { fleet, id } } }}>Review and sign</TaskButton>
        </p>
      )) ?? <Unanswered answer={answer}>Reading the waiting changes.</Unanswered>}
      <Progress task={task} done={null} />
    </section>
  );
}

export function FleetUpkeep(fleet: Fleet) {
  const admin = pageSigner(fleet.snapshot.log);
  return admin === null ? <AtTerminal {...fleet} /> : <TrustedFleet log={fleet.snapshot.log} admin={admin} />;
}

function AtTerminal({ snapshot: { log }, sites, refresh }: Fleet) {
  const [file, setFile] = useState<number | null>(null);
  const [[name], setName] = useState<readonly string[]>([]);
  const repair = useTask(({ run }) => run?.repair?.fleet === log.id, () => void refresh());
  if (!canSign(log)) {
    return <section class="card pad"><p class="bottom">Sign waiting changes, add and remove sites, upload bundles, change settings and channels, and repair the fleet's log.</p><OnlyInPortal why={whyNotHere(log)} /></section>;
  }
  const others = directory.value?.sites.filter(({ id, fleet }) => fleet === null && !log.sites.has(id)) ?? [];
  return (
    <>
      <Heading>Waiting for signatures</Heading>
      <Waiting fleet={log.id} refresh={refresh} />
      <Heading>Add a site</Heading>
      <section class="card pad row wrap">
        {others.length === 0 ? <p class="muted">This computer has no site outside the fleet.</p> : null}
        {others.map((site) => <Link key={site.id} to={`/${site.address}/actions/fleet.join`} class="btn">Add {site.name}</Link>)}
      </section>
      <Heading>Upload a bundle</Heading>
      <OperationForm<VerifiedFile>
        kind="push-fleet-bundle" owner={log.id} verb="Send it to the relay" showPlan={(plan) => <BundlePlan file={plan} />}
        request={file === null ? 'Choose a bundle file.' : { 'push-fleet-bundle': { fleet: log.id, file } }} done={<p>Sites download it when a rollout names it.</p>}
      >
        <BundleField set={setFile} />
      </OperationForm>
      <Heading>Remove a site from the list</Heading>
      <OperationForm
        kind="unlist" owner={log.id} verb="Remove it from the list" request={name ? { unlist: { fleet: log.id, name } } : 'Choose a site.'}
        onDone={() => void refresh()} done={null}
      >
        <Picker
          label="Site" options={sites.map((site) => ({ value: site.name }))} value={name ? [name] : []} set={setName} empty="The fleet lists no site."
          help="For a site that has left or no longer exists. One that is still in the fleet keeps obeying it, but is no longer shown."
        />
      </OperationForm>
      <Section title="Alert channels"><FleetChannels fleet={log.id} /></Section>
      <Section title="Owners who must sign"><FleetPolicy log={log} refresh={refresh} /></Section>
      <Section title="Recovery keys"><FleetRecovery log={log} refresh={refresh} /></Section>
      <Heading>Repair the log</Heading>
      <section class="card pad">
        <p class="muted bottom">If the relay was restored from a backup, this sends it the signed entries that it lost and that this computer or a site has.</p>
        <TaskButton task={repair} look="" request={{ run: { repair: { fleet: log.id } } }}>Repair the log</TaskButton>
        <Progress task={repair} done={null} />
      </section>
    </>
  );
}
