// Single sign-on: the history that the model wrote, and the rules for tokens, machines and forms.

import './window.ts';
import assert from 'node:assert/strict';
import { generateKeyPairSync, type KeyObject, sign } from 'node:crypto';
import { readFileSync } from 'node:fs';
import test from 'node:test';
import type { SsoKey, SsoProvider } from '../src/signed/actions.ts';
import { base64url, type Bytes, text, unbase64, utf8 } from '../src/signed/bytes.ts';
import { digestOf, INTENT } from '../src/signed/dsse.ts';
import { parseEnvelope, writeEnvelope } from '../src/signed/envelope.ts';
import type { Action } from '../src/signed/intent.ts';
import { Refusal } from '../src/signed/module.ts';
import { proposalsOf } from '../src/signed/proposals.ts';
import { SiteReader } from '../src/signed/reader.ts';
import { whyNotSign } from '../src/signed/rights.ts';
import { byKey, sorted } from '../src/signed/schema.ts';
import type { VerifiedSite } from '../src/signed/site.ts';
import { type Credential, loginSigner, nonceOf, personOf, readCredential, signWith } from '../src/signed/sso/credential.ts';
import { parseJwks } from '../src/signed/sso/jwks.ts';
import { authorLabel } from '../src/signed/sso/names.ts';
import { differenceOf } from '../src/state/differences/all.ts';
import type { SsoInput } from '../src/state/forminput.ts';
import { isSsoStep } from '../src/state/sso/login.ts';
import { ACCEPTED, cliKey, recordText, REJECTED, secretOf, TestChain, trustAfter, ZERO } from './chain.ts';
import { publicOf as publicKeyOf } from './cluster/signed.ts';
import { filled } from './history.ts';

interface Golden {
  site: string;
  charter: string;
  records: { index: number; log_time: number; kind: string; digest: string; outcome: unknown; head: string; body: string }[];
  trust_head: string;
  people: [string, string, string];
  nonces: { key: string; any: string; site: string };
}

const { QB_VECTORS = '' } = process.env;
const file = (name: string): string => readFileSync(QB_VECTORS.replace('vectors.json', name), 'utf8');
const golden = JSON.parse(file('sso.json')) as Golden;
const CHARTER = text(unbase64(golden.charter));
const ISSUER = 'https://login.example';
const NOW = 1_800_000_000_000;
/** The seeds of the model's tests. */
const [OLGA, ANA, RITA] = [1, 61, 66];

const publicOf = (seed: number): string => publicKeyOf(secretOf(seed));

function keysOf(jwks: string): SsoKey[] {
  const keys = parseJwks(jwks);
  return typeof keys === 'string' ? assert.fail(keys) : keys;
}

/** A record as a door sends it. A refusal's reason is not chained, and is left out. */
function goldenSite(): [VerifiedSite, SiteReader] {
  const reader = SiteReader.begin(trustAfter(CHARTER));
  const records = golden.records.map(({ index, log_time: logTime, kind, digest, outcome, head, body }) => {
    const generation = (outcome as { accepted?: { generation: number } } | null)?.accepted?.generation;
    return recordText({ index, logTime, digest, outcome: outcome === null ? 0 : generation === undefined ? REJECTED : ACCEPTED, generation: generation ?? 0 }, kind, unbase64(body), head);
  });
  reader.apply(records, ZERO);
  return [reader.site(), reader];
}

const signing = generateKeyPairSync('ec', { namedCurve: 'P-256' });
const JWKS = JSON.stringify({ keys: [{ ...signing.publicKey.export({ format: 'jwk' }), kid: 'one' }] });
const PROVIDER: SsoProvider = {
  issuer: ISSUER, cli_client: 'qb-cli', cli_client_secret: null, portal_client: 'qb-portal', portal_flow: 'code', scopes: [], username_claim: 'email', valid_for_s: 3_600,
  groups: [
    { name: 'boss', claim: 'email', value: 'boss@example.com', role: 'operator' },
    { name: 'devs', claim: 'groups', value: 'shop-devs', role: null },
    { name: 'ops', claim: 'groups', value: 'k8s-ops', role: 'operator' },
  ],
  machines: sorted([101, 102, 103].map(publicOf), byKey()),
  ca_certificates: [],
};

