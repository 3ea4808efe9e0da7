//! What agent, executor and helper exchange about volumes.

use qb_model::action::VolumeRestore;
use qb_model::ids::{Digest, HostName, Millis};
use serde::{Deserialize, Serialize};

/// Where restored volumes lie, below `/`. It is not qb's own folder: they stay when the node leaves or qb is removed.
pub(super) const FOLDER: &str = "var/lib/qb-volumes";

/// What the agent asks for. It cannot be printed, since it may hold a password.
#[derive(Serialize, Deserialize)]
pub enum VolumeWork {
    /// Back up this node's volumes.
    BackUp(BackupPlan),
    /// Restore volumes into new folders; from another node's repository, with its password.
    Restore(Places, Option<String>),
    /// On a control plane node: give a restored folder its claim.
    Bind(RestoredClaim),
    /// On a control plane node, once all claims have switched: restart the pods that still use a claim's former folder.
    RestartPods(RestoredClaim),
}

/// The agent's server on loopback, which has one repository for each place, by its number.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Places {
    /// Its port.
    pub port: u16,
    /// The password of its user `qb`. It is valid for one job.
    pub token: String,
    /// The places.
    pub all: Vec<Place>,
}

/// A target or another machine.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// What messages call it.
    pub name: String,
    /// Whether the repository must be initialized first.
    pub is_new: bool,
    /// The bandwidth limit in KiB/s; 0 for none.
    pub kib_per_s: u32,
    /// Whether to delete old snapshots, and to read back a part of the data.
    pub is_upkeep_due: bool,
    /// Which snapshots stay then; none for all.
    pub keep: Option<Keep>,
}

/// The snapshots of each claim that are kept, besides the newest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keep {
    /// The last one of so many hours.
    pub hourly: u16,
    /// The same for days (UTC).
    pub daily: u16,
    /// The same for months.
    pub monthly: u16,
    /// All of so many days.
    pub days: u16,
}

/// One backup of a node's volumes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPlan {
    /// Its time, which all its snapshots carry.
    pub taken: Millis,
    /// Where it goes. Without any place, the volumes are only listed.
    pub places: Places,
    /// Whether this control plane node also lists the volumes that no node can back up.
    pub lists_uncovered: bool,
}

/// What a claim asked for when it was backed up.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredClaim {
    /// `NAMESPACE/NAME`.
    pub name: String,
    /// Its capacity, such as `5Gi`.
    pub size: String,
    /// Its storage class; empty for none.
    pub class: String,
    /// Its access modes.
    pub modes: Vec<String>,
}

impl RestoredClaim {
    /// Namespace and name.
    pub(super) fn parts(&self) -> (&str, &str) {
        self.name.split_once('/').unwrap_or_default()
    }

    /// Whether both are names of Kubernetes, and so safe in a path and as an argument.
    pub(super) fn is_valid(&self) -> bool {
        let is_name = |name: &str| {
            name.starts_with(|c: char| c.is_ascii_alphanumeric())
                && name.len() <= 253
                && name.bytes().all(|b| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.'))
        };
        is_name(self.parts().0) && is_name(self.parts().1)
    }
}

/// How the backup of one volume went.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeResult {
    /// `NAMESPACE/NAME` of its claim.
    pub claim: String,
    /// The numbers of the places that have the whole new snapshot.
    pub stored: Vec<usize>,
    /// Why some do not.
    pub problem: Option<String>,
}

/// The result of a job.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The node's volumes.
    pub volumes: Vec<VolumeResult>,
    /// The claims that no node can back up, each with the reason.
    pub uncovered: Vec<(String, String)>,
    /// The numbers of the places whose upkeep has succeeded.
    pub upkept: Vec<usize>,
    /// The claims whose data was restored.
    pub restored: Vec<RestoredClaim>,
    /// What was done or left out, for people.
    pub lines: Vec<String>,
    /// What failed, apart from the backup of one volume.
    pub problems: Vec<String>,
    /// Each restored claim, with the time at which the backup that was read began.
    #[serde(default)]
    pub restored_as_of: Vec<(String, Millis)>,
}

/// A verified restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RestoreJob {
    pub(crate) order: VolumeRestore,
    pub(crate) intent: Digest,
    /// When the site accepted it.
    pub(crate) accepted: Millis,
    /// The node that gets the data.
    pub(crate) host: HostName,
}

impl RestoreJob {
    /// The folder of a claim's restored data, below `/`.
    pub(super) fn folder(&self, claim: &RestoredClaim) -> String {
        format!("{FOLDER}/{}/{}", &self.intent.to_string()[..12], claim.name)
    }
}

/// A job for the helper.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Job {
    BackUp(HostName, BackupPlan),
    Restore(RestoreJob, Places),
    Bind(RestoreJob, RestoredClaim),
    RestartPods(RestoreJob, RestoredClaim),
}
