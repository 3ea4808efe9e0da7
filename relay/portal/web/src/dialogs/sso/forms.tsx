// The forms for single sign-on: the provider's keys, ending a person's logins, and removing the provider.

import { keyText } from '../../signed/keytext.ts';
import { isName } from '../../signed/names.ts';
import { byKey, sorted } from '../../signed/schema.ts';
import { utc } from '../../signed/sentence.ts';
import { parseJwks } from '../../signed/sso/jwks.ts';
import { personId } from '../../signed/sso/names.ts';
import { keysChange } from '../../state/differences/sso.ts';
import type { SsoInput } from '../../state/forminput.ts';
import { Confirmation, Picker, TextField, unconfirmed } from '../controls.tsx';
import { defineForm, type Form } from '../form.ts';
import { viewOf } from '../people/fields.tsx';
import { JwksField, setProvider } from './provider.tsx';

const NO_PROVIDER = 'This site has no single sign-on.';

const replaceKeys = defineForm<'sso-keys'>(
  { withoutHistory: true, covers: { 'sso.keys': { open: () => ({ kind: 'sso-keys' }) } } },
  ({ jwks = '' }, { site, edit }) => {
    const [provider, keys] = [site.trust.sso?.provider, parseJwks(jwks)];
    const isSame = typeof keys !== 'string' && keysChange(site, keys).every((texts) => Object.keys(texts).length === 0);
    const outcome = !provider ? NO_PROVIDER : typeof keys === 'string' ? keys : isSame ? 'The site has these keys already.' : { action: { 'sso.keys': { issuer: provider.issuer, keys } } };
    return {
      title: "Replace the provider's keys",
      icon: 'key-round',
      ...viewOf(outcome),
      command: 'qb sso keys --keys jwks.json',
      warn: <p class="t-act bottom">Whoever holds the secret of one of these keys can log in as anybody. Logins signed by a removed key end.</p>,
      left: provider && (
        <>
          <p class="muted bottom any">The issuer is {provider.issuer}.{provider.machines.length > 0 ? ' Its machines replace these keys when they fetch others.' : ''}</p>
          <JwksField value={jwks} set={(text) => edit({ jwks: text })} />
        </>
      ),
    };
  },
);

const revokeLogins = defineForm<'sso-revoke'>(
  { withoutHistory: true, covers: { 'sso.revoke': { open: ({ person = '' }) => ({ kind: 'sso-revoke', person }) } } },
  ({ person: typed = '', compromised: chosen = [] }, { site, edit }) => {
    const [person, seen] = [typed.trim(), site.fold.ssoPeople];
    const isValid = isName(person) && personId(person) !== undefined;
    const keys = (seen.find(({ admin }) => personId(admin) === personId(person))?.keys ?? []).filter(({ key }) => !site.trust.gone.has(key));
    const compromised = sorted(chosen.filter((key) => keys.some((known) => known.key === key)), byKey());
    const outcome = !isValid ? 'Choose a person, or type their id.' : site.trust.sso || compromised.length > 0 ? { action: { 'sso.revoke': { person, compromised } } } : NO_PROVIDER;
    return {
      title: "End a person's logins",
      icon: 'octagon-x',
      danger: true,
      ...viewOf(outcome),
      command: `qb sso revoke ${isValid ? person : 'PERSON'}${compromised.length > 0 ? ' --compromised' : ''}`,
      warn: <p class="t-act bottom">They can log in again unless you also block them at the provider.</p>,
      left: (
        <>
          <Picker label="People who signed orders" options={seen.map(({ admin, username }) => ({ value: admin, label: username }))} value={[person]} set={([next = '']) => edit({ person: next })} empty="This browser has verified no order by single sign-on." />
          <TextField label="Id of the person" value={typed} set={(text) => edit({ person: text })} placeholder="sso-ana-q3v7k2m5xa" help={<>Also for people who only look. <code>qb session list</code> shows their ids.</>} />
          {keys.length > 0 ? (
            <Picker
              many
              label="Logins that are in wrong hands"
              options={keys.map(({ key, at }) => ({ value: key, label: keyText(key), note: `last signed ${utc(at)}` }))}
              value={compromised}
              set={(next) => edit({ compromised: next })}
              help="Their unfinished orders are put on hold."
            />
          ) : null}
        </>
      ),
    };
  },
);

const removeProvider = defineForm<'sso-remove'>(
  { withoutHistory: true, covers: { 'sso.remove': { open: () => ({ kind: 'sso-remove' }) } } },
  ({ confirmation }, { site, edit }) => {
    const issuer = site.trust.sso?.provider.issuer;
    return {
      title: 'Remove single sign-on',
      icon: 'octagon-x',
      danger: true,
      change: issuer ? { action: { 'sso.remove': { issuer } } } : null,
      blocked: issuer ? unconfirmed(site.trust.name, confirmation) : NO_PROVIDER,
      command: 'qb sso remove',
      left: issuer && (
        <>
          <p class="muted bottom">All logins by single sign-on end, and so do the grants to its groups. People with their own keys keep their access.</p>
          <Confirmation name={site.trust.name} value={confirmation} set={(text) => edit({ confirmation: text })} />
        </>
      ),
    };
  },
);

export const SSO_FORMS: { [K in SsoInput['kind']]: Form<K> } = {
  'sso-keys': replaceKeys,
  'sso-remove': removeProvider,
  'sso-revoke': revokeLogins,
  'sso-set': setProvider,
};
