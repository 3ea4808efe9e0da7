// Generated from consensus/model/src/orders/action by `just generate`. Do not edit.
// biome-ignore-all lint/suspicious/noThenProperty: node.revoke has a field of that name.

import { NAMED, type Words } from './named.ts';
import { text } from './names.ts';
import { byKey, byText, flag, int, nullable, obj, oneOf, set, type Form } from './schema.ts';

export type ActionName = keyof Actions;
export type Action = { [N in ActionName]: { [K in N]: Actions[N] } }[ActionName];
export const ActionForm: Form = { check: (v, where) => oneOf(FORMS).check(v, where), write: (v) => oneOf(FORMS).write(v) };

export type AuthorizedNode = { node: string; host: string; knock: string };
export const AuthorizedNodeForm: Form = obj({ 'node': NAMED.NodeId, 'host': NAMED.HostName, 'knock': NAMED.Digest });
export type RevokeMode = 'isolate' | 'wipe';
export const RevokeModeForm: Form = oneOf({ }, 'isolate', 'wipe');
export type Label = { key: string; value: string };
export const LabelForm: Form = obj({ 'key': text(0, 65536), 'value': text(0, 65536) });
export type TaintEffect = 'NoExecute' | 'NoSchedule' | 'PreferNoSchedule';
export const TaintEffectForm: Form = oneOf({ }, 'NoExecute', 'NoSchedule', 'PreferNoSchedule');
export type Taint = { key: string; effect: TaintEffect; value: string };
export const TaintForm: Form = obj({ 'key': text(0, 65536), 'effect': TaintEffectForm, 'value': text(0, 65536) });
export type ShellUsers = 'nobody' | 'owners' | 'operators';
export const ShellUsersForm: Form = oneOf({ }, 'nobody', 'owners', 'operators');
export type Cni = 'qb' | 'none';
export const CniForm: Form = oneOf({ }, 'qb', 'none');
export type ChosenSettings = { pods?: string; services?: string; endpoints?: string[]; port?: number; cni?: Cni };
export const ChosenSettingsForm: Form = obj({ 'pods?': NAMED.Subnet, 'services?': NAMED.Subnet, 'endpoints?': set(NAMED.Endpoint, 0, 65536, null), 'port?': int(0, 65535), 'cni?': CniForm });
export type NodeRole = 'control-plane' | 'worker';
export const NodeRoleForm: Form = oneOf({ }, 'control-plane', 'worker');
export type PlacedNode = { node: string; role: NodeRole };
export const PlacedNodeForm: Form = obj({ 'node': NAMED.NodeId, 'role': NodeRoleForm });
export type Placement = { auto: { count: number; control_plane: number } } | { explicit: { nodes: PlacedNode[] } } | { named: { nodes: string[]; control_plane: number } };
export const PlacementForm: Form = oneOf({ auto: obj({ 'count': int(1, 400), 'control_plane': int(0, 5) }), explicit: obj({ 'nodes': set(PlacedNodeForm, 1, 400, byKey('node')) }), named: obj({ 'nodes': set(NAMED.NodeId, 1, 400, byKey()), 'control_plane': int(0, 5) }), });
export type AdoptedNode = { node: string; name: string; role: NodeRole };
export const AdoptedNodeForm: Form = obj({ 'node': NAMED.NodeId, 'name': NAMED.HostName, 'role': NodeRoleForm });
export type Holder = { node: string; sealed: string[] };
export const HolderForm: Form = obj({ 'node': NAMED.NodeId, 'sealed': set(text(1, 1000), 0, 200, null) });
export type ClusterSecret = { key: string; check: string; data: string[]; holders: Holder[] };
export const ClusterSecretForm: Form = obj({ 'key': NAMED.Digest, 'check': NAMED.Digest, 'data': set(text(1, 1000), 0, 200, null), 'holders': set(HolderForm, 1, 8, byKey('node')) });
export type Task = 'cordon' | 'drain' | 'uncordon' | 'reboot' | 'update' | 'security-update' | 'power-off';
export const TaskForm: Form = oneOf({ }, 'cordon', 'drain', 'uncordon', 'reboot', 'update', 'security-update', 'power-off');
export type OnTimeout = 'undo' | 'delete';
export const OnTimeoutForm: Form = oneOf({ }, 'undo', 'delete');
export type Thresholds = { warning: number; critical: number | null };
export const ThresholdsForm: Form = obj({ 'warning': int(1, 4294967295), 'critical': nullable(int(1, 4294967295)) });
export type Role = 'viewer' | 'operator' | 'owner';
export const RoleForm: Form = oneOf({ }, 'viewer', 'operator', 'owner');
export type KeyClass = 'browser' | 'agent-origin' | 'cli' | 'hardware' | 'automation' | 'passkey';
export const KeyClassForm: Form = oneOf({ }, 'browser', 'agent-origin', 'cli', 'hardware', 'automation', 'passkey');
export type NewKey = { key: string; class: KeyClass; expires_ms: number | null };
export const NewKeyForm: Form = obj({ 'key': NAMED.PublicKey, 'class': KeyClassForm, 'expires_ms': nullable(int(0)) });
export type RevokeReason = 'retired' | 'compromised';
export const RevokeReasonForm: Form = oneOf({ }, 'retired', 'compromised');
export type SsoFlow = 'code' | 'implicit';
export const SsoFlowForm: Form = oneOf({ }, 'code', 'implicit');
export type SsoGroup = { name: string; claim: string; value: string; role: Role | null };
export const SsoGroupForm: Form = obj({ 'name': NAMED.Name, 'claim': text(1, 128), 'value': text(1, 256), 'role': nullable(RoleForm) });
export type SsoProvider = { issuer: string; cli_client: string | null; cli_client_secret: string | null; portal_client: string | null; portal_flow: SsoFlow; scopes: string[]; username_claim: string; valid_for_s: number | null; groups: SsoGroup[]; machines: string[]; ca_certificates: string[] };
export const SsoProviderForm: Form = obj({ 'issuer': text(0, 65536), 'cli_client': nullable(text(1, 256)), 'cli_client_secret': nullable(text(1, 256)), 'portal_client': nullable(text(1, 256)), 'portal_flow': SsoFlowForm, 'scopes': set(text(1, 128), 0, 8, null), 'username_claim': text(1, 128), 'valid_for_s': nullable(int(60, 86400)), 'groups': set(SsoGroupForm, 0, 64, byText('name')), 'machines': set(NAMED.NodeId, 0, 7, byKey()), 'ca_certificates': set(text(1, 4096), 0, 2, null) });
export type SsoAlgorithm = 'RS256' | 'ES256';
export const SsoAlgorithmForm: Form = oneOf({ }, 'RS256', 'ES256');
export type SsoKey = { id: string; algorithm: SsoAlgorithm; key: string };
export const SsoKeyForm: Form = obj({ 'id': text(0, 128), 'algorithm': SsoAlgorithmForm, 'key': text(1, 700) });
export type Eligible = 'all' | { nodes: { nodes: string[] } };
export const EligibleForm: Form = oneOf({ nodes: obj({ 'nodes': set(NAMED.NodeId, 1, 64, byKey()) }), }, 'all');
export type Policy = { owners_needed: number; cosigned: string[]; anchor_max_age_ms: number; voters: Eligible; browser_actions: string[] };
export const PolicyForm: Form = obj({ 'owners_needed': int(1, 8), 'cosigned': set(text(1, 64), 0, 64, byText()), 'anchor_max_age_ms': int(3600000, 604800000), 'voters': EligibleForm, 'browser_actions': set(text(1, 64), 0, 64, byText()) });
export type FleetHead = { seq: number; digest: string };
export const FleetHeadForm: Form = obj({ 'seq': int(0, 9007199254740991), 'digest': NAMED.Digest });
export type FleetLimits = { role: Role; refused: string[] };
export const FleetLimitsForm: Form = obj({ 'role': RoleForm, 'refused': set(text(1, 64), 0, 64, byText()) });
export type Recovery = { threshold: number; keys: string[] };
export const RecoveryForm: Form = obj({ 'threshold': int(1, 8), 'keys': set(NAMED.PublicKey, 1, 8, byKey()) });
export type Survivor = { node: string; term: number; index: number };
export const SurvivorForm: Form = obj({ 'node': NAMED.NodeId, 'term': int(0, 9007199254740991), 'index': int(0, 9007199254740991) });
export type DrainChoices = { delete_emptydir_data: boolean | null; force: boolean | null; timeout_s: number | null; on_timeout: OnTimeout | null };
export const DrainChoicesForm: Form = obj({ 'delete_emptydir_data': nullable(flag), 'force': nullable(flag), 'timeout_s': nullable(int(1, 604800)), 'on_timeout': nullable(OnTimeoutForm) });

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
  'admin.add': { admin: string; name: string; role: Role; keys: NewKey[] };
  'admin.remove': { admin: string; reason: RevokeReason };
  'admin.role': { admin: string; role: Role };
  'key.add': { admin: string; key: NewKey };
  'key.revoke': { admin: string; key: string; reason: RevokeReason };
  'sso.set': { provider: SsoProvider; keys: SsoKey[] };
  'sso.keys': { issuer: string; keys: SsoKey[] };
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
  'with.drain': { order: Action; choices: DrainChoices };
  'with.deletion': { order: Action; objects: string[] };
  'with.fields': { order: Action; fields: string[] };
}

