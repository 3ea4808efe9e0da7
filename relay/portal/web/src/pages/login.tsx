// Logging in: a signed challenge, by the key of this browser. No password exists.

import { loginReason } from '../api/client.ts';
import { browserKey } from '../state/keys.ts';
import { door, enter, loginProblem } from '../state/session.ts';
import { PageHead, ProblemCard } from '../ui/parts.tsx';
import { OtherDoorCard } from './otherdoor.tsx';
import { BrowserKeyCard } from './setup.tsx';

export function LoginPage() {
  const problem = loginProblem.value;
  if (door.value === 'unknown' && !problem)
    return (
      <main class="main narrow" id="main" tabIndex={-1}>
        <p class="muted">Loading the login.</p>
      </main>
    );
  return (
    <main class="main narrow" id="main" tabIndex={-1}>
      <PageHead title="Log in" sub="This door shows the site to its administrators. You log in with a key, not with a password." />
      {loginReason.value && door.value === 'out' && browserKey.value && !problem ? <p class="muted">{loginReason.value}</p> : null}
      {problem ? <ProblemCard problem={problem} retry={() => void enter()} /> : null}
      <div class="gap" />
      <BrowserKeyCard />
      {browserKey.value === null ? <OtherDoorCard /> : null}
      <p class="muted gap">No site yet? Make one on your computer with <code>qb site create NAME</code>. A relay shows it after <code>qb relay add</code>.</p>
      <p class="faint gap">This page was delivered by this door. Therefore a key that you make here may only sign actions that give nobody root or administrator rights.</p>
    </main>
  );
}
