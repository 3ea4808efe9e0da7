// A fleet's alert channels, its policy and its recovery keys.

import { useState } from 'preact/hooks';
import { SelectField, TextField } from '../../dialogs/controls.tsx';
import { CHANNEL_TYPES } from '../../dialogs/operations/channelsettings.ts';
import type { Recovery } from '../../signed/actions.ts';
import type { FleetLog } from '../../signed/fleet/log.ts';
import { keyText } from '../../signed/keytext.ts';
import { isName } from '../../signed/names.ts';
import { visible } from '../../signed/strict.ts';
import { NAME_RULE } from '../../state/newsite.ts';
import { hasPart, type Operation, type SettingChange } from '../../state/operations.ts';
import { type Printed, useQuery, useTask } from '../../state/tasks.ts';
import { Time } from '../../ui/parts.tsx';
import { TaskButton, Unanswered } from '../../ui/task.tsx';
import { isKey, KEY_RULE } from './fleetpeople.tsx';
import { FileField, OperationForm, Progress } from './parts.tsx';

interface Props {
  log: FleetLog;
  refresh(): Promise<void>;
}

/** An element of `qb fleet channel list -o json`. */
interface Channel {
  name: string;
  kind: string;
  url: string;
  sent: number | null;
  error: string | null;
}

const setting = (fleet: string, change: SettingChange): Operation => ({ 'fleet-setting': { fleet, change } });
const upTo = (most: number) => Array.from({ length: most }, (_, at) => ({ value: String(at + 1) }));
const wordsOf = (text: string): string[] => [...new Set(text.split(/[\s,;]+/).filter(Boolean))];

function AddChannel({ fleet, onEnd }: { fleet: string; onEnd(): void }) {
  const [typed, setTyped] = useState({ name: '', kind: 'mail', url: '', to: '', severity: 'warning' });
  const [secret, setSecret] = useState<number | null>(null);
  const bind = (field: keyof typeof typed) => ({ value: typed[field], set: (value: string) => setTyped((all) => ({ ...all, [field]: value })) });
  const { name, kind, severity } = typed;
  const [type, isMail] = [CHANNEL_TYPES.get(kind), kind === 'mail'];
  const channel = { name, kind, severity, url: (!type?.isChat && typed.url.trim()) || null, to: isMail ? wordsOf(typed.to) : [] };
  const missing = !isName(name) ? "Fill in the channel's name." : secret === null && (type?.isChat ?? type?.defaultUrl) ? 'Choose the file with the secret.' : null;
  return (
    <OperationForm kind="fleet-setting" part="add-channel" owner={fleet} verb="Add the channel" request={missing ?? setting(fleet, { 'add-channel': { ...channel, secret } })} onDone={onEnd} onFail={onEnd} done={null}>
      <p class="muted bottom">The relay sends the alerts of all sites, so it can read the channel's secret. A channel of the same name is replaced.</p>
      <div class="field-pair">
        <TextField label="Name of the channel" {...bind('name')} error={name && !isName(name) ? NAME_RULE : null} />
        <SelectField label="Type" {...bind('kind')} options={[...CHANNEL_TYPES].map(([value, { label }]) => ({ value, label }))} />
      </div>
      {type?.isChat ? null : <TextField label="Server" {...bind('url')} placeholder={type?.defaultUrl ?? (isMail ? 'smtp://mail.example.com' : 'https://')} />}
      {isMail ? <TextField label="Recipients" {...bind('to')} placeholder="ops@example.com" /> : null}
      <FileField label="File with the secret" set={setSecret} help={isMail ? 'The SMTP user and password on two lines, or OAuth credentials of Microsoft 365 or Google, if the server needs a login.' : `${type?.secret}.`} />
      <SelectField label="Lowest severity" {...bind('severity')} options={[{ value: 'warning' }, { value: 'critical' }]} />
    </OperationForm>
  );
}

