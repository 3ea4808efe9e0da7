// The forms for a cluster's upgrade, add-ons, options and backups.

import type { ClusterInput } from '../../state/forminput.ts';
import type { Form } from '../form.ts';
import { addon } from './addon.tsx';
import { backUp, deleteBackup, schedule } from './backups.tsx';
import { manifest } from './manifest.tsx';
import { options } from './options.tsx';
import { registry, registryLogin } from './registry.tsx';
import { removeAddon } from './removal.tsx';
import { restore } from './restore.tsx';
import { upgrade } from './upgrade.tsx';

export const CLUSTER_FORMS: { [K in ClusterInput['kind']]: Form<K> } = {
  addon,
  'addon-manifest': manifest,
  'addon-remove': removeAddon,
  backup: backUp,
  'backup-delete': deleteBackup,
  'backup-schedule': schedule,
  options,
  registry,
  'registry-login': registryLogin,
  restore,
  upgrade,
};
