// The login has one main button, and folds the other ways away.

import './window.ts';
import assert from 'node:assert/strict';
import test from 'node:test';
import { createElement } from 'preact';
import { render } from 'preact-render-to-string';
import type { SsoLogin } from '../src/api/schema.ts';
import { LoginWays } from '../src/pages/login.tsx';
import type { SignIn } from '../src/pages/sso/signin.tsx';
import { able, type BrowserKey, browserKey } from '../src/state/keys.ts';
import { door } from '../src/state/session.ts';

const [SSO, PASSKEY, CREATE, MAKE, ELSEWHERE] = ['Sign in with your company', 'Log in with a passkey', 'Create a passkey', 'Make a key for this browser', 'Continue there'];
const WITH_PROVIDER = { choice: { org: null, providers: [{ issuer: 'https://id.example', portal_client: 'qb' } as SsoLogin] }, isExpected: true };
const ASKS_FOR_ORG = { choice: { org: '', providers: [] } };

Object.assign(globalThis, { PublicKeyCredential: {} });
[able.value, door.value] = ['yes', 'out'];

/** The buttons that are seen at once, and the folded ones. A stressed one ends in `!`. */
function buttons(address: string, known: Partial<SignIn>, held: BrowserKey | null = null): string[][] {
  Object.assign(globalThis, { location: new URL(address) });
  browserKey.value = held;
  const signIn = { choice: null, isExpected: false, typed: '', setTyped() {}, lookUp() {}, reset() {}, ...known };
  const halves = render(createElement(LoginWays, { signIn })).split('<details');
  return halves.map((html) => [...html.matchAll(/<button[^>]*class="btn( p)?[^>]*>([^<]*)/g)].map(([, stress, text]) => `${text}${stress ? '!' : ''}`));
}

test('without a key: single sign-on, else a passkey, else a browser key', () => {
  assert.deepEqual(buttons('https://relay.example', WITH_PROVIDER), [[`${SSO}!`], [PASSKEY, CREATE, MAKE, ELSEWHERE]]);
  assert.deepEqual(buttons('https://relay.example', ASKS_FOR_ORG), [[`${PASSKEY}!`], [CREATE, MAKE, SSO, ELSEWHERE]]);
  assert.deepEqual(buttons('https://10.0.0.1:8443', {}), [[`${MAKE}!`], [ELSEWHERE]]);
  assert.deepEqual(buttons('https://relay.example', { choice: undefined }), [[]], 'no button is shown that may be replaced');
});

test('a key that the browser has comes first', () => {
  const held = { class: 'browser', public: 'A'.repeat(43), fingerprint: 'a-b-c-d', words: [], made: 0, kept: true } as unknown as BrowserKey;
  assert.deepEqual(buttons('https://relay.example', WITH_PROVIDER, held), [['Log in!'], [CREATE, 'Choose a passkey', 'Forget this key', SSO]]);
});
