// What the forms for people sign, and what they refuse.

import './window.ts';
import assert from 'node:assert/strict';
import test from 'node:test';
import { fillForm } from '../src/dialogs/forms.ts';
import type { Action, KeyClass, NewKey } from '../src/signed/actions.ts';
import { text, utf8 } from '../src/signed/bytes.ts';
import { keyWords } from '../src/signed/keytext.ts';
import { SiteReader } from '../src/signed/reader.ts';
import type { PeopleInput } from '../src/state/forminput.ts';
import { charterOf, envelopeOf, secretOf, TestChain, trustAfter } from './chain.ts';
import { publicOf } from './cluster/signed.ts';
import { generationOf, id } from './history.ts';
import { FIRST } from './ids.ts';

const key = (n: number, keyClass: KeyClass = 'cli'): NewKey => ({ key: id(n), class: keyClass, expires_ms: null });
const words = (n: number): string => keyWords(id(n)).join(' ');
const RECOVERY = secretOf(7);
const founded = (): TestChain => new TestChain(charterOf([FIRST], { recovery: { threshold: 1, keys: [publicOf(RECOVERY)] } }), FIRST);
const site = SiteReader.withoutHistory(founded().first, { index: 0, hash: id(0) });
const request = (admin: string, n: number, keyClass: string) => ({ admin, key: id(n), class: keyClass, words: words(n) });
const loaded = [request('ana', 2, 'passkey'), request('ana', 3, 'passkey'), request('ana', 4, 'browser'), request('ana', 5, 'cli'), request('mira', 6, 'passkey')];
const filled = (input: PeopleInput) => fillForm(input, { site, loaded, bundles: [], observed: [], planned: [], opened: 1_000, edit: () => undefined });
const ANA = { kind: 'person-confirm', admin: 'ana', role: 'viewer' } as const;

test('the typed words choose the key', () => {
  const added = (one: NewKey) => ({ action: { 'admin.add': { admin: 'ana', name: 'ana', role: 'viewer', keys: [one] } } });
  assert.deepEqual(filled({ ...ANA, words: ` ${words(3).toUpperCase().replaceAll(' ', ',\n')}` }).change, added(key(3, 'passkey')));
  assert.deepEqual(filled({ ...ANA, words: words(4), isBrowserKey: true, expires: '1h' }).change, added({ ...key(4, 'browser'), expires_ms: 3_601_000 }));
  assert.deepEqual(filled({ ...ANA, admin: 'mira', words: words(6), isSamePerson: true }).change, {
    action: { 'key.add': { admin: 'mira', key: key(6, 'passkey') } },
    expect: ['admin/mira'],
  });
  assert.deepEqual(generationOf(site, 'admin/mira'), [{ object: 'admin/mira', generation: 1 }]);
});

test('a form says why it cannot sign', () => {
  const add = { kind: 'person-add', admin: 'ana', role: 'viewer', key: id(2) } as const;
  const cases: [PeopleInput, RegExp][] = [
    [{ ...ANA, words: words(9) }, /No waiting key has these words/],
    [{ ...ANA, words: words(6) }, /No waiting key has these words/],
    [{ ...ANA, words: words(2).replace(/ \w+$/, '') }, /Type the six words/],
    [{ ...ANA, words: `${words(2)}qq` }, /Check its spelling/],
    [{ ...ANA, words: words(4) }, /not a passkey/],
    [{ ...ANA, words: words(5) }, /not a passkey/],
    [{ ...ANA, words: words(2), role: '' }, /Choose a role/],
    [{ ...ANA, words: words(2), admin: 'bob' }, /No key of bob is waiting/],
    [{ ...ANA, words: words(6), admin: 'mira' }, /mira exists already/],
    [{ ...add, admin: 'mira' }, /is in use/],
    [{ ...add, admin: 'fleet-ana' }, /belong to a fleet/],
    [{ ...add, name: 'A\u202ena' }, /no invisible characters/],
    [{ ...add, key: id(1) }, /already belongs to mira/],
    [{ ...add, key: '_'.repeat(43) }, /Paste the public key/],
    [{ ...add, expires: '90' }, /Give a time/],
    [{ kind: 'key-add', admin: 'bob', key: id(2) }, /no person with the id bob/],
    [{ kind: 'person-role', admin: 'mira', role: 'owner' }, /another role/],
    [{ kind: 'key-revoke', admin: 'mira', key: id(1) }, /Choose a reason/],
    [{ kind: 'key-revoke', admin: 'mira', key: id(2), reason: 'retired' }, /Choose a key/],
    [{ kind: 'person-remove', admin: 'mira', reason: 'retired' }, /Type mira to confirm/],
  ];
  for (const [input, expected] of cases) assert.match(filled(input).blocked ?? '', expected, JSON.stringify(input));
});

test('a generation counts each change, and continues after a removal or a recovery', () => {
  const chain = founded();
  const steps: Action[] = [
    { 'admin.add': { admin: 'ana', name: 'Ana', role: 'viewer', keys: [key(2), key(3)] } },
    { 'admin.role': { admin: 'ana', role: 'operator' } },
    { 'key.add': { admin: 'ana', key: key(4) } },
    { 'key.revoke': { admin: 'ana', key: id(4), reason: 'retired' } },
    { 'admin.remove': { admin: 'ana', reason: 'retired' } },
    { 'admin.add': { admin: 'ana', name: 'Ana', role: 'viewer', keys: [key(5)] } },
  ];
  const seen = steps.map((step) => chain.order(step).site().trust.admins.get('ana')?.generation);
  assert.deepEqual(seen, [1, 2, 3, 4, undefined, 6]);
  const recovery = { v: 1, site: chain.first.site, trust: chain.first.heads[0], owners: [{ admin: 'mira', name: 'Mira', keys: [key(6)] }], recovery: null, issued_ms: 0 };
  const envelope = text(envelopeOf('application/vnd.qb.trust-recover.v1+json', utf8(JSON.stringify(recovery)), [RECOVERY]));
  assert.equal(trustAfter(chain.charter, [{ index: 1, log_time: 0, envelope }]).admins.get('mira')?.generation, 3);
});
