// The people of a site with their roles and keys, from the trust log as this browser verified it.

import { useEffect, useRef, useState } from 'preact/hooks';
import { asProblem } from '../api/client.ts';
import type { GrantView, Problem } from '../api/schema.ts';
import type { NewKey } from '../signed/actions.ts';
import { ADMIN_PREFIX } from '../signed/fleet/entry.ts';
import { keyText, keyWords } from '../signed/keytext.ts';
import { type Admin, classOf, isFull, LEVEL } from '../signed/members.ts';
import { visible } from '../signed/strict.ts';
import type { Trust } from '../signed/trust.ts';
import { now } from '../state/app.ts';
import { data, type SiteData, useLive } from '../state/data.ts';
import { plural } from '../state/format.ts';
import { door, logout, signingKey } from '../state/session.ts';
import { terminal } from '../state/terminal.ts';
import { Card, Rows } from '../ui/card.tsx';
import { Filter } from '../ui/controls.tsx';
import { Icon } from '../ui/icons.tsx';
import { FormButton, OrderButton } from '../ui/order.tsx';
import { Chip, Cmd, Ident, PageHead, ProblemCard, Time } from '../ui/parts.tsx';
import { InviteCard, JoinRequests } from './invite.tsx';
import { KeyCard } from './keycard.tsx';
import { SsoSection } from './sso/section.tsx';

/** More people get a search box. */
const SHORT_LIST = 5;
/** The pause between tries doubles while the door has no valid checkpoint, or one that lacks the newest change. */
const RETRY_MS = { first: 1_000, longest: 16_000 };

type Grant = GrantView & { cluster: string };

/** The trust log up to the voters' checkpoint. The door's view of the site only says when to verify again. */
function useTrust(d: SiteData): [Trust | null, Problem | null] {
  const view = useLive(d.site);
  const [state, setState] = useState<[Trust | null, Problem | null]>([null, null]);
  useEffect(() => {
    let isCurrent = true;
    const verify = async (pause: number): Promise<void> => {
      if (!view || !isCurrent) return;
      try {
        const { admins: trust } = await d.proof.checkpoint(view.id);
        if (isCurrent) setState([trust, null]);
        if (trust.heads.includes(view.head.trust)) return;
      } catch (error) {
        if (isCurrent) setState(([last]) => [last, { ...asProblem(error), title: 'The list of people cannot be verified', remedy: 'qb site verify' }]);
      }
      setTimeout(() => verify(Math.min(2 * pause, RETRY_MS.longest)), pause);
    };
    void verify(RETRY_MS.first);
    return () => {
      isCurrent = false;
    };
  }, [d, view?.id, view?.head.trust, d.proof.chainHead.value]);
  return state;
}

/** What the loss of the last lasting owner key would mean. `recoverable`: null where nobody knows. */
export function LastKey({ recoverable }: { recoverable: boolean | null }) {
  const lost = {
    true: 'If it is lost, only recovery keys can change who may sign.',
    false: 'If it is lost, nobody can change who may sign.',
    null: 'If it is lost, only recovery keys can change who may sign, if the site has any.',
  }[`${recoverable}`];
  return (
    <div class="why act bottom">
      <span class="t-act"><Icon name="dia" /></span>
      <div class="grow">
        <b>This site has only one permanent owner key outside browsers.</b> <span class="muted">{lost}</span>
        {recoverable === false ? null : <Cmd>qb recovery show</Cmd>}
        <p class="gap"><FormButton look="sm" input={{ kind: 'person-add', role: 'owner' }}>Add a second owner</FormButton></p>
      </div>
    </div>
  );
}

const isClaim = (key: NewKey): boolean => key.class === 'hardware' || key.class === 'passkey';

const Expiry = ({ at }: { at: number | null }) =>
  at === null ? null : <span class={at > now.value ? 'sub2' : 't-act'}>{at > now.value ? 'expires' : 'expired'} <Time at={at} /></span>;

