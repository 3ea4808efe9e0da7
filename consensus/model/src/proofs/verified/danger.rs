//! Which orders cannot be undone, so that a signer confirms them by typing a name.

use super::VerifiedSite;
use crate::basics::ids::{Name, NodeId};
use crate::orders::action::{Action, NodeRole};
use crate::orders::care::Task;
use crate::orders::standing::Schedule;

impl VerifiedSite {
    /// The name of what a destructive order affects; none for other orders.
    pub fn name_to_type<'a>(&'a self, action: &'a Action, site_name: &'a Name) -> Option<&'a str> {
        let name = match (self.cluster_at_risk(action), action.inner()) {
            (Some(name), _)
            | (
                _,
                Action::ClusterDelete { cluster: name }
                | Action::ClusterRelease { cluster: name }
                | Action::ClusterRestore { cluster: name, .. }
                | Action::ClusterRotateCa { cluster: name, .. }
                | Action::ClusterRotationPause { cluster: name, .. }
                | Action::BackupDelete { cluster: name, .. }
                | Action::ClusterAddonRemove { addon: name, .. }
                | Action::AdminRemove { admin: name, .. }
                | Action::KeyRevoke { admin: name, .. },
            ) => name.as_str(),
            (_, Action::NodeRevoke { node, .. }) => {
                self.nodes.get(node).map_or(site_name.as_str(), |node| node.name.as_str())
            }
            _ if self.endangers_site(action) => site_name.as_str(),
            _ => return None,
        };
        Some(name)
    }

    fn endangers_site(&self, action: &Action) -> bool {
        match action.inner() {
            Action::SiteRecover { .. }
            | Action::SiteRestore { .. }
            | Action::TimeReset { .. }
            | Action::RecoverySet { .. }
            | Action::PortalSet { trusted: true }
            | Action::FleetLeave { .. }
            | Action::RelayRemove { .. } => true,
            Action::NodeMaintain(order) => order.task == Task::PowerOff,
            Action::BackupSchedule(new) => {
                let old = match self.current(action) {
                    Some(Action::BackupSchedule(old)) => *old,
                    _ => Schedule::default(),
                };
                let named = action.named_fields();
                let is_set = |field: &str| named.is_empty() || named.iter().any(|name| name == field);
                (is_set("hourly") && new.hourly < old.hourly)
                    || (is_set("daily") && new.daily < old.daily)
                    || (is_set("monthly") && new.monthly < old.monthly)
            }
            _ => false,
        }
    }

    /// The cluster in which no control plane node is known to stay. Roles that the leader chose may be unknown.
    pub fn cluster_at_risk<'a>(&'a self, action: &'a Action) -> Option<&'a Name> {
        let (cluster, leaving): (&Name, &[NodeId]) = match action.inner() {
            Action::ClusterDetach { cluster, nodes } => (cluster, nodes),
            Action::NodeRevoke { node, .. } => {
                (self.nodes.get(node)?.cluster.as_ref()?, std::slice::from_ref(node))
            }
            _ => return None,
        };
        let mut control =
            self.members(cluster).into_iter().filter(|node| node.role == Some(NodeRole::ControlPlane));
        control.all(|node| leaving.contains(&node.id)).then_some(cluster)
    }
}
