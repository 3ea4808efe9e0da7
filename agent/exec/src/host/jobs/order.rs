//! The files that executor and helper exchange: a job, and its result. Both sides are the same program, so that the
//! format does not have to be compatible between versions.

use std::collections::BTreeMap;
use std::time::Duration;

use qb_drivers::RelPath;
use qb_drivers::addon_sets::application::Ordered;
use qb_drivers::addons::Addon;
use qb_drivers::host_step::{HostAction, NetworkMember};
use qb_drivers::marks::NodeMarks;
use qb_model::action::{Action, NodeRole, Role};
use qb_model::board::Measure;
use qb_model::ids::{Digest, HostName, Millis, Name, Version};
use qb_model::inspection::ServiceLog;
use qb_model::preflight::survey::Privileged;
use serde::{Deserialize, Serialize};

use crate::network::reachability::answers::{Answers, OtherPod};

/// Bytes of a job, with rendered files and manifests.
pub(crate) const ORDER_BYTES: u64 = 4 << 20;
/// Bytes of a result, with the output of a failed program.
pub(crate) const RESULT_BYTES: u64 = 1 << 20;

/// Jobs of one lane run one after the other. Lanes do not wait for each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lane {
    /// Steps of this node's orders.
    Order,
    /// Taking workers out of a cluster: each may wait for a disruption budget.
    Removal,
    /// Updates of the pod network's members.
    Peers,
    /// Role bindings of administrators.
    Bindings,
    /// Backups of the store.
    Backup,
    /// Labels, taints and add-ons: applying an add-on may take long.
    DesiredState,
    /// Surveys for preflight. The job is a [`crate::machine::facts::SurveyRequest`].
    Survey,
    /// Taking control plane nodes out of a cluster: these do not wait for workers.
    Member,
    /// The cluster's options: these may be what an order waits for.
    Options,
    /// Updates and restarts of the machine.
    Machine,
    /// Questions of operators. Somebody who follows a log asks every few seconds.
    Question,
    /// Settings of the machine: these do not wait for an update.
    Settings,
    /// Lists of the pending updates of the machine.
    Updates,
    /// Backups and restores of volumes, which may take days.
    Volumes,
    /// The claims of restored volumes.
    Claims,
}

impl Lane {
    /// All lanes, in the order of their numbers.
    pub(crate) const ALL: [Self; 15] = [
        Self::Order,
        Self::Removal,
        Self::Peers,
        Self::Bindings,
        Self::Backup,
        Self::DesiredState,
        Self::Survey,
        Self::Member,
        Self::Options,
        Self::Machine,
        Self::Question,
        Self::Settings,
        Self::Updates,
        Self::Volumes,
        Self::Claims,
    ];

    /// Whether its jobs run so often that they must write neither to a disk nor to the journal.
    pub(crate) fn is_frequent(self) -> bool {
        matches!(self, Self::Peers | Self::Question | Self::Updates)
    }

    fn name(self) -> &'static str {
        match self {
            Self::Order => "order",
            Self::Removal => "release",
            Self::Peers => "peers",
            Self::Bindings => "bindings",
            Self::Backup => "backup",
            Self::DesiredState => "keep",
            Self::Survey => "survey",
            Self::Member => "member",
            Self::Options => "options",
            Self::Machine => "machine",
            Self::Question => "question",
            Self::Settings => "settings",
            Self::Updates => "updates",
            Self::Volumes => "volumes",
            Self::Claims => "claims",
        }
    }

    /// Name of the helper's systemd unit.
    pub(crate) fn unit(self) -> String {
        format!("qb-host-{}.service", self.name())
    }

    /// Name of the file with the job.
    pub(crate) fn file(self) -> String {
        format!("{}.json", self.name())
    }

    /// Name of the file with the result.
    pub(crate) fn result(self) -> String {
        format!("{}.result", self.name())
    }

    /// Name of the file with the status line.
    pub(crate) fn status_file(self) -> String {
        format!("{}.told", self.name())
    }
}

/// Time limit of actions without a limit of their own.
const LIMIT: Duration = Duration::from_secs(180);
/// Time limit of actions that move much data or wait for many containers to end.
const LONG: Duration = Duration::from_secs(900);
/// Time for the checks before and after an action.
const MARGIN: Duration = Duration::from_secs(90);