const FORMS: Record<ActionName, Form> = {
  'site.found': obj({ 'nodes': set(AuthorizedNodeForm, 1, 5, byKey('node')) }),
  'node.authorize': obj({ 'nodes': set(AuthorizedNodeForm, 1, 400, byKey('node')) }),
  'node.revoke': obj({ 'node': NAMED.NodeId, 'then': RevokeModeForm }),
  'node.rename': obj({ 'node': NAMED.NodeId, 'name': NAMED.HostName }),
  'node.label': obj({ 'node': NAMED.NodeId, 'labels': set(LabelForm, 0, 32, byText('key')) }),
  'cluster.label': obj({ 'cluster': NAMED.Name, 'node': NAMED.NodeId, 'host': NAMED.HostName, 'labels': set(LabelForm, 0, 32, byText('key')), 'taints': set(TaintForm, 0, 16, null) }),
  'node.ntp': obj({ 'node': NAMED.NodeId, 'servers': set(text(1, 253), 0, 8, null) }),
  'shell.set': obj({ 'allow': ShellUsersForm, 'renew_s': int(10, 900) }),
  'token.mint': obj({ 'token': NAMED.PublicKey, 'uses': int(1, 1000), 'expires_ms': int(0), 'host': nullable(NAMED.HostGlob), 'addresses': set(NAMED.Cidr, 0, 16, byText()), 'labels': set(LabelForm, 0, 32, byText('key')) }),
  'token.revoke': obj({ 'token': NAMED.PublicKey }),
  'cluster.create': obj({ 'cluster': NAMED.Name, 'driver': NAMED.Name, 'version': NAMED.Version, 'bundle': NAMED.Digest, 'settings?': ChosenSettingsForm }),
  'cluster.attach': obj({ 'cluster': NAMED.Name, 'placement': PlacementForm, 'ignore?': set(text(0, 65536), 1, 16, byText()) }),
  'cluster.detach': obj({ 'cluster': NAMED.Name, 'nodes': set(NAMED.NodeId, 1, 400, byKey()) }),
  'cluster.delete': obj({ 'cluster': NAMED.Name }),
  'cluster.release': obj({ 'cluster': NAMED.Name }),
  'cluster.adopt': obj({ 'cluster': NAMED.Name, 'version': NAMED.Version, 'bundle': NAMED.Digest, 'nodes': set(AdoptedNodeForm, 1, 400, byKey('node')) }),
  'cluster.manage': obj({ 'cluster': NAMED.Name, 'nodes?': set(NAMED.NodeId, 1, 400, byKey()) }),
  'agent.upgrade': obj({ 'bundle': NAMED.Digest, 'version': NAMED.Version, 'first': set(NAMED.NodeId, 1, 400, byKey()), 'batch': int(1, 64) }),
  'agent.upgrade.stop': obj({ 'upgrade': NAMED.Digest }),
  'cluster.upgrade': obj({ 'cluster': NAMED.Name, 'driver': NAMED.Name, 'version': NAMED.Version, 'bundle': NAMED.Digest, 'batch': int(1, 64), 'settings?': ChosenSettingsForm, 'ignore?': set(text(0, 65536), 1, 16, byText()) }),
  'cluster.upgrade.stop': obj({ 'cluster': NAMED.Name, 'upgrade': NAMED.Digest }),
  'cluster.ca.rotate': obj({ 'cluster': NAMED.Name, 'pause_minutes': int(0, 10080) }),
  'cluster.ca.pause': obj({ 'cluster': NAMED.Name, 'pause_minutes': int(0, 10080) }),
  'cluster.addon.set': obj({ 'cluster': NAMED.Name, 'addon': NAMED.Name, 'manifest': set(text(0, 65536), 1, 2000, null) }),
  'cluster.addon.remove': obj({ 'cluster': NAMED.Name, 'addon': NAMED.Name }),
  'cluster.configure': obj({ 'cluster': NAMED.Name, 'options': set(LabelForm, 0, 64, byText('key')) }),
  'cluster.group.set': obj({ 'cluster': NAMED.Name, 'name': NAMED.Name, 'selector': text(0, 2048), 'priority': int(0, 1000), 'labels': set(LabelForm, 0, 32, byText('key')), 'taints': set(TaintForm, 0, 16, null), 'settings': set(LabelForm, 0, 32, byText('key')) }),
  'cluster.group.remove': obj({ 'cluster': NAMED.Name, 'name': NAMED.Name }),
  'cluster.registry': obj({ 'cluster': NAMED.Name, 'host': text(1, 200), 'mirrors': set(text(1, 400), 0, 16, null), 'mirrors_only': flag, 'trust': set(text(1, 1000), 0, 700, null), 'insecure': flag }),
  'cluster.registry.login': obj({ 'cluster': NAMED.Name, 'host': text(1, 200), 'secret': nullable(ClusterSecretForm) }),
  'cluster.grant': obj({ 'cluster': NAMED.Name, 'admin': NAMED.Name, 'namespace': nullable(text(1, 63)), 'role': text(1, 63), 'until_ms': nullable(int(0)) }),
  'cluster.ungrant': obj({ 'cluster': NAMED.Name, 'admin': NAMED.Name, 'namespace': nullable(text(1, 63)) }),
  'node.maintain': obj({ 'name': NAMED.Name, 'task': TaskForm, 'nodes': set(NAMED.NodeId, 1, 400, byKey()), 'batch': int(1, 65535), 'window': text(0, 512), 'until_ms': int(0), 'every_days': int(0, 65535) }),
  'node.maintain.stop': obj({ 'name': NAMED.Name }),
  'maintenance.set': obj({ 'window': text(0, 512), 'consent': flag, 'drain_upgrades': flag }),
  'drain.set': obj({ 'delete_emptydir_data': nullable(flag), 'force': nullable(flag), 'timeout_s': nullable(int(1, 604800)), 'on_timeout': nullable(OnTimeoutForm) }),
  'node.declare.off': obj({ 'node': NAMED.NodeId, 'host': NAMED.HostName, 'force': flag }),
  'heal.set': obj({ 'budget': int(0, 65535), 'cordon_after_s': int(5, 4294967295), 'replace_after_s': nullable(int(0, 4294967295)) }),
  'heal.pause': obj({ 'paused': flag }),
  'cluster.etcd.replace': obj({ 'cluster': NAMED.Name, 'node': NAMED.NodeId }),
  'heal.etcd': obj({ 'allowed': flag }),
  'alert.silence': obj({ 'rule': nullable(NAMED.Name), 'subject': nullable(NAMED.HostName), 'until_ms': int(0), 'reason': text(1, 200) }),
  'alert.unsilence': obj({ 'rule': nullable(NAMED.Name), 'subject': nullable(NAMED.HostName) }),
  'alert.acknowledge': obj({ 'rule': NAMED.Name, 'subject': NAMED.HostName, 'since_ms': int(0) }),
  'alert.threshold': obj({ 'rule': NAMED.Name, 'thresholds': nullable(ThresholdsForm) }),
  'alert.channel.set': obj({ 'name': NAMED.Name, 'kind': NAMED.Name, 'url': text(1, 512), 'trust': set(text(1, 1000), 0, 200, null), 'from': text(0, 320), 'to': set(text(1, 1000), 0, 200, null), 'severity': NAMED.Name, 'clusters': set(NAMED.Name, 0, 200, byText()), 'hours': text(0, 80), 'after_minutes': int(0, 65535), 'repeat_minutes': int(0, 65535), 'alive_minutes': int(0, 65535), 'senders': set(HolderForm, 1, 8, byKey('node')) }),
  'alert.channel.remove': obj({ 'name': NAMED.Name }),
  'alert.channel.test': obj({ 'name': NAMED.Name }),
  'cluster.backup': obj({ 'cluster': NAMED.Name }),
  'cluster.restore': obj({ 'cluster': NAMED.Name, 'node': NAMED.NodeId, 'backup': NAMED.Digest, 'others': set(NAMED.NodeId, 0, 4, byKey()) }),
  'backup.schedule': obj({ 'every_minutes': int(1, 1440), 'hourly': int(0, 65535), 'daily': int(0, 65535), 'monthly': int(0, 65535) }),
  'backup.target.set': obj({ 'name': NAMED.Name, 'url': text(1, 512), 'region': text(0, 64), 'trust': set(text(1, 1000), 0, 200, null), 'kib_per_s': int(0, 4294967295), 'lock_days': int(0, 3650), 'writers': set(HolderForm, 1, 8, byKey('node')) }),
  'backup.target.remove': obj({ 'name': NAMED.Name }),
  'backup.delete': obj({ 'cluster': NAMED.Name, 'taken_ms': int(0) }),
  'admin.add': obj({ 'admin': NAMED.Name, 'name': text(1, 128), 'role': RoleForm, 'keys': set(NewKeyForm, 1, 16, byKey('key')) }),
  'admin.remove': obj({ 'admin': NAMED.Name, 'reason': RevokeReasonForm }),
  'admin.role': obj({ 'admin': NAMED.Name, 'role': RoleForm }),
  'key.add': obj({ 'admin': NAMED.Name, 'key': NewKeyForm }),
  'key.revoke': obj({ 'admin': NAMED.Name, 'key': NAMED.PublicKey, 'reason': RevokeReasonForm }),
  'sso.set': obj({ 'provider': SsoProviderForm, 'keys': set(SsoKeyForm, 0, 24, null) }),
  'sso.keys': obj({ 'issuer': text(1, 256), 'keys': set(SsoKeyForm, 1, 24, null) }),
  'sso.revoke': obj({ 'person': NAMED.Name, 'compromised': set(NAMED.PublicKey, 0, 64, byKey()) }),
  'sso.remove': obj({ 'issuer': text(1, 256) }),
  'key.review': obj({ 'key': NAMED.PublicKey }),
  'policy.set': obj({ 'policy': PolicyForm }),
  'portal.set': obj({ 'trusted': flag }),
  'publisher.add': obj({ 'publisher': NAMED.Name, 'key': NAMED.PublicKey }),
  'publisher.remove': obj({ 'key': NAMED.PublicKey }),
  'bundle.floor': obj({ 'driver': NAMED.Name, 'version': nullable(NAMED.Version) }),
  'relay.add': obj({ 'url': text(0, 65536), 'key': NAMED.PublicKey }),
  'relay.remove': obj({ 'key': NAMED.PublicKey }),
  'relay.register': obj({ 'org': NAMED.Name, 'key': NAMED.PublicKey }),
  'fleet.join': obj({ 'fleet': NAMED.Digest, 'name': NAMED.Name, 'head': FleetHeadForm, 'people': NAMED.Digest, 'labels': set(LabelForm, 0, 32, byText('key')), 'limits': FleetLimitsForm }),
  'fleet.label': obj({ 'set': set(LabelForm, 0, 32, byText('key')), 'remove': set(text(1, 317), 0, 32, byText()) }),
  'fleet.limit': obj({ 'limits': FleetLimitsForm }),
  'fleet.leave': obj({ 'fleet': NAMED.Digest }),
  'intent.release': obj({ 'intent': NAMED.Digest }),
  'intent.cancel': obj({ 'intent': NAMED.Digest }),
  'proposal.open': obj({ 'order': ActionForm }),
  'proposal.close': obj({ 'proposal': NAMED.Digest }),
  'time.assert': obj({ 'seen_ms': int(0) }),
  'time.reset': obj({ 'seen_ms': int(0) }),
  'recovery.set': obj({ 'recovery': nullable(RecoveryForm) }),
  'site.recover': obj({ 'epoch': int(1, 8000), 'node': NAMED.NodeId, 'survivors': set(SurvivorForm, 1, 8, byKey('node')), 'fenced': set(NAMED.NodeId, 0, 7, byKey()), 'force': flag }),
  'site.restore': obj({ 'epoch': int(1, 8000), 'node': NAMED.NodeId, 'host': NAMED.HostName, 'backup': NAMED.Digest, 'force': flag }),
  'site.resume': obj({ 'epoch': int(1, 8000) }),
  'with.drain': obj({ 'order': ActionForm, 'choices': DrainChoicesForm }),
  'with.deletion': obj({ 'order': ActionForm, 'objects': set(text(0, 65536), 1, 64, byText()) }),
  'with.fields': obj({ 'order': ActionForm, 'fields': set(text(1, 340), 1, 256, byText()) }),
};

