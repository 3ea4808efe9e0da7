// An owner's side of invitation links: making one, and the keys that wait for confirmation.

import { useState } from 'preact/hooks';
import { asProblem, post } from '../api/client.ts';
import type { JoinLinkView, JoinRequestView, Problem } from '../api/schema.ts';
import { SelectField, TextField } from '../dialogs/controls.tsx';
import { idFault } from '../dialogs/people/fields.tsx';
import { HOUR } from '../signed/members.ts';
import { visible } from '../signed/strict.ts';
import type { Trust } from '../signed/trust.ts';
import { type SiteData, usePart } from '../state/data.ts';
import { Card } from '../ui/card.tsx';
import { FormButton } from '../ui/order.tsx';
import { Chip, Copy, ProblemCard, Time } from '../ui/parts.tsx';

const IP_ADDRESS = /^https?:\/\/(\[|[\d.]+[:/])/;
const LIFETIMES = [
  { value: '1', label: '1 hour' },
  { value: '24', label: '1 day' },
  { value: '168', label: '7 days' },
];

/** Makes a link. It signs nothing, so any key of an owner will do. */
export function InviteCard({ d, trust, preset, close }: { d: SiteData; trust: Trust; preset: string; close(): void }) {
  const [typed, setTyped] = useState(preset);
  const [hours, setHours] = useState('24');
  const [link, setLink] = useState<(JoinLinkView & { admin: string }) | null>(null);
  const [problem, setProblem] = useState<Problem | null>(null);
  const admin = typed.trim();
  const create = (event: Event): void => {
    event.preventDefault();
    post<JoinLinkView>(`${d.base}/invitations`, { admin, life_ms: Number(hours) * HOUR }).then(
      (made) => setLink({ ...made, url: visible(made.url), admin }),
      (error: unknown) => setProblem(asProblem(error)),
    );
  };
  if (link)
    return (
      <Card title={`Send this link to ${link.admin}`}>
        <div class="cb">
          <span class="cmd"><code>{link.url}</code><Copy text={link.url} label="Copy the link" /></span>
          <p class="gap">They open it, make a key, and tell you its six words. You then confirm them on this page.</p>
          <p class="muted">The link grants no rights. It is shown only once, and expires <Time at={link.expires} />.</p>
          {IP_ADDRESS.test(link.url) ? <p class="t-act">Passkeys do not work at an IP address, so this link makes a browser key. For a passkey, invite at a relay.</p> : null}
          <p class="gap"><button type="button" class="btn" onClick={close}>Done</button></p>
        </div>
      </Card>
    );
  const help = trust.admins.has(admin) ? `${admin} exists already, and gets another key.` : 'You choose their role when you confirm them.';
  return (
    <Card title="Invite by link">
      <form class="cb" onSubmit={create}>
        {problem ? <ProblemCard problem={problem} /> : null}
        <TextField label="Id of the person" value={typed} set={setTyped} help={help} error={admin ? idFault(admin) : null} />
        <SelectField label="The link works for" value={hours} set={setHours} options={LIFETIMES} />
        <p class="row">
          <button type="submit" class="btn p" disabled={idFault(admin) !== null}>Create link</button>
          <button type="button" class="btn" onClick={close}>Cancel</button>
        </p>
      </form>
    </Card>
  );
}

/** It shows no words, so that nobody copies them from the door instead of asking the person. */
export function JoinRequests() {
  const [requests = [], resource] = usePart<JoinRequestView[]>('join-requests', 3_000);
  const problem = resource.problem.value;
  // Under `qb portal`, the door can be older than invitation links.
  if (problem && problem.type !== 'no_route') return <p class="muted bottom">Requests to join cannot be listed. {visible(problem.detail)}</p>;
  if (requests.length === 0) return null;
  const latest = new Map(requests.map((request) => [request.admin, request]));
  return (
    <Card title="Waiting to join" note="Ask each person for their six words">
      <ul class="rows">
        {[...latest].map(([admin, { expires }]) => {
          const keys = new Set(requests.filter((request) => request.admin === admin).map(({ key }) => key)).size;
          return (
            <li key={admin}>
              <span class="grow"><span class="nm">{admin}</span><span class="sub2 block">expires <Time at={expires} /></span></span>
              {keys > 1 ? <Chip tone="act">{keys} different keys</Chip> : null}
              <FormButton look="sm p" input={{ kind: 'person-confirm' }}>Confirm</FormButton>
            </li>
          );
        })}
      </ul>
    </Card>
  );
}
