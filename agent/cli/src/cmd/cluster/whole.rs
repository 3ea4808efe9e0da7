//! Orders that the nodes of a whole cluster work on: `qb cluster backup`, `manage`, `release` and `delete`.

use qb_model::Name;
use qb_model::action::Action;
use qb_model::intent::ObjectRef;

use super::follow::{Goal, follow};
use crate::change::Change;
use crate::change::confirm::Confirm;
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::typed_command;

/// Signs one of them, and waits for the nodes.
pub(in crate::cmd) async fn run(
    session: &mut Session<'_>,
    name: &Name,
    action: Action,
) -> Result<(), CliError> {
    let is_adopted =
        matches!(action, Action::ClusterManage { .. }) || session.api.cluster(name).await?.adopted.is_some();
    let command = match action {
        Action::ClusterManage { nodes: Some(_), .. } => typed_command(),
        _ => format!("qb {} {name}", action.name().replace('.', " ")),
    };
    let mut change =
        Change { expect: vec![ObjectRef::Cluster(name.clone())], ..Change::new(action, command) };
    if matches!(change.action, Action::ClusterDelete { .. } | Action::ClusterRelease { .. }) {
        change.confirm = Confirm::Type(name.to_string());
    }
    let Some(view) = session.change(&change).await? else { return Ok(()) };
    let (what, goal) = match change.action {
        Action::ClusterDelete { .. } => (format!("{name} is being deleted"), Goal::Gone),
        Action::ClusterRelease { .. } => {
            (format!("{name} is being released"), if is_adopted { Goal::Forgotten } else { Goal::HandedBack })
        }
        Action::ClusterManage { .. } => {
            (format!("the nodes of {name} are taken over one by one"), Goal::Managed)
        }
        _ => (format!("the control plane nodes of {name} back up its data"), Goal::BackedUp(view.digest)),
    };
    session.print_accepted(&view, &what);
    follow(session, &view, name, goal).await?;
    if matches!(change.action, Action::ClusterBackup { .. }) && !is_adopted && !session.ctx.globals.no_wait {
        crate::cmd::backup::volumes::list::await_requested(session, name, view.digest).await?;
    }
    Ok(())
}
