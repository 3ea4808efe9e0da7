//! The execution side of a node: the only code that changes a host.
//!
//! ```text
//!   agent: assignment + signed intents                     agent: progress, result
//!            |                                                   ^
//!        socket/          (if the executor is a process of its own)
//!            |                                                   |
//!        exec/            verifies the order: site, node, floor, signatures
//!            |                                                   |
//!        stage/           compiles it into steps (qb-drivers, pure): check > apply > verify
//!            |                                                   |
//!            +--- steps in the cluster's directory: bundle/, join/, tls/, supervisor/
//!            +--- steps on the host: jobs/ ---- systemd ----> helper/, as root
//! ```
//!
//! Each operation has a folder. In it, `mod.rs` runs in the executor, and `on_host.rs` in the helper.
//!
//! | operation | what |
//! |---|---|
//! | `stage/` | runs the steps of an order, such as joining a cluster |
//! | `adoption/` | watches and manages a node that plain kubeadm set up |
//! | `join/` | makes and opens join secrets |
//! | `drain/` | drains a node; takes another node out of a cluster |
//! | `network/` | the pod network of this host |
//! | `policies/` | enforces the cluster's network policies there |
//! | `options/` | applies the cluster's options to this node |
//! | `maintenance/` | drains, updates and restarts this machine |
//! | `settings/` | applies the settings that are ordered for this machine, in a cluster or not |
//! | `questions/` | answers operators: lines of the journal, and checks that change nothing |
//! | `certificates/`, `backup/`, `upkeep/` | a control plane node renews its certificates and backs up etcd |
//! | `registries/` | writes mirrors, certificates and logins for containerd |
//! | `restore/` | restores etcd from a backup |
//! | `rollback/` | undoes an upgrade that failed |
//! | `rotation/` | replaces the certificate authorities of a cluster |
//! | `access/` | certificates and role bindings for administrators |
//! | `guard/` | sets again what others changed on the host |
//! | `reachability/` | what pods reach: the cluster's DNS, its API, pods on other nodes |
//! | `watch/` | reads which nodes and pods of a cluster fail |
//! | `nodes/` | saves the Node objects of members, and creates deleted ones again |
//! | `failover/` | takes the pods of a machine that no longer answers out of their Services |
//! | `workloads/` | lets all control plane nodes take workloads, or none |
//! | `labels/` | labels and taints of nodes, add-ons |
//! | `addons/` | images and objects of add-ons of the catalogue |
//! | `secrets/` | opens the secrets that orders carry; stores their keys and hands them to other members |
//! | `cleanup/` | takes a cluster off the host, and compares the host with how it was before |
//! | `preflight/` | checks of the host before an attach |
//! | `removal/` | whether the package may be removed, and what is removed with it |
//! | `versions/` | other versions of qb's own programs: installed, tried out, used or given up |
//! | `token.rs` | hands an administrator's join token to the agent |
//!
//! | shared part | what |
//! |---|---|
//! | `exec/`, `start.rs` | [`Exec`], the handle of the executor; opens it |
//! | `socket/`, `raw.rs`, `limits.rs` | the protocol between agent and executor, and its limits |
//! | `jobs/`, `helper/` | work that the executor hands to a root process, on both sides |
//! | `host/` | what that process may touch: files, programs, systemd units |
//! | `kube_api/` | the typed client of the Kubernetes API |
//! | `kubelet_restart/` | lets nodes restart their kubelets one at a time |
//! | `kubernetes/` | kubeadm, kubectl, etcd, images, kubelet and containerd on this host |
//! | `supervisor/` | runs units: as children, or by systemd over D-Bus |
//! | `standin/` | the processes of the driver `rehearsal`, in place of Kubernetes |
//! | `facts/`, `probe/` | facts about this machine; probes of ports between nodes |
//! | `bundle/` | verifies and unpacks bundles |
//! | `tls/`, `seal.rs` | certificates and HTTPS; secrets that only one node can open (HPKE) |
//! | `dir.rs`, `selinux_label.rs`, `cluster_dir.rs` | file access that follows no links; labels of new files; where a cluster's files are |
//! | `blocking.rs` | runs code that waits for the disk without holding up other tasks |
//! | `progress.rs`, `clock.rs` | progress and errors of steps; the machine's clock |
//! | `comparisons.rs` | in tests: counts work that must grow no faster than a cluster |
//!
//! A folder uses only those that do not use it: there are no circles of imports.
//!
//! # Invariants
//! - [`Exec::run`] accepts a `VerifiedAssignment` only, which only verification against signed intents makes. No path,
//!   step or argument comes from outside.
//! - Every step can be repeated. Killed at any point and run again, a stage reaches its goal. Detaching restores the
//!   host as it was before attaching.
//! - Everything of a cluster is in one directory, and no link leads out of it.
//! - Site, publishers, recipients of join secrets and the node itself are proved, never just claimed: by root's
//!   enrolment file, the trust log, signed orders, and a record that the node signed.
//! - There is no shell. Children get an argument vector, an empty environment and a process group of their own, and
//!   end with the executor. Units of systemd continue to run, and the next executor finds them by a mark in their
//!   environment.
//! - Secrets are opened here only, are never formatted, and are written to files of mode 0600.
//! - Kubernetes is installed from bundles. The system's package manager changes packages only for a signed order to update
//!   the machine (`maintenance/`).
//! - Root is not needed where systemd is not used, as for the driver `rehearsal`.

