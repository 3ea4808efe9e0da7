//! `qb node revoke`.

use qb_model::action::{Action, RevokeMode};

use crate::change::Change;
use crate::change::confirm::Confirm;
use crate::cmd::checked;
use crate::context::session::Session;
use crate::error::CliError;

use super::find::find_member;

/// What a revoked node does.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Then {
    /// Its workloads keep running, and it takes no more orders
    #[default]
    Isolate,
    /// It leaves its cluster and deletes its keys and data
    Wipe,
}

pub(super) async fn revoke(session: &mut Session<'_>, name: &str, then: Then) -> Result<(), CliError> {
    let nodes = checked::nodes(session).await?;
    let node = find_member(&nodes, name)?;
    let mode = match then {
        Then::Isolate => RevokeMode::Isolate,
        Then::Wipe => RevokeMode::Wipe,
    };
    let mut change = Change::new(
        Action::NodeRevoke { node: node.id, then: mode },
        format!("qb node revoke {}{}", node.name, if then == Then::Wipe { " --then wipe" } else { "" }),
    );
    change.hosts.insert(node.id, node.name.clone());
    change.confirm = Confirm::Type(node.name.to_string());
    session.ctx.out.hint(&format!("{} has the fingerprint {}.", node.name, node.fingerprint));
    if let Some(cluster) = &node.cluster
        && node.role == Some(qb_model::action::NodeRole::ControlPlane)
        && nodes.iter().filter(|other| other.cluster == node.cluster && other.role == node.role).count() == 1
    {
        session.ctx.out.hint(&format!(
            "It is the last control plane node of {cluster}: the cluster and all its data will be deleted."
        ));
        // Scripts name the node, as ever.
        if session.ctx.globals.confirm.is_none() && session.ctx.can_prompt() {
            change.confirm = Confirm::Type(cluster.to_string());
        }
    }
    if let Some(view) = session.change(&change).await? {
        session.remember(|m| {
            m.nodes.remove(&node.id);
        })?;
        session.finish(&view, &format!("{} is revoked", node.name), None)?;
    }
    Ok(())
}
