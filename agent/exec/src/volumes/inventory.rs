//! Which volumes a node has, and which nobody can back up. Pure.

use std::collections::BTreeSet;

use qb_drivers::kube::{HostPath, Node, NodeAffinity, ObjectMeta, ObjectReference, Pod, Resources};

use super::job::RestoredClaim;
use crate::kubernetes::client::parts;

/// The annotation of a claim that is left out, if it is `true`.
const EXCLUDE: &str = "backup.qb.io/exclude";

parts! {
    Volume { metadata: ObjectMeta, spec: VolumeSpec, }
    VolumeSpec {
        claim_ref: ObjectReference, node_affinity: NodeAffinity, host_path: Option<HostPath>, local: Option<HostPath>,
        volume_mode: String,
    }
    Claim { metadata: ObjectMeta, spec: ClaimSpec, status: ClaimStatus, }
    ClaimSpec { volume_name: String, storage_class_name: String, access_modes: Vec<String>, resources: Resources, }
    ClaimStatus { phase: String, }
}

impl Volume {
    /// Its folder on a node; none for any other kind of volume.
    pub(super) fn folder(&self) -> Option<&str> {
        let source = self.spec.host_path.as_ref().or(self.spec.local.as_ref())?;
        (self.spec.volume_mode != "Block").then_some(source.path.as_str())
    }
}

impl Claim {
    /// What it asks for.
    pub(super) fn summary(&self) -> RestoredClaim {
        RestoredClaim {
            name: format!("{}/{}", self.metadata.namespace, self.metadata.name),
            size: self.spec.resources.requests.get("storage").cloned().unwrap_or_default(),
            class: self.spec.storage_class_name.clone(),
            modes: self.spec.access_modes.clone(),
        }
    }
}

/// A volume on this node.
#[derive(Debug, PartialEq)]
pub(super) struct Local {
    pub(super) claim: RestoredClaim,
    pub(super) folder: String,
}

/// The claims that have a volume and are not excluded, each with that volume if it exists.
fn bound<'a>(
    claims: &'a [Claim],
    volumes: &'a [Volume],
) -> impl Iterator<Item = (&'a Claim, Option<&'a Volume>)> {
    let by_name = std::collections::BTreeMap::from_iter(volumes.iter().map(|it| (&it.metadata.name, it)));
    claims.iter().filter_map(move |claim| {
        let ObjectMeta { namespace, name, annotations, .. } = &claim.metadata;
        // Anybody can write another's volume into a claim. Only the volume says whose it is.
        let is_its =
            |it: &&Volume| (&it.spec.claim_ref.namespace, &it.spec.claim_ref.name) == (namespace, name);
        let volume = by_name.get(&claim.spec.volume_name).copied().filter(is_its);
        let has_data = volume.is_some() || claim.status.phase == "Lost";
        (has_data && annotations.get(EXCLUDE).is_none_or(|value| value != "true")).then_some((claim, volume))
    })
}

/// The volumes of a node. One without a node affinity is on every node that has its folder.
pub(super) fn local(
    claims: &[Claim],
    volumes: &[Volume],
    node: &Node,
    exists: impl Fn(&str) -> bool,
) -> Vec<Local> {
    let local = bound(claims, volumes).filter_map(|(claim, volume)| {
        let (affinity, folder) = (&volume?.spec.node_affinity, volume?.folder()?);
        let is_here = affinity.allows(node) && (affinity.required.is_some() || exists(folder));
        is_here.then(|| Local { claim: claim.summary(), folder: folder.to_owned() })
    });
    local.collect()
}

/// The claims that no node backs up, each with the reason.
pub(super) fn uncovered(claims: &[Claim], volumes: &[Volume], nodes: &[Node]) -> Vec<(String, String)> {
    let reasons = bound(claims, volumes).filter_map(|(claim, volume)| {
        let why = match volume {
            None => "its PersistentVolume was deleted",
            Some(it) if it.folder().is_none() => {
                "only hostPath and local volumes with a file system can be backed up"
            }
            Some(it) if nodes.iter().any(|node| it.spec.node_affinity.allows(node)) => return None,
            Some(_) => {
                "its node has left the cluster; `qb backup volumes restore --help` shows how to bring it back"
            }
        };
        Some((claim.summary().name, why.to_owned()))
    });
    reasons.collect()
}

/// `NAMESPACE/NAME` of the claims that a pod mounts.
pub(super) fn claims_of(pod: &Pod) -> impl Iterator<Item = String> {
    let claims = pod.spec.volumes.iter().filter_map(|volume| volume.persistent_volume_claim.as_ref());
    claims.map(|claim| format!("{}/{}", pod.metadata.namespace, claim.claim_name))
}

/// Volumes that are backed up together, with the pods that mount them. A database's commands then enclose both its data
/// and its log, and no pod waits for the volumes of others.
pub(super) fn groups<'a>(volumes: &'a [Local], pods: &'a [Pod]) -> Vec<(Vec<&'a Local>, Vec<&'a Pod>)> {
    let mut groups = Vec::from_iter(volumes.iter().map(|volume| (vec![volume], Vec::new())));
    for pod in pods.iter().filter(|pod| pod.status.phase == "Running") {
        let mounted = BTreeSet::from_iter(claims_of(pod));
        let mut joined = (Vec::new(), vec![pod]);
        for (volumes, pods) in
            groups.extract_if(.., |(all, _)| all.iter().any(|it| mounted.contains(&it.claim.name)))
        {
            joined.0.extend(volumes);
            joined.1.extend(pods);
        }
        groups.extend((!joined.0.is_empty()).then_some(joined));
    }
    groups
}
