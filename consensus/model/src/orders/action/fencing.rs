//! The order by which a person says that a machine is off.

use crate::orders::registry::prelude::*;

/// Milliseconds after its signing for which the order is carried out. Later, the machine may be on again.
pub const DECLARED_OFF_MS: u64 = 600_000;

orders! {
    /// Declares that a machine is off, so that its pods and volumes move to other nodes. If it still runs, they run twice.
    "node.declare.off" => NodeDeclareOff(new: DeclaredOff)
    rights: OPERATOR.since(4),
    example: {"force": false, "host": "lyon-r1-01", "node": example_key(101)},
    sentence: "declare that {host} is off, and start its pods elsewhere even if its address answers",
    if_empty(force): "declare that {host} is off, and start its pods elsewhere",
    requires: |site| check_member(new, site),
    stores: Change::set(format!("declaration that {} is off", new.node), Standing::DeclaredOff(new.clone())),
}

payload! {
    /// A machine that a person knows to be off.
    pub struct DeclaredOff {
        /// The machine.
        node: NodeId,
        /// Its name, which is also that of its Node in Kubernetes.
        host: HostName,
        /// Whether its pods move even if its address answers, as when another device has that address now.
        force: bool,
    }
}

fn check_member(order: &DeclaredOff, site: &dyn SiteFacts) -> Result<(), Reason> {
    let name = &order.host;
    match site.member(&order.node).filter(|(host, _)| *host == name) {
        Some((_, Some(cluster))) => site.require_kubernetes(cluster),
        Some(_) => {
            refuse("no_cluster", format!("{name} is not in a cluster, so it has no pods"), "qb node list")
        }
        None => {
            refuse("unknown_node", format!("this site has no machine {name} with that key"), "qb node list")
        }
    }
}
