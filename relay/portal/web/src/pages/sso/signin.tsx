// "Sign in with your company", on the login page.

import { useLayoutEffect, useState } from 'preact/hooks';
import { asProblem, get } from '../../api/client.ts';
import type { Problem, SsoLogin, SsoLogins } from '../../api/schema.ts';
import { route } from '../../state/app.ts';
import { FAILURE, ORG, ssoProblem, startSso } from '../../state/sso/login.ts';

const providersOf = async (org: string | null): Promise<SsoLogin[]> =>
  (await get<SsoLogins>(org === null ? '/v1/sso' : `/v1/sso?site=${encodeURIComponent(org)}`)).providers.filter((one) => one.portal_client);

/** Only a relay has this probe. A machine answers with a page. */
const isRelay = async (): Promise<boolean> => !(await fetch('/readyz', { method: 'HEAD' })).headers.get('Content-Type')?.includes('html');

/** `org` is null for the door's own providers. Without providers, the card asks for an org. */
type Choice = { org: string | null; providers: SsoLogin[] };

async function firstChoice(org: string): Promise<Choice | null> {
  const own = await providersOf(null);
  if (own.length > 0) return { org: null, providers: own };
  return (await isRelay()) ? { org, providers: org ? await providersOf(org) : [] } : null;
}

function start(provider: SsoLogin, org: string | null): void {
  if (org !== null) localStorage.setItem(ORG, org);
  startSso(provider, org);
}

export interface SignIn {
  /** Undefined until the door has answered; null if it has no single sign-on. */
  choice: Choice | null | undefined;
  /** Whether the door has a provider, or the person has asked for that of an org. */
  isExpected: boolean;
  /** The name of the org. */
  typed: string;
  setTyped(text: string): void;
  /** Finds the providers of the typed org, and leaves for it if there is just one. */
  lookUp(): void;
  /** Asks for the org again. */
  reset(): void;
}

/** Asks the door for its providers. */
export function useSignIn(): SignIn {
  const [typed, setTyped] = useState(route.value.query.get('org') ?? localStorage.getItem(ORG) ?? '');
  const [choice, setChoice] = useState<Choice | null | undefined>(undefined);
  const [isExpected, setExpected] = useState(false);
  const fail = (error: unknown): void => {
    ssoProblem.value = { ...asProblem(error), remedy: null };
  };
  useLayoutEffect(() => {
    ssoProblem.value ??= JSON.parse(sessionStorage.getItem(FAILURE) ?? 'null') as Problem | null;
    sessionStorage.removeItem(FAILURE);
    void firstChoice(typed).catch(fail).then((first) => {
      setChoice(first ?? null);
      setExpected(first ? first.providers.length > 0 || ssoProblem.value !== null : false);
    });
  }, []);
  const lookUp = async (): Promise<void> => {
    const org = typed.trim().toLowerCase();
    const providers = await providersOf(org);
    const detail = 'This relay has no org of that name whose sites use single sign-on in the portal. Check the name with an owner.';
    ssoProblem.value = providers[0] ? null : { type: 'sso_org', status: 0, title: 'No provider', detail, remedy: null };
    if (providers[0] && !providers[1]) start(providers[0], org);
    else setChoice({ org, providers });
  };
  return { choice, isExpected, typed, setTyped, lookUp: () => void lookUp().catch(fail), reset: () => setChoice({ org: typed, providers: [] }) };
}

/** If it `isMain`, its first button is the page's main one. */
export function SignInCard({ signIn: { choice, typed, setTyped, lookUp, reset }, isMain }: { signIn: SignIn; isMain: boolean }) {
  if (!choice) return null;
  const { org, providers } = choice;
  const look = isMain ? 'btn p' : 'btn';
  return (
    <section class="card gap">
      <div class="ch"><h2>Company account</h2></div>
      <form class="cb" onSubmit={(e) => { e.preventDefault(); lookUp(); }}>
        {providers.map((provider, at) => (
          <p class="row wrap bottom" key={`${provider.issuer} ${provider.portal_client}`}>
            <button type="button" class={at === 0 ? look : 'btn'} onClick={() => start(provider, org)}>Sign in with your company</button>
            <span class="muted person-name">at {provider.issuer.replace(/^.*?\/\//, '')}</span>
          </p>
        ))}
        {providers.length === 0 ? (
          <>
            <label class="fld block">
              <span class="lbl">Name of your org</span>
              <span class="inp"><input id="org" required autocapitalize="off" value={typed} onInput={(e) => setTyped(e.currentTarget.value)} /></span>
            </label>
            <button type="submit" class={look}>Sign in with your company</button>
          </>
        ) : (
          <p class="muted">{org === null ? 'Your groups decide what you may do.' : <>Org <b>{org}</b>. <button type="button" class="a" onClick={reset}>Choose another</button></>}</p>
        )}
      </form>
    </section>
  );
}