export const PORTAL_SET: readonly ActionName[] = ['cluster.attach', 'cluster.create', 'cluster.detach', 'node.authorize', 'node.label'];
export const BROWSER_SET: readonly ActionName[] = ['cluster.attach', 'cluster.create', 'cluster.detach', 'node.authorize', 'node.label', 'alert.acknowledge', 'alert.silence', 'alert.threshold', 'alert.unsilence', 'heal.pause'];
export const ON_TRUST: readonly ActionName[] = ['admin.add', 'admin.remove', 'admin.role', 'bundle.floor', 'fleet.join', 'fleet.label', 'fleet.leave', 'fleet.limit', 'key.add', 'key.revoke', 'policy.set', 'portal.set', 'publisher.add', 'publisher.remove', 'recovery.set', 'relay.add', 'relay.register', 'relay.remove', 'site.recover', 'site.restore', 'sso.keys', 'sso.remove', 'sso.revoke', 'sso.set', 'time.assert', 'time.reset'];
export const NAMES_TRUST: readonly ActionName[] = ['admin.add', 'admin.remove', 'admin.role', 'agent.upgrade', 'alert.channel.remove', 'alert.channel.set', 'backup.delete', 'backup.schedule', 'backup.target.remove', 'backup.target.set', 'bundle.floor', 'cluster.adopt', 'cluster.ca.pause', 'cluster.ca.rotate', 'cluster.delete', 'cluster.grant', 'cluster.manage', 'cluster.release', 'cluster.restore', 'drain.set', 'fleet.join', 'fleet.label', 'fleet.leave', 'fleet.limit', 'heal.etcd', 'heal.set', 'intent.release', 'key.add', 'key.review', 'key.revoke', 'maintenance.set', 'node.ntp', 'policy.set', 'portal.set', 'publisher.add', 'publisher.remove', 'recovery.set', 'relay.add', 'relay.register', 'relay.remove', 'shell.set', 'site.recover', 'site.restore', 'site.resume', 'sso.keys', 'sso.remove', 'sso.revoke', 'sso.set', 'time.assert', 'time.reset'];
export const REMOVALS: readonly ActionName[] = ['admin.remove', 'agent.upgrade.stop', 'cluster.addon.remove', 'cluster.ungrant', 'cluster.upgrade.stop', 'fleet.leave', 'heal.pause', 'key.revoke', 'node.maintain.stop', 'node.revoke', 'publisher.remove', 'relay.remove', 'sso.remove', 'sso.revoke', 'time.assert', 'time.reset', 'token.revoke'];
export const BY_OWNERS: readonly ActionName[] = ['admin.add', 'admin.remove', 'admin.role', 'agent.upgrade', 'agent.upgrade.stop', 'alert.channel.remove', 'alert.channel.set', 'backup.delete', 'backup.schedule', 'backup.target.remove', 'backup.target.set', 'bundle.floor', 'cluster.adopt', 'cluster.ca.pause', 'cluster.ca.rotate', 'cluster.delete', 'cluster.grant', 'cluster.manage', 'cluster.release', 'cluster.restore', 'drain.set', 'fleet.join', 'fleet.label', 'fleet.leave', 'fleet.limit', 'heal.etcd', 'heal.set', 'intent.release', 'key.add', 'key.review', 'key.revoke', 'maintenance.set', 'node.ntp', 'policy.set', 'portal.set', 'publisher.add', 'publisher.remove', 'recovery.set', 'relay.add', 'relay.register', 'relay.remove', 'shell.set', 'site.found', 'site.recover', 'site.restore', 'site.resume', 'sso.keys', 'sso.remove', 'sso.revoke', 'sso.set', 'time.assert', 'time.reset'];
export const BY_QUORUM: readonly ActionName[] = ['admin.add', 'admin.remove', 'admin.role', 'agent.upgrade', 'alert.channel.remove', 'alert.channel.set', 'backup.delete', 'backup.schedule', 'backup.target.remove', 'backup.target.set', 'bundle.floor', 'cluster.adopt', 'cluster.ca.pause', 'cluster.ca.rotate', 'cluster.delete', 'cluster.grant', 'cluster.manage', 'cluster.release', 'cluster.restore', 'drain.set', 'fleet.join', 'fleet.label', 'fleet.leave', 'fleet.limit', 'heal.etcd', 'heal.set', 'intent.release', 'key.add', 'key.review', 'key.revoke', 'maintenance.set', 'node.ntp', 'policy.set', 'portal.set', 'publisher.add', 'publisher.remove', 'recovery.set', 'relay.add', 'relay.register', 'relay.remove', 'shell.set', 'site.recover', 'site.restore', 'site.resume', 'sso.keys', 'sso.remove', 'sso.revoke', 'sso.set', 'time.assert', 'time.reset'];
export const AUTOMATED: readonly ActionName[] = ['cluster.attach', 'cluster.create', 'node.label', 'cluster.addon.set', 'cluster.backup', 'cluster.label', 'cluster.upgrade', 'cluster.upgrade.stop', 'proposal.close', 'proposal.open'];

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
};

