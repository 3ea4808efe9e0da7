// What a person does in the forms for people and their keys.

import { generateKeyPairSync } from 'node:crypto';
import { keyText, keyWords } from '../../src/signed/keytext.ts';
import type { PeopleInput } from '../../src/state/forminput.ts';
import type { Case } from './case.ts';
import { door } from './door.ts';

const newKey = (): string => generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' }).x ?? '';
const [PIA, SPARE, STRANGER] = [newKey(), newKey(), newKey()];

/** Commands of qb that give the site what these cases need. With a reused id, the site's plans check the generation that the page counts. */
export const PEOPLE_SETUP: string[] = [
  `admin add pia --role viewer --public-key=${newKey()}`,
  'admin remove pia --confirm pia',
  `admin add pia --role viewer --public-key=${PIA}`,
];

/** No browser has opened a link at this site, so the honest answer is made here: two keys for one link. */
function confirmation(): PeopleInput {
  const requests = [STRANGER, SPARE].map((key) => ({ v: 1, admin: 'noor', key, class: 'passkey', expires: 1 }));
  door.recorded.set('/join-requests', { status: 200, body: JSON.stringify(requests) });
  return { kind: 'person-confirm', admin: 'noor', role: 'viewer', words: keyWords(SPARE).join(' ') };
}

export const PEOPLE_CASES: Record<PeopleInput['kind'], [Case, ...Case[]]> = {
  'person-add': [{ input: () => ({ kind: 'person-add', admin: 'noor', name: 'Noor', role: 'operator', key: SPARE }), signs: /^add admin noor \(Noor\) as operator/ }],
  'person-confirm': [{ input: confirmation, signs: new RegExp(`^add admin noor \\(noor\\) as viewer with key ${keyText(SPARE)}$`) }],
  'person-role': [{ input: () => ({ kind: 'person-role', admin: 'pia', role: 'operator' }), signs: /^give admin pia the role operator$/ }],
  'person-remove': [{ input: () => ({ kind: 'person-remove', admin: 'pia', reason: 'retired', confirmation: 'pia' }), signs: /^remove admin pia and all their keys$/ }],
  'key-add': [{ input: () => ({ kind: 'key-add', admin: 'pia', key: SPARE, expires: '90d' }), signs: /^add key \S+ to admin pia$/ }],
  'key-revoke': [{ input: () => ({ kind: 'key-revoke', admin: 'pia', key: PIA, reason: 'compromised' }), signs: /^revoke key \S+ of admin pia as compromised/ }],
};
