//! Clusters and their members.

use qb_model::action::NodeRole;
use qb_model::preflight::Finding;
use qb_model::settings::Settings;
use qb_model::waiting::WaitingOn;
use qb_model::{Digest, Generation, HostName, Millis, Name, NodeId, Version};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{CapacityView, LossesView};
use crate::view::WorkView;
use crate::view::schemas;

/// State of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ClusterState {
    /// The cluster has no node.
    Empty,
    /// Preflight checks the nodes.
    Preflight,
    /// The control plane is being created, and nodes join.
    Initializing,
    /// All members are well.
    Ready,
    /// The cluster runs, but a member has a problem.
    Degraded,
    /// The nodes are being upgraded.
    Upgrading,
    /// The cluster is being deleted.
    Deleting,
    /// The cluster is being handed back as plain kubeadm.
    Releasing,
}

/// A member of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MemberView {
    /// The node's key.
    #[schema(value_type = String)]
    pub node: NodeId,
    /// Name.
    #[schema(value_type = String)]
    pub host: HostName,
    /// Role in the cluster.
    #[schema(value_type = schemas::NodeRole)]
    pub role: NodeRole,
    /// The last stage that the node finished: `none`, `prepare`, `initialize` or `join`.
    pub done: String,
    /// The step that is running; none if there is none.
    #[schema(required)]
    pub work: Option<WorkView>,
    /// Units that do not run, as `name: state`; empty if all run.
    pub unwell: Vec<String>,
    /// Labels that qb maintains on the Kubernetes node, as `key=value`.
    pub labels: Vec<String>,
    /// Taints that qb maintains on the Kubernetes node, as `key=value:Effect` or `key:Effect`.
    pub taints: Vec<String>,
    /// What it waits for, and what ends the wait; none if it does not wait.
    #[schema(value_type = Option<schemas::WaitingOn>, required)]
    pub waiting_on: Option<WaitingOn>,
    /// Certificates and backups of a control plane node; none for workers.
    #[serde(default)]
    #[schema(required)]
    pub upkeep: Option<UpkeepView>,
}

/// Certificates and backups of a control plane node, which it renews by itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UpkeepView {
    /// The Kubernetes certificate that expires first; empty if the certificates cannot be read.
    pub certificate: String,
    /// When it expires; 0 if the certificates cannot be read.
    #[schema(value_type = u64)]
    pub ends: Millis,
    /// The backups of the cluster's etcd on this node, newest first.
    pub backups: Vec<BackupView>,
    /// The node's signature of their times and digests, as base64. Left out before release 0.3.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backups_signature: Option<String>,
    /// The last error; empty if there is none.
    pub trouble: String,
    /// What to do about the error.
    pub remedy: String,
    /// The cluster's certificate authorities, which are never renewed. Left out before release 0.3.0.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub authorities: Vec<AuthorityView>,
    /// The names and addresses in the certificate that the node's API server presents. Left out if that is not known.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub api_names: Vec<String>,
    /// The node's etcd member. Left out while the node is silent, and before release 0.4.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd: Option<EtcdView>,
}

/// The etcd member of a control plane node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EtcdView {
    /// Whether it answers, with or without a quorum.
    pub answers: bool,
    /// Whether the cluster's etcd has lost its quorum.
    pub needs_recovery: bool,
    /// Its last replacement since the node's executor started; none if there was none.
    #[schema(required)]
    pub replacement: Option<ReplacementView>,
}

/// The replacement of an etcd member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReplacementView {
    /// The order, or the intent that allows healing.
    #[schema(value_type = String)]
    pub intent: Digest,
    /// `working`, `failed` (it is tried again), `replaced`, or `unneeded` for a member that was healthy.
    #[schema(value_type = String)]
    pub state: qb_model::board::ReplacementState,
    /// The current step, or why it failed and what helps; empty at its end.
    pub text: String,
}

/// A rotation of a cluster's certificate authorities. `waiting_on` of the cluster and its members says what it waits for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RotationView {
    /// The intent that began it.
    #[schema(value_type = String)]
    pub intent: Digest,
    /// `keys`, `trust`, `switch`, `kubelets`, `secrets`, `distrust`, `finish`, or `done`.
    pub step: String,
    /// When the step before it ended.
    #[schema(value_type = u64)]
    pub since: Millis,
    /// Minutes before the step `distrust` begins.
    pub pause_minutes: u16,
}

/// A certificate authority of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuthorityView {
    /// Its file below `/etc/kubernetes`.
    pub file: String,
    /// When it expires.
    #[schema(value_type = u64)]
    pub ends: Millis,
}

