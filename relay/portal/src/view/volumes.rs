//! Backups of the contents of volumes.

use qb_model::Millis;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The backups of a site's volumes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VolumeBackupsView {
    /// Version of this document: 1.
    pub v: u8,
    /// The clusters whose volumes are backed up.
    pub enabled: Vec<String>,
    /// Their nodes, and those that restore volumes.
    pub nodes: Vec<NodeVolumesView>,
    /// The repositories at targets and on machines, also those of lost machines and of other sites.
    pub repositories: Vec<RepositoryView>,
    /// The targets and machines that could not be asked, each with the reason.
    pub unknown: Vec<String>,
}

/// What a node reports about its volumes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct NodeVolumesView {
    /// The node's name.
    #[schema(required)]
    pub host: String,
    /// Its cluster.
    #[schema(required)]
    pub cluster: String,
    /// When its last finished backup began.
    #[schema(value_type = Option<u64>, required)]
    pub taken: Option<Millis>,
    /// The digests of the `backup.volumes` and the `cluster.backup` that were the newest then.
    #[schema(required)]
    pub follows: Vec<String>,
    /// When the backup began that runs now.
    #[schema(value_type = Option<u64>, required)]
    pub running_since: Option<Millis>,
    /// Its volumes. One control plane node also lists those that no node can back up.
    #[schema(required)]
    pub volumes: Vec<VolumeView>,
    /// What failed that is not about one volume.
    #[schema(required)]
    pub problems: Vec<String>,
    /// Its latest restore.
    #[schema(required)]
    pub restore: Option<VolumeRestoreView>,
}

/// The backups of one volume.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VolumeView {
    /// `NAMESPACE/NAME` of its claim.
    pub claim: String,
    /// Its newest backup at each place.
    pub copies: Vec<VolumeCopyView>,
    /// Why its last backup did not reach every place.
    #[schema(required)]
    pub problem: Option<String>,
}

/// A volume's newest backup at one place.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VolumeCopyView {
    /// `target NAME` or `node NAME`.
    pub place: String,
    /// When it was taken.
    #[schema(value_type = u64)]
    pub taken: Millis,
}

/// A restore of volumes on a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VolumeRestoreView {
    /// The digest of the intent that ordered it.
    pub intent: String,
    /// Whether it has ended.
    pub is_done: bool,
    /// What was restored, and what was left out.
    pub lines: Vec<String>,
    /// What failed.
    pub errors: Vec<String>,
    /// The claims whose data was read, each with the time of that data.
    #[serde(default)]
    #[schema(required)]
    pub restored: Vec<RestoredVolumeView>,
}

/// The backup that a restore has read for one claim.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestoredVolumeView {
    /// `NAMESPACE/NAME` of the claim.
    pub claim: String,
    /// When that backup began.
    #[schema(value_type = u64)]
    pub taken: Millis,
}

/// The restic repository of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RepositoryView {
    /// The name of its folder.
    pub name: String,
    /// The node that wrote it; empty if its password file is missing.
    pub host: String,
    /// That node's cluster.
    pub cluster: String,
    /// Where it is: `target NAME` or `node NAME`.
    pub places: Vec<String>,
    /// Its password, sealed to the keys that open the site's backups, in base64. Places may have different versions.
    pub sealed_passwords: Vec<String>,
}
