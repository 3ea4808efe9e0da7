// Starting, stopping and resuming the upgrade of a cluster.

import { changeFor } from '../../signed/orders.ts';
import { sitePath } from '../../state/app.ts';
import { addonSets, CATALOGUE } from '../../state/cluster/catalogue.ts';
import { type LoadedCluster, loadCluster, loadNamedBundles, type NamedBundle } from '../../state/cluster/load.ts';
import { upgradeBlockers } from '../../state/cluster/upgrade.ts';
import { wholeNumber } from '../../state/cluster/values.ts';
import { compareVersions } from '../../state/cluster/versions.ts';
import { shortId } from '../../state/format.ts';
import { Picker, TextField } from '../controls.tsx';
import { defineForm, type FormContext, type FormView, type InputOf, orBlocked } from '../form.ts';
import { DrainFields, readDrain } from './drain.tsx';
import { Blockers, commandLine, driverFault, Notice } from './parts.tsx';

type Loaded = LoadedCluster & { bundles: NamedBundle[] };

const MOST_WORKERS = 64;
const MOST_IGNORED = 16;
const NO_BUNDLE = 'The site has no newer bundle from a trusted publisher. The Upgrade tab of the cluster says how to add one.';

function stop({ signed: { cluster, upgrade: last }, view }: Loaded): FormView {
  const running = view.upgrade?.state === 'rolling' ? last : null;
  return {
    title: `Stop the upgrade of ${cluster}${running ? ` to ${running.version}` : ''}`,
    icon: 'hand',
    change: running && { action: { 'cluster.upgrade.stop': { cluster, upgrade: running.intent } } },
    blocked: running ? null : `No upgrade of ${cluster} is running.`,
    command: `qb cluster halt ${cluster}`,
    left: <p class="muted bottom">No further node is upgraded. Nodes that have begun will finish, and upgraded nodes keep the new version. You can resume later.</p>,
  };
}

function start(input: InputOf<'upgrade'>, { site, loaded: { signed, view, bundles }, edit }: FormContext<'upgrade', Loaded>): FormView {
  const { cluster, batch: typedBatch = '1', drain = {} } = input;
  const { driver } = signed;
  const newer = bundles.filter((one) => one.name === driver && compareVersions(one.version, view.version) > 0);
  newer.sort((a, b) => compareVersions(a.version, b.version));
  const wanted = input.bundle ?? (input.mode === 'resume' ? signed.upgrade?.bundle : undefined);
  // As with `qb`, the person chooses among several bundles of one version.
  const [first, second] = newer.filter((one) => (wanted ? one.digest === wanted : one.version === input.version));
  const bundle = second ? undefined : first;
  const [batch, ignore, drains] = [wholeNumber(typedBatch, 1, MOST_WORKERS), [...(input.ignore ?? [])].sort(), readDrain(drain)];
  const batchFault = batch ? null : `The number of workers must be from 1 to ${MOST_WORKERS}.`;
  const ignoreFault = ignore.length > MOST_IGNORED ? `At most ${MOST_IGNORED} findings can be ignored.` : null;
  const fault = driverFault(signed) ?? (bundle ? (batchFault ?? ignoreFault ?? drains.fault) : newer.length > 0 ? 'Choose a version.' : NO_BUNDLE);
  const blockers = bundle ? upgradeBlockers(view, bundle.version) : [];
  const obstacle = fault ?? (blockers.some(({ isWarning }) => !isWarning) ? 'The upgrade is blocked. Resolve the problems above first.' : null);
  const request = bundle && batch ? { cluster, version: bundle.version, bundle: bundle.digest, batch, ignore, drain: drains.choices ?? undefined } : null;
  const [change, blocked] = orBlocked(obstacle ?? (request && changeFor(site, { 'upgrade-cluster': request }, bundles, addonSets())));
  return {
    title: input.mode === 'resume' ? `Resume the upgrade of ${cluster}` : `Upgrade ${cluster} from ${view.version}`,
    icon: 'layers',
    change,
    blocked,
    command: commandLine(
      'qb', 'cluster', 'upgrade', cluster, `--version=${bundle?.version ?? 'VERSION'}`, bundle && `--bundle=${bundle.digest}`,
      `--batch=${batch ?? 'N'}`, ignore.length > 0 && `--ignore=${ignore.join()}`, ...drains.flags,
    ),
    follow: [sitePath('clusters', cluster, 'upgrade'), 'Follow the upgrade'],
    warn: (
      <>
        <Blockers cluster={cluster} all={blockers} />
        {change ? <Notice>An upgrade cannot be undone. The backup that is taken first can restore the cluster's data, but not its old version.</Notice> : null}
      </>
    ),
    left: (
      <>
        <Picker
          label="Version"
          value={bundle ? [bundle.digest] : []}
          set={([digest = '']) => edit({ bundle: digest })}
          options={newer.map((one) => ({ value: one.digest, label: one.version, note: `${one.arch}, ${shortId(one.digest)}, signed by ${one.publisher}` }))}
          empty="There is no newer version."
        />
        <TextField label="Workers at a time" value={typedBatch} set={(text) => edit({ batch: text })} error={batchFault} help="Control plane nodes are upgraded one by one." />
        <DrainFields typed={drain} set={(typed) => edit({ drain: typed })} />
        <details class="fld">
          <summary>Preflight</summary>
          <Picker many label="Findings to ignore" value={ignore} set={(codes) => edit({ ignore: codes })} error={ignoreFault} options={CATALOGUE.ignorable.map(([value, note]) => ({ value, note }))} />
        </details>
      </>
    ),
  };
}

export const upgrade = defineForm<'upgrade', Loaded>(
  {
    covers: {
      'cluster.upgrade': { needs: 'cluster', open: ({ cluster = '', version = '' }) => ({ kind: 'upgrade', cluster, version }) },
      'cluster.upgrade.stop': { needs: 'cluster', open: ({ cluster = '' }) => ({ kind: 'upgrade', cluster, mode: 'stop' }) },
    },
    load: async (d, site, input) => ({ ...(await loadCluster(d, site, input)), bundles: input.mode === 'stop' ? [] : await loadNamedBundles(d, site) }),
  },
  (input, context) => (input.mode === 'stop' ? stop(context.loaded) : start(input, context)),
);
