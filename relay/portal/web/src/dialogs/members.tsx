// Attaching nodes to a cluster, and detaching them.

import type { VerifiedNode } from '../signed/fold.ts';
import { attachRequest, type Change, changeFor } from '../signed/orders.ts';
import { route, sitePath } from '../state/app.ts';
import { diskPercent } from '../state/filter.ts';
import { byName, plural, size } from '../state/format.ts';
import type { NodeRole } from '../signed/intent.ts';
import { byKey, sorted } from '../signed/schema.ts';
import { Icon } from '../ui/icons.tsx';
import { OrderButton } from '../ui/order.tsx';
import { Check, Cmd, roleWord } from '../ui/parts.tsx';
import { NodeList } from './nodelist.tsx';
import { type Form, hasNode, orBlocked, withNode } from './form.ts';
import { DrainFields, drainFlags, readDrain } from './operations/drain.tsx';
import { attempt } from './operations/typed.ts';
import { Field, Segmented } from '../ui/controls.tsx';

/** How many of `fit` new nodes join a control plane of `planes`: the site accepts only 1, 3 or 5. */
function newPlanes(planes: number, fit: number): number {
  if (planes > 0) return planes % 2 === 0 ? 1 : 0;
  return fit >= 5 ? 5 : fit >= 3 ? 3 : 1;
}

export const attach: Form<'attach'> = (input, { site, observed, planned, edit }) => {
  const clusters = site.fold.clusters.map((c) => c.name).sort();
  const { cluster: name = clusters[0] ?? '', roles = {} } = input;
  // Roles are suggested only where the signed history proves the present ones.
  const isExact = site.cluster(name)?.isExact === true;
  const hand = !isExact || (input.manual ?? input.nodes.length > 0);
  const views = new Map(observed.map((n) => [n.id, n]));
  const chosen = hand ? input.nodes : site.nodes.filter((n) => planned.includes(n.id));
  const pool = site.nodes.filter((n) => views.get(n.id)?.state === 'pool' || hasNode(chosen, n.id)).sort(byName);
  const members = site.nodes.filter((n) => n.cluster === name);
  // A node that is still leaving its cluster is free by the signed history, but not in the pool yet.
  const wanted = input.count ?? (pool.length === 2 && members.length === 0 ? 1 : Math.min(3, pool.length));
  const picked = pool.filter((n) => hasNode(input.nodes, n.id));
  const planes = members.filter((m) => m.role === 'control-plane').length;
  const fit = picked.filter((n) => !n.probation);
  const usual = isExact ? fit.slice(0, newPlanes(planes, fit.length)) : [];
  const roleOf = (n: VerifiedNode): NodeRole => roles[n.id] ?? (usual.includes(n) ? 'control-plane' : 'worker');
  const fault = site.mismatch(chosen) ?? (name === '' ? 'Create a cluster first.' : null);
  const cannotStart = isExact && planes === 0 && pool.every((n) => n.probation);
  const limited = pool.filter((n) => n.probation && (cannotStart || hasNode(chosen, n.id))).map((n) => n.name);
  const request = hand ? attachRequest(name, picked.map((n) => ({ node: n.id, role: roleOf(n) }))) : { attach: { cluster: name, count: wanted } };
  const [change, refusal] = orBlocked(fault ?? ((hand ? picked.length : wanted) > 0 ? changeFor(site, request) : null));
  const control = hand && isExact ? planes + picked.filter((n) => roleOf(n) === 'control-plane').length : 0;
  const cps = picked.filter((n) => roleOf(n) === 'control-plane').map((n) => n.name);
  const workers = picked.filter((n) => roleOf(n) === 'worker').map((n) => n.name);
  const command = hand ? `qb cluster attach ${name}${workers.map((w) => ` ${w}`).join('')}${cps.length > 0 ? ` --control-plane ${cps.join(',')}` : ''}` : `qb cluster attach ${name} -n ${wanted || 1}`;
  return {
    title: `Attach nodes to ${name}`,
    icon: 'plug',
    change,
    blocked: refusal ?? (pool.length === 0 ? 'The pool is empty. Authorize machines first.' : !change ? 'Choose the nodes to attach.' : null),
    command,
    follow: [sitePath('clusters', name, 'progress'), 'Follow the attach'],
    warn: control > 0 && control % 2 === 0 ? <div class="why act note"><span class="t-act"><Icon name="dia" /></span><div>{control === 2 ? 'Two control plane nodes cannot survive a failure: etcd needs both.' : 'An even number of control plane nodes does not improve fault tolerance.'} Use {control - 1} or {control + 1}.</div></div> : null,
    left: (
      <>
        {clusters.length > 1 ? (
          <label class="fld block">
            <span class="lbl">Cluster</span>
            <span class="inp"><select value={name} onChange={(e) => edit({ cluster: e.currentTarget.value })}>{[...new Set([...clusters, name])].map((x) => <option key={x}>{x}</option>)}</select></span>
          </label>
        ) : null}
        {hand ? null : (
          <div class="fld">
            <div class="lbl" id="howmany">Number of nodes</div>
            <div class="row">
              <span class="step" role="group" aria-labelledby="howmany">
                <button type="button" aria-label="One fewer" disabled={wanted <= 1} onClick={() => edit({ count: wanted - 1 })}><Icon name="minus" small /></button>
                <b aria-live="polite">{wanted}</b>
                <button type="button" aria-label="One more" disabled={wanted >= pool.length} onClick={() => edit({ count: wanted + 1 })}><Icon name="plus" small /></button>
              </span>
              <span class="muted">of {pool.length} in the pool</span>
            </div>
          </div>
        )}
        <div class="fld">
          <div class="lbl">Placement</div>
          <Segmented label="Placement" layout="wide" options={isExact ? [false, true] : [true]} value={hand} set={(manual) => edit({ manual })} text={(manual) => (manual ? 'Manual' : 'Automatic')} />
          <p class="faint">{hand ? 'You choose the nodes and their roles.' : 'This door chooses from the pool, spread over zones. You sign the nodes that it names.'}</p>
        </div>
        <div class="fld">
          <div class="lbl">{hand ? 'Nodes' : 'Nodes that the plan chose'}</div>
          <NodeList nodes={pool} chosen={chosen}>
            {(n) => {
              const on = hasNode(chosen, n.id);
              const view = views.get(n.id);
              const disk = (view && diskPercent(view)) ?? 0;
              return (
                <li key={n.id} class={on ? 'on' : ''}>
                  <Check
                    on={on}
                    set={(yes) => edit({ manual: true, nodes: withNode(chosen, n, yes) })}
                    label={`Attach ${n.name}`}
                  />
                  <span class="nm">{site.host(n.id)}</span>
                  <span class={disk >= 90 ? 'sub2 grow clip t-act' : 'sub2 grow clip'}>{disk >= 90 ? `disk ${disk} % full` : view?.facts ? `${view.facts.cores} cores, ${size(view.facts.memory_bytes)}` : ''}</span>
                  {hand && on ? (
                    <select aria-label={`Role of ${n.name}`} value={roleOf(n)} onChange={(e) => edit({ roles: { ...roles, [n.id]: e.currentTarget.value as NodeRole } })}>
                      <option value="control-plane">control plane</option>
                      <option value="worker">worker</option>
                    </select>
                  ) : <span class="faint nowrap">{view?.facts?.zone}</span>}
                </li>
              );
            }}
          </NodeList>
          {limited[0] ? (
            <>
              <p class="muted gap">Machines on probation can only be workers. End it for one machine at a time, or for all with the command.</p>
              <p class="gap"><OrderButton order="node.authorize" fields={{ node: limited[0] }} look="sm">End the probation of {limited[0]}</OrderButton></p>
              <Cmd>{`qb node authorize ${limited.join(' ')}`}</Cmd>
            </>
          ) : null}
        </div>
      </>
    ),
  };
};

