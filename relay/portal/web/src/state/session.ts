// Who reads, and with which rights. A network door asks for a login, the local one for none.

import { computed, effect, signal } from '@preact/signals';
import { ApiError, asProblem, request, get, loginReason, setToken, token } from '../api/client.ts';
import type { AdminView, LoginChallenge, LoginView, Problem } from '../api/schema.ts';
import { base64url, type Bytes } from '../signed/bytes.ts';
import { LOGIN } from '../signed/dsse.ts';
import { parseEnvelope } from '../signed/envelope.ts';
import { answerLink, askLink, readAnswer, readAsk, type Wanted } from '../signed/handover.ts';
import { generateKeyPair } from '../signed/keypair.ts';
import { LOGIN_MS, loginPayload, parseLogin } from '../signed/login.ts';
import type { KeyClass } from '../signed/intent.ts';
import { type Signer, signatory } from '../signed/members.ts';
import { loadModule } from '../signed/module.ts';
import { loginSigner } from '../signed/sso/credential.ts';
import { authorLabel } from '../signed/sso/names.ts';
import type { Trust } from '../signed/trust.ts';
import { browserKey, choosePasskey, signPayload } from './keys.ts';
import { data, fleets, sites } from './data.ts';
import { SIGNED_IN, ssoLogin } from './sso/login.ts';
import { findTerminal, terminal } from './terminal.ts';
import type { Passkey } from './webauthn.ts';

/** `local`: no login here. `in`: a session. `developer`: a session without a role. `out`: one is needed. */
export const door = signal<'unknown' | 'local' | 'in' | 'developer' | 'out'>('unknown');
// The next person may see other sites.
effect(() => {
  if (door.value === 'out') for (const list of [sites, fleets]) list.forget();
});
/** The key that this door signs for: a node's own at a site's door, the relay's at a relay. */
const serverKey = signal<string | null>(null);
export const loginProblem = signal<Problem | null>(null);
/** In localStorage: somebody logged out, and a key that lies here is no reason to log them in again. */
const OUT = 'qb.out';
/** The key with which this browser last logged in here. */
const LAST_KEY = 'qb.last-key';
const lastKey = signal(localStorage.getItem(LAST_KEY));

/** In localStorage: the door whose page has this browser's key. */
export const HOLDER = 'qb.key-holder';
/** In sessionStorage: the nonce for which this tab has asked another door's page for a login. */
const ASKED = 'qb.asked';

/** The login that another door's page asks this one for. */
export const wanted = signal(readAsk(location.hash));
let brought = readAnswer(location.hash);
if (wanted.value || brought) history.replaceState(null, '', location.pathname);

/** Without a session nobody can tell whether a key that once logged in still belongs to an administrator. */
export const maybeAdded = computed(() => door.value !== 'in' && lastKey.value === browserKey.value?.public);

/** Whether this session was opened with the key that the browser has now, and not with that of another door. */
export const isLoginKey = computed(() => door.value === 'in' && lastKey.value === browserKey.value?.public);

async function challenge(): Promise<LoginChallenge | null> {
  try {
    const asked = await get<LoginChallenge>('/v1/login');
    serverKey.value = asked.server_key;
    return asked;
  } catch (e) {
    if (e instanceof ApiError && e.problem.type === 'no_login') return null;
    throw e;
  }
}

/** Looks what kind of door this is, and logs in if that needs no prompt. */
export const enter = (): Promise<void> => connect(false);

/** The same while the browser's key is still being read, which only a login needs. */
export const enterWith = (keyRead: Promise<unknown>): Promise<void> => connect(false, keyRead);

async function connect(mayPrompt: boolean, keyRead?: Promise<unknown>): Promise<void> {
  loginProblem.value = null;
  try {
    if (await findTerminal()) {
      door.value = 'local';
      return;
    }
    const [asked] = await Promise.all([challenge(), keyRead]);
    const bySso = asked && !brought && (await resumeSso(asked));
    if (asked === null) door.value = 'local';
    else if (bySso) door.value = bySso;
    else if (brought) await useBrought(brought);
    else if (token.value !== null) door.value = 'in';
    else if (browserKey.value && (mayPrompt || browserKey.value.class === 'browser') && localStorage.getItem(OUT) === null) await login(asked);
    else door.value = 'out';
  } catch (e) {
    loginProblem.value = asProblem(e);
    door.value = 'out';
  }
}

/** Null unless this browser has a login by single sign-on. */
async function resumeSso(asked: LoginChallenge): Promise<'in' | 'developer' | 'out' | null> {
  if ((localStorage.getItem(SIGNED_IN) ?? sessionStorage.getItem(SIGNED_IN)) === null) return null;
  return (await import('./sso/session.ts')).resumeSso(() => newLogin({ ...asked, origin: location.origin }));
}

// A login by single sign-on is that of all tabs, and so is its end.
addEventListener('storage', ({ key }) => {
  if (key === SIGNED_IN && ssoLogin.value) void endSession().then(enter);
});

