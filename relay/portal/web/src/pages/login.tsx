// Logging in: a signed challenge, by a passkey or the key of this browser. No password exists.

import { loginReason } from '../api/client.ts';
import { able, browserKey } from '../state/keys.ts';
import { door, logIn, loginProblem } from '../state/session.ts';
import { ssoLogin, ssoProblem } from '../state/sso/login.ts';
import { Lazy } from '../ui/lazy.tsx';
import { PageHead, ProblemCard } from '../ui/parts.tsx';
import { KeyCard, OtherKeys } from './keycard.tsx';
import { OtherDoorCard } from './otherdoor.tsx';
import { type SignIn, SignInCard, useSignIn } from './sso/signin.tsx';

/** One main way to log in: the key that this browser has, else single sign-on, else a passkey, else a browser key. The others are folded. */
export function LoginWays({ signIn }: { signIn: SignIn }) {
  const held = browserKey.value;
  const canSign = able.value === 'yes';
  const isKeyless = canSign && held === null;
  // A button that is replaced a moment later could get a click that was meant for the other.
  if (isKeyless && signIn.choice === undefined) return <p class="muted gap" role="status">Loading the login.</p>;
  const isBySso = isKeyless && signIn.isExpected;
  return (
    <>
      {ssoProblem.value ? <div class="gap"><ProblemCard problem={ssoProblem.value} /></div> : null}
      {isBySso ? <SignInCard signIn={signIn} isMain /> : <div class="gap"><KeyCard shown="main" /></div>}
      <details key={held?.public} class="gap">
        <summary>Other ways to log in</summary>
        {canSign ? <OtherKeys withMain={isBySso} /> : null}
        {canSign && !isBySso ? <SignInCard signIn={signIn} isMain={false} /> : null}
        {held === null ? <OtherDoorCard /> : null}
      </details>
    </>
  );
}

const Ways = () => <LoginWays signIn={useSignIn()} />;

export function LoginPage() {
  const problem = loginProblem.value;
  const login = ssoLogin.value;
  if (door.value === 'developer' && login) return <Lazy>{({ DeveloperPage }) => <DeveloperPage login={login} />}</Lazy>;
  if (door.value === 'unknown' && !problem)
    return (
      <main class="main narrow" id="main" tabIndex={-1}>
        <p class="muted">Loading the login.</p>
      </main>
    );
  return (
    <main class="main narrow" id="main" tabIndex={-1}>
      <PageHead title="Log in" sub="qb has no passwords of its own." />
      {loginReason.value && door.value === 'out' && browserKey.value && !problem && !ssoProblem.value ? <p class="muted">{loginReason.value}</p> : null}
      {problem ? <ProblemCard problem={problem} retry={() => void logIn()} /> : null}
      <Ways />
      <p class="muted gap">No site yet? Open the invitation link that the relay's operator sent you, or run <code>qb portal</code> on your computer.</p>
    </main>
  );
}
