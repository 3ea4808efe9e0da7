//! The program `qb-agent`: the command line of the agent.

use std::io::{IsTerminal as _, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, bail};
use clap::{CommandFactory as _, Parser};
use clap_complete::Shell;
use clap_mangen::Man;
use qb_agent::cluster::balancer::Service;
use qb_agent::context::config::CliOptions;
use qb_agent::context::enrolment;
use qb_agent::daemon;
use qb_agent::membership::join::{self, Join};
use qb_agent::membership::reset::{self, Reset};
use qb_agent::membership::show;
use qb_agent::monitor::preflight::local::{self, Planned};
use qb_agent::process::start;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// What is logged if the variable `QB_LOG` is not set.
const FILTER: &str = "info,openraft=error,libp2p=warn,multistream_select=warn";

/// The agent of a qb node: connects it to its site and carries out the orders that admins signed
#[derive(Parser)]
#[command(name = "qb-agent", version = qb_exec::version(), arg_required_else_help = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Run the agent in the foreground
    ///
    /// Options win over environment variables, those over the configuration file, and that over defaults.
    /// Example: qb-agent run --enroll site.enroll.json --address 10.20.1.11
    Run(Box<CliOptions>),
    /// Print the words and fingerprints of this node and its site, for comparison before the node is
    /// authorized
    Id(Box<CliOptions>),
    /// Check a site's enrolment file, show its words and install it for the agent
    ///
    /// Example: sudo qb-agent enroll site.enroll.json
    Enroll {
        /// Enrolment file, as `qb site create` writes it
        file: PathBuf,
        /// Path to install it at
        #[arg(long, value_name = "FILE", default_value = enrolment::SEARCH_PATHS[0])]
        into: PathBuf,
        #[command(flatten)]
        given: Box<CliOptions>,
    },
    /// Join a site by an invitation, which is read from stdin, and start the agent
    ///
    /// `qb up` prints invitations. Example: echo INVITATION | sudo qb-agent join
    Join {
        #[command(flatten)]
        given: Box<CliOptions>,
    },
    /// Change this machine's identity after its disk was moved or copied
    #[command(subcommand)]
    Identity(Change),
    /// Write man pages and shell completions, for building packages
    #[command(hide = true)]
    Man {
        /// Directory to write them to
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
    },
    /// Check this machine as the only node of a new cluster and print the findings as JSON; `qb up` runs it
    #[command(hide = true)]
    Preflight {
        #[command(flatten)]
        planned: Planned,
        #[command(flatten)]
        given: Box<CliOptions>,
    },
    /// Balance this node's connections to the API servers; qb-balancer.service runs it
    #[command(hide = true)]
    Balancer(Service),
    /// Run a process of the rehearsal driver; the agent starts it
    #[command(hide = true, disable_help_flag = true)]
    StandIn {
        /// Name of the process, and its options
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
}

#[derive(clap::Subcommand)]
enum Change {
    /// Continue as the same node on this machine, after the disk was moved here
    ///
    /// The old machine must never start with this state again: the site would quarantine the node. Example:
    /// sudo qb-agent identity adopt
    Adopt {
        #[command(flatten)]
        given: Box<CliOptions>,
    },
    /// Delete this machine's identity and state, so that it can join a site as a new node
    ///
    /// Refuses while an agent runs or the machine is in a cluster. Example: sudo qb-agent identity reset
    Reset {
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
        /// Directory of the state of a separate executor [default: /var/lib/qb/exec]
        #[arg(long, value_name = "DIR")]
        exec_state: Option<PathBuf>,
        #[command(flatten)]
        given: Box<CliOptions>,
    },
}

fn main() -> ExitCode {
    qb_exec::set_version(option_env!("QB_VERSION"));
    let ended = match Cli::parse().command {
        Command::Run(given) => run(*given).inspect_err(|e| qb_service::stopping(&format!("ending: {e:#}"))),
        Command::Id(given) => given.read().map_err(Into::into).and_then(|o| print(&show::lines(&o)?)),
        Command::Enroll { file, into, given } => given
            .read()
            .map_err(Into::into)
            .and_then(|o| print(&enrolment::install(&file, &into, &o.state_dir())?)),
        Command::Join { given } => {
            given.read().map_err(Into::into).and_then(|o| accept_invitation(o.state_dir()))
        }
        Command::Identity(Change::Adopt { given }) => {
            given.read().map_err(Into::into).and_then(|o| print(&reset::adopt(&o)?))
        }
        Command::Identity(Change::Reset { yes, exec_state, given }) => {
            given.read().map_err(Into::into).and_then(|o| reset_identity(&Reset::new(&o, exec_state), yes))
        }
        Command::Preflight { planned, given } => given
            .read()
            .map_err(Into::into)
            .and_then(|o| print(&serde_json::to_string(&local::findings(&planned, o)?)?)),
        Command::Balancer(service) => run_balancer(service),
        Command::Man { dir } => man(&dir).map_err(Into::into),
        Command::StandIn { args } => qb_exec::standin::main(&args).map_err(anyhow::Error::from),
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            qb_service::print_error(&format!("qb-agent: {e:#}"));
            ExitCode::FAILURE
        }
    }
}

