//! Orders that replace a damaged member of a cluster's etcd.

use crate::orders::registry::prelude::*;

orders! {
    /// Replaces the damaged etcd member of a control plane node from the other members. A healthy member is left alone. The
    /// order lapses if the node has not begun within an hour.
    "cluster.etcd.replace" => ClusterEtcdReplace(new: EtcdMember)
    rights: OPERATOR.since(4),
    disrupts: [Operation::EtcdReplacement],
    example: {"cluster": "blue", "node": example_key(102)},
    sentence: "back up cluster {cluster}, then replace the etcd member of {node} and keep its old files",
    stores: Change::set(format!("replacement of the etcd member of {}", new.node), Standing::EtcdReplacement(new.clone())),

    /// Lets healing replace an etcd member whose database is damaged: once on each machine, until this is signed again.
    "heal.etcd" => HealEtcd {
        /// Whether it is allowed from now on.
        allowed: bool,
    }
    rights: OWNERS.since(4),
    disrupts: [Operation::EtcdReplacement],
    example: {"allowed": true},
    sentence: "let healing replace a damaged etcd member, once on each machine",
    if_empty(allowed): "forbid healing to replace etcd members",
    stores: Change::set("healing of etcd", Standing::EtcdHealing(*allowed)),
    undo: Action::HealEtcd { allowed: false },
}

payload! {
    /// The etcd member of a control plane node.
    pub struct EtcdMember {
        /// The cluster.
        cluster: Name,
        /// The node.
        node: NodeId,
    }
}
