// The form that sets up or changes single sign-on.

import { keyText } from '../../signed/keytext.ts';
import type { VerifiedSite } from '../../signed/site.ts';
import { providerChange } from '../../state/differences/sso.ts';
import type { GroupFields, PresetName, ProviderFields } from '../../state/forminput.ts';
import { Segmented } from '../../ui/controls.tsx';
import { bind, CheckField, Picker, SelectField, TextField } from '../controls.tsx';
import { defineForm } from '../form.ts';
import { attempt } from '../operations/typed.ts';
import { nodeChoices } from '../orders/spec.ts';
import { emptyGroup, PRESETS, providerCommand, providerFields, readProvider, withPreset } from './settings.ts';

/** The ports on which `qb login` waits for the provider's answer. */
const CLI_PORTS = [18_250, 18_251, 18_252];
const ROLES = [{ value: 'viewer' }, { value: 'operator' }, { value: 'none', label: 'grants only' }];

interface Props {
  fields: ProviderFields;
  edit(typed: Partial<ProviderFields>): void;
  site: VerifiedSite;
}

const issuerHelp = ({ issuer, cliClient, portalClient }: ProviderFields): string =>
  issuer.includes('/application/o/') && cliClient && portalClient
    ? `This issuer belongs to one application at Authentik, so only one client can log in. ${PRESETS.Authentik.advice}`
    : "Exactly as in the provider's tokens.";

function Clients(props: Props) {
  const { fields, site } = props;
  const relays = [...site.trust.relays.values()].map((address) => `${address.replace(/\/$/, '')}/sso`);
  const portalHelp = (
    <>
      Redirect URIs: {relays.map((uri) => <span key={uri}><code>{uri}</code>, </span>)}
      {relays.length > 0 ? <>or <code>/sso/ORG</code> if the relay asks for your org. </> : null}
      For a machine's own pages, <code>https://ADDRESS:8443/sso</code>.
    </>
  );
  const issuerHost = /^https?:\/\/([^/:]+)/.exec(fields.issuer.trim())?.[1]?.toLowerCase() ?? 'ISSUER-HOST';
  const cliHelp = <>Redirect URIs, and no others: {CLI_PORTS.map((port) => <code key={port} class="block">{`http://127.0.0.1:${port}/callback/${issuerHost}`}</code>)}</>;
  return (
    <>
      <TextField label="Client id for the portal" {...bind(props, 'portalClient')} help={portalHelp} />
      <TextField label="Client id for qb" {...bind(props, 'cliClient')} help={cliHelp} />
      {fields.preset === 'Google' || fields.cliSecret ? (
        <TextField label="Secret of the desktop client" {...bind(props, 'cliSecret')} help="Anybody can read it. Never enter the secret of a web client." />
      ) : null}
    </>
  );
}

function Groups({ fields: { groups, preset }, edit }: Props) {
  const bound = (at: number, name: keyof GroupFields) => ({
    value: groups[at]?.[name] ?? '',
    set: (text: string) => edit({ groups: groups.map((group, index) => (index === at ? { ...group, [name]: text } : group)) }),
  });
  return (
    <div class="fld">
      {groups.map((group, at) => (
        <fieldset class="sso-group" key={String(at)}>
          <legend class="lbl">Group {at + 1}</legend>
          <TextField label="Name in qb" {...bound(at, 'name')} placeholder="ops" />
          <SelectField label="Role" options={ROLES} {...bound(at, 'role')} />
          <TextField label="Claim" {...bound(at, 'claim')} />
          <TextField label="Value of the claim" {...bound(at, 'value')} placeholder={group.name || 'Same as the name'} />
          <button type="button" class="a" onClick={() => edit({ groups: groups.filter((other) => other !== group) })}>Remove group {group.name || at + 1}</button>
        </fieldset>
      ))}
      <p class="faint bottom">Viewers read the site. Operators also change nodes and clusters. With grants only, people reach just the namespaces that you grant their group.</p>
      <button type="button" class="btn sm" onClick={() => edit({ groups: [...groups, emptyGroup(preset)] })}>Add a group</button>
    </div>
  );
}

