// Checks what is typed for an alert channel, as `qb alert channel add` and `Sender::open` in agent/notify do.

import type { Channel } from '../../signed/operations.ts';
import { parseHours } from '../../state/calendar/window.ts';
import { MINUTE } from '../../state/calendar/zone.ts';
import type { ChannelFields } from '../../state/forminput.ts';
import { durationText } from '../../state/units.ts';
import { parseDuration } from '../times.ts';
import type { Described } from './secret.tsx';
import { flags, parsed, readCertificates, readName, readUrl, refuse } from './typed.ts';

interface ChannelType {
  label: string;
  /** The label of its secret. */
  secret: string;
  /** Whether its URL is the secret. */
  isChat?: true;
  /** Whether it keeps a list of open alerts, so that a heartbeat would page somebody. */
  keepsAlerts?: true;
  /** The address of a hosted service, which needs a key. */
  defaultUrl?: string;
}

export const CHANNEL_TYPES: ReadonlyMap<string, ChannelType> = new Map<string, ChannelType>([
  ['mail', { label: 'Email', secret: 'SMTP password' }],
  ['webhook', { label: 'Webhook', secret: 'Signing secret (optional)' }],
  ['slack', { label: 'Slack', secret: 'Webhook URL', isChat: true }],
  ['teams', { label: 'Microsoft Teams', secret: 'Workflow URL', isChat: true }],
  ['mattermost', { label: 'Mattermost', secret: 'Webhook URL', isChat: true }],
  ['pagerduty', { label: 'PagerDuty', secret: 'Integration key', keepsAlerts: true, defaultUrl: 'https://events.pagerduty.com' }],
  ['opsgenie', { label: 'Opsgenie', secret: 'API key', keepsAlerts: true, defaultUrl: 'https://api.opsgenie.com' }],
  ['alertmanager', { label: 'Alertmanager', secret: 'Token or USER:PASSWORD (optional)', keepsAlerts: true }],
]);

const minutesText = (minutes = 0): string => (minutes === 0 ? '' : durationText(minutes * MINUTE));

/** The fields of a stored channel, or of an empty form. */
export function channelFields(channel: Partial<Channel> = {}): ChannelFields {
  const { name = '', kind: type = 'mail', url = '', trust = [], to = [], from: sender = '', severity = 'warning', clusters = [], hours = '' } = channel;
  const times = { after: minutesText(channel.after_minutes), repeat: minutesText(channel.repeat_minutes), alive: minutesText(channel.alive_minutes) };
  return { name, type, url, login: 'password', tenant: '', user: '', secret: '', trust: trust.join('\n'), to: to.join(', '), sender, severity, clusters, hours, ...times };
}

function readMinutes(text: string, what: string): number {
  if (text.trim() === '') return 0;
  const minutes = (parseDuration(text) ?? 0) / MINUTE;
  return Number.isInteger(minutes) && minutes >= 1 && minutes <= 65_535 ? minutes : refuse(`Enter ${what} in whole minutes from 1m to 45d, or leave it empty.`);
}

function publicUrl(text: string, schemes: readonly string[], sentence: string): URL {
  const url = readUrl(text, schemes, sentence);
  if (url.username || url.password || text.includes('?')) refuse('The URL is stored unencrypted. Remove the credentials or the query from it.');
  return url;
}

