// Creating a cluster, and labelling a node.

import { useMemo, useState } from 'preact/hooks';
import type { BundleView, NodeView } from '../api/schema.ts';
import { sitePath } from '../state/app.ts';
import { data, useLive } from '../state/data.ts';
import { size } from '../state/format.ts';
import { capabilities } from '../signed/drivers.ts';
import { labelFault, isName } from '../signed/names.ts';
import type { Label } from '../signed/intent.ts';
import { byText, sorted } from '../signed/schema.ts';
import { chosen, PODS, readSettings, SERVICES, settingsFlags } from '../signed/settings.ts';
import { Cmd, Rehearsal } from '../ui/parts.tsx';
import { SignDialog } from './sign.tsx';
import type { Change } from '../state/sign.ts';
import { isMember } from '../state/filter.ts';

/** The bundle of a new cluster unless somebody picks one: the newest of Kubernetes where a machine can run it. */
export function preferred(usable: BundleView[], nodes: Pick<NodeView, 'executor' | 'state'>[]): BundleView | undefined {
  const able = nodes.some((n) => n.executor && isMember(n));
  const fitting = usable.filter((b) => capabilities(b.name)[able ? 'kubernetes' : 'simulated']);
  return fitting.sort((a, b) => b.version.localeCompare(a.version, 'en', { numeric: true }))[0] ?? usable[0];
}

export function Create() {
  const d = data.value;
  const clusters = useLive(d?.clusters) ?? [];
  const bundles = useLive(d?.bundles) ?? [];
  const nodes = useLive(d?.nodes) ?? [];
  const usable = bundles.filter((b) => b.publisher !== null);
  const next = useMemo(() => {
    for (let n = 100; ; n++) if (!clusters.some((c) => c.name === `clus${n}`)) return `clus${n}`;
  }, [clusters.length]);
  const [typed, setTyped] = useState<string | null>(null);
  const [picked, setPicked] = useState('');
  const [networks, setNetworks] = useState({ pods: '', services: '', endpoints: '', cni: '' });
  const name = typed ?? next;
  const bundle: BundleView | undefined = usable.find((b) => b.digest === picked) ?? preferred(usable, nodes);
  const taken = clusters.some((c) => c.name === name);
  const asked = capabilities(bundle?.name).networks ? readSettings(networks) : {};
  const settings = typeof asked === 'string' ? undefined : chosen(asked);
  const blocked = !bundle ? 'The site has no bundle from a trusted publisher.' : !isName(name) ? 'A name has 1 to 63 lower case letters, digits and -.' : taken ? `There is already a cluster ${name}.` : typeof asked === 'string' ? `${asked}.` : null;
  const change: Change | null = bundle && blocked === null ? { action: { 'cluster.create': { cluster: name, driver: bundle.name, version: bundle.version, bundle: bundle.digest, ...(settings && { settings }) } }, expect: [] } : null;
  return (
    <SignDialog
      title="Create a cluster"
      icon="boxes"
      change={change}
      blocked={blocked}
      command={`qb cluster create ${name}${bundle ? ` --driver ${bundle.name} --bundle ${bundle.digest}` : ''}${settings ? settingsFlags(settings) : ''}`}
      follow={[sitePath('clusters', name), `Open ${name}`]}
      left={
        <>
          <label class="fld block">
            <span class="lbl">Name</span>
            <span class="inp"><input value={name} maxLength={63} autocomplete="off" spellcheck={false} aria-invalid={bundle !== undefined && (!isName(name) || taken)} onInput={(e) => setTyped(e.currentTarget.value)} /></span>
            <span class="faint">Lower case letters, digits and -. Node names in Kubernetes contain it.</span>
          </label>
          <fieldset class="fld">
            <legend class="lbl">Bundle</legend>
            {usable.length === 0 ? (
              <>
                <p class="muted">This site has no bundle from a trusted publisher. Build and upload one in a terminal.</p>
                <Cmd>{`qb cluster create ${isName(name) ? name : 'NAME'}`}</Cmd>
              </>
            ) : (
              <ul class="pick">
                {usable.map((b) => (
                  <li key={b.digest} class={b.digest === bundle?.digest ? 'on' : ''}>
                    <label class="row grow">
                      <input type="radio" name="bundle" checked={b.digest === bundle?.digest} onChange={() => setPicked(b.digest)} />
                      <span class="grow"><span class="nm">{b.name} {b.version}</span><span class="sub2 block">signed by {b.publisher}, {size(b.size)}</span></span>
                      {capabilities(b.name).simulated ? <Rehearsal /> : null}
                    </label>
                  </li>
                ))}
              </ul>
            )}
          </fieldset>
          {capabilities(bundle?.name).networks ? (
            <details class="fld">
              <summary>Networks and endpoint</summary>
              <p class="faint">They cannot be changed later. No node may have an address in these networks.</p>
              {FIELDS.map(([field, label, hint]) => (
                <label key={field} class="fld block">
                  <span class="lbl">{label}</span>
                  <span class="inp"><input name={field} value={networks[field]} placeholder={hint} maxLength={1100} autocomplete="off" spellcheck={false} aria-invalid={typeof asked === 'string' && networks[field] !== ''} onInput={(e) => setNetworks({ ...networks, [field]: e.currentTarget.value })} /></span>
                </label>
              ))}
              <label class="row">
                <input type="checkbox" checked={networks.cni !== ''} onChange={(e) => setNetworks({ ...networks, cni: e.currentTarget.checked ? 'none' : '' })} />
                <span>An add-on provides the pod network, not qb: Calico, Cilium, Flannel or your own</span>
              </label>
              <p class="faint">Names or addresses of your own load balancer: up to 4, the first optionally with a port. The API server's certificates include them.</p>
            </details>
          ) : null}
        </>
      }
    />
  );
}