export const detach: Form<'detach'> = ({ cluster, nodes: these, confirmation: typed = '', drain = {} }, { site, observed, edit }) => {
  const views = new Map(observed.map((n) => [n.id, n]));
  // The door only decides which verified nodes are offered. The site refuses to detach one that is not a member.
  const members = site.nodes.filter((n) => views.get(n.id)?.cluster === cluster || hasNode(these, n.id)).sort(byName);
  const silent = these.filter((m) => views.get(m.id)?.waiting_on?.code === 'node.silent');
  const [choices, wrongChoice] = attempt(() => readDrain(drain));
  const flags = choices ? drainFlags(choices) : '';
  const fault = site.mismatch(these) ?? (these.length === 0 ? 'Choose the nodes to detach.' : wrongChoice);
  const order = fault ? null : { 'cluster.detach': { cluster, nodes: sorted(these.map((m) => m.id), byKey()) } };
  const change: Change | null = order && { action: choices && flags ? { 'with.drain': { order, choices } } : order, expect: [`cluster/${cluster}`] };
  const blocked = fault ?? (typed === cluster ? null : `Type ${cluster} to confirm.`);
  return {
    title: `Detach nodes from ${cluster}`,
    icon: 'plug',
    change,
    blocked,
    command: `qb cluster detach ${cluster} ${these.map((m) => m.name).join(' ')}${flags}`.trim(),
    follow: [sitePath('clusters', cluster, 'progress'), 'Follow the detach'],
    danger: true,
    warn: (
      <div class="why bad note">
        <span class="t-bad"><Icon name="octagon-x" /></span>
        <div class="grow">
          <b>Workloads on {these.length === 1 ? these[0]?.name : plural(these.length, 'node')} at site {route.value.site} will stop.</b> <span class="muted">Each host is restored to its state before the attach.{silent.length > 0 ? ` Unreachable hosts are cleaned up when they return: ${silent.map((m) => m.name).join(', ')}.` : ''}</span>
        </div>
      </div>
    ),
    left: (
      <>
        <div class="fld">
          <div class="lbl">Members</div>
          <NodeList nodes={members} chosen={these}>
            {(m) => (
              <li key={m.id} class={hasNode(these, m.id) ? 'on' : ''}>
                <Check on={hasNode(these, m.id)} set={(on) => edit({ nodes: withNode(these, m, on) })} label={`Detach ${m.name}`} />
                <span class="nm grow">{site.host(m.id)}</span>
                <span class="faint">{m.role && roleWord(m.role)}</span>
              </li>
            )}
          </NodeList>
        </div>
        <Field label={`Type the cluster's name, ${cluster}`} value={typed} set={(text) => edit({ confirmation: text.trim() })} />
        <details class="fld">
          <summary>Drain options</summary>
          <DrainFields typed={drain} edit={(edited) => edit({ drain: { ...drain, ...edited } })} unset="The site's policy" />
        </details>
      </>
    ),
  };
};
