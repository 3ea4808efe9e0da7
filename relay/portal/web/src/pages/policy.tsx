// The rules that a site's owners set, read from the trust log that this browser verified.

import type { ComponentChildren } from 'preact';
import { BY_QUORUM, type Policy } from '../signed/actions.ts';
import { keyText } from '../signed/keytext.ts';
import { visible } from '../signed/strict.ts';
import { sitePath } from '../state/app.ts';
import { data, useLive } from '../state/data.ts';
import { plural } from '../state/format.ts';
import { timeText } from '../state/maintenance.ts';
import { browserOrders } from '../state/policy.ts';
import { OrderButton } from '../ui/order.tsx';
import { Chip, Empty, Link, PageHead } from '../ui/parts.tsx';
import { ProofLine } from '../ui/proofline.tsx';
import { Relays } from './sitecards.tsx';
import { PortalTrust } from './trusted/lock.tsx';

const Names = ({ names }: { names: readonly string[] }) => <span class="row wrap names">{names.map((name) => <Chip key={name} tone="o">{visible(name)}</Chip>)}</span>;

/** `flag` is the option of `qb policy set` that changes it. */
const Setting = ({ title, meaning, flag, children }: { title: string; meaning: string; flag: string; children: ComponentChildren }) => (
  <li>
    <div>
      <h2>{title}</h2>
      <p class="muted">{meaning}</p>
      <code class="faint">{flag}</code>
    </div>
    <div>{children}</div>
  </li>
);

function Settings({ policy }: { policy: Policy }) {
  const nodes = useLive(policy.voters === 'all' ? undefined : data.value?.nodes);
  const voter = (id: string): string => [nodes?.find((n) => n.id === id)?.name, keyText(id)].filter(Boolean).join(' ');
  const inBrowsers = browserOrders(policy);
  return (
    <ul class="card settings">
      <Setting title="Approvals" flag="--owners-needed" meaning="How many owners must sign an order that only owners may give, such as adding an admin or deleting a cluster.">
        <b>{plural(policy.owners_needed, 'owner')}</b>
        <details>
          <summary>Show these orders</summary>
          <Names names={BY_QUORUM} />
        </details>
      </Setting>
      <Setting title="Further orders that need approval" flag="--cosigned" meaning="These need as many signatures, from admins whose role allows the order.">
        {policy.cosigned.length > 0 ? <Names names={policy.cosigned} /> : <b>None</b>}
      </Setting>
      <Setting title="What browsers may sign" flag="--browser-actions" meaning="From a browser, other orders become proposals, which somebody approves with qb. Owners' passkeys at a trusted portal have no such limit.">
        {inBrowsers.length > 0 ? <Names names={inBrowsers} /> : <b>Nothing</b>}
      </Setting>
      <Setting title="Nodes that may vote" flag="--voters" meaning="Voters store the site's state and agree on each change.">
        {policy.voters === 'all' ? <b>Any node that an owner authorized</b> : <Names names={policy.voters.nodes.nodes.map(voter)} />}
      </Setting>
      <Setting title="Age limit for orders" flag="--anchor-max-age" meaning="The site refuses an order that was signed against an older state than this.">
        <b>{timeText(policy.anchor_max_age_ms / 1_000)}</b>
      </Setting>
    </ul>
  );
}

export function PolicyPage() {
  const d = data.value;
  const site = useLive(d?.site);
  if (!d) return null;
  const [policy, trust] = [d.proof.policy.value, d.proof.trust.value];
  const missing = site?.founded === false ? 'The site has no policy until its first node is authorized' : 'The policy is shown once it is verified';
  return (
    <>
      <PageHead title="Policy" sub="Rules that owners set: how many must sign, who may vote, what browsers may sign">
        {policy ? <OrderButton order="policy.set" look="p">Edit the policy</OrderButton> : null}
      </PageHead>
      <ProofLine d={d} />
      {trust ? <PortalTrust d={d} trust={trust} /> : null}
      {policy ? <Settings policy={policy} /> : <Empty title={missing} />}
      {policy ? <div class="gap"><Relays /></div> : null}
      <p class="muted gap">The policies for healing, drains and restarts are under <Link to={sitePath('maintenance')}>Maintenance</Link>.</p>
    </>
  );
}
