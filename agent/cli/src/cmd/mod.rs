//! The commands: a folder or file for each noun, and in a folder a file for each verb.
//!
//! The grammar is `qb [flags] <noun> <verb> [OBJECT...]`. Nouns are singular, as in the API.

pub mod admin;
pub mod agent;
pub mod alert;
mod all_sites;
mod apply;
pub mod audit;
pub mod backup;
pub mod bundle;
mod checked;
pub mod cluster;
mod cluster_secret;
pub mod completion;
pub mod doctor;
pub mod events;
mod flags;
pub mod fleet;
mod heal;
pub mod help;
pub mod intent;
pub mod key;
pub mod kubectl;
pub mod login;
pub mod man;
pub mod node;
mod one_site;
pub mod overview;
pub mod package;
mod planning;
pub mod policy;
pub mod portal;
pub mod preflight;
pub mod recovery;
pub mod relay;
pub mod release;
mod scope;
mod secret;
pub mod serve;
mod session;
mod setting;
pub mod site;
pub mod sso;
mod support;
pub mod token;
pub mod up;
mod work;

use std::path::PathBuf;

use crate::args::Globals;
use crate::context::Ctx;
use crate::error::{CliError, Exit};
use crate::out::Out;

use audit::AuditCommand;
use backup::BackupCommand;
use bundle::BundleCommand;
use cluster::ClusterCommand;
use recovery::RecoveryCommand;
use site::SiteCommand;
use token::TokenCommand;
use work::Work;

/// Install and run Kubernetes on your own machines, by orders that administrators sign.
#[derive(Debug, clap::Parser)]
#[command(name = "qb", version, disable_help_subcommand = true)]
#[command(after_help = "Examples:
  qb node authorize --waiting              let all waiting machines into the site
  qb cluster attach clus100 -n 3 --plan    show what attaching three nodes would do
  qb audit verify                          verify the log of all orders")]
pub struct Cli {
    /// The flags of every command.
    #[command(flatten)]
    pub globals: Globals,
    /// The command; without one, `qb` prints the state of the current site.
    #[command(subcommand)]
    pub command: Option<Command>,
}

/// The nouns that a command begins with.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Create a site and a Kubernetes cluster on this machine
    Up(up::UpArgs),
    /// Undo `qb up`: delete the site of this machine, with its clusters and keys
    #[command(after_help = "Examples:
  sudo qb down
  sudo qb down --confirm oslo-1
  sudo qb down --confirm oslo-1 --quiet

Deletes the clusters on this machine with all their data, the site with its keys, and what the agent
stored, backups too. The packages stay, and so do keys that you brought or that another site uses.
Refuses while other machines belong to the site.")]
    Down,
    /// Create, choose and inspect sites; a site is a group of machines, such as one building
    #[command(subcommand)]
    Site(SiteCommand),
    /// Run many sites as one: their people, orders, rollouts and state
    #[command(subcommand)]
    Fleet(fleet::FleetCommand),
    /// Let machines into the site, list them, remove them
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Create clusters, attach nodes to them, upgrade and back them up
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Apply YAML files that describe sites, or a template with a table of sites; with --plan, exit code 2 means that there are changes
    #[command(after_help = "Examples:
  qb apply -f site.yaml --plan
  qb apply -f site.yaml
  qb apply -f sites/lyon --yes")]
    Apply {
        /// A YAML file, a CSV table, or a folder of them; `qb site export` writes one
        #[arg(short = 'f', long = "file", value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
    },
    /// Schedule backups, copy them out of the site, and restore lost clusters
    #[command(subcommand)]
    Backup(BackupCommand),
    /// Run kubectl on a cluster, through a tunnel
    Kubectl(kubectl::KubectlArgs),
    /// Check machines, and the network between them, before they join a cluster; changes nothing
    #[command(args_conflicts_with_subcommands = true)]
    Preflight(preflight::PreflightArgs),
    /// List, approve, resend and withdraw intents: the orders that administrators sign
    #[command(subcommand)]
    Intent(intent::IntentCommand),
    /// Manage bundles: signed files with all software of a cluster or an agent
    #[command(subcommand)]
    Bundle(BundleCommand),
    /// List the releases of Kubernetes that qb can install, and get newer ones
    #[command(subcommand)]
    Release(release::ReleaseCommand),
    /// List the versions of the agents on all nodes, and upgrade them
    #[command(subcommand)]
    Agent(agent::AgentCommand),
    /// Manage the site's administrators and their keys
    #[command(subcommand)]
    Admin(admin::AdminCommand),
    /// Set up single sign-on with the company's OpenID Connect provider
    #[command(subcommand)]
    Sso(sso::SsoCommand),
    /// Log in with your company account
    Login(login::LoginArgs),
    /// Delete your login from this computer
    #[command(after_help = "Examples:
  qb logout
  qb logout --site lyon
  qb logout --all-sites

