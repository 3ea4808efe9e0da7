// Who is logged in by single sign-on.

import { personOf } from '../../signed/sso/credential.ts';
import { now } from '../../state/app.ts';
import { data } from '../../state/data.ts';
import { keyRights } from '../../state/policy.ts';
import { ownSigner } from '../../state/session.ts';
import type { SignedIn } from '../../state/sso/login.ts';
import { Status, Time } from '../../ui/parts.tsx';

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