async function credentialWith(changes: object = {}, header: object = {}, key = signing.privateKey) {
  const usual = { iss: ISSUER, sub: 'id-ana', aud: 'qb-portal', iat: NOW / 1_000, exp: NOW / 1_000 + 300, nonce: await nonceOf(publicOf(ANA)), email: 'Ana.Ruiz@example.com', groups: ['k8s-ops'] };
  const signed = [{ alg: 'ES256', kid: 'one', ...header }, { ...usual, ...changes }].map((part) => base64url(utf8(JSON.stringify(part)))).join('.');
  return readCredential(publicOf(ANA), `${signed}.${base64url(sign('sha256', utf8(signed), { key, dsaEncoding: 'ieee-p1363' }))}`);
}

const trusting = (keys = JWKS, provider = PROVIDER): TestChain => new TestChain(CHARTER, secretOf(OLGA), 'olga', NOW).order({ 'sso.set': { provider, keys: keysOf(keys) } });
const codeOf = (attempt: Promise<unknown>): Promise<string | null> => attempt.then(() => 'ok', (e: unknown) => (e instanceof Refusal ? e.code : Promise.reject(e)));
/** The code with which the site refuses a login, or `ok`. */
const codeAt = (chain: TestChain, login: Promise<Credential>, now = NOW) => codeOf(login.then((made) => personOf(chain.site().trust, made, now)));

test("the model's history verifies, with the same names, nonces and head", async () => {
  const [site, reader] = goldenSite();
  const [ana, vic, rita] = golden.people;
  assert.equal(site.trust.heads.at(-1), golden.trust_head);
  assert.deepEqual(site.fold.ssoPeople.map(({ admin, username }) => [admin, username]), [[rita, 'rita@example.com'], [vic, 'vic@example.com'], [ana, 'ana@example.com']]);
  assert.equal(await nonceOf(golden.nonces.key), golden.nonces.any);
  assert.ok(site.isHeld({ digest: '', keys: [publicOf(ANA)] }));
  // Its login ended with the provider's key, and the proposal stays open.
  assert.deepEqual(proposalsOf(site, site.fold.time).map(({ by, state, login }) => [by, state, login?.role]), [[vic, 'open', 'viewer']]);
  assert.deepEqual(SiteReader.resume(reader.save()).site().trust.sso?.subjects, ['group-boss', 'group-devs', 'group-ops']);
  assert.deepEqual([ana, 'sso-keys', 'sso-admin'].map(authorLabel), ['ana (single sign-on)', "The site's machines", 'sso-admin']);
});

test('RS256 tokens of OpenSSL verify only unaltered', async () => {
  const chain = trusting(file('sso-rs256.json'));
  for (const token of (JSON.parse(file('sso-rs256.json')) as { tokens: string[] }).tokens) {
    const { iat } = JSON.parse(Buffer.from(token.split('.')[1] ?? '', 'base64url').toString());
    const altered = token.replace(/.(?=.{8}$)/, (letter) => (letter === 'A' ? 'B' : 'A'));
    assert.equal(await codeAt(chain, readCredential(publicOf(RITA), token), iat * 1_000), 'ok');
    assert.equal(await codeAt(chain, readCredential(publicOf(RITA), altered), iat * 1_000), 'sso_signature');
  }
});

test('a token counts only with the right issuer, key, client, time and group', async () => {
  const chain = trusting();
  const seconds = NOW / 1_000;
  const cases: [string, object, object?, KeyObject?][] = [
    ['ok', { aud: ['other', 'qb-cli'], azp: 'qb-cli' }],
    ['ok', { iat: seconds - 3_599, exp: seconds - 3_000 }],
    ['ok', { email: 'boss@example.com', email_verified: 'true', groups: [] }],
    ['sso_provider', { iss: `${ISSUER}/` }],
    ['sso_key', { nonce: await nonceOf(publicOf(RITA)) }],
    ['sso_token', { nonce: undefined }],
    ['sso_token', { filler: 'x'.repeat(16_000) }],
    ['sso_token', {}, { alg: 'none' }],
    ['sso_token', {}, { typ: 'at+jwt' }],
    ['sso_token', {}, { crit: [] }],
    ['sso_signature', {}, { kid: 'two' }],
    ['sso_signature', {}, {}, generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey],
    ['sso_audience', { aud: ['qb-cli', 'qb-portal'] }],
    ['sso_audience', { aud: 'qb-cli', azp: 'qb-portal' }],
    ['sso_expired', { iat: seconds - 3_600 }],
    ['sso_not_yet_valid', { nbf: seconds + 301 }],
    ['sso_claim', { iat: String(seconds) }],
    ['sso_claim', { email: 'a\u202eb' }],
    ['sso_claim', { email_verified: false }],
    ['sso_no_group', { email: 'boss@example.com', groups: 'other' }],
    ['sso_too_many_groups', { groups: undefined, _claim_names: { groups: 'src1' } }],
  ];
  for (const [code, ...how] of cases) assert.equal(await codeAt(chain, credentialWith(...how)), code, JSON.stringify(how).slice(0, 100));
  const { admin, role, class: keyClass } = personOf(chain.site().trust, await credentialWith(), NOW);
  assert.deepEqual([admin, role, keyClass], [golden.people[0].replace('ana', 'ana-ruiz'), 'operator', 'browser']);
});

