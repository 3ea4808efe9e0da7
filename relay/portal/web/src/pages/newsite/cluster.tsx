// The last steps of a new site: its first cluster, and that cluster's nodes.

import { useState } from 'preact/hooks';
import type { ClusterView, NodeView } from '../../api/schema.ts';
import { SelectField, TextField } from '../../dialogs/controls.tsx';
import { isName } from '../../signed/names.ts';
import { PODS, readSettings, SERVICES } from '../../signed/settings.ts';
import { dialog, go } from '../../state/app.ts';
import { isMember } from '../../state/filter.ts';
import { NAME_RULE } from '../../state/newsite.ts';
import type { Task } from '../../state/tasks.ts';
import { Link } from '../../ui/parts.tsx';
import { TaskButton } from '../../ui/task.tsx';

const DRIVERS = [{ value: 'kubeadm', label: 'Kubernetes' }, { value: 'rehearsal', label: 'A rehearsal, without Kubernetes' }];

/** Unlike the form for further clusters, it needs no bundle at the site: the terminal builds one. */
export function FirstCluster({ site, home, task, nodes }: { site: string; home: string; task: Task; nodes: NodeView[] }) {
  const [name, setName] = useState('');
  const [driver, setDriver] = useState('kubeadm');
  const [pods, setPods] = useState('');
  const [services, setServices] = useState('');
  const isReal = driver === 'kubeadm';
  const lacksExecutor = isReal && !nodes.some((node) => node.executor && isMember(node));
  const settings = isReal ? readSettings({ pods, services, endpoints: '', cni: '' }) : null;
  const cluster = { name, driver, pods: (isReal && pods.trim()) || null, services: (isReal && services.trim()) || null };
  const isValid = isName(name) && !lacksExecutor && typeof settings !== 'string';
  return (
    <>
      <div class="field-pair">
        <TextField label="Name of the cluster" value={name} set={setName} error={name && !isName(name) ? NAME_RULE : null} />
        <SelectField
          label="What it runs"
          value={driver}
          set={setDriver}
          options={DRIVERS}
          error={lacksExecutor ? 'No authorized machine reports the service qb-exec, which installs Kubernetes.' : null}
          help={isReal ? <>The terminal names the release, and asks before it is downloaded. Without internet, <Link to={`${home}/bundles`} class="underlined">upload a bundle</Link> first.</> : 'Stand-ins let you try qb without installing Kubernetes.'}
        />
      </div>
      {isReal ? (
        <div class="field-pair">
          <TextField label="Pod network" value={pods} set={setPods} placeholder={PODS} help="Neither network can be changed later, or contain a machine." />
          <TextField label="Service network" value={services} set={setServices} placeholder={SERVICES} />
        </div>
      ) : null}
      {typeof settings === 'string' ? <p class="t-bad fld">{settings}.</p> : null}
      <TaskButton task={task} request={isValid ? { 'create-cluster': { site, cluster } } : null}>Create the cluster</TaskButton>
    </>
  );
}

/** `home` is the path of the site's pages, which have the form and the progress. */
export function Attach({ home, cluster }: { home: string; cluster: ClusterView }) {
  const path = `${home}/clusters/${encodeURIComponent(cluster.name)}`;
  if (cluster.state !== 'empty') return <Link to={path} class="btn">Open {cluster.name}</Link>;
  const choose = (): void => {
    go(path);
    dialog.value = { kind: 'attach', nodes: [], cluster: cluster.name };
  };
  return (
    <>
      <p class="muted fld">With three control plane nodes, the Kubernetes API survives the loss of one.</p>
      <button type="button" class="btn p" onClick={choose}>Choose the nodes</button>
    </>
  );
}
