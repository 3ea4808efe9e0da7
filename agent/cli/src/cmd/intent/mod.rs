//! `qb intent`.

pub mod approve;
mod envelope;
pub mod find;
pub mod list;
mod proposals;
pub mod send;
pub mod show;
pub mod withdraw;

use crate::context::Ctx;
use crate::error::CliError;

use list::list;
use send::send;
use show::show_one;
use withdraw::{release, withdraw};

/// The verbs of `qb intent`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb intent list
  qb intent show 01K9P4XW --watch
  qb intent withdraw 01K9P4XW")]
pub enum IntentCommand {
    /// List the latest intents and their outcomes
    #[command(after_help = "Examples:\n  qb intent list\n  qb intent list --watch\n  qb intent list -o json")]
    List,
    /// Show an intent: what it orders, and what it waits for
    #[command(after_help = "Examples:
  qb intent show 01K9P4XW
  qb intent show 01K9P4XW --watch
  qb intent show 01K9P4XW -o yaml")]
    Show {
        /// The intent's id or digest, or a unique prefix of one
        intent: String,
    },
    /// Sign a proposal, or another administrator's intent that needs more signatures
    #[command(after_help = "Examples:
  qb intent approve 01K9P6QH --plan
  qb intent approve 01K9P6QH
  qb intent approve 01K9P6QH --key ana

Prints the whole intent before it asks you to sign. `qb intent list` and `qb site status` show which
intents wait for your signature.")]
    Approve {
        /// The intent's id or digest, a unique prefix of one, or a file with the signed intent
        intent: String,
    },
    /// Resend a signed intent that did not reach the site
    #[command(after_help = "Examples:
  qb intent send 01K9P4XW
  qb intent send signed.json
  qb --door https://10.20.1.11:8443 intent send 01K9P4XW")]
    Send {
        /// The intent's id, or a file with the signed intent
        intent: String,
    },
    /// Cancel an intent that is not finished or not delivered; withdraw or decline a proposal
    #[command(after_help = "Examples:
  qb intent withdraw 01K9P4XW --plan
  qb intent withdraw 01K9P4XW
  qb intent withdraw 01K9P4XW --yes")]
    Withdraw {
        /// The intent's id or digest, or a unique prefix of one
        intent: String,
    },
    /// Continue an intent that is on hold because its signer's key was revoked as compromised
    #[command(after_help = "Examples:
  qb intent list
  qb intent release 01K9P6QH --plan
  qb intent release 01K9P6QH")]
    Release {
        /// The intent's id or digest, or a unique prefix of one
        intent: String,
    },
}

impl IntentCommand {
    /// Whether the verb takes `--plan`.
    pub fn changes(&self) -> bool {
        matches!(self, Self::Withdraw { .. } | Self::Release { .. } | Self::Approve { .. })
    }
}

/// Runs the command.
///
/// # Errors
/// The site cannot be reached or refuses, or an argument is wrong.
pub async fn run(ctx: &Ctx, verb: IntentCommand) -> Result<(), CliError> {
    let mut session = ctx.session().await?;
    match verb {
        IntentCommand::List => list(&mut session).await,
        IntentCommand::Show { intent } => show_one(&mut session, &intent).await,
        IntentCommand::Send { intent } => send(&session, &intent).await,
        IntentCommand::Approve { intent } => approve::run(&mut session, &intent).await,
        IntentCommand::Withdraw { intent } => withdraw(&mut session, &intent).await,
        IntentCommand::Release { intent } => release(&mut session, &intent).await,
    }
}
