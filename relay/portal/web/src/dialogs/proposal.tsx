// The form that approves, declines or withdraws a proposal. Its order comes from the proposer's signed bytes.

import { type Action, type Actions, baseName } from '../signed/intent.ts';
import { keyText, keyWords } from '../signed/keytext.ts';
import { isBrowserClass } from '../signed/members.ts';
import { approvalNote, type Proposal, proposalsOf } from '../signed/proposals.ts';
import { sentence, utc } from '../signed/sentence.ts';
import type { VerifiedSite } from '../signed/site.ts';
import { visible } from '../signed/strict.ts';
import { ownSigner } from '../state/session.ts';
import { Confirmation, TextField, unconfirmed } from './controls.tsx';
import type { Form } from './form.ts';

/** The keys that an order lets in, each with the place where its holder reads its words. */
function newKeys(order: Partial<Actions>): { key: string; source: string }[] {
  const { 'admin.add': person, 'key.add': added, 'node.authorize': machines } = order;
  if (machines) return machines.nodes.map(({ node, host }) => ({ key: node, source: `qb-agent id prints on ${host}` }));
  const keys = added ? [added.key] : (person?.keys ?? []);
  return keys.map(({ key }) => ({ key, source: `${(person ?? added)?.admin} sees for key ${keyText(key).slice(0, 9)}` }));
}

const SEALED = 'You cannot check the encrypted secret, which can decide who receives the data. Confirm it with the proposer.';
const PROVIDER = "Whoever controls this provider or these keys can log in with its groups' roles. Compare issuer, clients and keys with the provider's own pages.";
/** What the approver cannot see in the order itself. */
const CAUTIONS: Partial<Record<keyof Actions, string>> = {
  'alert.channel.set': SEALED,
  'backup.target.set': SEALED,
  'sso.set': PROVIDER,
  'sso.keys': PROVIDER,
  'sso.rotate': PROVIDER,
  'token.mint': "The proposer has the token's secret, and can add machines with it.",
  'cluster.addon.set': "An add-on can run anything as root on the cluster's nodes. Read its manifest.",
};

function Summary({ found: { by, key, keyClass, login, since, order }, site }: { found: Proposal; site: VerifiedSite }) {
  return (
    <div class="fld">
      <p class="strong">{visible(sentence(order, site))}</p>
      <p class="muted gap">
        Proposed by {by} ({login ? `${login.username}, ${login.role} by single sign-on` : site.trust.admins.get(by)?.role}) on {utc(since)}, with key <code>{keyText(key).slice(0, 9)}</code> of class {keyClass}.
        {keyClass && (isBrowserClass(keyClass) || keyClass === 'trusted-passkey') ? ` A web page can sign with such a key. If you did not expect this, ask ${by}.` : null}
      </p>
    </div>
  );
}

/** Every field of an order, since its sentence shortens lists and omits manifests. */
function WholeOrder({ order }: { order: Action }) {
  const lines = 'cluster.addon.set' in order ? order['cluster.addon.set'].manifest : JSON.stringify(order, null, 2).split('\n');
  const caution = CAUTIONS[baseName(order)];
  return (
    <div class="fld">
      {caution ? <p class="t-act bottom">{caution}</p> : null}
      <div class="lbl">The proposed order</div>
      <pre class="bytes proposed">{lines.map(visible).join('\n')}</pre>
    </div>
  );
}

export const proposal: Form<'proposal'> = ({ id, digest, verb, confirmation, words = {} }, { site, opened, edit }) => {
  const found = proposalsOf(site, opened).find((one) => one.digest === digest && one.id === id);
  const closes = verb === 'close';
  const title = `${closes ? (found?.by === ownSigner(site.trust)?.admin ? 'Withdraw' : 'Decline') : 'Review'} the proposal`;
  const frame = { title, icon: 'file-signature', command: `qb intent ${closes ? 'withdraw' : 'approve'} ${id}` } as const;
  if (found?.state !== 'open') return { ...frame, change: null, left: null, blocked: 'This proposal is no longer open.' };
  const summary = <Summary found={found} site={site} />;
  if (closes) return { ...frame, change: { action: { 'proposal.close': { proposal: digest } } }, left: summary };
  const [name, keys] = [site.nameToType(found.order), newKeys(found.order)];
  const unproven = keys.find(({ key }) => words[key]?.trim().toLowerCase().split(/\s+/).join() !== keyWords(key).join());
  return {
    ...frame,
    change: { action: found.order, note: approvalNote(digest) },
    needsFullKey: keys.some(({ key }) => site.node(key)),
    blocked: unproven ? `Type the six words that ${unproven.source}.` : name ? unconfirmed(name, confirmation) : null,
    danger: name !== undefined,
    warn: <WholeOrder order={found.order} />,
    left: (
      <>
        {summary}
        {keys.map(({ key, source }) => (
          <TextField key={key} label={`The six words that ${source}`} value={words[key] ?? ''} set={(typed) => edit({ words: { ...words, [key]: typed } })} />
        ))}
        {name ? <Confirmation name={name} value={confirmation} set={(typed) => edit({ confirmation: typed })} /> : null}
      </>
    ),
  };
};
