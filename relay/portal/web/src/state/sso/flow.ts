// The page `/sso`: the way to the OpenID provider and back. It may connect to other origins, so it shows nothing of a site and
// always ends by loading another page.

import * as oauth from 'oauth4webapi';
import type { Problem } from '../../api/schema.ts';
import { base64url } from '../../signed/bytes.ts';
import { generateKeyPair } from '../../signed/keypair.ts';
import { Refusal } from '../../signed/module.ts';
import { nonceOf, readCredential } from '../../signed/sso/credential.ts';
import { requestDiscovery } from './discovery.ts';
import { ATTEMPT, type Attempt, FAILURE } from './login.ts';
import { ASK_AGAIN, type LoginKey, saveLogin, savePending, takePending } from './store.ts';

const TIMEOUT_MS = 20_000;
/** Its `prompt` has no value `login`. */
const GOOGLE = 'https://accounts.google.com';

interface Pending extends Attempt, LoginKey {
  server: oauth.AuthorizationServer;
  verifier: string;
}

/**
 * Each org has a redirect URI of its own. With a shared one, an org's provider could send a person on to another org's, and
 * would then be handed the code (RFC 9700, mix-up attacks).
 */
const redirectPath = (org: string | null): string => (org === null ? '/sso' : `/sso/${encodeURIComponent(org)}`);

const refuse = (sentence: string): never => {
  throw new Refusal(sentence, 'sso_flow');
};

const isLoopback = (url: URL): boolean => url.protocol === 'http:' && ['localhost', '127.0.0.1'].includes(url.hostname);
const clientOf = ({ provider }: Attempt): oauth.Client => ({ client_id: provider.portal_client ?? '' });
const optionsFor = ({ provider }: Attempt) => ({ signal: AbortSignal.timeout(TIMEOUT_MS), [oauth.allowInsecureRequests]: isLoopback(new URL(provider.issuer)) });

/** A browser does not tell a page why a request failed. */
const unreachable = (): never =>
  refuse(`This browser cannot reach the provider. Check your network, and that the provider's client allows the web origin ${location.origin}.`);

/** An endpoint of the provider. It must be https, or on the origin of an issuer on loopback. */
function endpoint(server: oauth.AuthorizationServer, name: 'authorization_endpoint' | 'token_endpoint'): URL {
  const url = new URL(server[name] ?? 'about:blank');
  return url.protocol === 'https:' || url.origin === new URL(server.issuer).origin ? url : refuse(`The provider's ${name} is not an https address. Ask an owner to check the issuer.`);
}

/** Makes the key of the login, and returns the provider's address. */
async function begin(attempt: Attempt): Promise<string> {
  const { provider, org } = attempt;
  const published = await requestDiscovery(provider.issuer, clientOf(attempt).client_id, optionsFor(attempt)).catch(unreachable);
  const server = await oauth.processDiscoveryResponse(new URL(provider.issuer), published);
  const url = endpoint(server, 'authorization_endpoint');
  const pair = await generateKeyPair('Ed25519');
  const key = base64url(new Uint8Array(await crypto.subtle.exportKey('raw', pair.publicKey)));
  const [state, verifier] = [oauth.generateRandomState(), oauth.generateRandomCodeVerifier()];
  const pending: Pending = { ...attempt, server, verifier, pair, public: key, made: Date.now() };
  await savePending(state, pending);
  const parameters = {
    client_id: clientOf(attempt).client_id,
    redirect_uri: location.origin + redirectPath(org),
    scope: [...new Set(['openid', ...provider.scopes])].join(' '),
    state,
    nonce: await nonceOf(key),
    ...(provider.portal_flow === 'implicit'
      ? { response_type: 'id_token' }
      : { response_type: 'code', code_challenge: await oauth.calculatePKCECodeChallenge(verifier), code_challenge_method: 'S256' }),
    ...(localStorage.getItem(ASK_AGAIN) === null ? {} : { prompt: provider.issuer === GOOGLE ? 'select_account' : 'login' }),
  };
  for (const [name, value] of Object.entries(parameters)) url.searchParams.set(name, value);
  return url.href;
}

async function exchange(pending: Pending, answer: URLSearchParams, state: string): Promise<string | undefined> {
  const { server, verifier, org } = pending;
  const client = clientOf(pending);
  endpoint(server, 'token_endpoint');
  const checked = oauth.validateAuthResponse(server, client, answer, state);
  const redirect = location.origin + redirectPath(org);
  const response = await oauth.authorizationCodeGrantRequest(server, client, oauth.None(), checked, redirect, verifier, optionsFor(pending)).catch(unreachable);
  return (await oauth.processAuthorizationCodeResponse(server, client, response, { expectedNonce: await nonceOf(pending.public) })).id_token;
}

const refusal = (code: string, description: string | null | undefined): string =>
  `The provider refused with ${code.slice(0, 60)}${description ? ` (${description.slice(0, 300)})` : ''}. Try again, or tell an owner.`;

/** Stores the login. Doors and sites verify the token's signature. */
async function finish(pending: Pending, answer: URLSearchParams, { pathname }: URL): Promise<void> {
  const { provider, org, pair, public: key, made } = pending;
  const error = answer.get('error');
  if (pathname !== redirectPath(org)) refuse('The answer came from the provider of another org. Check the name of your org, and sign in again.');
  if (error !== null) refuse(refusal(error, answer.get('error_description')));
  const token = (provider.portal_flow === 'implicit' ? answer.get('id_token') : await exchange(pending, answer, answer.get('state') ?? '')) ?? '';
  if ((await readCredential(key, token)).issuer !== provider.issuer) refuse('The ID token is from another provider than you chose. Sign in again.');
  await saveLogin({ pair, public: key, org, made, token });
}

function problemOf(error: unknown): Problem {
  const detail = error instanceof Refusal ? error.message
    : error instanceof oauth.ResponseBodyError ? refusal(error.error, error.error_description)
    : `The exchange with the provider failed: ${error instanceof Error ? error.message : 'no reason is known'}. Try again, or tell an owner.`;
  return { type: 'sso_flow', status: 0, title: 'Signing in failed', detail, remedy: null };
}

/** Takes the step that `address` asks for, and loads the next page. That page shows a failure. */
export async function runSsoStep(address: URL): Promise<void> {
  let back = '/';
  try {
    if (address.searchParams.has('login')) {
      const attempt = JSON.parse(sessionStorage.getItem(ATTEMPT) ?? 'null') as Attempt | null;
      sessionStorage.removeItem(ATTEMPT);
      back = attempt?.back ?? back;
      if (attempt) return location.replace(await begin(attempt));
    } else {
      const answer = address.searchParams.has('state') ? address.searchParams : new URLSearchParams(address.hash.slice(1));
      const pending = (await takePending<Pending>(answer.get('state') ?? '')) ?? refuse('This browser did not start that login, or it took more than an hour. Sign in again.');
      back = pending.back;
      await finish(pending, answer, address);
    }
  } catch (error) {
    sessionStorage.setItem(FAILURE, JSON.stringify(problemOf(error)));
  }
  // With the origin in front, a path that begins with two slashes names no other host.
  location.replace(location.origin + back);
}