function readMailbox(text: string): string {
  const address = /^[^<>]*<(.*)>$/.exec(text)?.[1] ?? text;
  const parts = address.split('@');
  const isValid = parts.length === 2 && parts.every((part) => part.split('.').every((atom) => /^[^\s<>()[\]\\,;:"]+$/.test(atom)));
  return isValid ? text : refuse('Enter email addresses such as ops@example.com, separated by commas.');
}

type Server = Pick<Channel, 'url' | 'from' | 'to'> & { secret: string };

/** A file of Google's console or tools, on one line. */
function readGoogleFile(text: string): string {
  const sentence = "Paste the whole JSON key of a service account, or a user's credentials with a refresh token.";
  let file: { type?: unknown; [name: string]: unknown } | null;
  try {
    file = JSON.parse(text.trim());
  } catch {
    return refuse(sentence);
  }
  const needed = file?.type === 'service_account' ? ['client_email', 'private_key'] : ['client_id', 'client_secret', 'refresh_token'];
  return needed.every((name) => typeof file?.[name] === 'string') ? JSON.stringify(file) : refuse(sentence);
}

/** The secret of a mail channel: empty, user and password on two lines, or credentials for OAuth as one line of JSON. */
function readMailLogin(fields: ChannelFields): string {
  const [user, tenant, secret] = [fields.user.trim(), fields.tenant.trim(), fields.secret.trim()];
  if (fields.login === 'google') return readGoogleFile(secret);
  if (fields.login === 'microsoft') {
    if (!/^[a-z0-9.-]+$/i.test(tenant) || user === '' || secret === '') refuse("Enter the tenant ID, the application ID and the client secret's value.");
    return JSON.stringify({ tenant_id: tenant, client_id: user, client_secret: secret });
  }
  if ((user === '') !== (secret === '')) refuse('Enter both the SMTP user and the password, or neither.');
  return user && `${user}\n${fields.secret}`;
}

function readMail(fields: ChannelFields, keep: boolean): Server {
  const [url, sender] = [fields.url.trim(), fields.sender.trim()];
  const { protocol } = publicUrl(url, ['smtp', 'smtps', 'smtp+plain'], 'Enter the server as smtp://HOST, smtps://HOST or smtp+plain://HOST.');
  const to = fields.to.split(/[,;]/).map((one) => one.trim()).filter(Boolean).map(readMailbox);
  if (to.length === 0) refuse('Enter at least one recipient.');
  const secret = keep ? '' : readMailLogin(fields);
  if (secret && protocol === 'smtp+plain:') refuse('A password or token cannot be sent without TLS. Use smtp:// or smtps://.');
  return { url, to, from: sender && readMailbox(sender), secret };
}

function readHook(fields: ChannelFields, type: ChannelType, keep: boolean): Server {
  const [secret, schemes, sentence] = [fields.secret.trim(), ['https', 'http'], 'Enter a URL such as https://HOST/PATH.'];
  const url = type.isChat && !keep ? readUrl(secret, schemes, sentence).origin : fields.url.trim() || (type.defaultUrl ?? '');
  publicUrl(url, schemes, sentence);
  if (type.defaultUrl && !keep && secret === '') refuse(`Enter the key from ${type.label}.`);
  if (/\p{Cc}/u.test(secret)) refuse('Enter the secret on one line.');
  return { url, to: [], from: '', secret };
}

/** The channel without senders. Fields that its type does not show are ignored. With `keep`, the stored secret stays. */
export function readChannel(fields: ChannelFields, keep: boolean): Described<Channel> {
  const [name, hours] = [readName(fields.name), fields.hours.trim()];
  const type = CHANNEL_TYPES.get(fields.type) ?? refuse('Choose a type of channel.');
  const { secret, ...server } = fields.type === 'mail' ? readMail(fields, keep) : readHook(fields, type, keep);
  parsed(parseHours(hours));
  const order = {
    name,
    kind: fields.type,
    ...server,
    trust: readCertificates(fields.trust),
    severity: fields.severity,
    clusters: [...new Set(fields.clusters)].sort(),
    hours,
    after_minutes: readMinutes(fields.after, 'the escalation delay'),
    repeat_minutes: readMinutes(fields.repeat, 'the repeat interval'),
    alive_minutes: type.keepsAlerts ? 0 : readMinutes(fields.alive, 'the heartbeat interval'),
    senders: [],
  };
  return { order, secret: keep ? null : secret };
}

/** The command for a checked channel, without files and senders. */
export function channelCommand(channel: Channel): string {
  const { name, type, url, sender, severity, hours, after, repeat, alive } = channelFields(channel);
  const server = flags({ url: !CHANNEL_TYPES.get(type)?.isChat && url, to: channel.to.join(','), sender });
  const filters = flags({ severity: severity !== 'warning' && severity, cluster: channel.clusters.join(','), hours, after, repeat, alive });
  return `qb alert channel add ${name} ${type}${server}${filters}`;
}
