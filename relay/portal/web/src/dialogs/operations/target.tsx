// The form that adds or edits a backup target.

import { TargetResult } from '../../pages/operations/targets.tsx';
import { hasSecret, named } from '../../signed/operations.ts';
import type { TargetText, TargetType } from '../../state/forminput.ts';
import { Segmented } from '../../ui/controls.tsx';
import { CheckField, TextField } from '../controls.tsx';
import { defineForm } from '../form.ts';
import { checkName, chosenHolders, edited, HoldersField, keepsSecret, requireCovered, SecretNotice, sealing, secretFlags } from './secret.tsx';
import { readTarget, TARGET_TYPES, targetCommand, targetFields } from './targetsettings.ts';
import { attempt } from './typed.ts';

interface FieldsProps {
  type: TargetType;
  bind(name: TargetText): { value: string; set(text: string): void };
}

const KEEP_A_COPY = 'Keep a copy outside the site: you need it to fetch backups after losing the site.';

const SecretFields = ({ type, bind }: FieldsProps) => (
  <>
    <SecretNotice />
    {type === 'ssh' ? (
      <TextField label="Private key, without a passphrase" rows={3} {...bind('secret')} help={KEEP_A_COPY} />
    ) : (
      <>
        <TextField label="Access key" {...bind('accessKey')} />
        <TextField secret label="Secret key" {...bind('secret')} help={KEEP_A_COPY} />
      </>
    )}
  </>
);

const OptionFields = ({ type, bind }: FieldsProps) => (
  <details class="fld options">
    <summary>More options</summary>
    <TextField label="Bandwidth limit in KiB/s" {...bind('limit')} placeholder="No limit" />
    {type === 's3' ? (
      <>
        <TextField label="Region" {...bind('region')} placeholder="us-east-1" />
        <TextField label="Days to lock each copy" {...bind('lockDays')} placeholder="No lock" help="Uses S3 Object Lock in compliance mode: nobody can delete a copy earlier." />
        <TextField label="Certificate of a private CA (PEM)" rows={4} {...bind('trust')} />
      </>
    ) : null}
  </details>
);

export const target = defineForm<'backup-target'>(
  {
    covers: {
      'backup.target.set': { open: ({ name = '' }, site) => ({ kind: 'backup-target', ...(named(site.fold.operations.targets, name) ? { existing: name } : { name }) }) },
    },
    load: async (_, site, input) => requireCovered(site, site.fold.operations.targets, input),
  },
  (input, { site, edit }) => {
    const { targets } = site.fold.operations;
    const before = edited(site, targets, input);
    const stored = targetFields(before);
    const fields = { ...stored, ...input, name: input.existing ?? input.name ?? '' };
    const { type } = fields;
    const canKeep = before !== undefined && stored.type === type && hasSecret(before);
    const [keep, holders] = [canKeep && keepsSecret(site, input, before), chosenHolders(site, input, before)];
    const [made, blocked] = attempt(() => {
      const described = readTarget(fields, keep);
      checkName(site, targets, described.order.name, input);
      return { ...sealing(site, described, before, input, edit), command: targetCommand(described.order) + secretFlags(site, described, holders) };
    });
    const bind: FieldsProps['bind'] = (name) => ({ value: fields[name], set: (text) => edit({ [name]: text }) });
    const setType = (next: TargetType): void => {
      if (next !== type) edit({ ...(next === stored.type ? stored : targetFields()), name: fields.name, limit: fields.limit, type: next });
    };
    const help = type === 'share' ? 'A folder that is mounted on the machines that upload.' : 'Every viewer of the site can read it.';
    return {
      title: input.existing ? `Edit backup target ${input.existing}` : 'Add a backup target',
      icon: 'cloud',
      change: null,
      blocked,
      command: 'qb backup target add',
      ...made,
      after: <TargetResult before={site} name={fields.name.trim()} />,
      left: (
        <>
          {input.existing ? null : <TextField label="Name" {...bind('name')} />}
          <div class="fld">
            <Segmented<TargetType> label="Type" layout="wide" options={['s3', 'ssh', 'share']} value={type} set={setType} text={(one) => TARGET_TYPES[one].label} />
          </div>
          <TextField label="Address" {...bind('address')} placeholder={TARGET_TYPES[type].example} help={help} />
          {canKeep ? <CheckField label="Keep the stored secret" value={keep} set={(on) => edit({ keep: on })} /> : null}
          {keep || type === 'share' ? null : <SecretFields type={type} bind={bind} />}
          {type === 'ssh' ? <TextField label="Host keys" rows={3} {...bind('trust')} help="The server's lines from known_hosts, or from ssh-keyscan." /> : null}
          <HoldersField site={site} label="Uploaded by" value={holders} edit={edit} />
          <OptionFields type={type} bind={bind} />
        </>
      ),
    };
  },
);
