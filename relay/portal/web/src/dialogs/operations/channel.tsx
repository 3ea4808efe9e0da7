// The forms that add, edit and test an alert channel.

import { ChannelResult } from '../../pages/operations/channels.tsx';
import { hasSecret, named } from '../../signed/operations.ts';
import type { VerifiedSite } from '../../signed/site.ts';
import type { ChannelFields } from '../../state/forminput.ts';
import { bind, CheckField, Picker, SelectField, TextField } from '../controls.tsx';
import { defineForm } from '../form.ts';
import { CHANNEL_TYPES, channelCommand, channelFields, readChannel } from './channelsettings.ts';
import { checkName, chosenHolders, edited, HoldersField, keepsSecret, requireCovered, SecretNotice, sealing, secretFlags } from './secret.tsx';
import { attempt } from './typed.ts';

interface FieldsProps {
  fields: ChannelFields;
  edit(typed: Partial<ChannelFields>): void;
}

function ServerFields(props: FieldsProps) {
  const type = CHANNEL_TYPES.get(props.fields.type);
  if (type?.isChat) return null;
  if (props.fields.type !== 'mail')
    return <TextField label={type?.defaultUrl ? 'URL (optional)' : 'URL'} {...bind(props, 'url')} placeholder={type?.defaultUrl ?? 'https://HOST/PATH'} help="Every viewer of the site can read it." />;
  return (
    <>
      <TextField label="SMTP server" {...bind(props, 'url')} placeholder="smtp://mail.example.com" help="smtp:// uses STARTTLS, smtps:// uses TLS, and smtp+plain:// uses neither." />
      <TextField label="Recipients" {...bind(props, 'to')} placeholder="ops@example.com, ana@example.com" />
      <TextField label="Sender (optional)" {...bind(props, 'sender')} placeholder="The first recipient" />
    </>
  );
}

const MAIL_LOGINS = [
  { value: 'password', label: 'Password, or none' },
  { value: 'microsoft', label: 'OAuth at Microsoft 365' },
  { value: 'google', label: 'OAuth at Google' },
];

function MailLoginFields(props: FieldsProps) {
  const { login } = props.fields;
  const help = login === 'password' ? {} : { help: 'The sender is the mailbox that logs in.' };
  return (
    <>
      <SelectField label="Login" value={login} set={(chosen) => props.edit({ login: chosen, user: '', secret: '' })} options={MAIL_LOGINS} {...help} />
      {login === 'microsoft' ? <TextField label="Directory (tenant) ID" {...bind(props, 'tenant')} /> : null}
      {login === 'google' ? (
        <TextField label="Key of a service account (JSON)" rows={4} {...bind(props, 'secret')} />
      ) : (
        <>
          <TextField label={login === 'microsoft' ? 'Application (client) ID' : 'SMTP user (optional)'} {...bind(props, 'user')} />
          <TextField secret label={login === 'microsoft' ? 'Client secret' : 'SMTP password'} {...bind(props, 'secret')} />
        </>
      )}
    </>
  );
}

const SecretFields = (props: FieldsProps) => (
  <>
    <SecretNotice />
    {props.fields.type === 'mail' ? <MailLoginFields {...props} /> : <TextField secret label={CHANNEL_TYPES.get(props.fields.type)?.secret ?? 'Secret'} {...bind(props, 'secret')} />}
  </>
);