If others may have copied the login, an owner ends it: qb sso revoke PERSON")]
    Logout,
    /// Manage join tokens: with one, machines join the site without being authorized one by one
    #[command(subcommand)]
    Token(TokenCommand),
    /// Manage the relays that make the site reachable over the internet
    #[command(subcommand)]
    Relay(relay::RelayCommand),
    /// List and end the logins of your key at a machine or a relay
    #[command(subcommand)]
    Session(session::SessionCommand),
    /// Build, verify and download the package that installs the agent for this site
    #[command(subcommand)]
    Package(package::PackageCommand),
    /// Manage the signing keys on this computer
    #[command(subcommand)]
    Key(key::KeyCommand),
    /// Show or change the site's policy: the rules that its owners set
    #[command(subcommand)]
    Policy(policy::PolicyCommand),
    /// Manage recovery keys, which can replace all owners in an emergency
    #[command(subcommand)]
    Recovery(RecoveryCommand),
    /// List and silence alerts, and configure notifications
    #[command(subcommand)]
    Alert(alert::AlertCommand),
    /// Show, configure and pause the automatic healing of unhealthy nodes
    #[command(subcommand)]
    Heal(heal::HealCommand),
    /// List, export and verify the log of all orders
    #[command(subcommand)]
    Audit(AuditCommand),
    /// Stream the site's events
    Events(events::EventsArgs),
    /// Open the web portal on this computer; what it changes is signed with your key here
    Portal(portal::PortalArgs),
    /// Serve plain REST routes with a bearer token; what they change is signed with your key here
    Serve(serve::ServeArgs),
    /// Check this computer's configuration, keys and connections
    #[command(after_help = "Examples:
  qb doctor
  qb doctor --site lyon
  qb doctor --door https://10.20.1.11:8443")]
    Doctor,
    /// Collect diagnostic data for support
    #[command(subcommand)]
    Support(support::SupportCommand),
    /// Print the script that completes qb's commands in a shell
    Completion(completion::CompletionArgs),
    /// Print what a word can be completed to, for the completion scripts
    #[command(name = "__complete", hide = true)]
    Complete(completion::CompleteArgs),
    /// Write the man pages, for packages
    #[command(hide = true)]
    Man(man::ManArgs),
}

impl Command {
    /// Whether the command takes `--plan` and `--expect`. Others refuse these flags, so that somebody who
    /// asks for a plan never triggers the change itself.
    pub fn plans(&self) -> bool {
        match self {
            Self::Up(_) | Self::Apply { .. } => true,
            Self::Site(c) => c.changes(),
            Self::Fleet(c) => c.changes(),
            Self::Node(c) => c.changes(),
            Self::Cluster(c) => c.changes(),
            Self::Admin(c) => c.changes(),
            Self::Sso(c) => c.changes(),
            Self::Policy(c) => c.changes(),
            Self::Recovery(c) => c.changes(),
            Self::Bundle(c) => c.changes(),
            Self::Intent(c) => c.changes(),
            Self::Relay(c) => c.changes(),
            Self::Agent(c) => c.changes(),
            Self::Token(c) => c.changes(),
            Self::Alert(c) => c.changes(),
            Self::Backup(c) => c.changes(),
            Self::Heal(c) => !matches!(c, heal::HealCommand::Status),
            _ => false,
        }
    }

    /// What it asks of many sites. One site gets the same from the same function of its noun.
    ///
    /// # Errors
    /// An argument is wrong, or the command is for one site only.
    async fn request(&self, ctx: &Ctx) -> Result<Work, CliError> {
        match self {
            Self::Node(verb) => verb.request(ctx),
            Self::Cluster(verb) => verb.request(ctx),
            Self::Admin(verb) => verb.request(),
            Self::Sso(verb) => verb.request(ctx).await,
            Self::Policy(verb) => verb.request(None),
            Self::Recovery(verb) => verb.request(ctx),
            Self::Bundle(verb) => verb.request(),
            Self::Relay(verb) => verb.action(None).map(Work::from),
            Self::Agent(verb) => verb.request(),
            Self::Alert(verb) => verb.request(),
            Self::Backup(verb) => verb.request(),
            Self::Heal(verb) => verb.request(),
            _ => Err(work::one_site_only()),
        }
    }