function KeyRow({ admin, held, isEditable }: { admin: string; held: NewKey; isEditable: boolean }) {
  const { key } = held;
  return (
    <li>
      <Ident of={key} />
      <span class="grow">
        <code>{keyText(key)}</code> <Chip tone="o">{held.class}{isClaim(held) ? ' (claimed)' : ''}</Chip>{' '}
        {key === signingKey() ? <Chip tone="ok">{terminal.value ? 'this terminal' : 'this browser'}</Chip> : null}
        <span class="sub2 block" translate={false}>{keyWords(key).join(' ')}</span>
        <Expiry at={held.expires_ms} />
      </span>
      {isEditable ? <FormButton look="sm" input={{ kind: 'key-revoke', admin, key }} label={`Revoke key ${keyText(key)}`}>Revoke</FormButton> : null}
    </li>
  );
}

const GrantRow = ({ grant: { admin, cluster, namespace, role, until } }: { grant: Grant }) => (
  <li>
    <Icon name="boxes" />
    <span class="grow">
      <b>{role}</b> in cluster {cluster}
      <span class="sub2 block">{namespace ? `namespace ${namespace}` : 'all namespaces'}</span>
      <Expiry at={until} />
    </span>
    <OrderButton order="cluster.ungrant" fields={{ admin, cluster, namespace: namespace ?? '' }} look="sm">End grant</OrderButton>
  </li>
);

const grantRows = (grants: readonly Grant[], admin: string) =>
  grants.filter((grant) => grant.admin === admin).map((grant) => <GrantRow key={`${grant.cluster}/${grant.namespace}`} grant={grant} />);

interface PersonProps {
  admin: string;
  person: Admin;
  /** Null if the site has no cluster. */
  grants: readonly Grant[] | null;
  /** Null for those who may not invite. */
  invite: ((admin: string) => void) | null;
}

function Person({ admin, person, grants, invite }: PersonProps) {
  const isOwn = !admin.startsWith(ADMIN_PREFIX);
  return (
    <section class="card bottom" aria-label={`Person ${admin}`}>
      <div class="ch">
        <h2 class="person-name">{visible(person.name)}</h2>
        <Chip>{person.role}</Chip>
        {isOwn ? null : <Chip tone="o">from the fleet</Chip>}
        <span class="faint end person-name">{admin}</span>
      </div>
      <ul class="rows">
        {[...person.keys.values()].map((held) => <KeyRow key={held.key} admin={admin} held={held} isEditable={isOwn} />)}
        {person.keys.size === 0 ? <li class="muted">They have no key, and cannot log in.</li> : null}
        {grants && grantRows(grants, admin)}
        <li>
          {isOwn ? (
            <>
              <FormButton look="sm" input={{ kind: 'person-role', admin }}>Change role</FormButton>
              {invite ? <button type="button" class="btn sm" onClick={() => invite(admin)}>Add passkey</button> : null}
              <FormButton look="sm" input={{ kind: 'key-add', admin }}>Add public key</FormButton>
            </>
          ) : <span class="muted grow">The fleet manages their role and keys for all its sites.</span>}
          {grants ? <OrderButton order="cluster.grant" fields={{ admin }} look="sm">Grant cluster role</OrderButton> : null}
          {isOwn ? <FormButton input={{ kind: 'person-remove', admin }} look="sm dz end">Remove</FormButton> : null}
        </li>
      </ul>
    </section>
  );
}

