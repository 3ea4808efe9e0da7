//! What a signer is shown and asked about an order that they did not type, such as one from the web portal. All of it
//! comes from the order and the verified site.

use qb_model::action::{Action, NodeRole, SITE_WINDOW};
use qb_model::care::Task;
use qb_model::proofs::verified::VerifiedSite;
use qb_model::standing::Schedule;
use qb_model::words::{fingerprint, words};
use qb_model::{Name, NodeId};
use serde_json::Value;

use super::confirm::Confirm;
use crate::sentence::class_label;
use crate::text::clean_whole;

/// How an order is confirmed: a destructive one by typing the name of what it affects. The portal's pages decide the same
/// in `signed/destructive.ts`; both are tested with `relay/portal/web/test/confirmations.json`.
pub fn confirmation(action: &Action, site: &VerifiedSite, site_name: &Name) -> Confirm {
    let name = match (cluster_at_risk(action, site), action.inner()) {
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
            site.nodes.get(node).map_or(site_name.as_str(), |node| node.name.as_str())
        }
        _ if endangers_site(action, site) => site_name.as_str(),
        _ => return Confirm::YesNo,
    };
    Confirm::Type(name.to_owned())
}

/// Checks an order's maintenance window. A site accepts any text as one, and machines would then wait for ever.
///
/// # Errors
/// A sentence that says why it cannot be read, safe to print.
pub fn check_window(action: &Action) -> Result<(), String> {
    let window = match action.inner() {
        Action::MaintenanceSet(policy) => policy.window.as_str(),
        Action::NodeMaintain(order) if order.window != SITE_WINDOW => order.window.as_str(),
        _ => "",
    };
    if !window.is_empty() {
        qb_notify::Window::parse(window)
            .map_err(|e| clean_whole(&format!("Invalid maintenance window: {e}.")))?;
    }
    Ok(())
}

fn endangers_site(action: &Action, site: &VerifiedSite) -> bool {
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
            let old = match site.current(action) {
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
fn cluster_at_risk<'a>(action: &'a Action, site: &'a VerifiedSite) -> Option<&'a Name> {
    let (cluster, leaving): (&Name, &[NodeId]) = match action.inner() {
        Action::ClusterDetach { cluster, nodes } => (cluster, nodes),
        Action::NodeRevoke { node, .. } => {
            (site.nodes.get(node)?.cluster.as_ref()?, std::slice::from_ref(node))
        }
        _ => return None,
    };
    let mut control =
        site.members(cluster).into_iter().filter(|node| node.role == Some(NodeRole::ControlPlane));
    control.all(|node| leaving.contains(&node.id)).then_some(cluster)
}

/// Lines about what the order's sentence leaves out: the keys that it adds, and a cluster that it may end.
pub fn notes(action: &Action, site: &VerifiedSite) -> Vec<String> {
    let added = match action {
        Action::AdminAdd { keys, .. } => keys.as_slice(),
        Action::KeyAdd { key, .. } => std::slice::from_ref(key),
        _ => &[],
    };
    let keys = added.iter().map(|new| {
        format!(
            "Compare with what the key's holder sees:\n  fingerprint  {}\n  words        {}\n  class        {}",
            fingerprint(&new.key.0),
            words(&new.key.0).join(" "),
            class_label(new.class)
        )
    });
    let loss = cluster_at_risk(action, site).map(|cluster| {
        format!(
            "This may leave {cluster} without a control plane, which deletes the cluster and all its data."
        )
    });
    keys.chain(loss).collect()
}

/// Every field of an order, unabridged and safe to print. Each element of a list has its own line.
pub fn fields(action: &Action) -> Vec<String> {
    let document = serde_json::to_value(action).unwrap_or_default();
    let bodies = document.as_object().into_iter().flat_map(|order| order.values());
    let fields = bodies.filter_map(|body| body.as_object()).flatten();
    let mut lines = Vec::new();
    for (name, value) in fields {
        match value {
            Value::Array(items) if !items.is_empty() => {
                lines.push(format!("    {name}:"));
                lines.extend(items.iter().map(|item| clean_whole(&format!("      - {item}"))));
            }
            _ => lines.push(clean_whole(&format!("    {name}: {value}"))),
        }
    }
    lines
}