/// A backup of a cluster's etcd. The snapshot holds all secrets of the cluster and never leaves its node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupView {
    /// When it was made, by the node's clock.
    #[schema(value_type = u64)]
    pub taken: Millis,
    /// SHA-256 of the snapshot.
    #[schema(value_type = String)]
    pub digest: Digest,
    /// Size of the snapshot in bytes.
    pub bytes: u64,
    /// etcd's revision in the snapshot.
    pub revision: u64,
    /// The intent that ordered it; none for scheduled backups.
    #[schema(value_type = Option<String>, required)]
    pub asked: Option<Digest>,
    /// Number of etcd keys, counted when the snapshot was verified.
    #[serde(default)]
    #[schema(required)]
    pub keys: Option<u64>,
    /// The cluster's Kubernetes version at the time of the backup.
    #[serde(default)]
    #[schema(value_type = Option<String>, required)]
    pub version: Option<Version>,
}

/// State of a cluster's upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ClusterUpgradeState {
    /// Nodes are upgraded: control plane nodes one by one, then workers.
    Rolling,
    /// The upgrade stopped: a node returned to the old version, or an administrator stopped it.
    Halted,
    /// All members run the new version.
    Done,
}

/// The last upgrade of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterUpgradeView {
    /// The intent that ordered it.
    #[schema(value_type = String)]
    pub intent: Digest,
    /// The new version.
    #[schema(value_type = String)]
    pub version: Version,
    /// Digest of the manifest of the bundle with the new version.
    #[schema(value_type = String)]
    pub bundle: Digest,
    /// Number of workers that are upgraded at the same time.
    pub batch: u16,
    /// State.
    pub state: ClusterUpgradeState,
    /// When this state began.
    #[schema(value_type = u64)]
    pub since: Millis,
    /// Number of members that run the new version.
    pub done: u32,
}

/// State of an add-on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum AddonState {
    /// No control plane node has reported it yet.
    Waits,
    /// It is applied, and is reapplied every ten minutes.
    Applied,
    /// It could not be applied or removed. The node tries again.
    Failed,
}

/// An add-on of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AddonView {
    /// Name.
    #[schema(value_type = String)]
    pub name: Name,
    /// The intent that set or removed it.
    #[schema(value_type = String)]
    pub intent: Digest,
    /// Number of lines of its manifest.
    pub lines: u16,
    /// True if it is being removed.
    pub removed: bool,
    /// State.
    pub state: AddonState,
    /// When this state began.
    #[schema(value_type = u64)]
    pub since: Millis,
    /// The error, or what it waits for; empty if there is nothing to say.
    pub text: String,
    /// What to do about the error; empty if there is none.
    pub remedy: String,
    /// Its version, if it is an add-on of the catalogue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub version: Option<Version>,
    /// The digest of that version's bundle.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub bundle: Option<Digest>,
    /// The Kubernetes versions that it supports, such as `1.32-1.35` or `1.25-`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kubernetes: Option<String>,
    /// The values that it was given, as `NAME=VALUE`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<String>,
}

/// What qb does for an adopted cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum AdoptionState {
    /// It is backed up, and some or all of its nodes are only watched.
    Watched,
    /// All its nodes are upgraded and maintained, too.
    Managed,
}