const signLogin = async (asked: Wanted, chosen?: Passkey): Promise<Bytes> => signPayload(LOGIN, await newLogin(asked), chosen);

async function newLogin(asked: Wanted): Promise<Bytes> {
  const session = await generateKeyPair('Ed25519', { extractable: true });
  const sessionKey = new Uint8Array(await crypto.subtle.exportKey('raw', session.publicKey));
  const issued = Date.now();
  return loginPayload({
    origin: asked.origin,
    server_key: asked.server_key,
    nonce: asked.nonce,
    issued_ms: issued,
    expires_ms: issued + LOGIN_MS,
    session_key: base64url(sessionKey),
  });
}

async function login(asked: LoginChallenge, chosen?: Passkey): Promise<void> {
  await present(await signLogin({ ...asked, origin: location.origin }, chosen));
  lastKey.value = browserKey.value?.public ?? '';
  localStorage.setItem(LAST_KEY, lastKey.value);
}

/** Goes to the page of the door that has this browser's key, for a login. */
export async function askOtherDoor(holder: string): Promise<void> {
  const asked = await challenge();
  if (!asked) return;
  sessionStorage.setItem(ASKED, asked.nonce);
  localStorage.setItem(HOLDER, holder);
  location.assign(askLink(holder, { ...asked, origin: location.origin }));
}

/** Signs the login that another door's page has asked for, and goes back there. */
export async function answerOtherDoor(asked: Wanted): Promise<void> {
  location.replace(answerLink(asked, await signLogin(asked)));
}

/** Somebody else's link must not log this browser in as them. */
async function useBrought(envelope: Bytes): Promise<void> {
  brought = null;
  await loadModule();
  if (parseLogin(parseEnvelope(envelope).payload).nonce !== sessionStorage.getItem(ASKED)) throw new Error('this tab did not ask for that login');
  sessionStorage.removeItem(ASKED);
  await present(envelope);
}

async function present(envelope: Bytes): Promise<void> {
  const view = await request<LoginView>('POST', '/v1/login', envelope);
  setToken(view.token);
  loginReason.value = null;
  door.value = 'in';
}

/** Logs in after a click; a passkey prompts. A failure is left in `loginProblem`. */
export function logIn(): Promise<void> {
  localStorage.removeItem(OUT);
  return connect(true);
}

/** Logs in with a passkey that this browser does not remember, which takes two prompts. Rejects if either or the door refuses. */
export async function logInWithPasskey(): Promise<void> {
  loginProblem.value = null;
  const chosen = await choosePasskey();
  const asked = await challenge();
  if (asked) await login(asked, chosen);
}

const endSession = (): Promise<unknown> => request('DELETE', '/v1/login').catch(() => undefined);

export async function logout(): Promise<void> {
  // First: a session that is over already would else be followed by the next one.
  localStorage.setItem(OUT, '1');
  await endSession();
  setToken(null);
  door.value = 'out';
  await ssoLogin.value?.forget();
}

/** The key that signs here: the terminal's under `qb portal`, else this browser's. */
const signer = computed<{ key: string; class: KeyClass } | null>(() => {
  if (terminal.value) return terminal.value.signer && { key: terminal.value.signer.key, class: terminal.value.signer.class };
  if (ssoLogin.value) return { key: ssoLogin.value.public, class: 'browser' };
  return browserKey.value ? { key: browserKey.value.public, class: browserKey.value.class } : null;
});

/** The public key that signs here; empty without one. */
export const signingKey = (): string => signer.value?.key ?? '';

/** Who signs here by a site's verified trust log; null if it accepts no signature of this key now. */
export function ownSigner(trust: Trust): Signer | null {
  const who = ssoLogin.value ? loginSigner(trust, ssoLogin.value.credential, Date.now()) : signatory(trust.admins, signingKey(), Date.now());
  return typeof who === 'object' ? who : null;
}

/** The admin whose key signs here, by the door's list. For display only: intents take their author from the verified site. */
export const author = computed<{ admin: Pick<AdminView, 'admin' | 'name' | 'role'>; expires: number | null } | null>(() => {
  if (ssoLogin.value) {
    const { admin, username, role, expires_ms: expires } = ssoLogin.value.account;
    const trust = data.value?.proof.trust.value;
    return { admin: { admin, name: username, role: (trust && ownSigner(trust)?.role) ?? role }, expires };
  }
  const admins = data.value?.admins.value.value;
  if (!admins) return null;
  for (const admin of admins) {
    const found = admin.keys.find((k) => k.key === signingKey());
    if (found) return { admin, expires: found.expires };
  }
  return null;
});

/** An author's name for people, by the door's list. */
export const authorName = (admin: string): string => data.value?.admins.value.value?.find((one) => one.admin === admin)?.name ?? authorLabel(admin);

/** Who shows this page. A relay says so itself by its key, which is no node's of the site. */
export const through = computed<'site' | 'relay' | 'portal'>(() => {
  if (terminal.value) return 'portal';
  const node = data.value?.site.value.value?.door.node;
  return serverKey.value !== null && node !== undefined && serverKey.value !== node ? 'relay' : 'site';
});
