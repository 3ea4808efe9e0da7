// Who is logged in by single sign-on: under "your key", and as the only page of somebody without a role.

import { useEffect, useState } from 'preact/hooks';
import { asProblem } from '../../api/client.ts';
import type { Problem } from '../../api/schema.ts';
import { quoted } from '../../dialogs/operations/typed.ts';
import { siteBytes } from '../../signed/names.ts';
import { personOf } from '../../signed/sso/credential.ts';
import { now } from '../../state/app.ts';
import { data } from '../../state/data.ts';
import { plural } from '../../state/format.ts';
import { keyRights } from '../../state/policy.ts';
import { logout, ownSigner } from '../../state/session.ts';
import { loadOwnGrants, type OwnGrants } from '../../state/sso/access.ts';
import type { SignedIn } from '../../state/sso/login.ts';
import { Cmd, PageHead, ProblemCard, Status, Time } from '../../ui/parts.tsx';

/** On a site's pages, role and groups follow from its verified trust log. Elsewhere they are the door's word. */
export function AccountCard({ login: { account, credential, fingerprint } }: { login: SignedIn }) {
  const trust = data.value?.proof.trust.value;
  const signer = trust ? ownSigner(trust) : null;
  const here = signer && trust && personOf(trust, credential, Date.now());
  const [role, groups, expires] = here ? [here.role, here.groups, here.expires] : [account.has_role ? account.role : null, account.groups, account.expires_ms];
  const hasEnded = expires <= now.value;
  return (
    <section class="card">
      <div class="ch"><h2>Your company account</h2><Status tone={hasEnded ? 'act' : 'ok'}>{hasEnded ? 'ended' : 'in use'}</Status></div>
      <div class="cb">
        <dl class="kv">
          <dt>User</dt><dd>{account.username}</dd>
          <dt>Provider</dt><dd>{credential.issuer}</dd>
          <dt>Groups</dt><dd>{groups.join(', ')}</dd>
          <dt>Role</dt><dd>{role ?? 'none, only grants in clusters'}</dd>
          <dt>Until</dt><dd><Time at={expires} /></dd>
          <dt>Id</dt><dd><code>{account.admin}</code></dd>
          <dt>Key</dt><dd><code>{fingerprint}</code></dd>
        </dl>
        {role ? <p class="muted gap">This browser made the key for this login. {keyRights(role, trust?.policy)}</p> : null}
      </div>
    </section>
  );
}

function Grants() {
  const [{ grants, problem }, setAnswer] = useState<{ grants?: OwnGrants; problem?: Problem }>({});
  useEffect(() => {
    loadOwnGrants().then((loaded) => setAnswer({ grants: loaded }), (e) => setAnswer({ problem: { ...asProblem(e), remedy: null } }));
  }, []);
  if (problem) return <ProblemCard problem={problem} retry={() => location.reload()} />;
  if (!grants) return <p class="muted" role="status">Loading your grants.</p>;
  const { commands, missing } = grants;
  return (
    <>
      {commands.length > 0 ? <p>Then use a cluster in which your group has a grant:</p> : null}
      {commands.map((command) => <Cmd key={command}>{command}</Cmd>)}
      {missing > 0 ? <p class="muted gap">Your grants at {plural(missing, 'site')} are not shown. An owner can tell you the cluster and your namespace.</p> : null}
      {commands.length + missing === 0 ? <p class="muted">Your groups have no grant in a cluster yet. Ask an owner for one.</p> : null}
    </>
  );
}

export function DeveloperPage({ login }: { login: SignedIn }) {
  useEffect(() => {
    document.title = 'Your clusters · qb';
  }, []);
  return (
    <main class="main narrow" id="main" tabIndex={-1}>
      <PageHead title="Reach your namespace" sub="Your groups give you access to Kubernetes, and no role in this portal.">
        <button type="button" class="btn" onClick={() => void logout()}>Log out</button>
      </PageHead>
      <section class="card bottom">
        <div class="ch"><h2>On your computer</h2></div>
        <div class="cb">
          <p>Install <code>qb</code> and <code>kubectl</code>, and log in with the same account:</p>
          <Cmd>{`qb login ${location.origin}${login.org === null ? '' : ` --${siteBytes(login.org) ? 'site' : 'org'} ${quoted(login.org)}`}`}</Cmd>
          <div class="gap"><Grants key={login.public} /></div>
        </div>
      </section>
      <AccountCard login={login} />
    </main>
  );
}
