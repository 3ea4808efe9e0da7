//! `qb node rename`.

use qb_model::HostName;
use qb_model::action::Action;
use qb_model::intent::ObjectRef;

use crate::change::Change;
use crate::cmd::checked;
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::clean;

use super::find::{find_member, name_of};

/// `qb node rename`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb node rename ubuntu lyon-r1-04
  qb node rename k7mq-2v9d lyon-r1-04
  qb node rename ubuntu lyon-r1-04 --plan")]
pub struct RenameArgs {
    /// The node
    pub node: String,
    /// The new name, which must be unique in the site
    pub name: String,
}

pub(super) async fn run(session: &mut Session<'_>, args: &RenameArgs) -> Result<(), CliError> {
    let nodes = checked::nodes(session).await?;
    let node = find_member(&nodes, &args.node)?;
    let name: HostName = args
        .name
        .trim()
        .to_ascii_lowercase()
        .parse()
        .map_err(|e| CliError::usage(format!("Invalid name {:?}: {e}.", clean(&args.name))))?;
    let typed = name_of(node, &nodes);
    if let Some(cluster) = &node.cluster {
        return Err(CliError::refused(format!(
            "{} cannot be renamed while it is a member of {cluster}.",
            node.name
        ))
        .remedy(format!("qb cluster detach {cluster} {typed}")));
    }
    let command = format!("qb node rename {typed} {name}");
    let mut change = Change::new(Action::NodeRename { node: node.id, name: name.clone() }, command);
    change.expect.push(ObjectRef::Node(node.id));
    change.hosts.insert(node.id, node.name.clone());
    session.set(&change, &format!("{} was renamed to {name}", node.name)).await.map(drop)
}
