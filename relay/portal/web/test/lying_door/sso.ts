// What an owner does in the forms for single sign-on.

import { generateKeyPairSync } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import type { SsoInput } from '../../src/state/forminput.ts';
import type { Case } from './case.ts';

const { QB_SOCKET = '' } = process.env;
const keySet = (kid: string): string =>
  JSON.stringify({ keys: [{ ...generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ format: 'jwk' }), kid }] });
const NEXT = keySet('next');

/** The command of qb that gives the site a provider. Its keys come from a file, so nothing is contacted. */
export function ssoSetup(): string {
  const file = `${dirname(QB_SOCKET)}/jwks.json`;
  writeFileSync(file, keySet('first'));
  return `sso set --issuer https://login.example --portal-client qb-portal --group ops:operator --keys ${file}`;
}

export const SSO_CASES: Record<SsoInput['kind'], [Case, ...Case[]]> = {
  'sso-set': [{ input: () => ({ kind: 'sso-set', life: '4h' }), signs: /^trust the identity provider https:\/\/login\.example for group ops \(operator\)$/ }],
  'sso-keys': [{ input: () => ({ kind: 'sso-keys', jwks: NEXT }), signs: /^replace the signing keys of the identity provider https:\/\/login\.example$/ }],
  'sso-revoke': [{ input: () => ({ kind: 'sso-revoke', person: 'sso-ana-q3v7k2m5xa' }), signs: /^end all logins of sso-ana-q3v7k2m5xa$/ }],
  'sso-remove': [{ input: () => ({ kind: 'sso-remove', confirmation: 'lyon' }), signs: /^stop trusting the identity provider https:\/\/login\.example$/ }],
};