export const templates = (words: Words) => ({
  'node.ntp': (a: Actions['node.ntp']) => a.servers.map((e) => e).join(', ') === '' ? `reset the time servers of ${words.NodeId(a.node)}` : `set the time servers of ${words.NodeId(a.node)} to ${a.servers.map((e) => e).join(', ')}`,
  'shell.set': (a: Actions['shell.set']) => `allow ${a.allow} to open root shells on machines, with a new signature every ${a.renew_s} s`,
  'token.revoke': (a: Actions['token.revoke']) => `revoke join token ${words.PublicKey(a.token)}`,
  'cluster.delete': (a: Actions['cluster.delete']) => `delete cluster ${a.cluster} and everything that runs on it`,
  'cluster.release': (a: Actions['cluster.release']) => `release cluster ${a.cluster}: it keeps running as plain kubeadm, and is no longer managed by qb`,
  'agent.upgrade.stop': (a: Actions['agent.upgrade.stop']) => `stop the agent upgrade ${words.Digest(a.upgrade)}`,
  'cluster.upgrade.stop': (a: Actions['cluster.upgrade.stop']) => `stop upgrade ${words.Digest(a.upgrade)} of cluster ${a.cluster}`,
  'cluster.ca.rotate': (a: Actions['cluster.ca.rotate']) => `replace the certificate authorities of cluster ${a.cluster}, and refuse its old certificates and tokens after a pause of ${a.pause_minutes} min`,
  'cluster.ca.pause': (a: Actions['cluster.ca.pause']) => `set the pause in the rotation of cluster ${a.cluster} to ${a.pause_minutes} min`,
  'cluster.addon.remove': (a: Actions['cluster.addon.remove']) => `remove add-on ${a.addon} of cluster ${a.cluster} and everything that it created`,
  'cluster.group.remove': (a: Actions['cluster.group.remove']) => `remove group ${a.name} of cluster ${a.cluster}`,
  'node.maintain.stop': (a: Actions['node.maintain.stop']) => `stop the maintenance ${a.name}`,
  'node.declare.off': (a: Actions['node.declare.off']) => (a.force ? 'true' : '') === '' ? `declare that ${a.host} is off, and start its pods elsewhere` : `declare that ${a.host} is off, and start its pods elsewhere even if its address answers`,
  'heal.pause': (a: Actions['heal.pause']) => (a.paused ? 'true' : '') === '' ? `resume healing` : `pause healing`,
  'cluster.etcd.replace': (a: Actions['cluster.etcd.replace']) => `back up cluster ${a.cluster}, then replace the etcd member of ${words.NodeId(a.node)} and keep its old files`,
  'heal.etcd': (a: Actions['heal.etcd']) => (a.allowed ? 'true' : '') === '' ? `forbid healing to replace etcd members` : `let healing replace a damaged etcd member, once on each machine`,
  'alert.acknowledge': (a: Actions['alert.acknowledge']) => `acknowledge ${a.rule} on ${a.subject}`,
  'alert.channel.remove': (a: Actions['alert.channel.remove']) => `stop sending alerts to ${a.name}`,
  'alert.channel.test': (a: Actions['alert.channel.test']) => `send a test message to ${a.name}`,
  'cluster.backup': (a: Actions['cluster.backup']) => `back up cluster ${a.cluster}`,
  'backup.schedule': (a: Actions['backup.schedule']) => `back up every ${a.every_minutes} min, and delete all but ${a.hourly} hourly, ${a.daily} daily and ${a.monthly} monthly backups at targets`,
  'backup.target.remove': (a: Actions['backup.target.remove']) => `stop copying backups to ${a.name}`,
  'backup.delete': (a: Actions['backup.delete']) => `delete the site's copies of the backup of cluster ${a.cluster} from ${words.Millis(a.taken_ms)}`,
  'admin.role': (a: Actions['admin.role']) => `give admin ${a.admin} the role ${a.role}`,
  'sso.keys': (a: Actions['sso.keys']) => `replace the signing keys of the identity provider ${a.issuer}`,
  'sso.revoke': (a: Actions['sso.revoke']) => a.compromised.map((e) => words.PublicKey(e)).join(', ') === '' ? `end all logins of ${a.person}` : `end all logins of ${a.person}, and hold the unfinished orders signed with ${a.compromised.map((e) => words.PublicKey(e)).join(', ')}`,
  'sso.remove': (a: Actions['sso.remove']) => `stop trusting the identity provider ${a.issuer}`,
  'key.review': (a: Actions['key.review']) => `close the review of compromised key ${words.PublicKey(a.key)}`,
  'portal.set': (a: Actions['portal.set']) => (a.trusted ? 'true' : '') === '' ? `lock the site: passkeys may sign only what the policy allows browsers` : `trust the portal: owners' passkeys may sign every order, and whoever controls the relay's pages could become root on the machines`,
  'publisher.add': (a: Actions['publisher.add']) => `accept bundles of publisher ${a.publisher} (key ${words.PublicKey(a.key)})`,
  'publisher.remove': (a: Actions['publisher.remove']) => `refuse bundles of publisher key ${words.PublicKey(a.key)}`,
  'bundle.floor': (a: Actions['bundle.floor']) => (a.version === null ? '' : a.version) === '' ? `allow any version of ${a.driver} for new cluster members` : `require ${a.driver} ${(a.version === null ? '' : a.version)} or newer for new cluster members`,
  'relay.add': (a: Actions['relay.add']) => `trust relay ${a.url} (key ${words.PublicKey(a.key)})`,
  'relay.remove': (a: Actions['relay.remove']) => `stop trusting relay key ${words.PublicKey(a.key)}`,
  'relay.register': (a: Actions['relay.register']) => `register the site with org ${a.org} of relay key ${words.PublicKey(a.key)}`,
  'fleet.leave': () => `leave the fleet, whose people lose their access`,
  'intent.release': (a: Actions['intent.release']) => `release the held intent ${words.Digest(a.intent)}`,
  'intent.cancel': (a: Actions['intent.cancel']) => `withdraw intent ${words.Digest(a.intent)}`,
  'proposal.close': (a: Actions['proposal.close']) => `close proposal ${words.Digest(a.proposal)} without carrying it out`,
  'time.assert': () => `set the site's time forward to the time of this signature`,
  'time.reset': () => `set the site's time back to the time of this signature; what was signed before it is refused`,
  'site.resume': () => `let the restored site change its machines again`,
});
