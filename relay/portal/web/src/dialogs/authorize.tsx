// Letting machines in: fingerprint and words are compared before anything can be signed.

import type { NodeView } from '../api/schema.ts';
import type { Change } from '../signed/orders.ts';
import { now, sitePath } from '../state/app.ts';
import { cameByRelay } from '../state/filter.ts';
import { age, plural, size } from '../state/format.ts';
import { areLastWords, keyText, keyWords } from '../signed/keytext.ts';
import { byKey, sorted } from '../signed/schema.ts';
import type { NodeRef } from '../signed/site.ts';
import { Icon } from '../ui/icons.tsx';
import { Check, Cmd, Ident } from '../ui/parts.tsx';
import { TextField } from './controls.tsx';
import { type Form, hasNode, withNode } from './form.ts';
import { isFull } from '../signed/members.ts';
import { ownSigner } from '../state/session.ts';
import { NO_KNOCK } from '../state/sign.ts';

/** Words and fingerprint are computed from the key that is signed, not taken from the door. */
function Compare({ node, typed = '', set }: { node: NodeView; typed?: string; set?: (text: string) => void }) {
  const [w, print] = [keyWords(node.id), keyText(node.id)];
  const single = set !== undefined;
  return (
    <li class="cmp">
      <div class="row">
        <Ident of={node.id} />
        <span class="nm grow">{node.name}</span>
        <span class="faint nowrap">{node.facts?.addresses[0]}</span>
      </div>
      <div class="sub2">{node.facts ? `${node.facts.cores} cores, ${size(node.facts.memory_bytes)}, ${node.facts.os} · ` : ''}asked to join {age(now.value - node.since)} ago</div>
      {cameByRelay(node) ? <p class="t-act strong">This machine reached the site only through the relay. Check the words on its own console.</p> : null}
      <code class="block">{print}</code>
      <div class="words6">{single ? `${w.slice(0, 4).join(' ')} … …` : w.join(' ')}</div>
      {single ? (
        <label class="fld block">
          <span class="lbl">The last two words, as the machine shows them</span>
          <span class="inp">
            <input
              value={typed}
              autocomplete="off"
              autocapitalize="off"
              spellcheck={false}
              aria-invalid={typed.trim().includes(' ') && !areLastWords(node.id, typed)}
              onInput={(e) => set(e.currentTarget.value)}
            />
          </span>
        </label>
      ) : null}
    </li>
  );
}

export const authorize: Form<'authorize'> = ({ nodes: chosen, words: typed = '' }, { site, observed, edit }) => {
  // Authorizing a member again would end its probation.
  const all = observed.filter((n) => n.state === 'waiting' && !site.node(n.id));
  const listed = (ref: NodeRef): NodeView | undefined => all.find((n) => n.id === ref.id && n.name === ref.name);
  const these = chosen.flatMap((ref) => listed(ref) ?? []);
  const gone = chosen.find((ref) => !listed(ref));
  const one = these.length === 1 ? these[0] : undefined;
  const change: Change | null =
    these.length === 0
      ? null
      : { action: { 'node.authorize': { nodes: sorted(these.map((n) => ({ node: n.id, host: n.name, knock: NO_KNOCK })) as never[], byKey('node')) } } };
  // Only the machine's own console tells whose key a relay passed on.
  const passed = these.length > 1 ? these.find(cameByRelay) : undefined;
  const blocked = gone ? `${gone.name} is no longer waiting. Choose the machines again.` : passed ? `${passed.name} came only through the relay: authorize it separately, with its words.` : all.length === 0 ? 'No machine is waiting. See Add machines.' : these.length === 0 ? 'Choose the machines to authorize.' : one && !areLastWords(one.id, typed) ? 'Type the last two words that the machine shows.' : null;
  return {
    title: these.length === 0 ? 'Authorize machines' : `Authorize ${plural(these.length, 'node')}`,
    icon: 'pen-line',
    change,
    blocked,
    command: these.length === all.length && all.length > 1 ? 'qb node authorize --waiting' : `qb node authorize ${these.map((n) => n.name).join(' ')}`,
    follow: [sitePath('nodes'), 'See the pool'],
    warn: isFull(ownSigner(site.trust)?.class ?? 'browser') ? <p class="muted bottom">You cannot undo an authorization: a node that you revoke needs a new key to come back.</p> : (
      <div class="why busy note">
        <span class="t-busy"><Icon name="timer" /></span>
        <div class="grow"><b>On probation.</b> <span class="muted">A node that was authorized with a browser's key may neither vote nor run a control plane until you end its probation on its page, which needs approval with qb. You cannot undo an authorization: a node that you revoke needs a new key to come back.</span></div>
      </div>
    ),
    left: (
      <>
        <div class="fld">
          <div class="lbl">On {one ? 'the machine' : 'each machine'}</div>
          <Cmd>sudo qb-agent id</Cmd>
          <p class="faint">It must print the same fingerprint and words. If they differ, the request comes from another machine: do not sign.</p>
        </div>
        <ul class="cmps">
          {these.map((n) => (one ? <Compare key={n.id} node={n} typed={typed} set={(words) => edit({ words })} /> : <Compare key={n.id} node={n} />))}
        </ul>
        {all.length > 1 || all.length > these.length || gone ? (
          <div class="fld">
            <div class="lbl">Waiting</div>
            <ul class="pick">
              {all.map((n) => (
                <li key={n.id} class={hasNode(these, n.id) ? 'on' : ''}>
                  <Check
                    on={hasNode(these, n.id)}
                    set={(on) => edit({ nodes: withNode(these, n, on), words: '' })}
                    label={`Authorize ${n.name}`}
                  />
                  <span class="nm">{n.name}</span>
                  <span class="faint end">{n.facts?.zone}</span>
                </li>
              ))}
            </ul>
          </div>
        ) : null}
      </>
    ),
  };
};

/** Authorizing a member again ends its probation or quarantine and, if an owner signs, lets it vote. */
export const reauthorize: Form<'reauthorize'> = ({ node, words: typed = '' }, { site, edit }) => {
  const fault = site.mismatch([node]);
  return {
    title: `Authorize ${node.name} fully`,
    icon: 'pen-line',
    change: fault ? null : { action: { 'node.authorize': { nodes: [{ node: node.id, host: node.name, knock: NO_KNOCK }] } } },
    blocked: fault ?? (areLastWords(node.id, typed) ? null : 'Type the last two words that the machine shows.'),
    needsFullKey: true,
    command: `qb node authorize ${node.name}`,
    left: fault ? null : (
      <>
        <p class="muted bottom">This ends its probation or quarantine, so it may run a control plane. If an owner signs, it may also vote.</p>
        <div class="fld"><Cmd on="the machine">sudo qb-agent id</Cmd></div>
        <TextField
          label="Last two words"
          help={`The machine must print ${keyText(node.id)}, and words that begin with: ${keyWords(node.id).slice(0, 4).join(' ')}`}
          value={typed}
          set={(words) => edit({ words })}
        />
      </>
    ),
  };
};
