// Installing, configuring and updating an add-on of the catalogue.

import type { Actions } from '../../signed/intent.ts';
import { changedFields, type Values } from '../../signed/objects.ts';
import { changeFor } from '../../signed/orders.ts';
import type { VerifiedSite } from '../../signed/site.ts';
import { sitePath } from '../../state/app.ts';
import { bundleName, type Choice, missingOption, readChoice, releaseOf } from '../../state/cluster/addons.ts';
import { type AddonSpec, addonSets, addonSpec, CATALOGUE, described } from '../../state/cluster/catalogue.ts';
import { type LoadedCluster, loadCluster, loadNamedBundles, type NamedBundle } from '../../state/cluster/load.ts';
import { optionsKey } from '../../state/cluster/options.ts';
import { withTyped } from '../../state/cluster/values.ts';
import { rangeText } from '../../state/cluster/versions.ts';
import { shortId } from '../../state/format.ts';
import { terminal } from '../../state/terminal.ts';
import { Differences } from '../../ui/differences.tsx';
import { FormButton } from '../../ui/order.tsx';
import { Link } from '../../ui/parts.tsx';
import { CheckField, SelectField } from '../controls.tsx';
import { defineForm, type FormContext, type FormView, type InputOf, orBlocked } from '../form.ts';
import { close } from '../frame.tsx';
import { PAGE_FORMS } from '../orders/catalogue.ts';
import { assignments, commandLine, driverFault, Notice, OptionField } from './parts.tsx';

type Loaded = LoadedCluster & { bundles: NamedBundle[] };

/** The signed lines of an add-on of the catalogue or of an application. Null for a manifest, and undefined if there is no such add-on. */
const linesOf = ({ signed }: Loaded, addon: string) => signed.addons.find(({ name }) => name === addon)?.choice;

/** The request that the form stands for, with the version and bundle that `qb cluster addon set` would choose. */
function resolve(spec: AddonSpec, input: InputOf<'addon'>, site: VerifiedSite, loaded: Loaded) {
  const [lines, target] = [linesOf(loaded, spec.name), { cluster: input.cluster, addon: spec.name }];
  const now = lines ? readChoice(lines) : null;
  // No option that a compromised key chose is carried into the new order.
  const isHeld = site.isHeld(loaded.signed.addons.find(({ name }) => name === spec.name));
  const values = withTyped(spec.options, (!isHeld && now?.values) || new Map(), input.values ?? {});
  const names = [...new Set([...(now?.values.keys() ?? []), ...values.keys()])].sort();
  // The list has the preferred bundle first.
  const bundles = [...loaded.bundles].reverse();
  const [version, preferred] = releaseOf(site, { ...target, version: input.version }, bundles) ?? [];
  const isKept = !isHeld && now !== null && now.version === version;
  const request = {
    ...target, version,
    // A door that hides the running bundle must not get it replaced.
    bundle: input.bundle ?? (isKept ? now.bundle : (preferred ?? undefined)),
    options: Object.fromEntries(names.map((name) => [name, values.get(name) ?? null])),
    any_kubernetes: input.anyKubernetes ?? false,
  };
  return { now, isHeld, values, names, request, staysFree: isKept && now.kubernetes === null, planned: changeFor(site, { 'set-addon': request }, bundles, addonSets()) };
}

/** Why a valid order is not offered, by what the door shows; null if it is. */
function pageFault(spec: AddonSpec, { now, isHeld, request }: ReturnType<typeof resolve>, lines: string[], loaded: Loaded): string | null {
  const { members, addons } = loaded.view;
  const state = addons.find(({ name }) => name === spec.name)?.state;
  // `qb cluster addon upgrade` waits between the steps, too. Otherwise a minor version would never run.
  if (now && spec.isStepwise && now.version !== request.version && members.length > 0 && state === 'waits')
    return `${spec.name} ${now.version} is not ready yet. Wait for it before the next update.`;
  // A failed add-on is signed again, so that the site retries at once.
  return !isHeld && state !== 'failed' && linesOf(loaded, spec.name)?.join('\n') === lines.join('\n') ? `${spec.name} already has these settings.` : null;
}

function fieldsOf(choice: Choice | null): Values {
  if (!choice) return new Map();
  const { version, bundle, kubernetes, values } = choice;
  return new Map([['version', version], ['bundle', shortId(bundle)], ['Kubernetes', rangeText(kubernetes ?? 'any')], ...values]);
}

const MissingBundle = (wanted: { cluster: string; addon: string; version: string }) => (
  <Notice>
    The site needs this add-on's bundle first.{' '}
    {terminal.value ? (
      <p class="gap">
        <Link to={`${sitePath('actions', 'get-addon')}?${new URLSearchParams(wanted)}`} class="btn p" onFollow={close}>Download {wanted.addon} {wanted.version}</Link>
      </p>
    ) : `Only qb portal on your computer can download it, because ${PAGE_FORMS['get-addon'].why}.`}
  </Notice>
);