function FilterFields({ site, ...props }: FieldsProps & { site: VerifiedSite }) {
  const { fields, edit } = props;
  // A deleted cluster stays listed, because dropping the last one would turn the filter off.
  const clusters = [...new Set([...site.fold.clusters.map(({ name }) => name), ...fields.clusters])].sort();
  const options = clusters.map((value) => ({ value, note: site.cluster(value) ? '' : 'deleted' }));
  return (
    <details class="fld options">
      <summary>Which alerts, and when</summary>
      <SelectField label="Minimum severity" {...bind(props, 'severity')} options={[{ value: 'warning' }, { value: 'critical' }]} />
      {options.length > 0 ? <Picker many label="Only these clusters" value={fields.clusters} set={(chosen) => edit({ clusters: chosen })} options={options} /> : null}
      <TextField label="Only during these hours" {...bind(props, 'hours')} placeholder="Always" help="Such as 8-18 Europe/Paris." />
      <TextField label="Escalation delay" {...bind(props, 'after')} placeholder="None" help="Sends only alerts that are unacknowledged after this time, such as 15m." />
      <TextField label="Repeat interval" {...bind(props, 'repeat')} placeholder="Never" help="Repeats an alert until it is acknowledged." />
      {CHANNEL_TYPES.get(fields.type)?.keepsAlerts ? null : (
        <TextField label="Heartbeat interval" {...bind(props, 'alive')} placeholder="Never" help="Sends a heartbeat after this time without a message, such as 1d." />
      )}
    </details>
  );
}

export const channel = defineForm<'channel'>(
  {
    covers: {
      'alert.channel.set': { open: ({ name = '' }, site) => ({ kind: 'channel', ...(named(site.fold.operations.channels, name) ? { existing: name } : { name }) }) },
    },
    load: async (_, site, input) => requireCovered(site, site.fold.operations.channels, input),
  },
  (input, { site, edit }) => {
    const { channels } = site.fold.operations;
    const before = edited(site, channels, input);
    const fields = { ...channelFields(before), ...input, name: input.existing ?? input.name ?? '' };
    const canKeep = before?.kind === fields.type && hasSecret(before);
    const [keep, holders, props] = [canKeep && keepsSecret(site, input, before), chosenHolders(site, input, before), { fields, edit }];
    const [made, blocked] = attempt(() => {
      const described = readChannel(fields, keep);
      checkName(site, channels, described.order.name, input);
      return { ...sealing(site, described, before, input, edit), command: channelCommand(described.order) + secretFlags(site, described, holders) };
    });
    // A secret that was typed for one service must not go to another.
    const setType = (type: string): void => edit({ type, url: type === before?.kind ? before.url : '', user: '', secret: '' });
    return {
      title: input.existing ? `Edit channel ${input.existing}` : 'Add a channel',
      icon: 'bell',
      change: null,
      blocked,
      command: 'qb alert channel add',
      ...made,
      after: <ChannelResult before={site} name={fields.name.trim()} />,
      left: (
        <>
          {input.existing ? null : <TextField label="Name" {...bind(props, 'name')} />}
          <SelectField label="Type" value={fields.type} set={setType} options={[...CHANNEL_TYPES].map(([value, { label }]) => ({ value, label }))} />
          <ServerFields {...props} />
          {canKeep ? <CheckField label="Keep the stored secret" value={keep} set={(on) => edit({ keep: on, user: '', secret: '' })} /> : null}
          {keep ? null : <SecretFields {...props} />}
          <HoldersField withRelays site={site} label="Sent by" value={holders} edit={edit} />
          <FilterFields site={site} {...props} />
          <details class="fld options">
            <summary>Private certificate authority</summary>
            <TextField label="CA certificate (PEM)" rows={4} {...bind(props, 'trust')} />
          </details>
        </>
      ),
    };
  },
);

export const testChannel = defineForm<'channel-test'>(
  { covers: { 'alert.channel.test': { open: ({ name = '' }) => ({ kind: 'channel-test', name }) } } },
  ({ name }, { site, edit }) => {
    const { channels } = site.fold.operations;
    const found = named(channels, name)?.order;
    const options = channels.map(({ order }) => ({ value: order.name, note: order.kind }));
    return {
      title: 'Send a test message',
      icon: 'bell',
      change: found ? { action: { 'alert.channel.test': { name } } } : null,
      blocked: found ? null : 'Choose a channel.',
      command: `qb alert channel test ${found?.name ?? 'NAME'}`,
      after: <ChannelResult before={site} name={name} />,
      left: <Picker label="Channel" value={[name]} set={([one = '']) => edit({ name: one })} options={options} empty="No notification channel is configured." />,
    };
  },
);
