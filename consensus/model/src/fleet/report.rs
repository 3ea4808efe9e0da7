//! The site report: what a site tells its fleet about itself, signed by one of its voters.
//!
//! A report is JSON. Readers ignore fields that they do not know, and empty collections are left out. `signed.rs` has
//! the signature and the proof that its key belongs to a voter; `state.rs` fills a report from the replicated state.

mod signed;
mod state;
mod support;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub use signed::{MAX_REPORT_BYTES, ReportError, ReportProof, Reporters, SignedReport};
pub use state::{manifest_digest, setting_values};

use crate::basics::ids::{Digest, HostName, Millis, Name, NodeId, PublicKey, SiteId, Version};
use crate::orders::action::NodeRole;
use crate::orders::fields::Values;
use crate::orders::settings::Settings;

/// How often a site reports while nothing changes, in milliseconds.
pub const REPORT_INTERVAL_MS: u64 = 600_000;
/// The age from which a report is stale even if the relay says that its site is connected, in milliseconds.
pub const REPORT_STALE_MS: u64 = REPORT_INTERVAL_MS * 3 / 2;
/// The most nodes in a report. Voters come first.
pub const MAX_NODES: usize = 128;
/// The most alerts in a report. Critical ones come first.
pub const MAX_ALERTS: usize = 32;

/// What a site reports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteReport {
    /// Version of this form: 1.
    pub v: u8,
    /// The site.
    pub site: SiteId,
    /// When it was signed, by the site's time.
    pub at: Millis,
    /// The site's epoch.
    pub epoch: u64,
    /// The number of the last record of the site's audit chain.
    pub index: u64,
    /// The site's feature level.
    pub level: u32,
    /// Its position in its fleet; none once it has left.
    pub fleet: Option<FleetPosition>,
    /// The number of members. It exceeds the length of `nodes` at large sites.
    pub node_count: u32,
    /// The number of members that do not report.
    pub nodes_down: u32,
    /// Whether any machine waits to be authorized. Anybody on the site's network can ask to join, so names or a number
    /// would let strangers write into reports, and cause a new one with each request.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_waiting: bool,
    /// The members.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<ReportedNode>,
    /// How many members run each version of the agent.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub agents: BTreeMap<String, u32>,
    /// How many members run each operating system, by its `PRETTY_NAME`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub systems: BTreeMap<String, u32>,
    /// The last day of security updates for those systems, as `2028-06-30`, where the agent knows it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub systems_end_of_support: BTreeMap<String, String>,
    /// The clusters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clusters: Vec<ReportedCluster>,
    /// The alerts that fire and are not silenced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub alerts: Vec<ReportedAlert>,
    /// The publishers whose bundles the site accepts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub publishers: Vec<PublicKey>,
    /// The [values](setting_values) of site-wide settings by key, such as `channel team`. They show drift from a template.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, Values>,
    /// The site's own admins, each with the fleet's people who have one of their keys. A removal from the fleet leaves them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub admins: BTreeMap<Name, Vec<Name>>,
    /// Whether the site trusts its portal. Sites of releases before 0.4.0 cannot.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub trusts_portal: bool,
}

/// How far a site has followed the log of its fleet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FleetPosition {
    /// The digest of the fleet's entry 0.
    pub id: Digest,
    /// The sequence number of the last entry that the site has.
    pub seq: u64,
    /// The digest of that entry.
    pub head: Digest,
    /// The digest of the last people entry in the site's trust log; zero before it has any.
    pub people: Digest,
    /// The site's labels.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// The open orders, and the latest closed ones, by ascending sequence number.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub orders: Vec<ReportedOrder>,
}

/// What became of a fleet order at a site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedOrder {
    /// The order's sequence number in the fleet log.
    pub seq: u64,
    /// Its state.
    pub state: OrderProgress,
    /// Why it waits, failed or was skipped.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub detail: String,
}

/// The state of a fleet order at a site.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OrderProgress {
    /// It waits for its turn, wave or window.
    Waiting,
    /// It has begun. In a rollout, this includes the soak time.
    Running,
    /// It was applied, or there was nothing to change.
    Done,
    /// It was rejected, or the site did not become healthy.
    Failed,
    /// It was withdrawn, replaced, expired or not meant for the site.
    Skipped,
    /// A state of a later release.
    #[serde(other)]
    Unknown,
}

