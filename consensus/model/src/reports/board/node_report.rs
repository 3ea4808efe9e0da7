//! What a node says of itself, and the bounds of what is believed.

use serde::{Deserialize, Serialize};

use super::kubernetes::KubernetesHealth;
use super::measure::{MAX_MEASURES, Measure};
use crate::basics::ids::{Digest, Generation, Millis, Name, NodeId, PublicKey, RaftId, Version};
use crate::orders::statement::Observation;
use crate::preflight::facts::Facts;
use crate::site::assignment::Stage;

/// Where a step stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StepState {
    /// Looks whether anything is to do.
    Checking,
    /// Does it.
    Applying,
    /// Looks whether it took.
    Verifying,
    /// Done.
    Done,
    /// Failed; will be tried again.
    Failed,
}

impl StepState {
    /// The word shown to people.
    pub fn word(self) -> &'static str {
        match self {
            Self::Checking => "checking",
            Self::Applying => "applying",
            Self::Verifying => "verifying",
            Self::Done => "done",
            Self::Failed => "failed",
        }
    }
}

/// What a node is doing for its cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Work {
    /// The assignment's generation.
    pub generation: Generation,
    /// The stage.
    pub stage: Stage,
    /// Running step, from 1.
    pub step: u16,
    /// Steps in all.
    pub steps: u16,
    /// The step's title.
    pub title: String,
    /// Where it stands.
    pub state: StepState,
    /// Since when, by the node's clock.
    pub since: Millis,
    /// How often the stage was tried.
    pub tries: u32,
    /// What failed and the remedy. It stays while that step is tried again.
    pub error: Option<(String, String)>,
}

/// What a control plane node is doing to take another one out of its cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovalProgress {
    /// The node that leaves.
    pub node: NodeId,
    /// Since when, by the clock of who says this.
    pub since: Millis,
    /// The step at work.
    pub title: String,
    /// What it waits for, or what failed; empty while it goes on.
    pub text: String,
    /// What helps; empty while nothing failed.
    pub remedy: String,
}

/// What a control plane node keeps inside its cluster, and how that went last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApplyResult {
    /// The add-on; none for labels and taints of nodes.
    pub addon: Option<Name>,
    /// The intent that says what is kept.
    pub cites: Digest,
    /// Since when it is so, by the clock of who says this.
    pub since: Millis,
    /// What failed or is waited for; empty where it is as it should be.
    pub text: String,
    /// What helps; empty where nothing failed.
    pub remedy: String,
}

/// A supervised unit on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unit {
    /// The cluster it serves.
    pub cluster: Name,
    /// Its name.
    pub name: String,
    /// `running`, `restarting` or `stopping`, or what is wrong.
    pub state: String,
    /// Whether that is as it should be.
    pub well: bool,
    /// Since when it is not well, by the node's clock; none while it is.
    #[serde(default)]
    pub since: Option<Millis>,
    /// What is wrong, if this is the unit [`HOST_ADDRESS`].
    #[serde(default)]
    pub address: Option<super::AddressFault>,
}

/// The name of the unit that says what is wrong with a node's member of the cluster's store (etcd).
pub const STORE: &str = "etcd";
/// Its state if the member does not answer.
pub const STORE_SILENT: &str = "silent";
/// The name of a unit that is well, and is listed beside [`STORE`] once the member's data is proved to be damaged. It is not a
/// state of that unit, since older agents count a member in any other state than [`STORE_SILENT`] for the quorum.
pub const STORE_DAMAGED: &str = "etcd data damaged";
/// The name of the unit that says what is wrong with a node's API server, while its etcd member is well.
pub const API_SERVER: &str = "API server";

/// The name of the unit that says that a worker waits for a new certificate of its kubelet.
pub const KUBELET_CERTIFICATE: &str = "kubelet certificate";

/// The name of the unit that says that host settings cannot be applied, or keep being changed.
pub const HOST_SETTINGS: &str = "host settings";
/// The name of that unit if the machine has lost the address by which the cluster knows it.
pub const HOST_ADDRESS: &str = "host address";
/// The name of the unit that is listed while a member changes to a new address.
pub const ADDRESS_CHANGE: &str = "address change";

/// The name of a unit that is well, and is listed while the executor restarts services for new options or certificates.
pub const PLANNED_RESTART: &str = "planned restart";

/// The name of the unit that says what the pods of a node do not reach.
pub const POD_NETWORK: &str = "pod network";
/// Its state if the cluster's DNS answers no name.
pub const POD_NETWORK_WITHOUT_DNS: &str = "without DNS";
/// Its state if the API's Service accepts no connection.
pub const POD_NETWORK_WITHOUT_API: &str = "without the API's Service";
/// Its state if neither answers.
pub const POD_NETWORK_DEAD: &str = "dead: neither DNS nor the API's Service answers";

