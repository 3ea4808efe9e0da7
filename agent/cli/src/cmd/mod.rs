//! The commands: a folder or file for each noun, and in a folder a file for each verb.

pub mod admin;
pub mod agent;
pub mod alert;
mod apply;
pub mod audit;
pub mod backup;
pub mod bundle;
pub mod cluster;
pub mod completion;
pub mod doctor;
pub mod events;
mod heal;
pub mod intent;
pub mod key;
pub mod kubectl;
pub mod man;
pub mod node;
pub mod overview;
pub mod package;
pub mod policy;
pub mod portal;
pub mod preflight;
pub mod recovery;
pub mod relay;
pub mod release;
mod secret;
mod session;
pub mod site;
mod support;
pub mod token;
pub mod up;

use crate::args::audit::AuditCommand;
use crate::args::backup::BackupCommand;
use crate::args::bundle::BundleCommand;
use crate::args::cluster::ClusterCommand;
use crate::args::recovery::RecoveryCommand;
use crate::args::site::SiteCommand;
use crate::args::token::TokenCommand;
use crate::args::{Cli, Command, Output};
use crate::context::Ctx;
use crate::error::{CliError, Exit};
use crate::out::Out;

/// Runs a command line.
///
/// # Errors
/// The command failed; the error contains the exit code.
pub async fn run(cli: Cli, env: &dyn Fn(&str) -> Option<String>) -> Result<Exit, CliError> {
    check_flags(&cli)?;
    if let Some(Command::Completion(args)) = &cli.command {
        completion::script(&Out::new(&cli.globals, env), args)?;
        return Ok(Exit::Done);
    }
    if let Some(Command::Complete(args)) = &cli.command {
        completion::run(cli.globals.clone(), env, args).await?;
        return Ok(Exit::Done);
    }
    if let Some(Command::Man(args)) = &cli.command {
        man::run(args)?;
        return Ok(Exit::Done);
    }
    if let Some(Command::Release(verb)) = &cli.command {
        release::run(&Out::new(&cli.globals, env), verb)?;
        return Ok(Exit::Done);
    }
    let ctx = match Ctx::new(cli.globals.clone(), env) {
        Ok(ctx) => ctx,
        Err(error) => return doctor::without_config(&cli, &error),
    };
    let Some(command) = cli.command else { return overview::overview(&ctx).await };
    // Ctrl-C ends the process at any time. Only commands that follow a change catch it, to say what continues.
    dispatch(&ctx, command).await
}

async fn dispatch(ctx: &Ctx, command: Command) -> Result<Exit, CliError> {
    match command {
        Command::Up(args) => up::up(ctx, args).await?,
        Command::Down => up::down::down(ctx).await?,
        Command::Site(SiteCommand::Verify) => return site::verify::run(ctx).await,
        Command::Site(verb) => site::run(ctx, verb).await?,
        Command::Node(verb) => node::run(ctx, verb).await?,
        Command::Kubectl(args) => return kubectl::run(ctx, args).await,
        Command::Cluster(verb) => cluster::run(ctx, verb).await?,
        Command::Backup(verb) => backup::run(ctx, verb).await?,
        Command::Preflight(args) => return preflight::run(ctx, args).await,
        Command::Intent(verb) => intent::run(ctx, verb).await?,
        Command::Bundle(verb) => bundle::run(ctx, verb).await?,
        Command::Agent(verb) => agent::run(ctx, verb).await?,
        Command::Admin(verb) => admin::run(ctx, verb).await?,
        Command::Relay(verb) => relay::run(ctx, verb).await?,
        Command::Session(verb) => session::run(ctx, verb).await?,
        Command::Package(verb) => package::run(ctx, verb).await?,
        Command::Token(verb) => token::run(ctx, verb).await?,
        Command::Policy(verb) => policy::run(&mut ctx.session().await?, verb).await?,
        Command::Apply { files } => return apply::run(ctx, &files).await,
        Command::Recovery(verb) => recovery::run(ctx, verb).await?,
        Command::Key(verb) => key::run(ctx, verb)?,
        Command::Alert(verb) => alert::run(ctx, verb).await?,
        Command::Heal(verb) => heal::run(&mut ctx.session().await?, verb).await?,
        Command::Audit(verb) => return audit::run(ctx, verb).await,
        Command::Events(args) => events::events(ctx, args).await?,
        Command::Portal(args) => portal::run(ctx, &args).await?,
        Command::Support(verb) => support::run(ctx, verb).await?,
        Command::Doctor => return doctor::run(ctx).await,
        // Handled in `run`, since they need no configuration.
        Command::Completion(_) | Command::Complete(_) | Command::Man(_) | Command::Release(_) => {}
    }
    Ok(Exit::Done)
}

/// Refuses flags that the command does not take.
fn check_flags(cli: &Cli) -> Result<(), CliError> {
    let globals = &cli.globals;
    let plans = cli.command.as_ref().is_some_and(Command::plans);
    if (globals.plan.is_some() || globals.expect.is_some()) && !plans {
        return Err(CliError::usage(
            "This command takes neither --plan nor --expect: they are for commands that sign an intent.",
        ));
    }
    let watches = cli.command.as_ref().is_some_and(Command::watches);
    if globals.watch && !watches {
        return Err(CliError::usage("--watch can only be used with commands that list or show something."));
    }
    let packages = matches!(&cli.command, Some(Command::Package(verb)) if verb.writes());
    let writes = packages
        || matches!(
            &cli.command,
            Some(Command::Site(SiteCommand::Enroll(_) | SiteCommand::Export { .. }))
                | Some(Command::Cluster(ClusterCommand::Kubeconfig(_)))
                | Some(Command::Audit(AuditCommand::Export))
                | Some(Command::Recovery(RecoveryCommand::Use(_)))
                | Some(Command::Token(TokenCommand::Mint(_)))
                | Some(Command::Backup(BackupCommand::Save { .. } | BackupCommand::Fetch { .. }))
                | Some(Command::Bundle(
                    BundleCommand::Build(_) | BundleCommand::Merge { .. } | BundleCommand::Export { .. }
                ))
        );
    if let Some(Output::File(path)) = &globals.output
        && !writes
    {
        return Err(CliError::usage(format!("-o {}: this command writes no file.", path.display()))
            .remedy("give an output format: -o table, wide, json, yaml or name"));
    }
    Ok(())
}