/// A cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterView {
    /// Version of this document: 1.
    pub v: u8,
    /// Name.
    #[schema(value_type = String)]
    pub name: Name,
    /// State.
    pub state: ClusterState,
    /// When this state began.
    #[schema(value_type = u64)]
    pub since: Millis,
    /// Generation, which a new intent may expect.
    #[schema(value_type = u64)]
    pub generation: Generation,
    /// Driver: `kubeadm` or `rehearsal`.
    #[schema(value_type = String)]
    pub driver: Name,
    /// True if the driver runs stand-in processes and not Kubernetes.
    pub rehearsal: bool,
    /// Version of Kubernetes, or of the driver's stand-ins.
    #[schema(value_type = String)]
    pub version: Version,
    /// Digest of the bundle's manifest.
    #[schema(value_type = String)]
    pub bundle: Digest,
    /// Members, control plane nodes first.
    pub members: Vec<MemberView>,
    /// Address of the Kubernetes API server; none before it runs.
    #[schema(required)]
    pub endpoint: Option<String>,
    /// Networks and API endpoints; none if the driver has no settings, or the cluster was adopted.
    #[schema(value_type = Option<schemas::Settings>, required)]
    pub settings: Option<Settings>,
    /// What qb does for an adopted cluster. Left out if qb made it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adopted: Option<AdoptionState>,
    /// Findings of the last preflight.
    #[schema(value_type = Vec<schemas::Finding>)]
    pub findings: Vec<Finding>,
    /// The last upgrade; none if there was none.
    #[schema(required)]
    pub upgrade: Option<ClusterUpgradeView>,
    /// Add-ons, including those that are being removed.
    pub addons: Vec<AddonView>,
    /// Stages of the running change, in order.
    pub stages: Vec<StageView>,
    /// What it waits for, and what ends the wait; none if it does not wait.
    #[schema(value_type = Option<schemas::WaitingOn>, required)]
    pub waiting_on: Option<WaitingOn>,
    /// Status from the Kubernetes API; none if it was not read yet or is stale.
    #[serde(default)]
    #[schema(required)]
    pub kubernetes: Option<KubernetesView>,
    /// The options that are set, each as `NAME=VALUE`.
    #[serde(default)]
    #[schema(required)]
    pub options: Vec<String>,
    /// The options that a compromised key changed. `options` has the values that apply during the hold. Left out if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub options_held: Vec<String>,
    /// Why the options are not applied yet; none once all nodes have them.
    #[serde(default)]
    #[schema(required)]
    pub options_wait: Option<String>,
    /// The roles that admins were granted in it.
    #[serde(default)]
    #[schema(required)]
    pub grants: Vec<GrantView>,
    /// The last rotation of its certificate authorities. Left out if it never had one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotation: Option<RotationView>,
    /// Its registries. Left out if it never had one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registries: Option<super::RegistriesView>,
    /// Its groups of nodes. Left out if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups: Option<super::GroupsView>,
}

/// A role that an admin or a group was granted inside a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GrantView {
    /// Who has it: an admin, or `group-NAME`.
    pub admin: String,
    /// The group of single sign-on that has it; none for an admin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub group: Option<Name>,
    /// The name of a ClusterRole.
    pub role: String,
    /// The namespace in which it applies; none for the whole cluster.
    #[schema(required)]
    pub namespace: Option<String>,
    /// When it ends; none for never.
    #[schema(value_type = Option<u64>, required)]
    pub until: Option<Millis>,
}

/// Status of nodes and pods, from the Kubernetes API.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KubernetesView {
    /// When a control plane node read it, by that node's clock.
    #[schema(value_type = u64)]
    pub read: Millis,
    /// Number of nodes that are ready.
    pub nodes_ready: u32,
    /// Number of nodes.
    pub nodes: u32,
    /// Number of pods that run with all containers ready, or have completed.
    pub pods_ready: u32,
    /// Number of pods.
    pub pods: u32,
    /// Problems, the most severe first.
    pub troubles: Vec<TroubleView>,
    /// Number of further problems.
    pub more: u32,
    /// Allocatable resources of all nodes.
    #[serde(default)]
    #[schema(required)]
    pub allocatable: CapacityView,
    /// What the containers of all pods request; in a large cluster up to five minutes old.
    #[serde(default)]
    #[schema(required)]
    pub requested: CapacityView,
    /// What the loss of each node would take down, as old as `requested`; none if that was not checked.
    #[serde(default)]
    pub losses: Option<LossesView>,
}

/// A part of a cluster that does not work: a node, a pod, a workload or a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TroubleView {
    /// What it is, such as `pod shop/cart-5d8f-x2x`.
    pub about: String,
    /// The reason that Kubernetes reports, such as `CrashLoopBackOff`.
    pub reason: String,
    /// How often the pod's containers were restarted.
    pub restarts: u32,
    /// The command that shows more; empty from agents that do not name one.
    #[serde(default)]
    #[schema(required)]
    pub remedy: String,
    /// True if the cluster itself needs it, such as a node or the DNS; else it is a workload.
    #[serde(default)]
    #[schema(required)]
    pub core: bool,
}

/// A stage of a change of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StageView {
    /// `preflight`, `prepare`, `initialize`, `join`, `ready`, `leave` or `upgrade`.
    pub word: String,
    /// Number of nodes that finished the stage.
    pub done: u32,
    /// Number of nodes that take part.
    pub of: u32,
    /// When the stage began; none if it has not begun.
    #[schema(value_type = Option<u64>, required)]
    pub began: Option<Millis>,
    /// When the stage ended; none if it has not ended.
    #[schema(value_type = Option<u64>, required)]
    pub ended: Option<Millis>,
}