/// A backup of a cluster's store that a control plane node keeps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    /// When it was taken, by the node's clock.
    pub taken: Millis,
    /// SHA-256 of the snapshot.
    pub digest: Digest,
    /// Bytes of the snapshot.
    pub bytes: u64,
    /// The store's revision in it.
    pub revision: u64,
    /// The intent that asked for it; none if the schedule did.
    pub asked: Option<Digest>,
    /// The keys that were counted when it was read back.
    #[serde(default)]
    pub keys: Option<u64>,
    /// The version of Kubernetes that wrote the store.
    #[serde(default)]
    pub version: Option<Version>,
}

/// What a control plane node does for itself again and again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upkeep {
    /// Its cluster.
    pub cluster: Name,
    /// The certificate that ends first, by its file below `/etc/kubernetes`; empty if they cannot be read.
    pub certificate: String,
    /// When that is; 0 if they cannot be read.
    pub ends: Millis,
    /// The backups that it keeps, newest first.
    pub backups: Vec<Backup>,
    /// What did not succeed, and what to do; both empty while all goes well.
    pub trouble: (String, String),
    /// What the cluster's own API said last; none before it was read.
    #[serde(default)]
    pub kubernetes: Option<KubernetesHealth>,
    /// The agent's signature of `backups`; none before release 0.3.0.
    #[serde(default)]
    pub backups_signature: Option<String>,
    /// The cluster's certificate authorities that it can read; none before release 0.3.0.
    #[serde(default)]
    pub authorities: Vec<super::CertificateAuthority>,
    /// The replacement of its etcd member; none if there was none.
    #[serde(default)]
    pub replacement: Option<super::ReplacementProgress>,
}

/// The images of an upgrade, which a node imports before its own turn.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImagesAhead {
    /// The bundle of the upgrade.
    pub bundle: Digest,
    /// Whether all its images are imported.
    pub done: bool,
    /// What it waits for or what failed, and what helps. The second is empty while nobody has to act.
    pub trouble: (String, String),
}

/// What a node says of itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// Version of this form: 1.
    pub v: u8,
    /// The node.
    pub node: NodeId,
    /// Rises with every start of the agent.
    pub incarnation: u64,
    /// Rises with every report.
    pub sequence: u64,
    /// What the host is.
    pub facts: Facts,
    /// Addresses of its mesh listener, text.
    pub mesh: Vec<String>,
    /// Load average over one minute, in thousandths.
    pub load_milli: u32,
    /// Used memory in bytes; all of it is in the facts, as are the sizes of the disk.
    pub memory_used_bytes: u64,
    /// Seconds since the host was booted.
    pub uptime_s: u64,
    /// When the agent started, by the node's clock.
    pub started: Millis,
    /// What it is doing.
    pub work: Option<Work>,
    /// Nodes that it takes out of its cluster.
    #[serde(rename = "releasing")]
    pub removals: Vec<RemovalProgress>,
    /// What it keeps inside its cluster.
    pub keeping: Vec<ApplyResult>,
    /// Its units.
    pub units: Vec<Unit>,
    /// Last log index that it has applied.
    pub applied: u64,
    /// Relays that it holds a link to.
    pub uplinks: Vec<PublicKey>,
    /// How often the agent started in the last [`RESTARTS_MS`] after it had ended without being asked
    /// to, by the node's clock.
    pub restarts: u32,
    /// What it does for its cluster's control plane by itself; none where it has no part of one.
    pub upkeep: Option<Upkeep>,
    /// The seat that the state gives it and that it does not take, since it held it before and lost its log.
    pub lost_seat: Option<RaftId>,
    /// The bundles that it holds as a whole: others list them and fetch them from it.
    pub bundles: Vec<Digest>,
    /// The feature level that its agent knows: [`crate::basics::limits::FEATURE_LEVEL`].
    #[serde(default = "first_level")]
    pub level: u32,
    /// The version of its executor; empty while that does not answer, or where it runs inside the agent.
    #[serde(default)]
    pub executor: String,
    /// The images of an upgrade that has begun elsewhere; none where none has.
    #[serde(default)]
    pub ahead: Option<ImagesAhead>,
    /// What it measured near or above the threshold of an alert; none before it has measured.
    #[serde(default)]
    pub measures: Option<Vec<Measure>>,
    /// Its progress in the orders for maintenance that it has begun.
    #[serde(default)]
    pub maintenance: Vec<super::MaintenanceProgress>,
    /// When somebody at this machine last consented to maintenance, by its clock.
    #[serde(default)]
    pub consent: Option<Millis>,
    /// Its part in the groups of nodes.
    #[serde(default)]
    pub groups: super::GroupReport,
    /// How applying the registries of its cluster went. `cites` is [`crate::state::SiteState::registries_digest`].
    #[serde(default)]
    pub registries: Option<ApplyResult>,
    /// The pending updates of its system; none before the first check, and before release 0.3.0.
    #[serde(default)]
    pub updates: Option<super::SystemUpdates>,
    /// What keeps it from taking its step of a rotation; none if nothing does.
    #[serde(default)]
    pub rotation: Option<ApplyResult>,
}

