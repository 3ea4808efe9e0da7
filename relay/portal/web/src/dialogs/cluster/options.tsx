// Changing the options of a cluster.

import { objectChange } from '../../signed/objects.ts';
import { changeFor } from '../../signed/orders.ts';
import { sitePath } from '../../state/app.ts';
import { CATALOGUE } from '../../state/cluster/catalogue.ts';
import { type LoadedCluster, loadCluster } from '../../state/cluster/load.ts';
import { OPTION_GROUPS, optionsKey } from '../../state/cluster/options.ts';
import { withTyped } from '../../state/cluster/values.ts';
import { CheckField, SelectField } from '../controls.tsx';
import { defineForm, orBlocked } from '../form.ts';
import { assignments, commandLine, driverFault, Notice, OptionField } from './parts.tsx';

export const options = defineForm<'options', LoadedCluster>(
  { covers: { 'cluster.configure': { needs: 'cluster', open: ({ cluster = '' }) => ({ kind: 'options', cluster }) } }, load: loadCluster },
  ({ cluster, group, values: entered = {}, rotatesKey = false }, { site, loaded: { signed, view }, edit }) => {
    const current = site.values(optionsKey(cluster));
    const { cis } = entered;
    // The library adds these, too. Here they are for the fields to show.
    const typed = { ...Object.fromEntries(cis === 'on' ? CATALOGUE.cisNeeds : []), ...entered };
    const isEncrypted = withTyped(CATALOGUE.options, current, typed).get('encrypt-secrets') === 'on';
    const options = Object.fromEntries(Object.entries(entered).map(([name, text]) => [name, text.trim() || null]));
    const request = { cluster, options, rotate_key: rotatesKey && isEncrypted };
    const isTouched = request.rotate_key || Object.keys(options).length > 0;
    const [planned, fault] = orBlocked(driverFault(signed) ?? (isTouched ? changeFor(site, { 'set-options': request }) : null));
    const next = planned && objectChange(planned.action);
    const [fields, values] = [next?.fields ?? [], next?.values ?? current];
    // Signing an option that is on hold is a change even with the same value.
    const isChanged = fields.some((name) => values.get(name) !== current.get(name) || view.options_held?.includes(name));
    const blocked = fault ?? (isChanged ? null : 'Change an option to see the plan.');
    const shown =
      OPTION_GROUPS.find(({ title, specs }) => (group ? title === group : specs.some(({ name }) => name in typed))) ?? OPTION_GROUPS[0];
    return {
      title: `Options of ${cluster}`,
      icon: 'sliders-horizontal',
      change: blocked ? null : planned,
      blocked,
      // A refused value can be the URL of a proxy with its password.
      command: commandLine('qb', 'cluster', 'set', cluster, ...(blocked ? ['NAME=VALUE'] : assignments(fields, values))),
      follow: [sitePath('clusters', cluster, 'options'), 'See the options'],
      warn: view.members.filter(({ role }) => role === 'control-plane').length === 1 && (
        <Notice>With one control plane node, the API is unavailable while its server restarts. Pods keep running.</Notice>
      ),
      left: (
        <>
          <SelectField label="Group" value={shown?.title ?? ''} set={(title) => edit({ group: title })} options={OPTION_GROUPS.map(({ title }) => ({ value: title }))} />
          {shown?.specs.map((spec) => (
            <OptionField key={spec.name} spec={spec} value={typed[spec.name] ?? current.get(spec.name) ?? ''} set={(value) => edit({ values: { ...entered, [spec.name]: value } })} />
          ))}
          {isEncrypted && shown === OPTION_GROUPS[0] ? (
            <CheckField label="Encrypt all Secrets with a new key" value={rotatesKey} set={(on) => edit({ rotatesKey: on })} help="Each API server restarts twice." />
          ) : null}
        </>
      ),
    };
  },
);