export function FleetChannels({ fleet }: { fleet: string }) {
  const answer = useQuery<Printed<Channel[]>>({ channels: { fleet } });
  const task = useTask(({ run }) => run?.['fleet-setting']?.fleet === fleet && ['test-channel', 'remove-channel'].some((part) => hasPart(run, part)), answer.retry);
  return (
    <>
      <section class="card pad bottom">
        {answer.value?.document.length === 0 ? <p class="muted">The fleet has no channel.</p> : null}
        {answer.value?.document.map(({ name, kind, url, sent, error }) => (
          <p key={name} class="row wrap bottom">
            <span class="grow any">
              <b>{name}</b> {kind}, {visible(url)}
              <span class={error ? 't-bad block' : 'sub2 block'}>{error ? visible(error) : sent === null ? 'Nothing was sent yet' : <>Last message <Time at={sent} /></>}</span>
            </span>
            <TaskButton task={task} look="sm" request={{ run: setting(fleet, { 'test-channel': { name } }) }}>Test {name}</TaskButton>
            <TaskButton task={task} look="sm dz" request={{ run: setting(fleet, { 'remove-channel': { name } }) }}>Remove {name}</TaskButton>
          </p>
        )) ?? <Unanswered answer={answer}>Reading the channels.</Unanswered>}
        <Progress task={task} done={null} />
      </section>
      <AddChannel fleet={fleet} onEnd={answer.retry} />
    </>
  );
}

export function FleetPolicy({ log, refresh }: Props) {
  const members = log.people;
  const now = String(members?.ownersNeeded ?? 1);
  const [needed, setNeeded] = useState(now);
  const owners = [...(members?.admins.values() ?? [])].filter(({ role }) => role === 'owner').length;
  return (
    <OperationForm
      kind="fleet-setting" part="policy" owner={log.id} verb="Set the policy" differences={[{ field: 'owners who must sign', old: now, new: needed }]} onDone={() => void refresh()} done={null}
      request={needed === now ? 'Choose another number.' : setting(log.id, { policy: { owners_needed: Number(needed) } })}
    >
      <SelectField label="Number of owners" value={needed} set={setNeeded} options={upTo(owners)} help="This many must sign changes of people, and orders that only owners may give." />
    </OperationForm>
  );
}

const recoveryText = (recovery: Recovery | null | undefined): string | undefined => (recovery?.keys.length ? `${recovery.threshold} of ${recovery.keys.map(keyText).join(', ')}` : undefined);

export function FleetRecovery({ log, refresh }: Props) {
  const old = log.people?.recoveryAt(Date.now());
  const [text, setText] = useState(old?.keys.join('\n') ?? '');
  const [chosen, setThreshold] = useState(String(old?.threshold ?? 1));
  const keys = wordsOf(text);
  const threshold = Math.max(1, Math.min(Number(chosen), keys.length));
  const error = keys.every(isKey) ? null : KEY_RULE;
  return (
    <OperationForm
      kind="fleet-setting" part="recovery" owner={log.id} verb={keys.length === 0 && old ? 'Remove the recovery keys' : 'Set the recovery keys'} onDone={() => void refresh()} done={null}
      request={error ?? (keys.length === 0 && !old ? 'Fill in a public key.' : setting(log.id, { recovery: { keys, threshold } }))}
      differences={error ? [] : [{ field: 'recovery keys', old: recoveryText(old), new: recoveryText({ keys, threshold }) }]}
    >
      <p class="muted bottom">These keys can replace all owners of the fleet. If it has some already, a change takes effect after 72 hours.</p>
      <TextField label="Public keys" rows={3} value={text} set={setText} error={error} help="One per line. Get them from their holders. Leave it empty to remove them." />
      <SelectField label="Keys that must sign together" value={String(threshold)} set={setThreshold} options={upTo(Math.max(1, keys.length))} />
    </OperationForm>
  );
}
