//! Which commands take which of the global flags.

use super::audit::AuditCommand;
use super::backup::BackupCommand;
use super::bundle::BundleCommand;
use super::cluster::ClusterCommand;
use super::recovery::RecoveryCommand;
use super::site::SiteCommand;
use super::token::TokenCommand;
use super::{Cli, Command, admin, agent, node, sso};
use crate::args::Output;
use crate::error::CliError;

/// Whether a command does nothing but sign one change, so that a proposal can stand for it.
fn is_proposable(command: &Command) -> bool {
    use ClusterCommand as Cluster;
    use admin::AdminCommand as Admin;
    use node::NodeCommand as Node;
    match command {
        Command::Policy(verb) => verb.changes(),
        Command::Sso(sso::SsoCommand::Group(_))
        | Command::Admin(Admin::Add { .. } | Admin::Remove { .. } | Admin::Role { .. })
        | Command::Admin(Admin::AddKey { .. } | Admin::RevokeKey { .. })
        | Command::Node(Node::Rename(_) | Node::Revoke { .. } | Node::Label { .. })
        | Command::Cluster(
            Cluster::Set(_)
            | Cluster::Grant(_)
            | Cluster::Ungrant(_)
            | Cluster::Detach { .. }
            | Cluster::Delete { .. },
        ) => true,
        _ => false,
    }
}

/// Whether a command gives an order that can wait for another one.
fn is_queueable(command: &Command) -> bool {
    use ClusterCommand as Cluster;
    matches!(
        command,
        Command::Agent(agent::AgentCommand::Upgrade(_))
            | Command::Cluster(
                Cluster::Attach(_)
                    | Cluster::Upgrade(_)
                    | Cluster::RotateCa(_)
                    | Cluster::Set(_)
                    | Cluster::Release { .. }
            )
    )
}

/// Refuses flags that the command does not take.
pub(super) fn check(cli: &Cli) -> Result<(), CliError> {
    let globals = &cli.globals;
    let plans = cli.command.as_ref().is_some_and(Command::plans);
    if (globals.plan.is_some() || globals.expect.is_some()) && !plans {
        return Err(CliError::usage(
            "This command takes neither --plan nor --expect: they are for commands that sign an intent.",
        ));
    }
    if globals.propose && (globals.selector().is_some() || !cli.command.as_ref().is_some_and(is_proposable)) {
        return Err(CliError::usage(
            "This command cannot be proposed: --propose is for single changes of one site.",
        )
        .remedy("propose it in the portal, or ask an administrator who may sign it"));
    }
    if globals.queue && !cli.command.as_ref().is_some_and(is_queueable) {
        return Err(CliError::usage(
            "This command cannot be queued: --queue is for attach, upgrade, rotate-ca, set and release of a cluster, and for an upgrade of the agents.",
        )
        .remedy("repeat it without --queue"));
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
                    BundleCommand::Build(_)
                        | BundleCommand::Merge { .. }
                        | BundleCommand::Sign { .. }
                        | BundleCommand::Export { .. }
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
