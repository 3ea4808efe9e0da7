//! `qb node`.

pub mod authorize;
pub mod compare;
mod declare_off;
pub mod find;
pub mod label;
pub mod list;
pub mod logs;
pub(super) mod maintain;
pub(super) mod ntp;
pub(super) mod policy;
pub mod rename;
pub mod revoke;
mod shell;
pub mod show;
mod updates;

use qb_model::action::Action;
use qb_model::care::Task;
use qb_model::drain::DrainChoices;
use qb_model::question::Check;
use qb_orders::Request;

use crate::args::drain::{DrainArgs, DrainPolicyArgs};
use crate::args::filter::FilterArgs;
use crate::cmd::one_site;
use crate::cmd::work::{Source, Work, one_site_only};
use crate::context::Ctx;
use crate::error::CliError;

use authorize::AuthorizeArgs;
use list::list;
use logs::LogsArgs;
use maintain::MaintainArgs;
use policy::MaintenancePolicyArgs;
use revoke::{Then, revoke};
use show::show_one;

/// Reads the name of a check.
///
/// # Errors
/// There is no such check.
pub fn check(text: &str) -> Result<Check, String> {
    let found = Check::ALL.iter().find(|(_, word)| word.eq_ignore_ascii_case(text.trim()));
    found
        .map(|(check, _)| *check)
        .ok_or_else(|| format!("give one of {}", Check::ALL.map(|(_, word)| word).join(", ")))
}

/// The verbs of `qb node`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb node list
  qb node authorize --waiting
  qb node show lyon-r1-01 -o json")]
pub enum NodeCommand {
    /// List all machines, including those waiting to be authorized
    #[command(after_help = "Examples:
  qb node list --where 'state:waiting zone:rack-1'
  qb node list --where 'disk>80 os:debian' --sort -disk
  qb node list -o wide --watch")]
    List(FilterArgs),
    /// Show a node: its hardware, what it does, and what it waits for
    #[command(after_help = "Examples:
  qb node show lyon-r1-01
  qb node show k7mq-2v9d --watch
  qb node show lyon-r1-01 -o yaml")]
    Show {
        /// The node's name or fingerprint, or a unique prefix of one
        node: String,
    },
    /// Show lines of a machine's journal, through a tunnel that no relay can read
    Logs(LogsArgs),
    /// Run a read-only diagnostic check on a machine, without logging in
    #[command(after_help = "Examples:
  qb node run-check web-1 disks
  qb node run-check web-1 kernel-log
  qb node run-check web-1 packages -o json")]
    RunCheck {
        /// The node
        node: String,
        /// disks, links, routes, processes, packages, kernel-log or services
        #[arg(value_parser = check)]
        check: qb_model::question::Check,
    },
    /// Open a root shell on a machine, or run one command, without SSH; it is recorded and audited
    Shell(shell::ShellArgs),
    /// Copy a file to or from a machine, as root
    Cp(shell::CopyArgs),
    /// Show or set who may open shells and copy files; nobody may by default
    ShellPolicy(shell::ShellPolicyArgs),
    /// Let waiting machines into the site; the first time, this starts the site
    Authorize(AuthorizeArgs),
    /// Set or remove labels that the site uses, such as zone
    #[command(after_help = "Examples:
  qb node label lyon-r1-01 disk=ssd
  qb node label lyon-r1-01 disk-
  qb node label lyon-r1-01 rack=4 row=b --plan")]
    Label {
        /// The node
        node: String,
        /// KEY=VALUE sets a label, KEY- removes it
        #[arg(required = true, value_name = "KEY=VALUE|KEY-")]
        labels: Vec<String>,
    },
    /// Rename a node of the pool; nodes of a cluster keep their name
    Rename(rename::RenameArgs),
    /// Set a machine's time servers, in chrony or systemd-timesyncd
    SetNtp(ntp::NtpArgs),
    /// Mark nodes as unschedulable
    #[command(after_help = "Examples:
  qb node cordon lyon-r1-01
  qb node cordon lyon-r1-01 lyon-r1-02
  qb node cordon lyon-r1-01 --plan")]
    Cordon(MaintainArgs),
    /// Cordon nodes and evict their pods, within the workloads' disruption budgets
    #[command(after_help = "Examples:
  qb node drain lyon-r1-01
  qb node drain lyon-r1-01 lyon-r1-02 --batch 2
  qb node drain lyon-r1-01 --force --timeout 5m")]
    Drain {
        /// Which machines, and when.
        #[command(flatten)]
        which: MaintainArgs,
        /// Choices for the drains.
        #[command(flatten)]
        drain: DrainArgs,
    },
    /// Mark nodes as schedulable
    #[command(after_help = "Examples:
  qb node uncordon lyon-r1-01
  qb node uncordon --cluster prod
  qb node uncordon --all")]
    Uncordon(MaintainArgs),
    /// Drain and restart machines in turn; one that does not come back halts the rest
    #[command(after_help = "Examples:
  qb node reboot lyon-r1-01
  qb node reboot --cluster prod --batch 2
  qb node reboot --all --window \"sun 2-5 Europe/Paris\"")]
    Reboot {
        /// Which machines, and when.
        #[command(flatten)]
        which: MaintainArgs,
        /// Choices for the drains.
        #[command(flatten)]
        drain: DrainArgs,
    },
    /// Update the system's packages of machines in turn; drain and restart them if needed
    #[command(after_help = "Examples:
  qb node update lyon-r1-01
  qb node update --cluster prod --security
  qb node update --all --window \"sat,sun 22-4 Europe/Paris\" --every 7d")]
    Update {
        /// Which machines, and when.
        #[command(flatten)]
        which: MaintainArgs,
        /// Install only security updates
        #[arg(long)]
        security: bool,
        /// Choices for the drains.
        #[command(flatten)]
        drain: DrainArgs,
    },
    /// Show each machine's pending system updates, and whether it needs a reboot
    #[command(after_help = "Examples:
  qb node updates
  qb node updates -o json
  qb node updates --site lyon")]
    Updates,
    /// Show the progress of drains, reboots and updates
    #[command(after_help = "Examples:
  qb node maintenance --watch
  qb node maintenance -o json
  qb node maintenance --site lyon")]
    Maintenance,
    /// Show or set the maintenance window, on-site consent, and whether upgrades drain nodes
    Policy(MaintenancePolicyArgs),
    /// Show or change the default drain options, which healing also uses
    #[command(after_help = "Examples:
  qb node drain-policy
  qb node drain-policy --delete-emptydir-data --timeout 1h --on-timeout delete
  qb node drain-policy --reset")]
    DrainPolicy(DrainPolicyArgs),
    /// Stop a drain, reboot or update before it reaches the next machine
    #[command(after_help = "Examples:\n  qb node halt m1\n  qb node halt m1 --plan\n  qb node halt m1 --yes")]
    Halt {
        /// Its name, as `qb node maintenance` shows it
        name: qb_model::Name,
    },
    /// Declare that a lost machine is off, so that its pods and volumes move to other nodes
    DeclareOff(declare_off::DeclareOffArgs),
    /// Remove a node from the site permanently
    #[command(after_help = "Examples:
  qb node revoke lyon-r1-01 --plan
  qb node revoke lyon-r1-01
  qb node revoke lyon-r1-01 --then wipe --confirm lyon-r1-01")]
    Revoke {
        /// The node
        node: String,
        /// What the node does once it learns that it was revoked
        #[arg(long, value_enum, default_value_t)]
        then: Then,
    },
}