const FIELDS = [
  ['pods', 'Pods', PODS],
  ['services', 'Services', SERVICES],
  ['endpoints', 'Endpoints', 'k8s.example.com:6443'],
] as const;

/** What a text of labels changes on a node, as the node was when the text was made from it. */
export function relabel(n: Pick<NodeView, 'id' | 'labels' | 'generation'>, text: string): { labels: Label[]; gone: string[]; fault: string | null; change: Change | null } {
  const faults: string[] = [];
  const labels: Label[] = text.split('\n').map((l) => l.trim()).filter(Boolean).map((l) => {
    const at = l.indexOf('=');
    const label = { key: at < 0 ? l : l.slice(0, at), value: at < 0 ? '' : l.slice(at + 1) };
    const fault = labelFault(label.key, label.value);
    if (fault) faults.push(`${l} ${fault}`);
    return label;
  });
  if (new Set(labels.map((l) => l.key)).size !== labels.length) faults.push('A key appears twice');
  if (labels.length > 32) faults.push('At most 32 labels');
  const same = labels.map((l) => `${l.key}=${l.value}`).sort().join('\n') === [...n.labels].sort().join('\n');
  const change: Change | null = faults.length > 0 || same ? null : { action: { 'node.label': { node: n.id, labels: sorted(labels as never[], byText('key')) } }, expect: [{ object: `node/${n.id}`, generation: n.generation }] };
  const gone = n.labels.map((l) => l.split('=')[0] ?? '').filter((k) => !labels.some((l) => l.key === k));
  return { labels, gone, fault: faults[0] ?? null, change };
}

export function LabelDialog({ id }: { id: string }) {
  const d = data.value;
  const nodes = useLive(d?.nodes) ?? [];
  const now = nodes.find((x) => x.id === id);
  // The text stands for all labels, so it goes with the node that it was made from: over a newer one it
  // would take away what somebody set meanwhile. The site refuses the older generation.
  const [typed, setTyped] = useState<{ text: string; of: NodeView } | null>(null);
  const n = typed?.of ?? now;
  if (!n) return null;
  const value = typed?.text ?? n.labels.join('\n');
  const { labels, gone, fault, change } = relabel(n, value);
  const moved = now && now.generation !== n.generation ? `Somebody changed ${n.name} while you were typing.` : null;
  return (
    <SignDialog
      title={`Labels of ${n.name}`}
      icon="pen-line"
      change={change}
      blocked={fault ?? moved ?? (change ? null : 'The node already has these labels.')}
      command={`qb node label ${n.name} ${[...labels.map((l) => `${l.key}=${l.value}`), ...gone.map((k) => `${k}-`)].join(' ')}`.trim()}
      follow={[sitePath('nodes', n.name), `See ${n.name}`]}
      left={
        <>
          <label class="fld block">
            <span class="lbl">Labels, one per line, key=value</span>
            <textarea rows={7} value={value} spellcheck={false} aria-invalid={fault !== null} onInput={(e) => setTyped({ text: e.currentTarget.value, of: n })} />
            <span class="faint">These replace all labels of the node.</span>
          </label>
          {moved ? (
            <div class="fld" role="alert">
              <p class="t-act">{moved}</p>
              <button type="button" class="btn sm" onClick={() => setTyped(null)}>Start again with the current labels</button>
            </div>
          ) : null}
        </>
      }
    />
  );
}
