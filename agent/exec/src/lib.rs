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
//! | folder | what |
//! |---|---|
//! | `service/` | [`Exec`], the handle of the executor; its socket; progress and errors |
//! | `host/` | files, programs and systemd units; the helper that runs as root |
//! | `machine/` | facts, preflight, reboots, system updates and settings |
//! | `software/` | bundles; upgrade and removal of qb itself |
//! | `lifecycle/` | joining, upgrading, leaving, adopting and handing back |
//! | `kubernetes/` | kubeadm, kubelet and containerd; the API client; the cluster's health |
//! | `etcd/` | backups, restores and defragmentation |
//! | `volumes/` | backups and restores of the contents of volumes |
//! | `config/` | options, node groups and registries |
//! | `nodes/` | Node objects, labels, drains and failover |
//! | `network/` | the pod network, network policies and probes |
//! | `security/` | access, certificates, their rotation, and secrets |
//! | `addons/` | add-ons and applications |
//!
//! In the folder of an operation, `mod.rs` runs in the executor, and `on_host.rs` in the helper. No circle of imports leads
//! out of such a folder. `comparisons.rs` counts, in tests, work that must grow no faster than a cluster.
//!
//! # Invariants
//! - [`Exec::run`] accepts a `VerifiedAssignment` only, which only verification against signed intents makes. No path,
//!   step or argument comes from outside.
//! - Every step can be repeated. Killed at any point and run again, a stage reaches its goal. Detaching restores the
//!   host as it was before attaching.
//! - Everything of a cluster is in one directory, and no link leads out of it.
//! - Site, publishers, recipients of join secrets and the node itself are proved, never just claimed: by root's
//!   enrolment file, the trust log, signed orders, and a record that the node signed.
//! - Only `machine/shell/` runs a shell, for an admin and never for the agent. Other children get an argument vector, an empty environment and a process group of their own, and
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

mod addons;
#[cfg(test)]
mod comparisons;
mod config;
mod etcd;
mod host;
mod kubernetes;
mod lifecycle;
mod machine;
mod network;
mod nodes;
mod security;
mod service;
mod software;
mod volumes;

pub use addons::AddonRequest;
pub use config::desired_state::{DesiredStateRequest, VerifiedDesiredState};
pub use config::groups::{GroupTurn, GroupsRequest, OwnGroups};
pub use etcd::backup::{BackupRequest, ExportError, ExportRequest};
pub use etcd::replace::ReplaceRequest;
pub use host::clock::{next_round, scaled};
pub use host::helper::{HelperError, host};
pub use host::supervisor::{UnitHealth, UnitState, Units};
pub use lifecycle::join::{JOIN_LIFE_MS, MintError, MintRequest, PURPOSE as JOIN_PURPOSE};
pub use lifecycle::stage::Supplies;
pub use lifecycle::standin;
pub use machine::facts;
pub use machine::facts::interfaces::follow_addresses;
pub use machine::facts::{FactsConfig, FactsError, SurveyRequest, gather_facts};
pub use machine::maintenance::{CordonRequest, MaintenanceRequest};
pub use machine::questions::QuestionRequest;
pub use machine::settings::SettingRequest;
pub use machine::shell;
pub use network::Peers;
pub use network::address::proof::AddressProof;
pub use network::policies::standby::run_network_standby;
pub use network::probe;
pub use nodes::NodesRequest;
pub use nodes::drain::preview::DrainPreview;
pub use nodes::drain::{RemovalRequest, VerifiedDrain};
pub use nodes::fencing::run_fence;
pub use nodes::membership::{JoinedMember, Membership};
pub use security::access::{
    AccessError, BindingsRequest, CitedIntent, Credential, CredentialRequest, StandingUpdate, TrustGrounds,
    VerifiedBindings,
};
pub use security::rotation::{RotationOrder, RotationRecipient, RotationTurn};
pub use security::seal;
pub use security::seal::{SealContext, SealError, SealSecret, SealedSecret};
pub use security::secrets::KeyRequest;
pub use security::tls::PkiError;
pub use security::token;
pub use service::exec::permits::PermitRequests;
pub use service::exec::{
    ClusterNode, Exec, ExecConfig, ExecError, FloorError, NodeError, OrderError, SiteError, SiteSource,
};
pub use service::limits;
pub use service::permits::{Grants, PermitGuard, Permits};
pub use service::progress::{StageDone, StageError, StepErrorKind, StepProgress, StepState};
pub use service::socket::{About, Order, RemoteError, RemoteExec, Server, WireError};
pub use software::bundle::ahead::{AheadRequest, Unpacked};
pub use software::bundle::{Bundle, TakeError, UnpackError, file_of};
pub use software::removal;
pub use software::version::{set_version, version};
pub use software::versions;
pub use volumes::VolumeRequest;
pub use volumes::job::{
    BackupPlan, Keep, Place, Places, Report as VolumeReport, RestoredClaim, VolumeResult, VolumeWork,
};

#[cfg(test)]
#[path = "released_tests.rs"]
mod released;
#[cfg(test)]
mod tests;
