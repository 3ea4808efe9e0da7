// Generated from consensus/model/src/orders/action by `just generate`. Do not edit.
// biome-ignore-all lint/suspicious/noThenProperty: node.revoke has a field of that name.

export type ActionName = keyof Actions;
export type Action = { [N in ActionName]: { [K in N]: Actions[N] } }[ActionName];

export type AuthorizedNode = { node: string; host: string; knock: string };
export type RevokeMode = 'isolate' | 'wipe';
export type Label = { key: string; value: string };
export type TaintEffect = 'NoExecute' | 'NoSchedule' | 'PreferNoSchedule';
export type Taint = { key: string; effect: TaintEffect; value: string };
export type ShellUsers = 'nobody' | 'owners' | 'operators';
export type Cni = 'qb' | 'none';
export type ChosenSettings = { pods?: string; services?: string; endpoints?: string[]; port?: number; cni?: Cni };
export type NodeRole = 'control-plane' | 'worker';
export type PlacedNode = { node: string; role: NodeRole };
export type Placement = { auto: { count: number; control_plane: number } } | { explicit: { nodes: PlacedNode[] } } | { named: { nodes: string[]; control_plane: number } };
export type AdoptedNode = { node: string; name: string; role: NodeRole };
export type Holder = { node: string; sealed: string[] };
export type ClusterSecret = { key: string; check: string; data: string[]; holders: Holder[] };
export type Task = 'cordon' | 'drain' | 'uncordon' | 'reboot' | 'update' | 'security-update' | 'power-off';
export type OnTimeout = 'undo' | 'delete';
export type Thresholds = { warning: number; critical: number | null };
export type Role = 'viewer' | 'operator' | 'owner';
export type KeyClass = 'browser' | 'agent-origin' | 'cli' | 'hardware' | 'automation' | 'passkey';
export type NewKey = { key: string; class: KeyClass; expires_ms: number | null };
export type RevokeReason = 'retired' | 'compromised';
export type SsoFlow = 'code' | 'implicit';
export type SsoGroup = { name: string; claim: string; value: string; role: Role | null };
export type SsoProvider = { issuer: string; cli_client: string | null; cli_client_secret: string | null; portal_client: string | null; portal_flow: SsoFlow; scopes: string[]; username_claim: string; valid_for_s: number | null; groups: SsoGroup[]; machines: string[]; ca_certificates: string[] };
export type SsoAlgorithm = 'RS256' | 'ES256';
export type SsoKey = { id: string; algorithm: SsoAlgorithm; key: string };
export type Eligible = 'all' | { nodes: { nodes: string[] } };
export type Policy = { owners_needed: number; cosigned: string[]; anchor_max_age_ms: number; voters: Eligible; browser_actions: string[] };
export type FleetHead = { seq: number; digest: string };
export type FleetLimits = { role: Role; refused: string[] };
export type Recovery = { threshold: number; keys: string[] };
export type Survivor = { node: string; term: number; index: number };
export type DrainChoices = { delete_emptydir_data: boolean | null; force: boolean | null; timeout_s: number | null; on_timeout: OnTimeout | null };