/// For how long a helper may make no progress with an action.
pub(crate) fn time_limit(action: &HostAction) -> Duration {
    match action {
        HostAction::Kubeadm(run) => Duration::from_secs(run.limit_s.into()) + MARGIN,
        // First the API server, then the node.
        HostAction::GoBack { limit_s, .. } => LIMIT + Duration::from_secs((*limit_s).into()) * 2 + MARGIN,
        HostAction::AwaitApi { limit_s, .. } | HostAction::AwaitNode { limit_s, .. } => {
            Duration::from_secs((*limit_s).into()) + MARGIN
        }
        // A snapshot of 8 GiB is read twice.
        HostAction::CheckBackup { .. } | HostAction::RestoreStore { .. } | HostAction::Adopt { .. } => {
            LONG * 2
        }
        HostAction::Park { limit_s, .. } => Duration::from_secs((*limit_s).into()) + MARGIN,
        HostAction::RestartPart { limit_s, .. } => Duration::from_secs((*limit_s).into()) + MARGIN,
        HostAction::Adoption { .. } => LONG,
        HostAction::Images { .. } | HostAction::Clean { .. } | HostAction::HandBack { .. } => LONG,
        _ => LIMIT,
    }
}

/// The result of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct JobResult {
    /// Digest of the job's file.
    pub(crate) mark: Digest,
    /// The outcome.
    pub(crate) ended: Result<Outcome, JobFailure>,
}

/// The result of a survey.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SurveyResult {
    /// Digest of the request's file.
    pub(crate) mark: Digest,
    /// What was found.
    #[serde(rename = "seen")]
    pub(crate) found: Privileged,
}

/// How a job that prepares or installs updates ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UpdateReport {
    /// Whether something was, or is to be, installed.
    pub(crate) has_work: bool,
    /// The repositories that failed and are left out.
    pub(crate) skipped: Vec<String>,
    /// What is left out, or why the update has failed. It only counts once nothing more is installed.
    pub(crate) verdict: Result<String, String>,
    /// What is pending now.
    pub(crate) status: qb_model::board::SystemUpdates,
}

/// A successful outcome.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Outcome {
    /// There was nothing to do.
    Already,
    /// The work was done.
    Done,
    /// The host is as it should be.
    Guarded {
        /// What pods reach; none if they were not asked.
        answers: Option<Answers>,
        /// What only root can measure.
        measures: Vec<Measure>,
    },
    /// A change of address needs another round.
    AddressChange(crate::lifecycle::address_change::waiting::Waiting),
    /// The result of a check of this node's etcd member.
    EtcdData {
        /// Whether damage is proved. False does not prove that the data is intact.
        is_damaged: bool,
    },
    /// The last lines of services.
    Logs(Vec<ServiceLog>),
    /// What Kubernetes runs on the machine.
    Surveyed(Box<qb_drivers::kubeadm::adoption::found::Machine>),
    /// The lines of a plan.
    Plan(Vec<String>),
    /// Another program's inhibitor lock keeps the machine from restarting.
    Inhibited,
    /// The answer to a question.
    Answered(qb_model::question::Reply),
    /// What was observed after a setting was applied.
    Observed(String),
    /// The result of a job about volumes.
    Volumes(crate::volumes::job::Report),
    /// The system's pending updates.
    Pending(qb_model::board::SystemUpdates),
    /// The system's updates were downloaded or installed.
    Updated {
        /// Whether the machine has to restart for that to count.
        needs_reboot: bool,
        /// None from a helper of release 0.2.0, whose update has replaced the executor.
        #[serde(default)]
        report: Option<Box<UpdateReport>>,
    },
}

/// A failed job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct JobFailure {
    /// What failed, without secrets.
    pub(crate) text: String,
    /// What to do.
    pub(crate) remedy: String,
}

/// A job for the helper.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct HostJob {
    /// Version of the format: 1.
    pub(crate) v: u16,
    /// The cluster.
    pub(crate) cluster: Name,
    /// Files in the cluster's directory that hold secrets: these are removed from all output.
    pub(crate) hidden: Vec<RelPath>,
    /// What to do.
    pub(crate) work: Work,
}

impl HostJob {
    /// A job without secrets.
    pub(crate) fn new(cluster: Name, work: Work) -> Self {
        Self { v: 1, cluster, hidden: Vec::new(), work }
    }

    /// A job that needs no cluster.
    pub(crate) fn of_machine(work: Work) -> Self {
        Self::new("machine".parse().expect("a constant valid name"), work)
    }
}

