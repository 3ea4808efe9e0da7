// A page whose WebAssembly module is missing or broken.

import './window.ts';
import assert from 'node:assert/strict';
import test from 'node:test';
import { ApiError } from '../src/api/client.ts';
import { MODULE_PATH, useModule } from '../src/signed/module.ts';
import { SiteData } from '../src/state/data.ts';
import { loadVerified } from '../src/state/verified.ts';

/** What a form is told at a door that answers the request for the module like this. */
async function told(module: Response): Promise<string> {
  globalThis.fetch = (async (path: string) => (path === MODULE_PATH ? module : new Response('{"id": "lyon"}'))) as typeof fetch;
  const d = new SiteData('lyon');
  d.memory.remember = () => undefined;
  const error: unknown = await loadVerified(d).catch((e: unknown) => e);
  assert.ok(error instanceof ApiError);
  return error.problem.detail;
}

test('without the module, a form gets no site and says why', async () => {
  useModule(null);
  assert.match(await told(new Response('', { status: 503 })), /^Nothing can be signed, because .* cannot be loaded \(status 503\); reload the page/);
  assert.match(await told(new Response('<html>')), /^Nothing can be signed, because .* cannot be loaded/);
  // A valid module that exports nothing.
  assert.match(await told(new Response(new Uint8Array([0, 0x61, 0x73, 0x6d, 1, 0, 0, 0]))), /^Nothing can be signed, because .* has failed/);
});
