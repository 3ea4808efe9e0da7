//! `qb node declare-off`.

use qb_model::action::{Action, DeclaredOff};

use super::find::{find_member, name_of};
use crate::change::Change;
use crate::change::confirm::Confirm;
use crate::cmd::checked;
use crate::context::session::Session;
use crate::error::CliError;

/// `qb node declare-off`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb node declare-off lyon-r1-01 --plan
  qb node declare-off lyon-r1-01
  qb node declare-off lyon-r1-01 --confirm lyon-r1-01")]
pub struct DeclareOffArgs {
    /// The node, which you know to be without power
    pub node: String,
    /// Move its pods even if its address answers, as when another device has that address now
    #[arg(long)]
    pub force: bool,
}

pub(super) async fn run(session: &mut Session<'_>, args: &DeclareOffArgs) -> Result<(), CliError> {
    let nodes = checked::nodes(session).await?;
    let node = find_member(&nodes, &args.node)?;
    let host = &node.name;
    session.ctx.out.hint(&format!(
        "If {host} is only cut off and still runs, its pods will run twice and can damage their data."
    ));
    let action = Action::NodeDeclareOff(DeclaredOff { node: node.id, host: host.clone(), force: args.force });
    let (flag, when) =
        if args.force { (" --force", "unless its kubelet reports") } else { ("", "unless it answers") };
    let mut change = Change::new(action, format!("qb node declare-off {}{flag}", name_of(node, &nodes)));
    change.confirm = Confirm::Type(host.to_string());
    let done = format!(
        "The site stored the order; the pods of {host} move {when}, and `qb events` shows the result"
    );
    session.set(&change, &done).await.map(drop)
}