/// The feature level of agents that do not report one.
fn first_level() -> u32 {
    1
}

/// How far back unasked restarts of an agent are counted, in milliseconds.
pub const RESTARTS_MS: u64 = 600_000;
/// Most units in a report: a node serves one cluster, which has a handful.
pub const MAX_UNITS: usize = 64;
/// Most nodes that one takes out at a time.
pub const MAX_REMOVALS: usize = 16;
/// Most things that are kept in a cluster and told: its add-ons, removed ones, and labels.
pub const MAX_KEEPING: usize = 40;
/// Most bytes of each text about one that is taken out, about upkeep, or about a thing that is kept.
pub const REPORT_TEXT_BYTES: usize = 512;
/// Most backups in a report: a node keeps ten.
pub const MAX_BACKUPS: usize = 16;
/// Most bundles in a report: each may have a GiB.
pub const MAX_BUNDLES: usize = 32;
/// Most bytes of a memory or a disk, and most seconds since a boot, that are believed: 8 PiB,
/// which every JSON implementation reads exactly, and sums over a site fit a `u64`.
const MOST: u64 = 1 << 53;

impl NodeReport {
    /// Brings the figures into what a machine can have: free is at most the whole, and so is used.
    pub fn bound(&mut self) {
        let facts = &mut self.facts;
        facts.memory_bytes = facts.memory_bytes.min(MOST);
        facts.disk_bytes = facts.disk_bytes.min(MOST);
        facts.disk_free_bytes = facts.disk_free_bytes.min(facts.disk_bytes);
        self.memory_used_bytes = self.memory_used_bytes.min(facts.memory_bytes);
        self.uptime_s = self.uptime_s.min(MOST);
        self.units.truncate(MAX_UNITS);
        self.removals.truncate(MAX_REMOVALS);
        for at in &mut self.removals {
            for text in [&mut at.title, &mut at.text, &mut at.remedy] {
                cut(text);
            }
        }
        if let Some(upkeep) = &mut self.upkeep {
            upkeep.backups.truncate(MAX_BACKUPS);
            upkeep.replacement.iter_mut().for_each(|replacement| cut(&mut replacement.text));
            upkeep.backups_signature.take_if(|text| text.len() > Observation::SIGNATURE_BYTES);
            for text in [&mut upkeep.certificate, &mut upkeep.trouble.0, &mut upkeep.trouble.1] {
                cut(text);
            }
            upkeep.authorities.truncate(super::authority::MAX_AUTHORITIES);
            upkeep.authorities.iter_mut().for_each(|authority| cut(&mut authority.file));
            upkeep.kubernetes.iter_mut().for_each(KubernetesHealth::bound);
        }
        if let Some(ahead) = &mut self.ahead {
            cut(&mut ahead.trouble.0);
            cut(&mut ahead.trouble.1);
        }
        if let Some(measures) = &mut self.measures {
            measures.truncate(MAX_MEASURES);
            measures.iter_mut().flat_map(|m| [&mut m.rule, &mut m.detail]).for_each(cut);
        }
        // One more, which was stopped while the node was at it.
        self.maintenance.truncate(crate::orders::care::MAX_MAINTENANCE + 1);
        self.maintenance.iter_mut().for_each(|progress| cut(&mut progress.text));
        self.groups.bound();
        self.updates.iter_mut().for_each(super::SystemUpdates::bound);
        self.bundles.truncate(MAX_BUNDLES);
        self.keeping.truncate(MAX_KEEPING);
        for at in self.keeping.iter_mut().chain(&mut self.registries).chain(&mut self.rotation) {
            for text in [&mut at.text, &mut at.remedy] {
                cut(text);
            }
        }
    }

    /// Used bytes on the file system that holds the agent's state.
    pub fn disk_used_bytes(&self) -> u64 {
        self.facts.disk_bytes.saturating_sub(self.facts.disk_free_bytes)
    }
}

fn cut(text: &mut String) {
    if text.len() > REPORT_TEXT_BYTES {
        *text = crate::basics::words::abridged(text, REPORT_TEXT_BYTES);
    }
}

#[cfg(test)]
mod tests {
    use super::MOST;
    use crate::reports::board::tests::report;

    #[test]
    fn figures_are_what_a_machine_can_have() {
        let mut said = report(1, 1, 1);
        said.facts.disk_free_bytes = u64::MAX;
        said.facts.memory_bytes = u64::MAX;
        (said.memory_used_bytes, said.uptime_s) = (u64::MAX, u64::MAX);
        said.bound();
        assert_eq!((said.facts.disk_free_bytes, said.disk_used_bytes()), (1 << 40, 0));
        assert_eq!((said.memory_used_bytes, said.facts.memory_bytes, said.uptime_s), (MOST, MOST, MOST));
        let before = said.clone();
        said.bound();
        assert_eq!(said, before);
    }
}
