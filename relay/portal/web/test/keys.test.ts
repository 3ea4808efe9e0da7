// The key of a browser, and who is logged in by it: a key is never replaced, a log-out lasts.

import './window.ts';
import assert from 'node:assert/strict';
import test from 'node:test';
import { createElement } from 'preact';
import { render } from 'preact-render-to-string';
import { setToken } from '../src/api/client.ts';
import { KeyCard } from '../src/pages/keycard.tsx';
import { LastKey } from '../src/pages/people.tsx';
import { browserKey, forgetKey, loadKey, makeKey, unread } from '../src/state/keys.ts';
import { door, enter, logIn, logout } from '../src/state/session.ts';

/** As much of a database as one store of keys needs. `broken`: it does not open. */
const kept = new Map<string, { id: string; public: string }>();
let broken = false;
const later = (act: () => void): void => void setTimeout(act, 0);
const asked = (act: () => unknown): { result?: unknown; failed?: Error } => {
  try {
    return { result: act() };
  } catch (e) {
    return { failed: e as Error };
  }
};
const transaction = (): unknown => {
  const t: { error: Error | null; oncomplete?: () => void; onabort?: () => void; objectStore?: unknown } = { error: null };
  const ask = (act: () => unknown): unknown => {
    const request = asked(act);
    t.error = request.failed ?? null;
    later(() => (request.failed ? t.onabort?.() : t.oncomplete?.()));
    return request;
  };
  t.objectStore = () => ({
    get: (id: string) => ask(() => kept.get(id)),
    add: (v: { id: string; public: string }) => ask(() => {
      if (kept.has(v.id)) throw new Error('there is one');
      kept.set(v.id, v);
    }),
    delete: (id: string) => ask(() => kept.delete(id)),
  });
  return t;
};
const open = (): unknown => {
  const request: { result: unknown; error: Error; onsuccess?: () => void; onerror?: () => void } = { result: { transaction, close: () => undefined }, error: new Error('the disk is full') };
  later(() => (broken ? request.onerror?.() : request.onsuccess?.()));
  return request;
};
Object.assign(globalThis, { indexedDB: { open }, isSecureContext: true });
Object.defineProperty(globalThis, 'navigator', { value: {}, configurable: true });

test('a key that another tab made stays', async () => {
  await loadKey();
  assert.equal(browserKey.value, null);
  await makeKey();
  const first = kept.get('browser')?.public;
  assert.ok(first);
  assert.equal((browserKey.value as { public: string } | null)?.public, first);
  // This page has not heard of it.
  browserKey.value = null;
  await makeKey();
  assert.deepEqual([kept.get('browser')?.public, (browserKey.value as { public: string } | null)?.public], [first, first]);
});

test('what cannot be read is not told as missing, and nothing is made over it', async () => {
  broken = true;
  browserKey.value = undefined;
  await loadKey();
  assert.equal(browserKey.value, undefined);
  assert.equal(unread.value?.detail, 'the disk is full');
  const html = render(createElement(KeyCard, { shown: 'all' as const }));
  assert.match(html, /cannot be read/);
  assert.doesNotMatch(html, /Make a key/);
  await assert.rejects(makeKey());
  broken = false;
  await loadKey();
  assert.equal(unread.value, null);
  assert.equal((browserKey.value as { public: string } | undefined)?.public, kept.get('browser')?.public);
});

test('whoever logged out stays out until they log in', async () => {
  const calls: string[] = [];
  globalThis.fetch = (async (_path: string, { method }: { method: string }) => {
    calls.push(method);
    if (method === 'DELETE') return new Response(null, { status: 204 });
    const key = browserKey.value?.public;
    return Response.json(method === 'GET' ? { nonce: key, server_key: key, origins: [] } : { token: 'x'.repeat(43) });
  }) as unknown as typeof fetch;
  await enter();
  assert.deepEqual([door.value, calls.splice(0)], ['in', ['GET', 'POST']]);
  await logout();
  assert.deepEqual([door.value, calls.splice(0)], ['out', ['DELETE']]);
  // As after a reload.
  await enter();
  assert.deepEqual([door.value, calls.splice(0)], ['out', ['GET']]);
  await logIn();
  assert.deepEqual([door.value, calls.splice(0)], ['in', ['GET', 'POST']]);
  setToken(null);
  await enter();
  assert.deepEqual([door.value, calls.splice(0)], ['in', ['GET', 'POST']]);
  await forgetKey();
  assert.equal(kept.size, 0);
});

test('one lasting owner key: what its loss means depends on recovery keys', () => {
  const shown = (recoverable: boolean | null): string => render(createElement(LastKey, { recoverable }));
  assert.match(shown(true), /only recovery keys can change who may sign\.<.*qb --site lyon recovery show/);
  assert.match(shown(null), /if the site has any.*qb --site lyon recovery show/);
  assert.match(shown(false), /nobody can change who may sign/);
  assert.doesNotMatch(shown(false), /recovery/);
});
