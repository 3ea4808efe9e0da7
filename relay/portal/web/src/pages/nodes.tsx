// Nodes: which machines do I have, which knock?

import { useMemo } from 'preact/hooks';
import type { NodeView } from '../api/schema.ts';
import { dialog, route, setQuery, sitePath } from '../state/app.ts';
import { data, useLive } from '../state/data.ts';
import { nodesCsv, save } from '../state/export.ts';
import { cameByRelay, isMember, nodeFilter, orderOf, sortNodes } from '../state/filter.ts';
import { plural, size } from '../state/format.ts';
import { FormButton } from '../ui/order.tsx';
import { SetupLinks } from '../ui/setuplinks.tsx';
import { Icon } from '../ui/icons.tsx';
import { Empty, isOld, Link, Loading, nodeTone, PageHead, Stale, Status } from '../ui/parts.tsx';
import { NodeTable, selected } from './nodetable.tsx';
import { Filter, Segmented } from '../ui/controls.tsx';
import { isOutdated } from '../state/freshness.ts';

const STATES: Record<string, string> = { '': 'All', waiting: 'Waiting', pool: 'Pool', attached: 'Attached', trouble: 'Unhealthy' };

function Section({ title, status, note, list, children, waiting }: { title: string; status?: preact.ComponentChildren; note?: string; list: NodeView[]; children?: preact.ComponentChildren; waiting?: boolean }) {
  const folded = list.length > 50 && !route.value.query.has('open');
  return (
    <>
      <div class="sec">
        <h2>{title}</h2>
        {status}
        <span class="c">{note}</span>
        <span class="end row">{children}</span>
      </div>
      <section class="card">
        {folded ? (
          <p class="pad row">
            <span class="grow muted">{plural(list.length, 'node')}, {isOutdated() ? 'state unknown' : `${list.filter((n) => nodeTone(n) === 'ok').length} healthy`}</span>
            <button type="button" class="btn sm" onClick={() => setQuery('open', '1', false)}>Show all {list.length}</button>
          </p>
        ) : (
          <NodeTable list={list} {...(waiting ? { waiting } : {})} />
        )}
      </section>
    </>
  );
}

