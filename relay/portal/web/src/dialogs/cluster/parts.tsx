// What the forms and pages of a cluster share.

import type { ComponentChildren } from 'preact';
import { capabilities } from '../../signed/drivers.ts';
import type { Values } from '../../signed/objects.ts';
import type { Software } from '../../signed/software.ts';
import type { OptionSpec } from '../../state/cluster/catalogue.ts';
import type { Blocker } from '../../state/cluster/upgrade.ts';
import { normalValue, optionHelp, wordsOf } from '../../state/cluster/values.ts';
import { Icon } from '../../ui/icons.tsx';
import { FormButton } from '../../ui/order.tsx';
import { SelectField, TextField } from '../controls.tsx';

export const Notice = ({ tone = 'act', children }: { tone?: 'act' | 'bad'; children: ComponentChildren }) => (
  <div class={`why note ${tone}`}>
    <span class={`t-${tone}`}><Icon name={tone === 'bad' ? 'octagon-x' : 'dia'} /></span>
    <div class="grow">{children}</div>
  </div>
);

/** What blocks an upgrade, with a button where an add-on must change. */
export const Blockers = ({ cluster, all }: { cluster: string; all: readonly Blocker[] }) => (
  <>
    {all.map(({ text, isWarning, addon }) => (
      <Notice key={text} tone={isWarning ? 'act' : 'bad'}>
        <p class="row wrap between">
          {text}
          {addon ? (
            <FormButton look="sm" input={{ kind: 'addon', cluster, addon: addon.name, version: addon.version }}>
              {addon.version ? 'Update' : 'Configure'} {addon.name}
            </FormButton>
          ) : null}
        </p>
      </Notice>
    ))}
  </>
);

/** The control of one option. An empty value stands for its default. */
export function OptionField({ spec, value, set }: { spec: OptionSpec; value: string; set(value: string): void }) {
  const [words, control] = [wordsOf(spec.form), { label: spec.name, value, set }];
  if (words) {
    const choices = [{ value: '', label: spec.default ? 'Default' : 'Not set', note: spec.default ?? '' }, ...words.map((word) => ({ value: word }))];
    return <SelectField {...control} options={choices} help={optionHelp(spec)} />;
  }
  const error = value.trim() && normalValue(spec.form, value) === null ? 'This value is not allowed.' : null;
  return <TextField {...control} placeholder={spec.default} error={error} help={`${optionHelp(spec)} Allowed: ${spec.takes}.`} />;
}

/** Why a cluster has no upgrades, add-ons or options; null if it runs Kubernetes. */
export const driverFault = ({ cluster, driver }: Software): string | null =>
  capabilities(driver).kubernetes ? null : `${cluster} uses the driver ${driver}, which does not run Kubernetes. Choose another cluster.`;

/** A command for a shell. Words that are not text are left out. */
export const commandLine = (...words: (string | false | null | undefined)[]): string =>
  words.flatMap((word) => (!word ? [] : /^[\w=/.,:@+-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`)).join(' ');

/** The arguments that give these options their values, or reset them. */
export const assignments = (names: readonly string[], values: Values): string[] =>
  names.map((name) => (values.has(name) ? `${name}=${values.get(name)}` : `${name}-`));