test("the page's own signature verifies for its document, within the browser policy, until it is revoked", async () => {
  const chain = trusting();
  const { trust } = chain.site();
  const secret = await crypto.subtle.importKey('pkcs8', new Uint8Array(secretOf(ANA).export({ type: 'pkcs8', format: 'der' })), 'Ed25519', false, ['sign']);
  const credential = await credentialWith();
  const who = loginSigner(trust, credential, NOW);
  assert.ok(typeof who === 'object');
  const signed = async (action: Action, login = credential) => {
    const payload = chain.payload(action, { by: who.admin });
    return writeEnvelope({ type: INTENT, payload, signatures: [await signWith(login, secret, await digestOf(INTENT, payload))] });
  };
  const logged = async (envelope: Bytes) => chain.trying(() => chain.envelope(envelope));
  const label: Action = { 'node.label': { node: publicOf(101), labels: [] } };
  const line = await signed(label);
  await logged(line);
  assert.notEqual(trust.whyUnsigned(writeEnvelope({ ...parseEnvelope(line), payload: chain.payload(label, { by: who.admin, note: 'other' }) }), NOW), null);
  await assert.rejects(logged(await signed({ 'cluster.backup': { cluster: 'shop' } })), /class/);
  await assert.rejects(logged(await signed({ 'sso.remove': { issuer: ISSUER } })), /operator/);
  await assert.rejects(logged(await signed(label, await credentialWith({ groups: ['shop-devs'] }))), /no signature is by/);
  assert.equal(whyNotSign(trust, who.key, label, credential, NOW), null);
  const cosigned = chain.trying(() => {
    chain.order({ 'admin.add': { admin: 'nina', name: 'Nina', role: 'owner', keys: [cliKey(secretOf(210))] } });
    chain.order({ 'policy.set': { policy: { ...trust.policy, owners_needed: 2, cosigned: ['node.label'] } } }, { keys: [secretOf(OLGA), secretOf(210)] });
  });
  assert.match(whyNotSign(cosigned.trust, who.key, label, credential, NOW) ?? '', /several signatures/);

  chain.order({ 'sso.revoke': { person: golden.people[0], compromised: [] } });
  await assert.rejects(logged(line), /ended/);
  chain.order({ 'sso.remove': { issuer: ISSUER } }).order({ 'sso.set': { provider: PROVIDER, keys: keysOf(JWKS) } }, { note: 'again' });
  for (const [later, code] of [[0, 'sso_revoked'], [300, 'sso_revoked'], [301, 'ok']] as const) assert.equal(await codeAt(chain, credentialWith({ iat: NOW / 1_000 + later }), NOW + 1_000), code);
});

test('a majority of the named machines replaces the keys, and signs nothing else', async () => {
  const chain = trusting();
  const keys: Action = { 'sso.keys': { issuer: ISSUER, keys: keysOf(file('sso-rs256.json')) } };
  const refuses = (action: Action, by: string, seeds: number[]): void => assert.throws(() => chain.trying(() => chain.order(action, { by, keys: seeds.map(secretOf) })), /no signature is by/);
  for (const seeds of [[101], [101, 101], [101, 104]]) refuses(keys, 'sso-keys', seeds);
  refuses(keys, 'olga', [101, 102]);
  refuses({ 'sso.remove': { issuer: ISSUER } }, 'sso-keys', [101, 102, 103]);
  chain.order(keys, { by: 'sso-keys', keys: [101, 103].map(secretOf) });
  assert.equal(await codeAt(chain, credentialWith()), 'sso_signature');
  assert.equal(chain.order({ 'sso.remove': { issuer: ISSUER } }).site().trust.sso, null);
});

