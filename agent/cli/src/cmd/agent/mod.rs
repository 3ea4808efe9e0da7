//! `qb agent`: the agents of all nodes, and their upgrade.

pub mod follow;
pub mod list;
pub mod upgrade;

use qb_orders::Request;

use crate::cmd::one_site;
use crate::cmd::work::{Work, one_site_only};
use crate::context::Ctx;
use crate::error::CliError;
use crate::follow::watch::print_or_watch;

use list::listed;
use upgrade::{UpgradeArgs, upgrade};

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

    /// What a verb asks for. One site resolves the first nodes of an upgrade before it builds the same request.
    pub(super) fn request(&self) -> Result<Work, CliError> {
        match self {
            Self::Upgrade(args) if args.names_first() => Err(CliError::usage(
                "For many sites, leave out --first and --first-zone: each site chooses its first node.",
            )
            .remedy("to choose the first sites, give --waves and --canary")),
            Self::Upgrade(args) => Ok(args.request(&[]).into()),
            Self::Stop => Ok(Request::StopUpgrade(None).into()),
            Self::List => Err(one_site_only()),
        }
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
        AgentCommand::Upgrade(args) if !args.names_first() => {
            Err(CliError::usage("Name the nodes that go first: --first NODE,NODE or --first-zone ZONE."))
        }
        AgentCommand::Upgrade(args) => upgrade(&mut ctx.session().await?, &args).await,
        other => one_site::run(ctx, other.request()?).await,
    }
}
