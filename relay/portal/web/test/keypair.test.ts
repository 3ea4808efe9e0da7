// Key generation survives the random failures of WebKit on Linux, and reports lasting ones.

import assert from 'node:assert/strict';
import test, { type TestContext } from 'node:test';
import { generateKeyPair, hasEd25519 } from '../src/signed/keypair.ts';

function failFirst(context: TestContext, failures: number, name: string): () => number {
  const { mock } = context.mock.method(crypto.subtle, 'generateKey');
  for (let call = 0; call < failures; call++) mock.mockImplementationOnce(() => Promise.reject<never>(new DOMException('failed', name)), call);
  return () => mock.callCount();
}

test('a browser that fails to generate one key still has Ed25519', async (context) => {
  failFirst(context, 1, 'OperationError');
  assert.equal(await hasEd25519(), true);
});

for (const algorithm of ['Ed25519', 'X25519'] as const) {
  test(`an ${algorithm} key is generated after failures, and is extractable only on request`, async (context) => {
    failFirst(context, 7, 'OperationError');
    const { privateKey } = await generateKeyPair(algorithm);
    assert.deepEqual([privateKey.algorithm.name, privateKey.extractable], [algorithm, false]);
    assert.equal((await generateKeyPair(algorithm, { extractable: true })).privateKey.extractable, true);
  });
}

for (const [name, attempts] of [['OperationError', 8], ['NotSupportedError', 1]] as const) {
  test(`a lasting ${name} is reported after attempt ${attempts}`, async (context) => {
    const calls = failFirst(context, 100, name);
    await assert.rejects(generateKeyPair('Ed25519'), { name });
    assert.equal(calls(), attempts);
  });
}
