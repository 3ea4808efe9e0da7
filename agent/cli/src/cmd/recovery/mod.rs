//! `qb recovery`: keys that can replace all owners at once.

pub mod replace;
pub mod show;

use qb_model::action::Action;
use qb_model::charter::Recovery;

use crate::args::recovery::{RecoveryCommand, SetArgs, UseArgs};
use crate::change::Change;
use crate::context::Ctx;
use crate::context::session::Session;
use crate::error::CliError;
use crate::proof::audit;

use replace::{replace, sign};
use show::show;

/// Runs the command.
///
/// # Errors
/// The site cannot be reached or refuses, or an argument is wrong.
pub async fn run(ctx: &Ctx, verb: RecoveryCommand) -> Result<(), CliError> {
    let mut session = match &verb {
        RecoveryCommand::Use(UseArgs { with, .. }) | RecoveryCommand::Sign { with, .. } => {
            ctx.recovery_session(with).await?
        }
        _ => ctx.session().await?,
    };
    match verb {
        RecoveryCommand::Show => {
            let trust = audit::trust_state(&session).await?;
            let now = session.api.head().await?.log_time;
            show(ctx, &trust, now)
        }
        RecoveryCommand::Set(args) => {
            let command = command_line(&args);
            let mut keys = args.keys.0;
            keys.sort_unstable();
            keys.dedup();
            let recovery = Some(Recovery { threshold: args.threshold, keys });
            order(&mut session, recovery, command).await
        }
        RecoveryCommand::Remove => order(&mut session, None, "qb recovery remove".to_owned()).await,
        RecoveryCommand::Use(args) => replace(&session, &args).await,
        RecoveryCommand::Sign { file, with } => sign(&session, &file, &with).await,
    }
}

fn command_line(args: &SetArgs) -> String {
    let keys: Vec<String> = args.keys.0.iter().map(ToString::to_string).collect();
    format!("qb recovery set {} --threshold {}", keys.join(","), args.threshold)
}

async fn order(
    session: &mut Session<'_>,
    recovery: Option<Recovery>,
    command: String,
) -> Result<(), CliError> {
    let change = Change::new(Action::RecoverySet { recovery }, command);
    if let Some(view) = session.change(&change).await? {
        session.finish(&view, "the change of the recovery keys is accepted", Some("qb recovery show"))?;
    }
    Ok(())
}