impl OrderProgress {
    /// The word in tables and in JSON.
    pub fn word(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Skipped => "skipped",
            Self::Unknown => "unknown",
        }
    }
}

/// A member of a site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedNode {
    /// Its key.
    pub id: NodeId,
    /// Its name.
    pub name: HostName,
    /// Whether it has a seat in the Raft group.
    pub voter: bool,
    /// Whether an owner must still authorize it before it may vote.
    pub probation: bool,
    /// The cluster that it is in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<Name>,
    /// Its role there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<NodeRole>,
    /// Its labels at the site.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
}

/// A cluster of a site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedCluster {
    /// Its name.
    pub name: Name,
    /// Its driver.
    pub driver: Name,
    /// The version that it runs.
    pub version: Version,
    /// The version of an upgrade that is under way.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrading_to: Option<Version>,
    /// Its state as `qb cluster list` shows it, such as `ready` or `degraded`.
    pub state: String,
    /// Its networks and endpoints.
    pub settings: Settings,
    /// The last day of upstream support for `version`, as `2027-06-28`, if the agent's catalogue has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_of_support: Option<String>,
    /// When its newest backup was taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<Millis>,
    /// When the first certificate of its control plane expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_expires: Option<Millis>,
    /// The options that are set.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, String>,
    /// Its add-ons.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub addons: BTreeMap<Name, ReportedAddon>,
    /// The bundle that its container runtime and plugins are from. None if it is adopted or not Kubernetes, and before 0.4.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bundle: Option<Digest>,
    /// What that bundle has of `containerd`, `runc` and `cni`. Empty while the site cannot read the bundle.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub components: BTreeMap<String, Component>,
}

/// A program in a bundle of Kubernetes that has releases of its own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Component {
    /// Its version, if the bundle records where it was downloaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<Version>,
    /// The short digests of its files, for all architectures. They show a change, and are too short to compare for security.
    #[serde(default)]
    pub digests: BTreeSet<String>,
}

impl Component {
    /// Whether both have the same files. One of them may have those of a second architecture as well.
    pub fn is_same(&self, other: &Self) -> bool {
        self.digests.is_subset(&other.digests) || other.digests.is_subset(&self.digests)
    }

    /// Whether both versions are known, and this one is lower.
    pub fn is_older_than(&self, other: &Self) -> bool {
        self.version
            .as_ref()
            .zip(other.version.as_ref())
            .is_some_and(|(own, its)| own.precedence(its).is_lt())
    }

    /// Its version, or `unknown`.
    pub fn version_text(&self) -> &str {
        self.version.as_ref().map_or("unknown", Version::as_str)
    }
}

/// An add-on of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedAddon {
    /// Its version; none for a manifest that is not from the catalogue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<Version>,
    /// The [digest](manifest_digest) of the signed lines, which include version and options.
    pub digest: String,
    /// Its bundle.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bundle: Option<Digest>,
    /// The options that are set.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub values: Values,
}

/// An alert that fires.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedAlert {
    /// The code of its rule.
    pub rule: String,
    /// Whether it is critical; otherwise it is a warning.
    pub critical: bool,
    /// The name of the node, cluster or site.
    pub subject: String,
    /// The sentence, without the subject that it begins with.
    pub text: String,
    /// When the problem began.
    pub since: Millis,
    /// Whether somebody has acknowledged it.
    pub acknowledged: bool,
}

impl SiteReport {
    /// Whether it describes an earlier state of the site than `other`. The time decides last, since a site's clock can
    /// be set back.
    pub fn is_older_than(&self, other: &Self) -> bool {
        (self.epoch, self.index, self.at) < (other.epoch, other.index, other.at)
    }

    /// Whether it must be sent, if `last` was sent before. Texts of alerts are ignored, because they contain durations
    /// and measured values.
    pub fn is_due_after(&self, last: &Self) -> bool {
        let content = |report: &Self| {
            let mut content = Self { at: Millis(0), index: 0, ..report.clone() };
            content.alerts.iter_mut().for_each(|alert| alert.text.clear());
            content
        };
        self.at.0.abs_diff(last.at.0) >= REPORT_INTERVAL_MS || content(self) != content(last)
    }

    /// What became of the order with this sequence number, if the report lists it.
    pub fn order(&self, seq: u64) -> Option<&ReportedOrder> {
        self.fleet.as_ref()?.orders.iter().find(|order| order.seq == seq)
    }
}
