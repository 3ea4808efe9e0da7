// The golden vectors of the signed formats, which Rust and Python check too.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import test from 'node:test';
import { base64url, text, unbase64, unbase64url, utf8 } from '../src/signed/bytes.ts';
import { Chain, readRecord } from '../src/signed/chain.ts';
import { digestOf, INTENT, LOGIN, pae } from '../src/signed/dsse.ts';
import { digest, parseEnvelope, writeEnvelope } from '../src/signed/envelope.ts';
import { actionName, baseAction, parseIntent, type Action } from '../src/signed/intent.ts';
import { loginPayload, parseLogin } from '../src/signed/login.ts';
import { fingerprint, siteBytes, words } from '../src/signed/names.ts';
import { keyText } from '../src/signed/keytext.ts';
import { readReceipt } from '../src/signed/receipt.ts';
import { sentence } from '../src/signed/sentence.ts';
import { clusterOf } from '../src/state/orders.ts';
import { Trust } from '../src/signed/trust.ts';
import { isGoodKey, verify } from '../src/signed/verify.ts';
import { ACCEPTED, type Fields, nextHead, recordText, REJECTED, varint } from './chain.ts';
import { siteText, toPayload } from './writers.ts';

type Signed = { name: string; digest: string; envelope: string; signers: string[] };
type Vectors = {
  pae: { name: string; type: string; body: string; pae: string; digest: string }[];
  charters: { envelope: string; digest: string; site: string; words: string[]; fingerprint: string }[];
  intents: Signed[];
  documents: Signed[];
  statements: { type: string; body: string; key: string; sig: string; digest: string }[];
  signatures: { name: string; key: string; type: string; body: string; sig: string; key_ok: boolean; valid: boolean }[];
  json: { form: string; name: string; bytes: string; valid: boolean }[];
  names: { bytes: string; words: string[]; fingerprint: string }[];
  trust_log: { charter: string; entries: { parent: string; envelope: string; digest: string; index: number; log_time: number; head: string }[] };
};

const path = process.env['QB_VECTORS'] ?? new URL('../../../../consensus/model/tests/golden/vectors.json', import.meta.url);
const vectors = JSON.parse(readFileSync(path, 'utf8')) as Vectors;

const signersOf = async (envelope: string): Promise<void> => {
  const read = parseEnvelope(utf8(envelope));
  for (const { keyid, sig } of read.signatures) {
    const [kind, key] = keyid.split(':') as ['ed25519' | 'sk-ed25519', string];
    assert.ok(verify(kind, key, read.type, read.payload, sig), keyid);
  }
};

test('pae', async () => {
  for (const v of vectors.pae) {
    const body = new Uint8Array(Buffer.from(v.body, 'base64'));
    assert.deepEqual(pae(v.type, body), new Uint8Array(Buffer.from(v.pae, 'base64')), v.name);
    assert.equal(base64url(await digestOf(v.type, body)), v.digest, v.name);
  }
});

test('charters, their sites and words', async () => {
  for (const v of vectors.charters) {
    const { site } = await Trust.replay(v.envelope);
    assert.equal(site, v.site);
    const bytes = siteBytes(site);
    assert.ok(bytes);
    assert.equal(base64url(bytes), v.digest);
    assert.equal(siteText(bytes), v.site);
    assert.deepEqual(await words(bytes), v.words);
    assert.equal(await fingerprint(bytes), v.fingerprint);
    assert.equal(keyText(base64url(bytes)), v.fingerprint);
  }
});

test('intents: digest, signatures, and the encoder writes the same bytes', async () => {
  for (const v of vectors.intents) {
    const envelope = parseEnvelope(utf8(v.envelope));
    assert.equal(envelope.type, INTENT, v.name);
    assert.equal(base64url(await digest(envelope)), v.digest, v.name);
    assert.deepEqual(envelope.signatures.map((s) => s.keyid), v.signers, v.name);
    await signersOf(v.envelope);
    assert.equal(text(toPayload(parseIntent(envelope.payload))), text(envelope.payload), v.name);
    assert.equal(text(writeEnvelope(envelope)), v.envelope, v.name);
  }
});

test('documents: the login is written and read, all are signed', async () => {
  for (const v of vectors.documents) {
    const envelope = parseEnvelope(utf8(v.envelope));
    assert.equal(base64url(await digest(envelope)), v.digest, v.name);
    await signersOf(v.envelope);
    if (v.name !== 'login') continue;
    assert.equal(envelope.type, LOGIN);
    assert.equal(text(loginPayload(parseLogin(envelope.payload))), text(envelope.payload));
  }
});

test('statements', async () => {
  for (const v of vectors.statements) {
    const body = unbase64(v.body);
    assert.ok(verify('ed25519', v.key, v.type, body, unbase64(v.sig)));
    assert.equal(base64url(await digestOf(v.type, body)), v.digest);
  }
});

test('signatures: good and bad keys, good and bad signatures', async () => {
  for (const v of vectors.signatures) {
    assert.equal(isGoodKey(unbase64url(v.key, 32)), v.key_ok, v.name);
    assert.equal(verify('ed25519', v.key, v.type, unbase64(v.body), unbase64(v.sig)), v.valid, v.name);
  }
});

test('strict JSON', () => {
  for (const v of vectors.json) {
    const bytes = new Uint8Array(Buffer.from(v.bytes, 'base64'));
    const read = v.form === 'intent' ? parseIntent : parseEnvelope;
    if (v.valid) read(bytes);
    else assert.throws(() => read(bytes), `${v.form} ${v.name}`);
  }
});

