// The forms for channels and backup targets. That agents can open what they seal is tested in tests/tests/browser/operations.rs.

import './window.ts';
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { CHANNEL_TYPES, channelFields, readChannel } from '../src/dialogs/operations/channelsettings.ts';
import { requireCovered } from '../src/dialogs/operations/secret.tsx';
import { readTarget, targetFields } from '../src/dialogs/operations/targetsettings.ts';
import type { Action, Actions } from '../src/signed/intent.ts';
import { sealSecret } from '../src/signed/seal.ts';
import type { VerifiedSite } from '../src/signed/site.ts';
import { differenceOf } from '../src/state/differences/all.ts';
import { ZERO } from './chain.ts';
import { chainAfter, filled, newKey, type siteAfter } from './history.ts';

const [VOTER, LATE, RELAY] = [newKey(), newKey(), newKey()];
const admit = (node: string, host: string): Action => ({ 'node.authorize': { nodes: [{ node, host, knock: ZERO }] } });

/** The checkpoint covers one voter and a relay, but neither the node `late` nor the steps. */
function siteWith(...steps: Parameters<typeof siteAfter>): VerifiedSite {
  const chain = chainAfter({ 'relay.add': { url: 'https://relay.example', key: RELAY } }, admit(VOTER, 'voter'), admit(LATE, 'late'), ...steps);
  return chain.reader().site(2, chain.reader(2).covered([VOTER]));
}

const SECRET = 'https://chat.example/hooks/hunter2';
const CHAT = { kind: 'channel', name: 'chat', type: 'slack', secret: SECRET, consent: JSON.stringify(['https://chat.example', [VOTER], SECRET]) } as const;
const sealedChat = async (): Promise<Actions> => (await filled(siteWith(), CHAT).prepare?.run())?.action as Actions;

test('the form has every kind of channel that agents have', () => {
  const kinds = [...readFileSync('../../../agent/notify/src/forms.rs', 'utf8').matchAll(/\("(\w+)", Self::\w+\)/g)].map(([, word]) => word);
  assert.deepEqual([...CHANNEL_TYPES.keys()], kinds);
});

test('a secret is sealed only on request, and only to what the checkpoint covers', async () => {
  assert.equal(filled(siteWith(), CHAT).command, 'qb alert channel add chat slack --secret-file SECRET_FILE --from voter');
  const [first, second] = [await sealedChat(), await sealedChat()];
  assert.doesNotMatch(JSON.stringify(first), /hunter2/);
  assert.notDeepEqual(first, second);
  for (const [typed, why] of [
    [{ consent: '' }, /Encrypt and review/],
    [{ holders: [VOTER, RELAY] }, /Encrypt and review/],
    [{ secret: `${SECRET}3` }, /Encrypt and review/],
    [{ holders: [LATE] }, /not confirmed/],
    [{ holders: [RELAY] }, /1 to 8 machines/],
  ] as const) {
    const { blocked, change, prepare } = filled(siteWith(), { ...CHAT, ...typed });
    assert.match(blocked ?? '', why);
    assert.ok(!change && !prepare);
  }
  await assert.rejects(sealSecret('site', 'address', ZERO, SECRET), /cannot be used/);
});

test('an edit keeps the sealed secret only for the same server and senders', async () => {
  const stored = await sealedChat();
  const [site, input] = [siteWith(stored), { kind: 'channel', existing: 'chat', repeat: '2h' } as const];
  const { action } = filled(site, input).change ?? assert.fail();
  assert.deepEqual(action, { 'alert.channel.set': { ...stored['alert.channel.set'], repeat_minutes: 120 } });
  assert.deepEqual(differenceOf(site, action), [{ field: 'repeat_minutes', old: undefined, new: '120' }]);
  assert.deepEqual(differenceOf(site, await sealedChat()).map(({ field }) => field), ['secret']);
  const trust = '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----';
  for (const typed of [{ url: 'https://other.example' }, { trust }, { holders: [VOTER, RELAY] }])
    assert.match(filled(site, { ...input, ...typed }).blocked ?? '', /enter it again/);
  assert.match(filled(site, CHAT).blocked ?? '', /is taken/);
  assert.equal(filled(siteWith({ stolen: stored }), input).change, null);
  assert.throws(() => requireCovered(site, site.fold.operations.channels, input), /not confirmed/);
});

