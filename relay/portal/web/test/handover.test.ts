import assert from 'node:assert/strict';
import { test } from 'node:test';
import { utf8 } from '../src/signed/bytes.ts';
import { answerLink, askLink, doorOrigin, readAnswer, readAsk } from '../src/signed/handover.ts';

const wanted = { origin: 'https://10.20.1.11:8443', server_key: 'k-_', nonce: 'n' };

test('a door is found in what people type, and nothing else is one', () => {
  for (const typed of ['relay.example', ' HTTPS://Relay.Example/lyon/nodes ', 'relay:https://relay.example:443']) assert.equal(doorOrigin(typed), 'https://relay.example');
  for (const typed of ['', 'http://relay.example', 'javascript://x/%0aalert(1)']) assert.equal(doorOrigin(typed), null);
});

test('request and answer arrive as they were sent, and the answer only where it holds', () => {
  assert.deepEqual(readAsk(new URL(askLink('https://relay.example', wanted)).hash), wanted);
  const back = new URL(answerLink(wanted, utf8('{"a":"+/=&"}')));
  assert.equal(back.origin, wanted.origin);
  assert.deepEqual(readAnswer(back.hash), utf8('{"a":"+/=&"}'));
  for (const origin of ['javascript:alert(1)', 'https://good.example@evil.example', 'https://good.example/path'])
    assert.equal(readAsk(new URL(askLink('https://relay.example', { ...wanted, origin })).hash), null);
});
