// The checklist from no site to a ready cluster.

import { useEffect, useMemo } from 'preact/hooks';
import type { OrgView } from '../../api/schema.ts';
import { Resource, SiteData, useLive } from '../../state/data.ts';
import { isMember } from '../../state/filter.ts';
import { plural } from '../../state/format.ts';
import { offline } from '../../state/freshness.ts';
import { openSteps, type Setup, type Step } from '../../state/newsite.ts';
import { useQuery, useTask } from '../../state/tasks.ts';
import { siteAt, terminal } from '../../state/terminal.ts';
import { Cmd, Link, Loading, PageHead } from '../../ui/parts.tsx';
import { NewFleetLink } from '../../ui/setuplinks.tsx';
import { TaskButton, TaskOutcome, Unanswered } from '../../ui/task.tsx';
import { NewFleet } from '../tasks/newfleet.tsx';
import { TrustedChecklist } from '../trusted/checklist.tsx';
import { NewTrustedFleet } from '../trusted/newfleet.tsx';
import { NewTrustedSite } from '../trusted/newsite.tsx';
import { Attach, FirstCluster } from './cluster.tsx';
import { CreateSite } from './create.tsx';
import { Item, type ItemProps } from './item.tsx';
import { Authorize, Install, Register } from './machines.tsx';

function Checklist({ setup }: { setup: Setup }) {
  const { id } = setup;
  const registration = useQuery<boolean>(setup.relay ? { registration: { site: id } } : null);
  const needsRegistration = setup.relay !== null && registration.value !== true;
  const data = useMemo(() => new SiteData(id), [id]);
  // Each request would be a refused login at the relay, which limits those.
  const live = setup.relay && !registration.value && !registration.problem ? undefined : data;
  const site = useLive(live?.site, true);
  const nodes = useLive(site && live?.nodes, true) ?? [];
  const clusters = useLive(site?.founded ? live?.clusters : undefined, true) ?? [];
  const task = useTask(
    (request) => Object.values(request).some((fields) => 'site' in fields && fields.site === id),
    (request) => request.register && registration.retry(),
  );
  const isFounded = site?.founded === true;
  const open = openSteps({ needsRegistration, isFounded, nodes, clusters });
  const item = (step: Step): ItemProps => ({ step, state: step === open[0] ? 'current' : open.includes(step) ? 'later' : 'done' });
  const waiting = nodes.filter(({ state }) => state === 'waiting');
  const members = `${plural(nodes.filter(isMember).length, 'node')}${waiting.length > 0 ? `, ${waiting.length} more waiting` : ''}`;
  const cluster = clusters.find(({ state }) => state === 'ready') ?? clusters[0];
  const home = `/${siteAt(id)?.address ?? id}`;
  const silence = data.site.problem.value?.detail ?? (site && offline(site) ? 'No machine is connected to the relay.' : undefined);
  return (
    <>
      <PageHead title={`Set up ${setup.name}`} sub={<>The site's words: <span class="mono">{setup.words}</span></>}>
        {isFounded ? <Link to={home} class="btn">Open the site</Link> : null}
      </PageHead>
      {silence && nodes.length > 0 ? <p class="why act any">This is the last known state. {silence}</p> : null}
      <ol class="checklist">
        <Item step="create" state="done" />
        {setup.relay ? (
          <Item {...item('register')}>
            {needsRegistration && (
              <>
                {registration.value === undefined ? <Unanswered answer={registration}>Asking the relay.</Unanswered> : null}
                {registration.value === false || registration.problem ? <Register setup={setup} task={task} /> : null}
              </>
            )}
          </Item>
        ) : null}
        <Item {...item('install')} note={nodes.length > 0 ? plural(nodes.length, 'machine') : 'no machine answers yet'}>
          <Install setup={setup} silence={silence} />
        </Item>
        <Item {...item('authorize')} note={isFounded ? members : undefined}>
          {waiting.length > 0 && (
            <Authorize
              waiting={waiting}
              founder={isFounded || setup.relay ? undefined : site?.door.node}
              button={(ids, label) => <TaskButton task={task} request={ids && { authorize: { site: id, nodes: ids } }}>{label}</TaskButton>}
            />
          )}
        </Item>
        <Item {...item('cluster')} note={cluster?.name}>{isFounded && !cluster && <FirstCluster site={id} home={home} task={task} nodes={nodes} />}</Item>
        <Item {...item('attach')} note={cluster && `${cluster.name}: ${cluster.state}`}>{cluster && <Attach home={home} cluster={cluster} />}</Item>
      </ol>
      {isFounded && site.trust === 'provisional' ? (
        <p class="muted gap">Only your key controls this site. In case you lose it, <Link to={`${home}/keys`} class="underlined">add a second owner or a recovery key</Link>.</p>
      ) : null}
      <TaskOutcome task={task} />
    </>
  );
}

function KnownSite({ id }: { id: string }) {
  const setup = useQuery<Setup>({ setup: { site: id } });
  if (setup.value) return <Checklist setup={setup.value} />;
  return <><PageHead title="Set up a site" /><Unanswered answer={setup}>Reading the site's charter.</Unanswered></>;
}

const NewSite = () => (
  <>
    <PageHead title="New site" sub="A site is a group of machines, usually in one building"><NewFleetLink /></PageHead>
    <ol class="checklist">
      <Item step="create" state="current"><CreateSite /></Item>
      {(['install', 'authorize', 'cluster', 'attach'] as const).map((step) => <Item key={step} step={step} state="later" />)}
    </ol>
  </>
);

const Elsewhere = () => (
  <>
    <PageHead title="Set up a site on your computer" />
    <section class="card pad">
      <p>This page cannot create or found a locked site. That takes the owner's permanent key, which no web page may use.</p>
      <p class="gap">Open the portal on your own computer instead. It keeps the key there, and guides you from the name to the first cluster.</p>
      <Cmd on="your computer">qb portal</Cmd>
    </section>
  </>
);

/** Only a relay has orgs, and only there can a browser create a site or a fleet. */
function NewAtDoor({ isFleet }: { isFleet: boolean }) {
  const orgs = useMemo(() => new Resource<OrgView[]>('/v1/orgs', 60_000), []);
  const all = useLive(orgs);
  const names = all?.map(({ name }) => name);
  if (names) return isFleet ? <NewTrustedFleet orgs={names} /> : <NewTrustedSite invitation={null} orgs={names} />;
  if (orgs.problem.value?.status !== 404) return <Loading resource={orgs} what="your orgs" />;
  return isFleet ? <NewFleet /> : <Elsewhere />;
}

/** `id` is that of a site, `new`, or `fleet` for the form that creates or adds a fleet. */
export function SetupPage({ id }: { id: string }) {
  useEffect(() => {
    document.title = `Set up a ${id === 'fleet' ? 'fleet' : 'site'} · qb`;
  }, [id]);
  return (
    <main class="main narrow" id="main" tabIndex={-1}>
      {terminal.value ? (id === 'fleet' ? <NewFleet /> : id === 'new' ? <NewSite /> : <KnownSite key={id} id={id} />)
        : id === 'new' || id === 'fleet' ? <NewAtDoor isFleet={id === 'fleet'} /> : <TrustedChecklist key={id} id={id} locked={<Elsewhere />} />}
    </main>
  );
}