/// Replaces the standard macro in this crate. That one panics if standard error is closed or full, which would end a job
/// half way.
macro_rules! eprintln {
    ($($line:tt)*) => { qb_service::print_error(&format!($($line)*)) };
}

mod access;
mod addons;
mod adoption;
mod backup;
mod blocking;
mod bundle;
mod certificates;
mod cleanup;
mod clock;
mod cluster_dir;
#[cfg(test)]
mod comparisons;
mod dir;
mod drain;
mod exec;
pub mod facts;
mod failover;
mod groups;
mod guard;
mod hand_back;
mod helper;
mod host;
mod jobs;
mod join;
mod kube_api;
mod kubelet_restart;
mod kubernetes;
mod labels;
pub mod limits;
mod maintenance;
mod network;
mod nodes;
mod options;
mod policies;
mod preflight;
pub mod probe;
mod progress;
mod questions;
pub mod raw;
mod reachability;
mod registries;
pub mod removal;
mod restore;
mod rollback;
mod rotation;
pub mod seal;
mod secrets;
mod selinux_label;
mod settings;
mod socket;
mod stage;
pub mod standin;
mod start;
mod supervisor;
mod tls;
pub mod token;
mod upkeep;
mod version;
pub mod versions;
mod watch;
mod workloads;

pub use access::{
    AccessError, BindingsRequest, CitedIntent, Credential, CredentialRequest, StandingUpdate, TrustGrounds,
    VerifiedBindings,
};
pub use addons::AddonRequest;
pub use backup::{BackupRequest, ExportError, ExportRequest};
pub use bundle::ahead::{AheadRequest, Unpacked};
pub use bundle::{Bundle, TakeError, UnpackError, file_of};
pub use clock::scaled;
pub use drain::preview::DrainPreview;
pub use drain::{ReleaseRequest, VerifiedDrain};
pub use exec::{
    ClusterNode, Exec, ExecConfig, ExecError, FloorError, NodeError, OrderError, SiteError, SiteSource,
};
pub use facts::{FactsConfig, FactsError, SurveyRequest, gather_facts};
pub use groups::{GroupTurn, GroupsRequest, OwnGroups};
pub use helper::{HelperError, host};
pub use join::{JOIN_LIFE_MS, MintError, MintRequest, PURPOSE as JOIN_PURPOSE};
pub use labels::{LabelsRequest, VerifiedLabels};
pub use maintenance::{CordonRequest, MaintenanceRequest};
pub use network::Peers;
pub use nodes::NodesRequest;
pub use nodes::membership::{JoinedMember, Membership};
pub use policies::standby::run_network_standby;
pub use progress::{StageDone, StageError, StepProgress, StepState, remedy_without_retry};
pub use questions::QuestionRequest;
pub use rotation::{RotationOrder, RotationRecipient, RotationTurn};
pub use seal::{SealContext, SealError, SealSecret, SealedSecret};
pub use secrets::KeyRequest;
pub use settings::SettingRequest;
pub use socket::{About, Order, RemoteError, RemoteExec, Server, WireError};
pub use stage::Supplies;
pub use supervisor::{UnitHealth, UnitState, Units};
pub use tls::PkiError;
pub use version::{set_version, version};

#[cfg(test)]
#[path = "released_tests.rs"]
mod released;
#[cfg(test)]
mod tests;
