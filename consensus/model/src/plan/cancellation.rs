//! How to cancel the order behind an operation.

use crate::basics::ids::Name;
use crate::site::permit::Operation;

const HALTS_UPGRADE: &str = "No further node is upgraded.";

/// A machine, and the running orders that may concern it.
#[derive(Debug, Clone, Copy)]
pub struct RunningOrders<'a> {
    /// The machine's name.
    pub host: &'a str,
    /// Its cluster.
    pub cluster: Option<&'a Name>,
    /// The name of its order for maintenance.
    pub maintenance: Option<&'a Name>,
    /// Whether its cluster has an upgrade that has not halted.
    pub is_cluster_upgrading: bool,
    /// The same for the site's agents.
    pub are_agents_upgrading: bool,
}

impl RunningOrders<'_> {
    /// The command that cancels an operation's order with what it does, or why there is none.
    pub fn cancellation(&self, operation: Operation) -> (Option<String>, &'static str) {
        let halt_maintenance = || self.maintenance.map(|name| format!("qb node halt {name}"));
        let unless_ended = |command: Option<String>, note: &'static str| match command {
            Some(_) => (command, note),
            None => (
                None,
                "Its order has already ended or halted. The machine finishes or undoes its current step.",
            ),
        };
        match operation {
            Operation::Drain | Operation::Reboot | Operation::Update => unless_ended(
                halt_maintenance(),
                "A running drain is undone, and a running update or reboot completes.",
            ),
            Operation::PowerOff => {
                (halt_maintenance(), "A machine that is already shutting down has to be switched on by hand.")
            }
            Operation::Upgrade => {
                let rolling = self.cluster.filter(|_| self.is_cluster_upgrading);
                unless_ended(rolling.map(|name| format!("qb cluster halt {name}")), HALTS_UPGRADE)
            }
            Operation::AgentUpgrade => {
                unless_ended(self.are_agents_upgrading.then(|| "qb agent stop".to_owned()), HALTS_UPGRADE)
            }
            Operation::Join => (
                self.cluster.map(|name| format!("qb cluster detach {name} {}", self.host)),
                "The machine returns to the pool.",
            ),
            Operation::Detach => (
                None,
                "A detach cannot be cancelled, because the site has already recorded that the node leaves. Attach a machine afterwards.",
            ),
            Operation::Options => {
                (None, "Nodes always apply the newest options. Set the earlier values with `qb cluster set`.")
            }
            Operation::Groups => (
                None,
                "Nodes always apply the newest settings of their groups. Change them back with `qb cluster group`.",
            ),
            Operation::Registries => (
                None,
                "Nodes always apply the newest registry settings. Change them back with `qb cluster registry`, or the proxy with `qb cluster set`.",
            ),
            Operation::Rotation => (
                None,
                "A rotation cannot be cancelled, because nodes may already depend on the new authorities.",
            ),
            Operation::EtcdReplacement => {
                (None, "A replacement cannot be cancelled, because the old member may already be removed.")
            }
            Operation::Renewal => {
                (None, "A renewal cannot be cancelled, because the certificates would expire.")
            }
            Operation::Restore => {
                (None, "A restore cannot be cancelled, because etcd's data may already be replaced.")
            }
        }
    }
}
