// Whether a cluster works, and what is wrong, the most harmful first: as `qb cluster health` tells it.

import type { AlertView, ClusterView, MemberView, SiteView } from '../api/schema.ts';
import { plural, spelled } from './format.ts';

export interface Health {
  state: 'healthy' | 'unhealthy' | 'changing' | 'unknown';
  /** The sentence after the cluster's name. */
  text: string;
  problems: { harm: number; about: string; text: string; remedy: string }[];
}

const [CONTROL_PLANE, CLUSTER, LATER, WORKLOAD] = [0, 1, 2, 3];
/** Alerts that only repeat what the cluster's own view says. */
const COVERED = ['cluster-degraded', 'node-silent', 'step-failed'];
const isSilent = (m: MemberView): boolean => m.waiting_on?.code === 'node.silent';

export const hasJoined = (m: MemberView): boolean => ['initialize', 'join', 'upgrade', 'restore'].includes(m.done);

export const majority = (members: number): number => Math.floor(members / 2) + 1;

/** The control plane nodes that have joined, and the hosts among them that are silent or unhealthy. They need no pod network. */
export function controlPlane(c: ClusterView): { joined: number; down: string[] } {
  const joined = c.members.filter((m) => m.role === 'control-plane' && hasJoined(m));
  return { joined: joined.length, down: joined.filter((m) => isSilent(m) || m.unwell.some((fault) => !fault.startsWith('pod network:'))).map((m) => m.host) };
}

/** How many more control plane nodes may fail, given those that have failed already. */
export function tolerance(c: ClusterView, unreached: boolean): { tone: 'ok' | 'act' | 'bad' | 'idle'; text: string; spare: number } {
  const { joined, down } = controlPlane(c);
  if (unreached) return { tone: 'idle', text: 'Fault tolerance is unknown, because the site cannot be reached', spare: 0 };
  if (joined === 0) return { tone: 'idle', text: 'No control plane node has joined yet', spare: 0 };
  const spare = joined - down.length - majority(joined);
  const cause = down.length > 0 ? `: ${down.join(', ')} ${down.length === 1 ? 'is' : 'are'} silent or unhealthy` : '';
  if (spare < 0) return { tone: 'bad', text: `The control plane has no healthy majority${cause}`, spare };
  if (spare === 0) return { tone: 'act', text: `Cannot survive the loss of a control plane node${cause}`, spare };
  return { tone: cause ? 'act' : 'ok', text: `The control plane survives the loss of ${spelled(spare)} ${spare === 1 ? 'node' : 'nodes'}${cause}`, spare };
}

/** Whether the loss of any one machine would take nothing down; null if that is not known. */
export function survivesOneLoss(c: ClusterView, health: Health): boolean | null {
  const losses = c.kubernetes?.losses;
  if (!losses || health.state === 'unknown' || health.state === 'changing') return null;
  if (losses.nodes.length > 0) return false;
  // Kubernetes may not know yet of a machine that has just failed.
  return health.problems.every((p) => p.harm > CLUSTER) ? true : null;
}

export const HEALTH_TONES = { healthy: 'ok', unhealthy: 'bad', changing: 'busy', unknown: 'idle' } as const;

/** `unreached`: what is shown is from before the site was last reached. */
export function assess(c: ClusterView, alerts: readonly AlertView[], unreached: boolean): Health {
  const subjects = [c.name, ...c.members.filter((m) => !isSilent(m)).map((m) => m.host)];
  const problems = [
    ...c.members.flatMap((m) => {
      const texts = isSilent(m) ? [m.waiting_on?.text ?? ''] : [m.work?.error ?? [], m.unwell].flat();
      return texts.map((text) => ({ harm: m.role === 'control-plane' ? CONTROL_PLANE : CLUSTER, about: m.host, text, remedy: `qb node show ${m.host}` }));
    }),
    ...(c.kubernetes?.troubles ?? []).map((t) => ({ harm: t.core ? CLUSTER : WORKLOAD, about: t.about, text: t.restarts > 0 ? `${t.reason}, ${plural(t.restarts, 'restart')}` : t.reason, remedy: t.remedy })),
    ...alerts
      .filter((a) => a.resolved === null && !a.silenced && !COVERED.includes(a.rule) && subjects.includes(a.subject))
      .map((a) => ({ harm: a.severity === 'critical' ? CONTROL_PLANE : LATER, about: a.subject, text: a.text, remedy: a.remedy ?? '' })),
  ].sort((a, b) => a.harm - b.harm);
  const starts = problems.length === 0 && c.waiting_on?.code === 'kubernetes.starting';
  if (problems.length === 0 && c.waiting_on) problems.push({ harm: LATER, about: c.waiting_on.subject, text: c.waiting_on.text, remedy: c.waiting_on.command ?? '' });
  const is = (state: Health['state'], text: string): Health => ({ state, text, problems });
  if (unreached) return is('unknown', 'is unknown: its site cannot be reached');
  if (c.state === 'empty') return is('unhealthy', 'has no nodes');
  if (c.state === 'preflight' || c.state === 'initializing') return is('changing', 'is being built');
  if (c.state === 'deleting') return is('changing', 'is being deleted');
  if (c.state === 'releasing') return is('changing', 'is being released');
  if (c.members.filter((m) => m.role === 'control-plane').every(isSilent)) return is('unknown', 'is unknown: none of its control plane nodes answers');
  if (!c.kubernetes && !c.rehearsal) return is('unknown', 'is unknown: there is no recent report from its API server');
  if (starts) return is('changing', 'is starting');
  return problems.length === 0 ? is('healthy', 'is healthy') : is('unhealthy', `has ${plural(problems.length + (c.kubernetes?.more ?? 0), 'problem')}`);
}

/** When the cluster's newest backup was taken, in milliseconds since 1970; null without one. */
export function lastBackup(c: ClusterView): number | null {
  const taken = c.members.flatMap((m) => m.upkeep?.backups ?? []).map((b) => b.taken);
  return taken.length > 0 ? Math.max(...taken) : null;
}

/** A leader that has lost its majority still names itself in `leader`. */
export const lacksLeader = (site: Pick<SiteView, 'leader' | 'waiting_on'>): boolean => site.leader === null || site.waiting_on.some(({ code }) => code === 'site.leader');