export interface Actions {
  'site.found': { nodes: AuthorizedNode[] };
  'node.authorize': { nodes: AuthorizedNode[] };
  'node.revoke': { node: string; then: RevokeMode };
  'node.rename': { node: string; name: string };
  'node.label': { node: string; labels: Label[] };
  'cluster.label': { cluster: string; node: string; host: string; labels: Label[]; taints: Taint[] };
  'node.ntp': { node: string; servers: string[] };
  'shell.set': { allow: ShellUsers; renew_s: number };
  'token.mint': { token: string; uses: number; expires_ms: number; host: string | null; addresses: string[]; labels: Label[] };
  'token.revoke': { token: string };
  'cluster.create': { cluster: string; driver: string; version: string; bundle: string; settings?: ChosenSettings };
  'cluster.attach': { cluster: string; placement: Placement; ignore?: string[] };
  'cluster.detach': { cluster: string; nodes: string[] };
  'cluster.delete': { cluster: string };
  'cluster.release': { cluster: string };
  'cluster.adopt': { cluster: string; version: string; bundle: string; nodes: AdoptedNode[] };
  'cluster.manage': { cluster: string; nodes?: string[] };
  'agent.upgrade': { bundle: string; version: string; first: string[]; batch: number };
  'agent.upgrade.stop': { upgrade: string };
  'cluster.upgrade': { cluster: string; driver: string; version: string; bundle: string; batch: number; settings?: ChosenSettings; ignore?: string[] };
  'cluster.upgrade.stop': { cluster: string; upgrade: string };
  'cluster.ca.rotate': { cluster: string; pause_minutes: number };
  'cluster.ca.pause': { cluster: string; pause_minutes: number };
  'cluster.addon.set': { cluster: string; addon: string; manifest: string[] };
  'cluster.addon.remove': { cluster: string; addon: string };
  'cluster.configure': { cluster: string; options: Label[] };
  'cluster.group.set': { cluster: string; name: string; selector: string; priority: number; labels: Label[]; taints: Taint[]; settings: Label[] };
  'cluster.group.remove': { cluster: string; name: string };
  'cluster.registry': { cluster: string; host: string; mirrors: string[]; mirrors_only: boolean; trust: string[]; insecure: boolean };
  'cluster.registry.login': { cluster: string; host: string; secret: ClusterSecret | null };
  'cluster.grant': { cluster: string; admin: string; namespace: string | null; role: string; until_ms: number | null };
  'cluster.ungrant': { cluster: string; admin: string; namespace: string | null };
  'node.maintain': { name: string; task: Task; nodes: string[]; batch: number; window: string; until_ms: number; every_days: number };
  'node.maintain.stop': { name: string };
  'maintenance.set': { window: string; consent: boolean; drain_upgrades: boolean };
  'drain.set': { delete_emptydir_data: boolean | null; force: boolean | null; timeout_s: number | null; on_timeout: OnTimeout | null };
  'node.declare.off': { node: string; host: string; force: boolean };
  'heal.set': { budget: number; cordon_after_s: number; replace_after_s: number | null };
  'heal.pause': { paused: boolean };
  'cluster.etcd.replace': { cluster: string; node: string };
  'heal.etcd': { allowed: boolean };
  'alert.silence': { rule: string | null; subject: string | null; until_ms: number; reason: string };
  'alert.unsilence': { rule: string | null; subject: string | null };
  'alert.acknowledge': { rule: string; subject: string; since_ms: number };
  'alert.threshold': { rule: string; thresholds: Thresholds | null };
  'alert.channel.set': { name: string; kind: string; url: string; trust: string[]; from: string; to: string[]; severity: string; clusters: string[]; hours: string; after_minutes: number; repeat_minutes: number; alive_minutes: number; senders: Holder[] };
  'alert.channel.remove': { name: string };
  'alert.channel.test': { name: string };
  'cluster.backup': { cluster: string };
  'cluster.restore': { cluster: string; node: string; backup: string; others: string[] };
  'backup.schedule': { every_minutes: number; hourly: number; daily: number; monthly: number };
  'backup.target.set': { name: string; url: string; region: string; trust: string[]; kib_per_s: number; lock_days: number; writers: Holder[] };
  'backup.target.remove': { name: string };
  'backup.delete': { cluster: string; taken_ms: number };
  'backup.volumes': { cluster: string; enabled: boolean; neighbours: number; kib_per_s: number };
  'backup.volumes.restore': { cluster: string; node: string; repository: string; password: string[]; claims: string; until_ms: number | null; replace: boolean };
  'admin.add': { admin: string; name: string; role: Role; keys: NewKey[] };
  'admin.remove': { admin: string; reason: RevokeReason };
  'admin.role': { admin: string; role: Role };
  'key.add': { admin: string; key: NewKey };
  'key.revoke': { admin: string; key: string; reason: RevokeReason };
  'sso.set': { provider: SsoProvider; keys: SsoKey[] };
  'sso.keys': { issuer: string; keys: SsoKey[] };
  'sso.rotate': { issuer: string; keys: SsoKey[] };
  'sso.revoke': { person: string; compromised: string[] };
  'sso.remove': { issuer: string };
  'key.review': { key: string };
  'policy.set': { policy: Policy };
  'portal.set': { trusted: boolean };
  'publisher.add': { publisher: string; key: string };
  'publisher.remove': { key: string };
  'bundle.floor': { driver: string; version: string | null };
  'relay.add': { url: string; key: string };
  'relay.remove': { key: string };
  'relay.register': { org: string; key: string };
  'fleet.join': { fleet: string; name: string; head: FleetHead; people: string; labels: Label[]; limits: FleetLimits };
  'fleet.label': { set: Label[]; remove: string[] };
  'fleet.limit': { limits: FleetLimits };
  'fleet.leave': { fleet: string };
  'intent.release': { intent: string };
  'intent.cancel': { intent: string };
  'proposal.open': { order: Action };
  'proposal.close': { proposal: string };
  'time.assert': { seen_ms: number };
  'time.reset': { seen_ms: number };
  'recovery.set': { recovery: Recovery | null };
  'site.recover': { epoch: number; node: string; survivors: Survivor[]; fenced: string[]; force: boolean };
  'site.restore': { epoch: number; node: string; host: string; backup: string; force: boolean };
  'site.resume': { epoch: number };
  'trust.compact': { summary: string };
  'with.drain': { order: Action; choices: DrainChoices };
  'with.deletion': { order: Action; objects: string[] };
  'with.fields': { order: Action; fields: string[] };
}

