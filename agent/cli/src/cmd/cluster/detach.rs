//! `qb cluster detach`: nodes return to the pool.

use qb_model::action::{Action, NodeRole};
use qb_model::drain::DrainChoices;
use qb_model::intent::ObjectRef;
use qb_model::{Name, NodeId};
use qb_portal::view::{ClusterView, MemberView, NodeState, NodeView};

use crate::change::Change;
use crate::change::confirm::Confirm;
use crate::cmd::checked;
use crate::cmd::node::find::find;
use crate::context::session::Session;
use crate::error::CliError;
use crate::prompt::names_or_stdin;
use crate::text::plural;

use super::follow::{Goal, follow};

/// The named nodes of a cluster, sorted.
pub(in crate::cmd) fn find_members<'a>(
    nodes: &'a [NodeView],
    names: &[String],
    cluster: &Name,
) -> Result<Vec<&'a NodeView>, CliError> {
    let mut out: Vec<&NodeView> = Vec::new();
    for name in names {
        let node = find(nodes, name)?;
        if node.state == NodeState::Waiting || node.cluster.as_ref() != Some(cluster) {
            return Err(CliError::failed(format!("{} does not belong to {cluster}.", node.name))
                .remedy(format!("qb cluster show {cluster}")));
        }
        if !out.iter().any(|n| n.id == node.id) {
            out.push(node);
        }
    }
    out.sort_by_key(|n| n.id);
    Ok(out)
}

/// Whether no control plane node is left without these.
pub fn ends_control_plane(cluster: &ClusterView, leaving: &[NodeId]) -> bool {
    let control = |m: &&MemberView| m.role == NodeRole::ControlPlane;
    let mut control = cluster.members.iter().filter(control).peekable();
    control.peek().is_some() && control.all(|m| leaving.contains(&m.node))
}

pub(super) async fn detach(
    session: &mut Session<'_>,
    name: &Name,
    given: Vec<String>,
    choices: DrainChoices,
) -> Result<(), CliError> {
    let (nodes, cluster) = (checked::nodes(session).await?, session.api.cluster(name).await?);
    let names = names_or_stdin(given)?;
    let chosen = find_members(&nodes, &names, name)?;
    let ids: Vec<NodeId> = chosen.iter().map(|n| n.id).collect();
    let command = format!("qb cluster detach {name} {}{}", names.join(" "), choices.flags());
    let mut change = Change::new(
        Action::ClusterDetach { cluster: name.clone(), nodes: ids.clone() }.with_drain(choices),
        command,
    );
    change.expect.push(ObjectRef::Cluster(name.clone()));
    change.hosts = chosen.iter().map(|n| (n.id, n.name.clone())).collect();
    if ends_control_plane(&cluster, &ids) {
        let warning = format!(
            "That leaves {name} without a control plane: the cluster and all its data will be deleted."
        );
        // `qb serve` gives an empty one if the request has none.
        if session.ctx.globals.confirm.as_deref() == Some("") && session.ctx.globals.plan.is_none() {
            return Err(CliError::usage(warning).remedy(format!("to delete it: --confirm {name}")));
        }
        session.ctx.out.hint(&warning);
        // `--yes` does it in every release: scripts rely on that.
        if !session.ctx.globals.yes || session.ctx.globals.confirm.is_some() {
            change.confirm = Confirm::Type(name.to_string());
        }
    }
    let Some(view) = session.change(&change).await? else { return Ok(()) };
    let leave = if ids.len() == 1 { "leaves" } else { "leave" };
    session.print_accepted(&view, &format!("{} {leave} {name}", plural(ids.len(), "node")));
    follow(session, &view, name, Goal::Left(ids)).await
}
