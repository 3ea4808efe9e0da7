// A revocation that is delivered late: see consensus/model/src/judgement/trust/revocation.rs.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Role } from '../src/signed/actions.ts';
import { INTENT } from '../src/signed/dsse.ts';
import { charterOf, cliKey, envelopeOf, secretOf, TestChain } from './chain.ts';

const DAY = 86_400_000;

test('only a marked loss of rights may be late: once, and for a year', () => {
  const owner = secretOf(1);
  const chain = new TestChain(charterOf([owner]), owner).order({ 'admin.add': { admin: 'leaver', name: 'Leaver', role: 'operator', keys: [cliKey(secretOf(2))] } });
  const signed = (role: Role, note: string) => envelopeOf(INTENT, chain.payload({ 'admin.role': { admin: 'leaver', role } }, { note }), [owner]);
  const marked = 'valid until delivered';
  const [unmarked, promotion, demotion] = [signed('viewer', 'urgent'), signed('owner', marked), signed('viewer', marked)];
  for (const [late, days] of [[unmarked, 2], [promotion, 2], [demotion, 366]] as const) {
    chain.time = days * DAY;
    assert.throws(() => chain.trying(() => chain.envelope(late)), /expired/);
  }
  chain.time = 365 * DAY;
  assert.equal(chain.envelope(demotion).site().trust.admins.get('leaver')?.role, 'viewer');
  const { heads } = chain.site().trust;
  chain.order({ 'admin.role': { admin: 'leaver', role: 'operator' } }, { trust: heads.at(-1) }).site();
  assert.throws(() => chain.envelope(demotion).site(), /expired/);
});