    /// Whether the command takes `--watch`.
    pub fn watches(&self) -> bool {
        match self {
            Self::Node(
                node::NodeCommand::RunCheck { .. }
                | node::NodeCommand::Shell(_)
                | node::NodeCommand::Cp(_)
                | node::NodeCommand::ShellPolicy(_)
                | node::NodeCommand::Policy(_)
                | node::NodeCommand::DrainPolicy(_),
            ) => false,
            Self::Node(c) => !c.changes(),
            Self::Cluster(c) => c.watches(),
            Self::Agent(c) => !c.changes(),
            Self::Site(c) => matches!(c, SiteCommand::Status | SiteCommand::Queue),
            Self::Intent(c) => matches!(c, intent::IntentCommand::List | intent::IntentCommand::Show { .. }),
            Self::Alert(alert::AlertCommand::List)
            | Self::Heal(heal::HealCommand::Status)
            | Self::Events(_) => true,
            _ => false,
        }
    }
}

/// Runs a command line.
///
/// # Errors
/// The command failed; the error contains the exit code.
pub async fn run(cli: Cli, env: &dyn Fn(&str) -> Option<String>) -> Result<Exit, CliError> {
    flags::check(&cli)?;
    scope::check(&cli, env)?;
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
    let paths = crate::local::config::Paths::find(cli.globals.config.as_deref(), env);
    if let Ok(paths) = &paths {
        crate::local::catalogue::use_folder(paths.catalogue());
    }
    if let Some(Command::Release(verb)) = &cli.command {
        Box::pin(release::run(&Out::new(&cli.globals, env), paths, verb)).await?;
        return Ok(Exit::Done);
    }
    let mut ctx = match Ctx::new(cli.globals.clone(), env) {
        Ok(ctx) => ctx,
        Err(error) => return doctor::without_config(&cli, &error),
    };
    Box::pin(scope::choose_site(&mut ctx, cli.command.as_ref())).await?;
    let Some(command) = cli.command else { return overview::overview(&ctx).await };
    execute(&ctx, command).await
}

/// Runs a command whose flags are checked, at the site or sites that the context selects.
pub(crate) async fn execute(ctx: &Ctx, command: Command) -> Result<Exit, CliError> {
    // Ctrl-C ends the process at any time. Only commands that follow a change catch it, to say what continues.
    match ctx.globals.selector().filter(|_| !scope::handles_selector(&command)) {
        Some(_) if all_sites::lists(&command) => Box::pin(all_sites::run(ctx, command)).await,
        Some(selector) => Box::pin(fleet::many::run(ctx, selector, &command)).await.map(|()| Exit::Done),
        None => dispatch(ctx, command).await.map_err(|error| ctx.out.error_with_site(error)),
    }
}

async fn dispatch(ctx: &Ctx, command: Command) -> Result<Exit, CliError> {
    match command {
        Command::Up(args) => up::up(ctx, args).await?,
        Command::Down => up::down::down(ctx).await?,
        Command::Site(SiteCommand::Verify) => return site::verify::run(ctx).await,
        Command::Site(verb) => site::run(ctx, verb).await?,
        Command::Fleet(verb) => return Box::pin(fleet::run(ctx, verb)).await,
        Command::Node(verb) => node::run(ctx, verb).await?,
        Command::Kubectl(args) => return kubectl::run(ctx, args).await,
        Command::Cluster(verb) => cluster::run(ctx, verb).await?,
        Command::Backup(verb) => backup::run(ctx, verb).await?,
        Command::Preflight(args) => return preflight::run(ctx, args).await,
        Command::Intent(verb) => intent::run(ctx, verb).await?,
        Command::Bundle(verb) => bundle::run(ctx, verb).await?,
        Command::Agent(verb) => agent::run(ctx, verb).await?,
        Command::Admin(verb) => admin::run(ctx, verb).await?,
        Command::Sso(verb) => Box::pin(sso::run(ctx, verb)).await?,
        Command::Login(args) => Box::pin(login::login(ctx, &args)).await?,
        Command::Logout => login::logout(ctx)?,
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
        Command::Serve(args) => serve::run(ctx, &args).await?,
        Command::Support(verb) => support::run(ctx, verb).await?,
        Command::Doctor => return doctor::run(ctx).await,
        // Handled in `run`, since they need no configuration.
        Command::Completion(_) | Command::Complete(_) | Command::Man(_) | Command::Release(_) => {}
    }
    Ok(Exit::Done)
}
