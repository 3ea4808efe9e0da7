// Proposals on the Intents page. Everything here is worded from signed bytes.

import { LEVEL } from '../signed/members.ts';
import { OPEN_MS, type Proposal } from '../signed/proposals.ts';
import { roleFor, subjectOf } from '../signed/rights.ts';
import type { VerifiedSite } from '../signed/site.ts';
import { authorLabel } from '../signed/sso/names.ts';
import { now, sitePath } from '../state/app.ts';
import { age } from '../state/format.ts';
import type { Proposals } from '../state/proposals.ts';
import { ownSigner } from '../state/session.ts';
import { FormButton } from '../ui/order.tsx';
import { Link, Status, Time, type Tone } from '../ui/parts.tsx';

/** The state for people. No admin signs an outcome, so a decision is the door's claim until a checkpoint covers it. */
export function stateOf({ state, decided, pending }: Proposal, site: VerifiedSite): [Tone, string] {
  if (state === 'open') return ['act', pending.length > 0 ? 'needs another signature' : 'waiting for approval'];
  if (!decided) return ['idle', state === 'void' ? 'key no longer valid' : state];
  const isNew = site.fold.outcomes.some(({ digest }) => digest === decided.digest) && !site.attestedOutcomes().has(decided.digest ?? '');
  const text = `${state} by ${authorLabel(decided.by)}`;
  return isNew ? ['busy', `${text}, not verified yet`] : [state === 'approved' ? 'ok' : 'idle', text];
}

function Buttons({ proposal: { id, digest, by, order, pending }, site }: { proposal: Proposal; site: VerifiedSite }) {
  const who = ownSigner(site.trust);
  const mayDecline = who && LEVEL[who.role] >= LEVEL[roleFor(order)] && subjectOf(order) !== who.admin;
  const button = (verb: 'approve' | 'close', text: string) => (
    <FormButton input={{ kind: 'proposal', id, digest, verb }}>{text}</FormButton>
  );
  return (
    <div class="row wrap gap">
      {pending.length === 0 ? button('approve', 'Review') : null}
      {who?.admin === by ? button('close', 'Withdraw') : mayDecline ? button('close', 'Decline') : null}
    </div>
  );
}

function ProposalRow({ proposal, site }: { proposal: Proposals['all'][number]; site: VerifiedSite }) {
  const { id, by, since, state, decided } = proposal;
  const [tone, word] = stateOf(proposal, site);
  return (
    <li class="fd" data-row tabIndex={-1}>
      <h3>
        <span class="grow">
          {proposal.sentence}
          <span class="sub2 block">
            Proposed by {proposal.login ? `${proposal.login.username} (single sign-on)` : by} · <span class="mono" title={id}>{id.slice(0, 10)}</span> · <Time at={since} />
            {state === 'open' ? ` · expires in ${age(since + OPEN_MS - now.value)}` : null}
            {decided?.index ? <> · <Link to={`${sitePath('audit')}?open=${decided.index}`}>audit entry {decided.index}</Link></> : null}
          </span>
        </span>
        <Status tone={tone}>{word}</Status>
      </h3>
      {state === 'open' ? <Buttons proposal={proposal} site={site} /> : null}
    </li>
  );
}

/** The open proposals, or the others. */
export function ProposalList({ proposals: { site, all }, open }: { proposals: Proposals; open: boolean }) {
  const shown = all.filter(({ state }) => (state === 'open') === open);
  if (!site || shown.length === 0) return null;
  return (
    <>
      <div class="sec"><h2>{open ? 'Proposals' : 'Closed proposals'}</h2><span class="c">{shown.length}</span></div>
      <section class="card"><ul>{shown.map((one) => <ProposalRow key={one.digest} proposal={one} site={site} />)}</ul></section>
    </>
  );
}