fn print(text: &str) -> Result<()> {
    Ok(qb_service::print(text.trim_end())?)
}

/// Takes the invitation on the standard input, and starts the agent.
fn accept_invitation(state: PathBuf) -> Result<()> {
    if std::io::stdin().is_terminal() {
        qb_service::print_error("Paste the invitation, then press Enter and Ctrl-D:");
    }
    let join = Join { enrolment: enrolment::SEARCH_PATHS[0].into(), token: join::TOKEN.into(), state };
    let site = join.accept(std::io::stdin().lock())?;
    join::start_service()?;
    print(&format!("{site}\nThe agent is running and will join the site. Check with `qb node list`."))
}

/// Asks for confirmation unless `yes` is set, then deletes identity and state.
fn reset_identity(reset: &Reset, yes: bool) -> Result<()> {
    if !yes {
        if !std::io::stdin().is_terminal() {
            bail!(
                "cannot ask for confirmation, because the input is not a terminal: add --yes to reset without asking"
            );
        }
        write!(std::io::stderr(), "{}\nContinue? [y/N] ", reset.question())?;
        let mut answer = String::new();
        std::io::stdin().read_line(&mut answer)?;
        if !reset::agrees(&answer) {
            bail!("nothing was changed");
        }
    }
    print(&reset.run()?)
}

/// Writes man pages and shell completions.
fn man(dir: &std::path::Path) -> std::io::Result<()> {
    // Completions would also offer hidden commands, so those are left out.
    let all = Cli::command();
    let shown = all.get_subcommands().filter(|c| !c.is_hide_set()).cloned().collect::<Vec<_>>();
    let mut command = clap::Command::new("qb-agent")
        .version(qb_exec::version())
        .about(all.get_about().cloned().unwrap_or_default())
        .disable_help_subcommand(true)
        .subcommand_required(true)
        .subcommands(shown);
    for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
        clap_complete::generate_to(shell, &mut command, "qb-agent", dir)?;
    }
    command.build();
    for page in command.get_subcommands().chain([&command]) {
        Man::new(page.clone()).section("8").manual("qb").generate_to(dir)?;
    }
    Ok(())
}

fn run(given: CliOptions) -> Result<()> {
    let prepared = start::prepare(given.read()?)?;
    let fields = [
        ("QB_NODE", prepared.parts.identity.node.to_string()),
        ("QB_SITE", prepared.parts.enrolment.site.to_string()),
    ];
    qb_service::log("qb-agent", FILTER, &fields);
    prepared.log();
    qb_service::release_memory_at_rest();
    // Blocking work comes every 10 to 15 s. With tokio's default of 10 s, each would start a thread.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .thread_keep_alive(std::time::Duration::from_secs(20))
        .enable_all()
        .build()?;
    let ended = runtime.block_on(async {
        let mut term = signal(SignalKind::terminate())?;
        let stop = async move {
            tokio::select! {
                _ = term.recv() => {}
                _ = tokio::signal::ctrl_c() => {}
            }
        };
        daemon::run(prepared, stop).await
    });
    // A pending name lookup blocks a thread for many seconds if no DNS server answers; the end must not wait
    // for it.
    runtime.shutdown_background();
    ended
}

fn run_balancer(service: Service) -> Result<()> {
    // At a boot, the link may not be there yet.
    qb_service::run_from_original(&["/run/qb/bin/qb-agent", "/usr/bin/qb-agent"]);
    qb_service::log("qb-balancer", "info", &[]);
    qb_service::release_memory_at_rest();
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let (mut term, cancel) = (signal(SignalKind::terminate())?, CancellationToken::new());
        let stop = cancel.clone();
        tokio::spawn(async move {
            term.recv().await;
            stop.cancel();
        });
        service.run(cancel).await
    })
}
