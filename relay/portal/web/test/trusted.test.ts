// What the pages of a trusted portal compute: the text of a download, and a certificate request.

import './window.ts';
import assert from 'node:assert/strict';
import { verify } from 'node:crypto';
import { test } from 'node:test';
import { downloadText } from '../src/state/trusted/download.ts';
import { certificateRequest } from '../src/state/trusted/kubeconfig.ts';

test('a download is not checked and stored before its first bytes', () => {
  assert.equal(downloadText({ state: 'downloading', done: 0, total: 0 }), 'Starting the download');
  assert.match(downloadText({ state: 'downloading', done: 0, total: 2_000 }), /^Downloading: /);
  for (const state of ['downloading', 'storing'] as const) assert.equal(downloadText({ state, done: 2_000, total: 2_000 }), 'Checking and storing Kubernetes');
});

test('a certificate request is valid DER whatever the numbers of its signature begin with', async () => {
  const pair = await crypto.subtle.generateKey({ name: 'ECDSA', namedCurve: 'P-256' }, true, ['sign']);
  const key = { key: Buffer.from(await crypto.subtle.exportKey('spki', pair.publicKey)), format: 'der', type: 'spki' } as const;
  // One signature in 128 has a number with a leading zero, and OpenSSL refuses any but the shortest form.
  for (let round = 0; round < 1_000; round++) {
    const request = await certificateRequest(pair);
    const infoEnd = 5 + (request[4] ?? 0);
    assert.equal(request[2], request.length - 3);
    // The algorithm takes 12 bytes, and the head of the bit string 3.
    assert.ok(verify('sha256', request.subarray(3, infoEnd), key, request.subarray(infoEnd + 15)));
  }
});
