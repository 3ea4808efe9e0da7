//! `qb node rename`.

use qb_model::HostName;
use qb_model::action::Action;
use qb_model::intent::ObjectRef;

use crate::change::Change;
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::clean;

use super::find::{find, name_of};

pub(super) async fn rename(session: &mut Session<'_>, old: &str, new: &str) -> Result<(), CliError> {
    let nodes = session.api.nodes().await?;
    let node = find(&nodes, old)?;
    let name: HostName = new
        .trim()
        .to_ascii_lowercase()
        .parse()
        .map_err(|e| CliError::usage(format!("Invalid name {:?}: {e}.", clean(new))))?;
    let typed = name_of(node, &nodes);
    if let Some(cluster) = &node.cluster {
        return Err(CliError::refused(format!(
            "{} is a member of {cluster}, which knows it by that name.",
            node.name
        ))
        .remedy(format!("qb cluster detach {cluster} {typed}")));
    }
    let command = format!("qb node rename {typed} {name}");
    let mut change = Change::new(Action::NodeRename { node: node.id, name: name.clone() }, command);
    change.expect.push((ObjectRef::Node(node.id), node.generation));
    change.hosts.insert(node.id, node.name.clone());
    if let Some(view) = session.change(&change).await? {
        session.finish(&view, &format!("{} is called {name} now", node.name), None)?;
    }
    Ok(())
}