export const PORTAL_SET: readonly ActionName[] = ['cluster.attach', 'cluster.create', 'cluster.detach', 'node.authorize', 'node.label'];
export const BROWSER_SET: readonly ActionName[] = ['cluster.attach', 'cluster.create', 'cluster.detach', 'node.authorize', 'node.label', 'alert.acknowledge', 'alert.silence', 'alert.threshold', 'alert.unsilence', 'heal.pause'];
export const BY_QUORUM: readonly ActionName[] = ['admin.add', 'admin.remove', 'admin.role', 'agent.upgrade', 'alert.channel.remove', 'alert.channel.set', 'backup.delete', 'backup.schedule', 'backup.target.remove', 'backup.target.set', 'backup.volumes', 'backup.volumes.restore', 'bundle.floor', 'cluster.adopt', 'cluster.ca.pause', 'cluster.ca.rotate', 'cluster.delete', 'cluster.grant', 'cluster.manage', 'cluster.release', 'cluster.restore', 'drain.set', 'fleet.join', 'fleet.label', 'fleet.leave', 'fleet.limit', 'heal.etcd', 'heal.set', 'intent.release', 'key.add', 'key.review', 'key.revoke', 'maintenance.set', 'node.ntp', 'policy.set', 'portal.set', 'publisher.add', 'publisher.remove', 'recovery.set', 'relay.add', 'relay.register', 'relay.remove', 'shell.set', 'site.recover', 'site.restore', 'site.resume', 'sso.keys', 'sso.remove', 'sso.revoke', 'sso.rotate', 'sso.set', 'time.assert', 'time.reset', 'trust.compact'];