impl NodeCommand {
    /// Whether it changes the site.
    pub fn changes(&self) -> bool {
        match self {
            Self::Policy(args) => args.changes(),
            Self::DrainPolicy(args) => args.changes(),
            Self::ShellPolicy(args) => args.allow.is_some(),
            Self::Shell(_) | Self::Cp(_) => false,
            _ => !matches!(
                self,
                Self::List(_)
                    | Self::Show { .. }
                    | Self::Logs(_)
                    | Self::RunCheck { .. }
                    | Self::Maintenance
                    | Self::Updates
            ),
        }
    }

    /// What a verb asks for that works for one site and for many.
    pub(super) fn request(&self, ctx: &Ctx) -> Result<Work, CliError> {
        let maintain = |which: &MaintainArgs, task, drain| which.request(task, drain, &ctx.globals.rollout);
        Ok(match self {
            Self::Label { node, labels } => {
                Request::LabelNode { node: node.clone(), labels: label::label_changes(labels)? }.into()
            }
            Self::SetNtp(args) => args.request()?.into(),
            Self::Cordon(which) => maintain(which, Task::Cordon, DrainChoices::default())?,
            Self::Uncordon(which) => maintain(which, Task::Uncordon, DrainChoices::default())?,
            Self::Drain { which, drain } => maintain(which, Task::Drain, drain.choices())?,
            Self::Reboot { which, drain } => maintain(which, Task::Reboot, drain.choices())?,
            Self::Update { which, security, drain } => {
                maintain(which, if *security { Task::SecurityUpdate } else { Task::Update }, drain.choices())?
            }
            Self::Halt { name } => Action::NodeMaintainStop { name: name.clone() }.into(),
            Self::Policy(args) => policy::action(args)?.into(),
            Self::DrainPolicy(args) => policy::drain_action(args)?.into(),
            _ => return Err(one_site_only()),
        })
    }
}

/// Runs the command.
///
/// # Errors
/// The site cannot be reached or refuses, or an argument is wrong.
pub async fn run(ctx: &Ctx, verb: NodeCommand) -> Result<(), CliError> {
    let mut session = ctx.session().await?;
    let result = match verb {
        NodeCommand::List(rows) => list(&mut session, &rows).await,
        NodeCommand::Show { node } => show_one(&mut session, &node).await,
        NodeCommand::Logs(args) => logs::run(&mut session, &args).await,
        NodeCommand::RunCheck { node, check } => logs::run_check(&mut session, &node, check).await,
        NodeCommand::Shell(args) => Box::pin(shell::run(&mut session, args)).await,
        NodeCommand::Cp(args) => Box::pin(shell::copy(&mut session, &args)).await,
        NodeCommand::ShellPolicy(args) => Box::pin(shell::policy(&mut session, &args)).await,
        NodeCommand::Policy(args) if !args.changes() => policy::show(&session).await,
        NodeCommand::DrainPolicy(args) if !args.changes() => policy::show_drains(&session).await,
        NodeCommand::Authorize(args) => authorize::run(&mut session, args).await,
        NodeCommand::Rename(args) => rename::run(&mut session, &args).await,
        NodeCommand::DeclareOff(args) => declare_off::run(&mut session, &args).await,
        NodeCommand::Updates => updates::list(&mut session).await,
        NodeCommand::Maintenance => maintain::list(&mut session).await,
        NodeCommand::Revoke { node, then } => revoke(&mut session, &node, then).await,
        other => one_site::carry_out(other.request(ctx)?, &mut session, &Source::default()).await,
    };
    match result {
        Err(error) => Err(session.qualify(error).await),
        done => done,
    }
}
