//! Orders that back up and restore the contents of volumes.

use crate::orders::registry::prelude::*;

orders! {
    /// Sets whether a cluster's backups include its local volumes.
    "backup.volumes" => BackupVolumes(new: VolumeBackups)
    rights: OWNERS.since(4),
    example: {"cluster": "blue", "enabled": true, "kib_per_s": 0, "neighbours": 1},
    sentence: "back up the volumes of cluster {cluster} to all targets and to {neighbours} of the other machines",
    if_empty(enabled): "stop backing up the volumes of cluster {cluster}",
    stores: Change::set(format!("backups of the volumes of {}", new.cluster), Standing::VolumeBackups(new.clone())),

    /// Restores volumes into new folders on a node. The order lapses if the node has not begun within an hour.
    "backup.volumes.restore" => BackupVolumesRestore(new: VolumeRestore)
    rights: OWNERS.since(4),
    example: {
        "claims": "shop/data", "cluster": "blue", "node": example_key(101), "password": [], "replace": false,
        "repository": "", "until_ms": null
    },
    sentence: |names| restore_sentence(new, &names.host(&new.node)),
    requires: |site| match site.attached(&new.cluster, &new.node) {
        Some(_) => Ok(()),
        None => refuse("not_attached", format!("that machine is not a node of {}", new.cluster), "qb node list"),
    },
    stores: Change::set(format!("restore of volumes on {}", new.node), Standing::VolumeRestore(new.clone())),
}

payload! {
    /// How the volumes of a cluster are backed up.
    pub struct VolumeBackups {
        /// The cluster.
        cluster: Name,
        /// Whether they are.
        enabled: bool,
        /// How many other machines of the site keep a copy of each node's volumes.
        neighbours: u8 = range(0, 2),
        /// Each node's bandwidth limit in KiB/s; 0 for none.
        kib_per_s: u32,
    }

    /// Which volumes are restored, and where.
    pub struct VolumeRestore {
        /// The cluster.
        cluster: Name,
        /// The node that gets the data.
        node: NodeId,
        /// The repository of the machine that had the volumes; empty for the node's own.
        repository: String = range(0, 200),
        /// That repository's password, sealed to the node, in lines of base64; empty for the node's own.
        password: Vec<String> = range(0, 4).each(1, 1_000),
        /// `NAMESPACE/CLAIM`, `NAMESPACE`, or empty for all.
        claims: String = range(0, 317),
        /// The last backup up to this time is restored; null for the newest.
        #[serde(deserialize_with = "required_nullable")]
        until_ms: Option<Millis>,
        /// Whether claims that exist switch to the restored data. Otherwise new claims are created beside them.
        replace: bool,
    }
}

impl VolumeRestore {
    /// Whether it is about the claim `NAMESPACE/NAME`.
    pub fn selects(&self, claim: &str) -> bool {
        let namespace = claim.split_once('/').map_or("", |(namespace, _)| namespace);
        ["", claim, namespace].contains(&self.claims.as_str())
    }
}

fn restore_sentence(order: &VolumeRestore, host: &str) -> String {
    let claims = if order.claims.is_empty() { "all namespaces" } else { &order.claims };
    let from = if order.repository.is_empty() { "its own backups" } else { &order.repository };
    let until = order.until_ms.map(|time| format!(" as of {}", utc(time))).unwrap_or_default();
    let effect = match order.replace {
        true => "existing claims switch to that data, and their pods restart",
        false => "existing claims are not changed",
    };
    format!(
        "restore the volumes of {claims} in cluster {} on {host} from {from}{until}; {effect}",
        order.cluster
    )
}