test('channels are checked as qb checks them', () => {
  const read = (typed: object) => readChannel({ ...channelFields(), name: 'c', url: 'smtp://mail.example', to: 'a@example.com; B <b@example.com>', ...typed }, false);
  assert.equal(read({ user: ' ana ', secret: ' p w ' }).secret, 'ana\n p w ');
  assert.equal(read({ login: 'microsoft', tenant: 't-1', user: 'a', secret: 's"' }).secret, '{"tenant_id":"t-1","client_id":"a","client_secret":"s\\""}');
  const key = { type: 'service_account', client_email: 'qb@example.com', private_key: 'a\nb' };
  assert.equal(read({ login: 'google', secret: JSON.stringify(key, null, 2) }).secret, JSON.stringify(key));
  const { url, to, alive_minutes } = read({ type: 'pagerduty', url: '', secret: 'key', alive: '1d' }).order;
  assert.deepEqual([url, to, alive_minutes], ['https://events.pagerduty.com', [], 0]);
  for (const [typed, why] of [
    [{ url: 'smtp+plain://mail.example', user: 'ana', secret: 'pw' }, /without TLS/],
    [{ secret: 'pw' }, /or neither/],
    [{ login: 'microsoft', user: 'a', secret: 's' }, /tenant ID/],
    [{ login: 'google', secret: '{"installed": {}}' }, /whole JSON key/],
    [{ to: 'ops' }, /email addresses/],
    [{ url: 'smtp://ana:pw@mail.example' }, /unencrypted/],
    [{ type: 'webhook', url: 'https://hook.example/?token=1' }, /unencrypted/],
    [{ type: 'teams', secret: 'token' }, /Enter a URL/],
    [{ type: 'opsgenie', url: '' }, /Enter the key/],
    [{ trust: 'PRIVATE KEY' }, /Remove the private key/],
    [{ after: '90s' }, /whole minutes/],
    [{ hours: '8-18' }, /time zone/],
  ] as const)
    assert.throws(() => read(typed), why);
});

test('targets are checked as qb checks them', () => {
  const read = (typed: object) => readTarget({ ...targetFields(), name: 't', address: 'https://s3.example/b', accessKey: 'id', secret: 'key', ...typed }, false);
  assert.equal(read({}).secret, 'id\nkey');
  const share = read({ type: 'share', address: '/mnt/50% #1?', lockDays: '3' });
  assert.deepEqual([share.order.url, share.order.lock_days, share.secret], ['file:///mnt/50%25 %231%3F', 0, '']);
  const ssh = { type: 'ssh', address: 'sftp://qb@host:2222/srv', secret: 'PRIVATE KEY', trust: '# comment\r\nhost\tssh-ed25519 AAAA\r\n' };
  assert.deepEqual(read(ssh).order.trust, ['host ssh-ed25519 AAAA']);
  for (const [typed, why] of [
    [{ address: 'https://s3.example/' }, /BUCKET/],
    [{ address: 'https://id:key@s3.example/b' }, /unencrypted/],
    [{ secret: '' }, /secret key/],
    [{ accessKey: 'aws_access_key_id = id' }, /access key itself/],
    [{ accessKey: 'id,key' }, /access key itself/],
    [{ secret: 'export AWS_SECRET_ACCESS_KEY=key' }, /secret key itself/],
    [{ accessKey: `ASIA${'A'.repeat(16)}` }, /temporary/],
    [{ lockDays: '3651' }, /3650/],
    [{ ...ssh, address: 'sftp://-o@host/srv' }, /USER@HOST/],
    [{ ...ssh, trust: '' }, /host keys/],
    [{ ...ssh, secret: 'ssh-ed25519 AAAA' }, /private SSH key/],
    [{ type: 'share', address: 'file://host/srv' }, /Enter an address/],
  ] as const)
    assert.throws(() => read(typed), why);
});
