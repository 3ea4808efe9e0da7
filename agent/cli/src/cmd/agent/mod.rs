//! `qb agent`: the agents of all nodes, and their upgrade.

pub mod follow;
pub mod list;
pub mod upgrade;

use crate::context::Ctx;
use crate::error::CliError;
use crate::follow::watch::print_or_watch;

use list::listed;
use upgrade::{UpgradeArgs, stop, upgrade};

/// The verbs of `qb agent`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb agent list
  qb agent upgrade agent-0.2.0.qbb --first lyon-r1-01 --plan
  qb agent stop")]
pub enum AgentCommand {
    /// List the nodes with their agent's version and the progress of its upgrade
    #[command(after_help = "Examples:\n  qb agent list\n  qb agent list --watch\n  qb agent list -o json")]
    List,
    /// Upgrade the agents of all nodes, beginning with the nodes that you name
    Upgrade(UpgradeArgs),
    /// Stop the upgrade: no further node is upgraded
    #[command(after_help = "Examples:\n  qb agent stop --plan\n  qb agent stop\n  qb agent stop --yes")]
    Stop,
}

impl AgentCommand {
    /// Whether it changes the site.
    pub fn changes(&self) -> bool {
        !matches!(self, Self::List)
    }
}

/// Runs the command.
///
/// # Errors
/// The site cannot be reached or refuses, or an argument is wrong.
pub async fn run(ctx: &Ctx, verb: AgentCommand) -> Result<(), CliError> {
    match verb {
        AgentCommand::List => {
            print_or_watch(&mut ctx.session().await?, true, async |session| {
                let (site, nodes) = (session.api.site().await?, session.api.nodes().await?);
                Ok(listed(ctx, &site, nodes))
            })
            .await
        }
        AgentCommand::Upgrade(args) if args.first.is_empty() && args.first_zone.is_none() => {
            Err(CliError::usage("Name the nodes that go first: --first NODE,NODE or --first-zone ZONE."))
        }
        AgentCommand::Upgrade(args) => upgrade(&mut ctx.session().await?, &args).await,
        AgentCommand::Stop => stop(&mut ctx.session().await?).await,
    }
}