test('words and fingerprints', async () => {
  for (const v of vectors.names) {
    const bytes = unbase64(v.bytes);
    assert.deepEqual(await words(bytes), v.words);
    assert.equal(await fingerprint(bytes), v.fingerprint);
    assert.equal(keyText(base64url(bytes)), v.fingerprint);
  }
});

test('the trust log is walked, and refused where it is changed', async () => {
  const { charter, entries } = vectors.trust_log;
  const walk = (lines: typeof entries): Promise<Trust> => Trust.replay(charter, lines.map(({ index, log_time, envelope }) => ({ index, log_time, envelope })));
  const trust = await walk(entries);
  assert.equal(trust.heads.at(-1), entries.at(-1)?.head);
  // The last entry is signed by recovery keys: other owners, and nobody of before.
  const owners = [...trust.admins].filter(([, a]) => a.role === 'owner').map(([name]) => name);
  assert.deepEqual(owners.sort(), ['nina', 'otto']);
  // None are chosen before the first `recovery.set`.
  assert.deepEqual([(await walk([])).recoverable, trust.recoverable], [false, true]);
  await assert.rejects(walk([...entries.slice(0, -2), ...entries.slice(-1)]), 'no recovery keys were chosen');
  await assert.rejects(walk([...entries, ...entries.slice(-1)]), 'the same twice');
});

test('a chain of records: walked, and refused where it is broken', async () => {
  const first = vectors.intents.find((v) => v.name === 'site.found');
  const charter = vectors.charters[0];
  assert.ok(first && charter);
  const [body, site] = [utf8(first.envelope), base64url(siteBytes(charter.site) ?? assert.fail())];
  const fields = { index: 1, logTime: 0, digest: first.digest, outcome: ACCEPTED, generation: 1 };
  const next = (before: string, changed: Partial<Fields>, bytes = body, chained = changed): string => recordText({ ...fields, ...changed }, 'intent', bytes, nextHead(before, { ...fields, ...chained }));
  const whyBroken = async (...records: string[]): Promise<string> => (await Chain.begin(charter.site, charter.envelope)).append(records) ?? 'whole';
  assert.notEqual(await whyBroken(next(site, {}, body.map((byte, at) => byte ^ Number(at === 40)))), 'whole');
  assert.match(await whyBroken(next(site, { index: 2 })), /missing/);
  assert.match(await whyBroken(next(site, { generation: 2 }, body, {})), /head/);
  const chain = await Chain.begin(charter.site, charter.envelope);
  assert.equal(chain.append([next(site, {})]), null);
  assert.deepEqual([chain.entries[0]?.intent?.by, chain.entries[0]?.key], ['olga', first.signers[0]?.split(':')[1]]);
  const refused = { outcome: REJECTED, generation: 0 };
  const second = next(chain.head, { ...refused, index: 2, logTime: 5 });
  assert.deepEqual([readRecord(second).record.outcome, chain.append([second]), chain.entries[1]?.record.outcome], [REJECTED, null, REJECTED]);
  // Only of a refused intent may the bytes be gone.
  assert.match(await whyBroken(next(site, {}, new Uint8Array())), /signed bytes/);
  assert.deepEqual([chain.append([next(chain.head, { ...refused, index: 3, logTime: 6 }, new Uint8Array())]), chain.entries[2]?.intent], [null, undefined]);
});

test('receipts: read for their own intent, refused for any other', async () => {
  const RECEIPT = 'application/vnd.qb.receipt.v1';
  const pair = (await crypto.subtle.generateKey('Ed25519', true, ['sign', 'verify'])) as CryptoKeyPair;
  const key = new Uint8Array(await crypto.subtle.exportKey('raw', pair.publicKey));
  const [own, digest] = [new Uint8Array(32).fill(3), new Uint8Array(32).fill(5)];
  // Version, site, node, intent, accepted as generation 2, record 300, head.
  const body = new Uint8Array([1, ...own, ...key, ...digest, 0, 2, ...varint(300), ...new Uint8Array(32)]);
  const sig = new Uint8Array(await crypto.subtle.sign('Ed25519', pair.privateKey, pae(RECEIPT, body)));
  const bytes = (): string => Buffer.from([...varint(body.length), ...body, ...key, ...sig]).toString('base64');
  const [site, intent] = [siteText(own), base64url(digest)];
  assert.deepEqual(await readReceipt(bytes(), site, intent), { node: base64url(key), outcome: 'accepted', index: 300 });
  await assert.rejects(readReceipt(bytes(), site, base64url(own)), /another intent/);
  await assert.rejects(readReceipt(bytes(), siteText(digest), intent), /another site/);
  sig[0] = (sig[0] as number) ^ 1;
  await assert.rejects(readReceipt(bytes(), site, intent), /signature/);
});

test('sentences are those of qb-model', () => {
  const file = JSON.parse(readFileSync(path.toString().replace('vectors.json', 'sentences.json'), 'utf8')) as { hosts: Record<string, string>; sentences: { action: Action; sentence: string }[] };
  for (const { action, sentence: expected } of file.sentences) {
    assert.equal(sentence(action, { host: (id) => file.hosts[id] ?? null }), expected);
    const name = actionName(baseAction(action));
    const cluster = (baseAction(action) as Record<string, { cluster?: string }>)[name]?.cluster ?? null;
    assert.equal(clusterOf({ action: name, sentence: expected }), cluster, expected);
  }
});