function PeopleList({ d, trust, invite }: { d: SiteData; trust: Trust } & Pick<PersonProps, 'invite'>) {
  const clusters = useLive(d.clusters);
  const [query, setQuery] = useState('');
  const grants = clusters?.length ? clusters.flatMap(({ name, grants: all = [] }) => all.map((grant) => ({ ...grant, cluster: name }))) : null;
  const people = [...trust.admins].sort(([a, first], [b, second]) => LEVEL[second.role] - LEVEL[first.role] || a.localeCompare(b));
  const keys = people.flatMap(([, person]) => [...person.keys.values()].map((key) => ({ ...key, role: person.role, signsAs: classOf(person, key) })));
  const lasting = keys.filter((key) => key.role === 'owner' && isFull(key.signsAs) && key.expires_ms === null);
  const found = people.filter(([admin, person]) =>
    [admin, person.name, person.role, ...[...person.keys.keys()].map(keyText)].join(' ').toLowerCase().includes(query.trim().toLowerCase()));
  return (
    <>
      {lasting.length < 2 ? <LastKey recoverable={d.proof.recoverable.value} /> : null}
      {people.length > SHORT_LIST || query ? <p class="bottom"><Filter label="Search people" hint="Name, role or fingerprint" value={query} set={setQuery} /></p> : null}
      {found.map(([admin, person]) => <Person key={admin} admin={admin} person={person} grants={grants} invite={invite} />)}
      {found.length === 0 ? <p class="muted bottom">Nobody matches the search.</p> : null}
      <SsoSection d={d} sso={trust.sso} grantsOf={grants && ((admin) => grantRows(grants, admin))} />
      <p class="faint">
        This browser verified the roles and keys of {plural(people.length, 'person', 'people')}.
        {grants?.length ? ' Cluster roles are listed as this door reports them.' : ''}
        {keys.some(isClaim) ? ' "Claimed" means that nothing proves which device holds the key.' : ''}
      </p>
    </>
  );
}

/** For a site without a checkpoint, such as one that has no machine yet. */
function UnverifiedList({ d }: { d: SiteData }) {
  const rows = (useLive(d.admins) ?? []).map(({ admin, name, role, keys }) => [
    `${name} (${admin})`,
    role,
    keys.map(({ key, fingerprint }) => <code key={key} class="block">{fingerprint}</code>),
  ]);
  return <Card title="As this door reports them" note="Not verified"><Rows heads={['Person', 'Role', 'Keys']} rows={rows} none="The door has listed nobody." /></Card>;
}

function People({ d }: { d: SiteData }) {
  const [trust, problem] = useTrust(d);
  // Each click opens a fresh card, also while one shows a link.
  const [invited, setInvited] = useState<{ admin: string; turn: number } | null>(null);
  const column = useRef<HTMLDivElement>(null);
  useEffect(() => column.current?.querySelector<HTMLElement>('form input')?.focus(), [invited]);
  const isOwner = [...(trust?.admins.values() ?? [])].some(({ role, keys }) => role === 'owner' && keys.has(signingKey()));
  const invite = isOwner ? (admin: string) => setInvited({ admin, turn: (invited?.turn ?? 0) + 1 }) : null;
  return (
    <>
      <PageHead title="People" sub="Who may do what, and with which keys">
        {door.value === 'in' ? <button type="button" class="btn" onClick={() => void logout()}>Log out</button> : null}
        <FormButton input={{ kind: 'person-add' }}>Add by public key</FormButton>
        {invite ? <button type="button" class="btn p" onClick={() => invite('')}><Icon name="plus" />Invite a person</button> : null}
      </PageHead>
      <div class="two">
        <div ref={column}>
          {problem ? <div class="bottom"><ProblemCard problem={problem} /></div> : null}
          {trust && invited ? <InviteCard key={invited.turn} d={d} trust={trust} preset={invited.admin} close={() => setInvited(null)} /> : null}
          {isOwner ? <JoinRequests /> : null}
          {trust ? <PeopleList d={d} trust={trust} invite={invite} /> : null}
          {trust ? null : problem ? <UnverifiedList d={d} /> : <p class="muted" role="status">Verifying the list of people.</p>}
        </div>
        <KeyCard />
      </div>
    </>
  );
}

/** The page at /SITE/keys. */
export const PeoplePage = () => data.value && <People key={data.value.name} d={data.value} />;