/** A field for a provider's keys. A page cannot fetch them, since it may contact only its own address. */
export const JwksField = ({ value, set, isOptional }: { value: string; set(text: string): void; isOptional?: boolean }) => (
  <TextField
    label="Key set (JWKS)"
    rows={5}
    value={value}
    set={set}
    help={<>Open the <code>jwks_uri</code> in <code>ISSUER/.well-known/openid-configuration</code>, and paste what it shows.{isOptional ? ' Leave it empty to keep the present keys.' : ''}</>}
  />
);

function Keys(props: Props) {
  const { fields, edit, site } = props;
  const nodes = nodeChoices(site).map(({ value, signed = '' }) => ({ value: signed, label: value }));
  const former = (site.trust.sso?.provider.machines ?? []).filter((node) => !site.node(node)).map((value) => ({ value, label: keyText(value), note: site.hasHistory ? 'revoked' : '' }));
  return (
    <>
      <div class="fld">
        <div class="lbl">The provider's signing keys</div>
        <Segmented label="The provider's signing keys" options={[false, true]} text={(isPinned) => (isPinned ? 'Pinned by owners' : 'Fetched by machines')} value={fields.isPinned} set={(isPinned) => edit({ isPinned })} />
      </div>
      {fields.isPinned ? (
        <JwksField {...bind(props, 'jwks')} isOptional={site.trust.sso?.provider.issuer === fields.issuer.trim()} />
      ) : (
        <Picker many label="Machines that fetch the keys" options={[...former, ...nodes]} value={fields.machines} set={(machines) => edit({ machines })} help="They must reach the provider. A majority of them decides which keys count." />
      )}
    </>
  );
}

const Options = (props: Props) => (
  <details class="fld options">
    <summary>More options</summary>
    <TextField label="A login lasts" {...bind(props, 'life')} help="Up to 24h. Whoever leaves the company keeps access for this long. If empty, as long as the ID token." />
    <TextField label="Claim with the user name" {...bind(props, 'usernameClaim')} />
    <TextField label="Scopes besides openid" {...bind(props, 'scopes')} />
    <CheckField
      label="Use the implicit flow in the portal"
      value={props.fields.flow === 'implicit'}
      set={(on) => props.edit({ flow: on ? 'implicit' : 'code' })}
      help="For providers that exchange a page's code only with a client secret, as Google does. Okta's org server needs it for groups, and there qb login uses it too."
    />
    <TextField label="CA certificates of the provider" rows={3} {...bind(props, 'certificates')} help="In PEM format. Only for a company's own authority." />
  </details>
);

export const setProvider = defineForm<'sso-set'>(
  { withoutHistory: true, covers: { 'sso.set': { open: () => ({ kind: 'sso-set' }) } } },
  ({ kind: _, ...typed }, { site, edit }) => {
    const fields = { ...providerFields(site), ...typed };
    const [body, fault] = attempt(() => readProvider(fields, site));
    const [old, next] = body ? providerChange(body, site).map((texts) => JSON.stringify(texts)) : [];
    const isSame = body !== null && old === next;
    const props = { fields, edit, site };
    const operators = body?.provider.groups.filter(({ role }) => role === 'operator').map(({ name }) => name) ?? [];
    return {
      title: site.trust.sso ? 'Change single sign-on' : 'Set up single sign-on',
      icon: 'key-round',
      change: body && !isSame ? { action: { 'sso.set': body } } : null,
      blocked: isSame ? 'Change at least one value.' : fault,
      command: body ? providerCommand(body, site) : 'qb sso set --help',
      warn: operators.length > 0 ? <p class="t-act bottom">Whoever can add people to {operators.join(' or ')} at the provider can become root on this site's machines.</p> : null,
      left: (
        <>
          <SelectField label="Provider" options={Object.keys(PRESETS).map((value) => ({ value }))} value={fields.preset} set={(name) => edit(withPreset(fields, name as PresetName))} help={PRESETS[fields.preset].advice} />
          <TextField label="Issuer URL" {...bind(props, 'issuer')} placeholder={PRESETS[fields.preset].issuer} help={issuerHelp(fields)} />
          <Clients {...props} />
          <Groups {...props} />
          <Keys {...props} />
          <Options {...props} />
        </>
      ),
    };
  },
);