function configure(spec: AddonSpec, input: InputOf<'addon'>, { site, loaded, edit }: FormContext<'addon', Loaded>): FormView {
  const [{ cluster }, { name }] = [input, spec];
  const resolved = resolve(spec, input, site, loaded);
  const { now, isHeld, values, names, request, staysFree } = resolved;
  const { version = '', any_kubernetes: anyKubernetes } = request;
  const bundlesOf = (wanted: string) => loaded.bundles.filter((one) => one.name === bundleName(name) && one.version === wanted);
  const [release, offered] = [spec.releases.find((one) => one.version === version), bundlesOf(version)];
  const bundle = offered.find(({ digest }) => digest === request.bundle);
  const [change, fault] = orBlocked(resolved.planned);
  const lines = change && (change.action as Actions)['cluster.addon.set'].manifest;
  const [before, after] = [fieldsOf(now), fieldsOf(lines && readChoice(lines))];
  const blocked = driverFault(loaded.signed) ?? (offered.length > 0 && !bundle ? 'Choose a bundle.' : lines ? pageFault(spec, resolved, lines, loaded) : fault);
  const needed = missingOption(spec, values, site.values(optionsKey(cluster)));
  const words = assignments(names, values);
  return {
    title: `${!now ? 'Install' : now.version === version ? 'Configure' : 'Update'} ${name} in ${cluster}`,
    icon: 'package-plus',
    change: blocked ? null : change,
    blocked,
    command: commandLine(
      'qb', 'cluster', 'addon', 'set', cluster, name, ...words,
      bundle ? `--bundle=${bundle.digest}` : release && `--version=${version}`, anyKubernetes && '--any-kubernetes',
    ),
    follow: [sitePath('clusters', cluster, 'addons'), 'See the add-ons'],
    warn: (
      <>
        {isHeld ? <Notice tone="bad">A compromised key signed this add-on, so its options start from their defaults. Check its version.</Notice> : null}
        {linesOf(loaded, name) !== undefined && !now ? <Notice>This replaces your own manifest named {name}.</Notice> : null}
        {release && offered.length === 0 ? <MissingBundle cluster={cluster} addon={name} version={version} /> : null}
        {spec.hosts && !now ? <Notice>{spec.hosts}</Notice> : null}
        {needed ? <FormButton look="bottom" input={{ kind: 'options', cluster, values: { [needed]: 'on' } }}>Turn on {needed}</FormButton> : null}
        {blocked ? null : <Differences rows={changedFields(before, after).map((field) => ({ field, old: before.get(field), new: after.get(field) }))} />}
      </>
    ),
    left: (
      <>
        <p class="muted bottom">{described(spec)} Add-ons have full access to the cluster.</p>
        <SelectField
          label="Version"
          value={version}
          set={(chosen) => edit({ version: chosen, bundle: undefined })}
          options={spec.releases.map((one) => ({ value: one.version, note: bundlesOf(one.version).length > 0 ? '' : 'no bundle at the site' }))}
          help={release && `For Kubernetes ${rangeText(release.kubernetes)}.${bundle ? ` Signed by ${bundle.publisher}.` : ''}`}
        />
        {offered.some((one) => one !== bundle) ? (
          <SelectField
            label="Bundle"
            value={bundle?.digest ?? ''}
            set={(digest) => edit({ bundle: digest })}
            options={offered.map((one) => ({ value: one.digest, label: shortId(one.digest), note: one.arch }))}
          />
        ) : null}
        {spec.options.map((option) => (
          <OptionField
            key={option.name}
            spec={option}
            value={input.values?.[option.name] ?? values.get(option.name) ?? ''}
            set={(value) => edit({ values: { ...input.values, [option.name]: value } })}
          />
        ))}
        {staysFree ? <p class="muted">It is allowed on any Kubernetes version, until its own version changes.</p> : (
          <CheckField label="Allow on any Kubernetes version" value={anyKubernetes} set={(on) => edit({ anyKubernetes: on })} help="It then blocks no upgrade, and may stop working after one." />
        )}
      </>
    ),
  };
}

export const addon = defineForm<'addon', Loaded>(
  {
    covers: { 'cluster.addon.set': { needs: 'cluster', open: ({ cluster = '', addon = '' }) => ({ kind: 'addon', cluster, addon }) } },
    load: async (d, site, input) => {
      const [cluster, bundles] = await Promise.all([loadCluster(d, site, input), loadNamedBundles(d, site)]);
      return { ...cluster, bundles };
    },
  },
  (input, context) => {
    const { cluster, addon: name = '' } = input;
    const spec = addonSpec(name);
    if (spec) return configure(spec, input, context);
    const isCustom = Boolean(linesOf(context.loaded, name));
    return {
      title: `Install an add-on in ${cluster}`,
      icon: 'package-plus',
      change: null,
      blocked: isCustom ? `${name} is from a custom catalogue, which this page cannot read. Change it with qb.` : 'Choose an add-on.',
      command: commandLine('qb', 'cluster', 'addon', 'set', cluster, name || 'NAME'),
      left: (
        <p class="row wrap bottom">
          {CATALOGUE.addons.map((one) => <FormButton key={one.name} input={{ kind: 'addon', cluster, addon: one.name }}>{one.name}</FormButton>)}
          <FormButton input={{ kind: 'addon-manifest', cluster, addon: name }}>Your own manifest</FormButton>
        </p>
      ),
    };
  },
);
