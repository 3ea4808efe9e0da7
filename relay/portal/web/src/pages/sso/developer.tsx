// The only page of somebody who is logged in by single sign-on and has no role.

import { useEffect, useState } from 'preact/hooks';
import { asProblem } from '../../api/client.ts';
import type { Problem } from '../../api/schema.ts';
import { quoted } from '../../dialogs/operations/typed.ts';
import { siteBytes } from '../../signed/names.ts';
import { plural } from '../../state/format.ts';
import { logout } from '../../state/session.ts';
import { loadOwnGrants, type OwnGrants } from '../../state/sso/access.ts';
import type { SignedIn } from '../../state/sso/login.ts';
import { Cmd, PageHead, ProblemCard } from '../../ui/parts.tsx';
import { AccountCard } from './accountcard.tsx';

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