test('a key set keeps only usable signing keys', () => {
  const [rsa] = (JSON.parse(file('sso-rs256.json')) as { keys: [{ n: string }] }).keys;
  const [ec] = (JSON.parse(JWKS) as { keys: [{ x: string }] }).keys;
  const unusable = [null, { ...rsa, use: 'enc' }, { ...rsa, alg: 'PS256' }, { ...rsa, e: 'Aw' }, { ...rsa, n: rsa.n.slice(0, 172) }, { ...ec, y: ec.x }];
  const withSignByte = { ...rsa, n: Buffer.concat([Buffer.of(0), Buffer.from(rsa.n, 'base64url')]).toString('base64url') };
  assert.deepEqual(keysOf(JSON.stringify({ keys: [withSignByte, ...unusable, rsa, ec] })).map(({ id }) => id), ['one', 'rsa-2048']);
  assert.match(String(parseJwks(JSON.stringify({ keys: unusable }))), /no signing key/);
  for (const typed of ['', 'null', '{"keys": 1}']) assert.match(String(parseJwks(typed)), /whole key set/);
});

test('the forms change only what was typed, show it, and explain invalid input', async () => {
  const [site] = goldenSite();
  const provider = site.trust.sso?.provider ?? assert.fail();
  const { change, command } = filled(site, { kind: 'sso-set', life: '90m' });
  assert.deepEqual(JSON.parse(JSON.stringify(change?.action)), JSON.parse(JSON.stringify({ 'sso.set': { provider: { ...provider, valid_for_s: 5_400 }, keys: [] } })));
  assert.deepEqual(differenceOf(site, change?.action ?? assert.fail()), [{ field: 'a login lasts', old: '8 h', new: '90 min' }]);
  assert.match(command, /^qb sso set .* --valid-for 90m .* --group boss=boss@example.com:operator && qb sso group add devs --claim groups --value shop-devs --role none/);
  const rotation = filled(site, { kind: 'sso-keys', jwks: JWKS }).change?.action ?? assert.fail();
  assert.deepEqual(differenceOf(site, rotation), [{ field: 'signing keys', old: 'rsa-2048 RS256, rsa-3072 RS256 (removed)', new: 'one ES256 (added)' }]);
  const revocation = filled(site, { kind: 'sso-revoke', person: golden.people[2], compromised: [publicOf(RITA), publicOf(OLGA)] }).change?.action;
  assert.deepEqual(revocation, { 'sso.revoke': { person: golden.people[2], compromised: [publicOf(RITA)] } });
  const group = { name: 'ops', claim: 'groups', value: '', role: 'viewer' };
  const cases: [SsoInput, RegExp][] = [
    [{ kind: 'sso-set' }, /at least one value/],
    [{ kind: 'sso-set', issuer: 'http://login.example' }, /https/],
    [{ kind: 'sso-set', portalClient: 'qb-cli' }, /two different clients/],
    [{ kind: 'sso-set', life: '25h' }, /1m to 24h/],
    [{ kind: 'sso-set', groups: [group, group] }, /another name/],
    [{ kind: 'sso-set', groups: [{ ...group, role: 'owner' }] }, /Choose a role/],
    [{ kind: 'sso-set', machines: [publicOf(OLGA)] }, /only nodes of the site/],
    [{ kind: 'sso-set', issuer: 'https://other.example', isPinned: true }, /whole key set/],
    [{ kind: 'sso-keys', jwks: file('sso-rs256.json') }, /has these keys already/],
    [{ kind: 'sso-revoke', person: 'olga' }, /Choose a person/],
    [{ kind: 'sso-remove' }, /to confirm/],
  ];
  for (const [input, why] of cases) assert.match(filled(site, input).blocked ?? '', why);
});

test('a site may be named sso', () => {
  const isStep = (path: string): boolean => isSsoStep(new URL(path, 'https://relay.example'));
  assert.ok(['/sso?login', '/sso?code=c&state=s', '/sso/acme?error=e&state=s', '/sso#id_token=t&state=s'].every(isStep));
  assert.ok(!['/sso', '/sso/nodes?state=waiting', '/sso/nodes/a?code=c', '/lyon?code=c'].some(isStep));
});