/// Everything that a helper can do, besides surveys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Work {
    /// A step of an order of this node.
    Step(HostAction),
    /// Restore the pod network from its stored members, after a reboot.
    Restore,
    /// Update the pod network to these members.
    Peers(Vec<NetworkMember>),
    /// Apply the cluster's options for the network.
    NetworkOptions(crate::network::wanted::Wanted),
    /// Store this member's new address.
    OwnAddress(std::net::Ipv4Addr),
    /// Take the next steps that bring Kubernetes and etcd to these addresses.
    AddressChange(crate::network::address::state::Addresses),
    /// Set the rules that follow from the cluster's network policies.
    Policies(crate::network::policies::rules::Rules),
    /// Compare what qb set on the host, and set it again where others changed it. Then probe the pod network.
    Guard {
        /// Whether to import lost images again.
        images: bool,
        /// Pods on other nodes that pods of this one should reach.
        others: Vec<OtherPod>,
    },
    /// Apply the cluster's options.
    Options {
        /// What the cluster has published.
        published: qb_drivers::options::Published,
        /// The address of this node's API server; none on a worker.
        server: Option<String>,
    },
    /// Take a step of a rotation of the certificate authorities.
    Rotation {
        /// The verified intent.
        cites: qb_model::assignment::Citation,
        /// The step.
        step: qb_model::state::RotationStep,
        /// The address of this node's API server; none on a worker.
        server: Option<String>,
    },
    /// Apply the registries that are stored in the cluster's directory.
    Registries,
    /// Apply the verified settings of this node's groups.
    Groups {
        /// The settings.
        settings: qb_drivers::groups::Settings,
        /// Whether the node is about to join.
        is_before_join: bool,
    },
    /// List the system's pending updates. This and the next five need no cluster.
    CheckUpdates,
    /// Refresh the package lists and download the updates.
    PrepareUpdate {
        /// Whether only those for security.
        security: bool,
    },
    /// Update the system's packages. Without `prepared`, the job has the bytes that release 0.2.0 wrote: an executor that
    /// the update itself has installed must recognize the running helper, or it would stop it.
    Update {
        /// Whether only those for security.
        security: bool,
        /// The repositories that the download has skipped; none if there was no download.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        prepared: Option<Vec<String>>,
    },
    /// Read what Kubernetes runs on the machine.
    SurveyKubernetes,
    /// Restart the machine.
    Reboot,
    /// Switch the machine off.
    PowerOff,
    /// Answer an operator's question. Of the journal, only lines after this microsecond count.
    Answer(qb_model::question::Question, u64),
    /// Apply a verified setting of this machine. It needs no cluster.
    Setting(Box<Action>),
    /// Take another node out of the cluster.
    #[serde(rename = "release")]
    Removal(LeavingNode),
    /// Update the role bindings to these administrators.
    Bindings(BTreeMap<Name, Role>),
    /// Read the last lines of the services of qb and Kubernetes.
    Logs,
    /// Give back unused space of the store's member, if that is due.
    Defragment,
    /// Take a backup of the store.
    Backup(BackupJob),
    /// Back up or restore volumes.
    Volumes(Box<crate::volumes::job::Job>),
    /// Check whether this node's etcd member can be replaced, and take a backup of another one.
    PrepareReplacement(crate::etcd::replace::job::Job),
    /// Check whether the data of this node's etcd member is damaged.
    CheckEtcdData,
    /// Replace this node's etcd member.
    ReplaceEtcdMember(crate::etcd::replace::job::Job),
    /// Import the images of an add-on of the catalogue, and release those of its other bundles.
    AddonImages {
        /// Its name.
        addon: Name,
        /// Its bundle, which is unpacked; none if it is removed.
        bundle: Option<Digest>,
        /// The bundle to which it can go back. Its images stay, too.
        #[serde(default)]
        previous: Option<Digest>,
    },
    /// Take the next steps of an application.
    Application(Box<ApplicationJob>),
    /// List what removing this add-on would delete, and what would stay.
    PlanAddonRemoval(Addon),
    /// List what an upgrade would make of the manual edits of this node's manifests.
    PlanManualEdits,
    /// List the APIs in use that this version of Kubernetes lacks.
    PlanRemovedApis(qb_model::ids::Version),
    /// Update labels, taints and add-ons.
    #[serde(rename = "keep")]
    Maintain(Vec<Maintained>),
}

/// An application, as verified intents order it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ApplicationJob {
    pub(crate) name: Name,
    pub(crate) current: ApplicationVersion,
    /// The last version that was ready, if the site has one.
    pub(crate) previous: Option<ApplicationVersion>,
    /// Why the nodes are not ready for the current version.
    pub(crate) obstacle: Option<String>,
}

/// A version of an application, whose bundle is unpacked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ApplicationVersion {
    pub(crate) ordered: Ordered,
    pub(crate) secrets: Option<qb_model::action::AddonSecrets>,
}

/// Something that qb maintains inside a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Maintained {
    /// Labels and taints of a node.
    Marks(NodeMarks),
    /// An add-on, or its removal.
    Addon(Addon),
    /// Some objects of an add-on. Its other ones stay as they are.
    Part(Addon),
}

/// A node that another control plane node takes out of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LeavingNode {
    /// Its name in Kubernetes.
    pub(crate) name: HostName,
    /// Its IP address.
    pub(crate) address: String,
    /// Its role.
    pub(crate) role: NodeRole,
    /// The cluster's version of Kubernetes.
    pub(crate) version: Version,
}

/// A backup of the cluster's store that is to be taken.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct BackupJob {
    /// When it was decided on. The backup is named after this time.
    pub(crate) taken: Millis,
    /// The intent that requested it; none if the schedule did.
    pub(crate) asked: Option<Digest>,
}
