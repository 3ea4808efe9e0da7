//! `qb-exec`: the executor as a root process of its own. Only this program changes the host. It accepts signed orders
//! from the agent at a unix socket, and no other input.

mod pick;
mod serve;
mod user;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// The executor of a qb node: verifies and carries out orders that administrators signed
#[derive(Parser)]
#[command(name = "qb-exec", version = qb_exec::version(), arg_required_else_help = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Serve the agent at a unix socket
    Serve(serve::Options),
    /// Select the version that a unit starts; run by the unit
    #[command(hide = true)]
    Pick(pick::Options),
    /// Check whether the package may be removed: not while this machine carries a cluster
    RemovalCheck(Removal),
    /// Allow the removal of the package until the next boot, although this machine carries a cluster
    AllowRemoval {
        /// The last two words that `qb-agent id` shows for the node
        #[arg(num_args = 2, value_names = ["WORD", "WORD"], required = true)]
        words: Vec<String>,
        #[command(flatten)]
        removal: Removal,
    },
    /// Remove all clusters from this machine, if the removal is allowed; run by the package
    #[command(hide = true)]
    GiveUp(Removal),
    /// Do one job on this host; started by the executor through systemd
    #[command(hide = true)]
    Host {
        /// The file with the job
        file: PathBuf,
    },
    /// Run the job of one shell session; started by the executor through systemd
    #[command(hide = true)]
    Shell {
        /// The executor's socket for this session
        socket: PathBuf,
    },
    /// Keep the pod network while the executor does not run; run by qb-network.service
    #[command(hide = true)]
    Network,
    /// Hold this node's lease and feed its watchdog; run by qb-fence.service
    #[command(hide = true)]
    Fence,
    /// Run a process of the rehearsal driver; started by the executor
    #[command(hide = true, disable_help_flag = true)]
    StandIn {
        /// Name of the process, and its options
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
}

/// Paths for the removal of the package.
#[derive(clap::Args)]
struct Removal {
    /// Directory of the executor
    #[arg(long, value_name = "DIR", default_value = "/var/lib/qb/exec")]
    root: PathBuf,
    /// File that allows the removal
    #[arg(long, value_name = "FILE", default_value = "/run/qb/removal-allowed")]
    allowed: PathBuf,
}

fn main() -> ExitCode {
    qb_exec::set_version(option_env!("QB_VERSION"));
    let ended = match Cli::parse().command {
        Command::Serve(options) => serve::run(&options),
        Command::Pick(options) => pick::run(&options),
        Command::RemovalCheck(Removal { root, allowed }) => {
            qb_exec::removal::check(&root, &allowed).map_err(anyhow::Error::from)
        }
        Command::AllowRemoval { words, removal } => allow(&words, &removal),
        Command::GiveUp(Removal { root, allowed }) => {
            qb_exec::removal::give_up(&root, &allowed).map_err(anyhow::Error::from)
        }
        Command::Host { file } => qb_exec::host(&file).map_err(anyhow::Error::from),
        Command::Shell { socket } => qb_exec::shell::run_helper(&socket).map_err(anyhow::Error::from),
        Command::Network => {
            // At a boot, the link may not be there yet.
            qb_service::run_from_original(&["/run/qb/bin/qb-exec", "/usr/libexec/qb/qb-exec"]);
            qb_service::log("qb-network", "info", &[]);
            qb_service::release_memory_at_rest();
            qb_exec::run_network_standby("/var/lib/qb/exec".as_ref(), "/etc/qb/hold".as_ref())
                .map(drop)
                .map_err(anyhow::Error::from)
        }
        Command::Fence => {
            qb_service::log("qb-fence", "info", &[]);
            qb_exec::run_fence("/var/lib/qb/exec".as_ref(), "/etc/qb/hold".as_ref())
        }
        Command::StandIn { args } => qb_exec::standin::main(&args).map_err(anyhow::Error::from),
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            qb_service::print_error(&format!("qb-exec: {e:#}"));
            ExitCode::FAILURE
        }
    }
}

fn allow(words: &[String], removal: &Removal) -> anyhow::Result<()> {
    let [before, last] = words else { anyhow::bail!("two words are needed") };
    qb_exec::removal::allow(&removal.root, &removal.allowed, [before, last])?;
    Ok(qb_service::print(
        "the package can be removed now. This also removes everything of the cluster from this machine, including its data",
    )?)
}