export function NodesPage() {
  const d = data.value;
  const all = useLive(d?.nodes);
  const site = useLive(d?.site);
  const alerted = new Set(useLive(d?.alerts)?.filter((a) => a.resolved === null).map((a) => a.subject));
  const line = route.value.query.get('where') ?? '';
  const test = useMemo(() => nodeFilter(line), [line]);
  if (!d) return null;
  if (!all) return <Loading resource={d.nodes} what="nodes" />;
  const state = route.value.query.get('state') ?? '';
  const inTrouble = (n: NodeView): boolean => alerted.has(n.name) || ['node.silent', 'unit.unwell', 'step.failed'].includes(n.waiting_on?.code ?? '');
  const isIn = (id: string) => (n: NodeView): boolean => id === '' || n.state === id || (id === 'attached' && n.state === 'detaching') || (id === 'trouble' && inTrouble(n));
  const ofState = isIn(state);
  const list = sortNodes((test ? all.filter(test) : all).filter(ofState), orderOf(route.value.query));
  const waiting = list.filter((n) => n.state === 'waiting');
  const pool = list.filter((n) => n.state === 'pool');
  const revoked = list.filter((n) => n.state === 'revoked');
  const inClusters = new Map<string, NodeView[]>();
  for (const n of list)
    if (n.state === 'attached' || n.state === 'detaching') {
      const name = n.cluster ?? 'leaving';
      inClusters.set(name, [...(inClusters.get(name) ?? []), n]);
    }
  const chosen = all.filter((n) => selected.value.has(n.id));
  const chosenWaiting = chosen.filter((n) => n.state === 'waiting');
  const chosenPool = chosen.filter((n) => n.state === 'pool');
  // What only the relay heard is let in one by one, with its words.
  const heard = waiting.filter((n) => !cameByRelay(n));
  const toAuthorize = chosenWaiting.length > 0 ? chosenWaiting : heard.length > 0 ? heard : waiting.slice(0, 1);
  const clusters = d.clusters.value.value ?? [];
  const target = clusters[0];
  const cores = pool.reduce((s, n) => s + (n.facts?.cores ?? 0), 0);
  const memory = pool.reduce((s, n) => s + (n.facts?.memory_bytes ?? 0), 0);
  const members = all.filter(isMember).length;
  const knocking = all.filter((n) => n.state === 'waiting').length;
  return (
    <div class={isOld(d.nodes as never) ? 'oldpage' : ''}>
      <PageHead
        title="Nodes"
        status={knocking > 0 ? <Status tone="act">{plural(knocking, 'machine waiting', 'machines waiting')}</Status> : null}
        sub={`${plural(members, 'node')}, ${knocking} waiting for authorization`}
      >
        <Link to={sitePath('add')} class="btn">
          <Icon name="package-plus" />
          Add machines
        </Link>
        {toAuthorize.length > 0 && site?.founded ? (
          <button type="button" class="btn p" data-key="a" onClick={() => (dialog.value = { kind: 'authorize', nodes: toAuthorize })}>
            <Icon name="pen-line" />
            Authorize {plural(toAuthorize.length, 'node')}
          </button>
        ) : null}
      </PageHead>
      <Stale resource={d.nodes} />
      <div class="row wrap filters">
        <Segmented label="State" options={Object.keys(STATES)} value={state} set={(id) => setQuery('state', id, false)} text={(id) => `${STATES[id]} ${all.filter(isIn(id)).length}`} />
        <Filter label="Filter" hint="state:waiting zone:rack-1 disk>80" value={line} set={(text) => setQuery('where', text)} />
        {test === null ? <span class="t-act">The filter has an unknown term. Possible terms: state zone cluster role label os disk mem cpu silent.</span> : null}
        {line && test ? <span class="faint">{list.length} of {all.length}</span> : null}
        {line ? (
          <button type="button" class="btn sm q" onClick={() => setQuery('where', null)}>
            Clear filter
          </button>
        ) : null}
        {list.length > 0 ? (
          <span class="row end">
            <button type="button" class="btn sm" data-key="e" onClick={() => save(`${d.name}-nodes.csv`, 'text/csv', nodesCsv(list))}>Export CSV</button>
            <button type="button" class="btn sm" onClick={() => save(`${d.name}-nodes.json`, 'application/json', JSON.stringify(list, null, 2))}>JSON</button>
          </span>
        ) : null}
      </div>
      {chosen.length > 0 ? (
        <div class="bulk" role="region" aria-label="Selected nodes">
          <b>{chosen.length} selected</b>
          {chosenPool.length > 0 && target ? (
            <button type="button" class="btn sm" data-key="t" onClick={() => (dialog.value = { kind: 'attach', cluster: target.name, nodes: chosenPool })}>
              <Icon name="plug" small />
              Attach {plural(chosenPool.length, 'node')}
            </button>
          ) : null}
          <button type="button" class="btn sm q" onClick={() => (selected.value = new Set())}>
            Select none
          </button>
        </div>
      ) : null}
      {all.length === 0 ? (
        <Empty title="No machine has appeared yet">
          <p class="muted">Install the package on a Linux machine. It finds the site by itself and appears here within seconds.</p>
        </Empty>
      ) : list.length === 0 ? (
        <Empty title="No node matches">
          <p class="muted">{plural(all.length, 'node')} without the filter.</p>
          <button type="button" class="btn" onClick={() => { setQuery('where', null); setQuery('state', null); }}>Clear filter</button>
        </Empty>
      ) : null}
      {waiting.length > 0 ? (
        <Section title="Waiting" note="Compare each fingerprint with the machine: sudo qb-agent id" list={waiting} waiting>
          {site && !site.founded ? <span class="faint">The first authorization founds the site</span> : null}
        </Section>
      ) : null}
      {waiting.length > 0 && site && !site.founded ? <p class="bottom"><SetupLinks site={site} /></p> : null}
      {pool.length > 0 ? (
        <Section title="Pool" note={`${plural(pool.length, 'node')} · ${plural(cores, 'core')} · ${size(memory)}`} list={pool}>
          {target ? (
            <FormButton look="sm" input={{ kind: 'attach', cluster: target.name, nodes: chosenPool }}>
              Attach to a cluster
            </FormButton>
          ) : null}
        </Section>
      ) : null}
      {[...inClusters].sort().map(([name, nodes]) => (
        <Section key={name} title={name} note={plural(nodes.length, 'node')} list={nodes}>
          <Link to={sitePath('clusters', name)} class="btn sm">
            Open {name}
          </Link>
        </Section>
      ))}
      {revoked.length > 0 ? <Section title="Revoked" note="permanently removed" list={revoked} /> : null}
    </div>
  );
}
