// What each form that signs is opened for, and what can be typed in it. The forms are in ../dialogs.

import type { ActionName, Actions, DrainChoices, NodeRole, SsoProvider, Task } from '../signed/actions.ts';
import type { Values } from '../signed/objects.ts';
import type { NodeRef } from '../signed/site.ts';
import type { Typed } from './cluster/values.ts';

/** Fields of an order by their paths, as a person would type them: names for nodes, `2h` for a duration, one line per element. */
export type Presets = Readonly<Record<string, string>>;

/** A form that signs: what it was opened for and, in the optional members, what was typed or chosen in it since. */
export type FormInput =
  | { kind: 'order'; order: ActionName; fields?: Presets; confirmation?: string }
  | OperationsInput
  | PeopleInput
  | SsoInput
  | ClusterInput
  | { kind: 'proposal'; id: string; digest: string; verb: 'approve' | 'close'; confirmation?: string; words?: Record<string, string> }
  | { kind: 'silence'; rule: string | null; subject: string | null; hours?: number; reason?: string }
  | { kind: 'unsilence'; rule: string | null; subject: string | null }
  | { kind: 'acknowledge'; rule: string; subject: string; since: number }
  | { kind: 'threshold'; rule: string; warning?: string; critical?: string }
  | { kind: 'pause-healing'; paused: boolean }
  | { kind: 'healing'; budget?: string; cordon?: string; replace?: string }
  | ({ kind: 'maintenance' } & Partial<Actions['maintenance.set']>)
  | { kind: 'authorize'; nodes: NodeRef[]; words?: string }
  | { kind: 'reauthorize'; node: NodeRef; words?: string }
  | { kind: 'attach'; nodes: NodeRef[]; cluster?: string; manual?: boolean; count?: number; roles?: Record<string, NodeRole | null> }
  | { kind: 'detach'; cluster: string; nodes: NodeRef[]; confirmation?: string; drain?: DrainText }
  | { kind: 'create'; name?: string; bundle?: string; networks?: { pods: string; services: string; endpoints: string; cni: string } }
  | { kind: 'label'; node: NodeRef; edited?: { from: Values; text: string } };

export type OperationsInput = ChannelInput | TargetInput | MaintainInput | DrainInput;

export interface SecretInput {
  /** The name of the channel or target that is edited. */
  existing?: string;
  /** The ids of the machines and relays that can decrypt the secret. */
  holders?: readonly string[];
  /** Whether the stored secret stays. */
  keep?: boolean;
  /** The `consent` of the sealing that the person asked for. It holds the secret, and stays in memory like all input. */
  consent?: string;
}

type ChannelText = 'name' | 'type' | 'url' | 'login' | 'tenant' | 'user' | 'secret' | 'trust' | 'to' | 'sender' | 'severity' | 'hours' | 'after' | 'repeat' | 'alive';
export type ChannelFields = Record<ChannelText, string> & { clusters: readonly string[] };
type ChannelInput = ({ kind: 'channel' } & SecretInput & Partial<ChannelFields>) | { kind: 'channel-test'; name: string };

export type TargetType = 's3' | 'ssh' | 'share';
export type TargetText = 'name' | 'address' | 'accessKey' | 'secret' | 'trust' | 'region' | 'limit' | 'lockDays';
export type TargetFields = Record<TargetText, string> & { type: TargetType };
type TargetInput = { kind: 'backup-target' } & SecretInput & Partial<TargetFields>;

/** Empty leaves a choice open. */
export type DrainText = Partial<Record<keyof DrainChoices, string>>;
type DrainInput = { kind: 'drain-policy' } & DrainText;

type ScheduleText = 'scope' | 'part' | 'when' | 'date' | 'hours' | 'zone' | 'except' | 'every' | 'lasts' | 'batch';

/** `scope` is `nodes`, `all` or `cluster NAME`. `when` is `now`, `date`, `site` or `weekly`. */
export interface ScheduleFields extends Record<ScheduleText, string>, DrainText {
  task: Task;
  /** Names as `VerifiedSite.host` gives them. */
  nodes: readonly string[];
  /** 0 for Monday. */
  weekdays: readonly number[];
}

export type MaintainInput = { kind: 'maintain'; confirmation?: string } & Partial<ScheduleFields>;

export type PeopleInput =
  | ({ kind: 'person-add' } & PersonFields & KeyFields)
  | ({ kind: 'person-confirm'; words?: string; expires?: string; isBrowserKey?: boolean; isSamePerson?: boolean } & PersonFields)
  | { kind: 'person-role'; admin: string; role?: string }
  | { kind: 'person-remove'; admin: string; reason?: string; confirmation?: string }
  | ({ kind: 'key-add'; admin: string } & KeyFields)
  | { kind: 'key-revoke'; admin: string; key?: string; reason?: string; confirmation?: string };

/** What is typed about a new person. */
export interface PersonFields {
  admin?: string;
  name?: string;
  role?: string;
}

/** What is typed about a new key. */
export interface KeyFields {
  key?: string;
  keyClass?: string;
  expires?: string;
}

export type SsoInput =
  | ({ kind: 'sso-set' } & Partial<ProviderFields>)
  | { kind: 'sso-keys'; jwks?: string }
  | { kind: 'sso-revoke'; person?: string; compromised?: readonly string[] }
  | { kind: 'sso-remove'; confirmation?: string };

export type PresetName = 'Authentik' | 'Entra ID' | 'Okta' | 'Google' | 'Keycloak' | 'Other';

/** A group as it is typed. An empty `value` is the name, and the role `none` gives only grants. */
export interface GroupFields {
  name: string;
  claim: string;
  value: string;
  role: string;
}

export interface ProviderFields {
  preset: PresetName;
  issuer: string;
  cliClient: string;
  cliSecret: string;
  portalClient: string;
  flow: SsoProvider['portal_flow'];
  scopes: string;
  usernameClaim: string;
  life: string;
  groups: GroupFields[];
  isPinned: boolean;
  /** Node ids. */
  machines: readonly string[];
  jwks: string;
  certificates: string;
}

/** `backup` is a `backupKey`. `resume` and `stop` mean the last upgrade in the signed history. */
export type ClusterInput =
  | RegistryInput
  | { kind: 'upgrade'; cluster: string; mode?: 'resume' | 'stop'; version?: string; bundle?: string; batch?: string; ignore?: readonly string[]; drain?: Typed }
  | { kind: 'addon'; cluster: string; addon?: string; version?: string | undefined; bundle?: string | undefined; values?: Typed; anyKubernetes?: boolean | undefined }
  | { kind: 'addon-manifest'; cluster: string; addon?: string; text?: string; fileFault?: string | null }
  | { kind: 'addon-remove'; cluster: string; addon?: string; objects?: string; confirmation?: string }
  | { kind: 'options'; cluster: string; group?: string; values?: Typed; rotatesKey?: boolean }
  | { kind: 'backup'; cluster: string }
  | { kind: 'backup-schedule'; values?: Typed; confirmation?: string }
  | { kind: 'backup-delete'; backup?: string; confirmation?: string }
  | { kind: 'restore'; cluster: string; backup?: string; confirmation?: string };

type RegistryInput =
  | { kind: 'registry'; cluster: string; host?: string; mirrors?: string; mirrorsOnly?: boolean; trust?: string; insecure?: boolean; removes?: boolean }
  | { kind: 'registry-login'; cluster: string; host?: string; user?: string; password?: string; removes?: boolean; consent?: string };