export const DEFAULT_THRESHOLDS: Record<string, Thresholds & { unit: string }> = {
  'disk-nearly-full': { warning: 90, critical: 95, unit: "percent of the disk in use" },
  'volume-nearly-full': { warning: 90, critical: 95, unit: "percent of a file system in use" },
  'disk-fills-up': { warning: 100, critical: null, unit: "percent of the disk that will be in use in four hours" },
  'inodes-nearly-used': { warning: 90, critical: 95, unit: "percent of a file system's inodes in use" },
  'disk-read-only': { warning: 1, critical: 1, unit: "file systems that are read-only" },
  'disk-slow': { warning: 100, critical: 1000, unit: "milliseconds that a sync of qb's log takes, as a median" },
  'kernel-errors': { warning: 1, critical: null, unit: "errors in the kernel log within an hour" },
  'memory-low': { warning: 95, critical: null, unit: "percent of the memory in use" },
  'out-of-memory': { warning: 1, critical: null, unit: "out-of-memory kills within 15 min" },
  'conntrack-nearly-full': { warning: 75, critical: 95, unit: "percent of the conntrack table in use" },
  'clock-off': { warning: 2, critical: 300, unit: "seconds between the machine's clock and those of the voters" },
  'unit-failed': { warning: 1, critical: null, unit: "failed systemd services and mounts" },
  'network-errors': { warning: 1, critical: null, unit: "percent of a network card's packets with errors" },
  'store-nearly-full': { warning: 80, critical: 95, unit: "percent of etcd's quota in use" },
  'store-slow': { warning: 100, critical: 500, unit: "milliseconds that a sync of etcd's log takes on average" },
  'store-elections': { warning: 5, critical: null, unit: "changes of etcd's leader within 15 min" },
  'kubelet-certificate-ends': { warning: 95, critical: 99, unit: "percent of the certificate's lifetime elapsed" },
  'voters-too-few': { warning: 1, critical: null, unit: "missing voters, where three are needed" },
  'relay-unreachable': { warning: 1, critical: null, unit: "relays that no node can reach" },
  'bundle-missing': { warning: 1, critical: null, unit: "bundles that no node has" },
  'knock-unanswered': { warning: 24, critical: null, unit: "hours for which a machine has waited for authorization" },
  'backup-failed': { warning: 1, critical: null, unit: "backups that cannot be taken, read back or copied" },
  'backup-target-fails': { warning: 1, critical: null, unit: "targets that backups cannot be copied to" },
  'alert-channel-fails': { warning: 1, critical: null, unit: "channels that alerts cannot be sent to" },
  'network-policies-stale': { warning: 1, critical: null, unit: "clusters whose network policies the node cannot update" },
  'maintenance-stuck': { warning: 1, critical: null, unit: "orders for maintenance that failed on the node, or are stuck at one step for half an hour" },
  'options-not-applied': { warning: 1, critical: null, unit: "clusters whose options the node cannot apply" },
  'cluster-upgrade-halted': { warning: 1, critical: null, unit: "upgrades of Kubernetes that failed on a node" },
  'stray-manifest': { warning: 1, critical: null, unit: "extra files that define a pod of the control plane" },
  'setting-not-applied': { warning: 1, critical: null, unit: "settings that the node cannot apply" },
  'options-not-signed': { warning: 1, critical: null, unit: "clusters with options that nobody signed in this site" },
  'sso-keys-stale': { warning: 1, critical: null, unit: "failures to refresh the keys of the identity provider" },
  'certificate-authority-expires': { warning: 1, critical: 275, unit: "days elapsed of the last year of a certificate authority" },
  'group-not-applied': { warning: 1, critical: null, unit: "clusters in which the node cannot apply its groups' settings" },
  'registries-not-applied': { warning: 1, critical: null, unit: "clusters whose registries the node cannot apply" },
  'fencing-unavailable': { warning: 1, critical: null, unit: "clusters in which the node cannot be fenced" },
  'key-expires': { warning: 1, critical: 28, unit: "days elapsed of the last 30 of a pipeline's key" },
  'trust-log-nearly-full': { warning: 80, critical: 95, unit: "percent of the trust log in use" },
  'voter-history-nearly-full': { warning: 80, critical: 95, unit: "percent of the 512 changes of voters that a proof can hold" },
  'proofs-failing': { warning: 1, critical: null, unit: "failures to have the voters sign the site's state" },
  'audit-archive-nearly-full': { warning: 80, critical: null, unit: "percent of the audit archive's size limit in use" },
  'audit-archive-fails': { warning: 1, critical: null, unit: "failures to write the audit archive" },
  'site-nearly-full': { warning: 80, critical: 95, unit: "percent of the site's room in use" },
  'door-certificate-expires': { warning: 90, critical: 98, unit: "percent of the lifetime of `api_certificate` elapsed" },
  'feature-level-rises': { warning: 50, critical: null, unit: "percent of the history at which the site rises to feature level 4" },
  'volumes-not-backed-up': { warning: 1, critical: null, unit: "problems with the backups of volumes" },
};
