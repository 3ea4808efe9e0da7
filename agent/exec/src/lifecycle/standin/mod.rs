//! The stand-ins: small processes that the driver `rehearsal` runs in place of Kubernetes, on the same ports. Every
//! answer says that it is a rehearsal.
//!
//! The agent's executable starts them as `qb-agent stand-in api-server|node-service --config FILE --parent PID`, in
//! the cluster's directory. They end with the thread that started them.

mod api_server;
pub(crate) mod identity;
mod node_service;
pub(crate) mod registry;
mod tls_listener;
pub(crate) mod wire;

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use qb_drivers::config::CONFIG_VERSION;
use qb_drivers::{PathError, RelPath};
use rustix::process::{DumpableBehavior, Signal};
use serde::de::DeserializeOwned;
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep};

pub(crate) use identity::{Identity, read_status};

use crate::host::dir::Dir;
use crate::network::probe::bind_tcp;
use crate::security::tls::pki::PkiError;

/// Bytes of any file that a stand-in reads.
pub(crate) const FILE_BYTES: u64 = 1 << 20;
/// How long a previous process may keep a port while it ends.
const BIND_LIMIT: Duration = Duration::from_secs(5);
const BIND_PAUSE: Duration = Duration::from_millis(50);

/// Why a stand-in ended.
#[derive(Debug, thiserror::Error)]
pub enum StandInError {
    /// Wrong arguments.
    #[error("usage: stand-in api-server|node-service --config FILE --parent PID (the agent starts it)")]
    Usage,
    /// The process that started it is gone.
    #[error("the agent that started this process is gone")]
    Orphan,
    /// A file cannot be read, written or understood.
    #[error("{path}: {source}; detach this node and attach it again")]
    File {
        /// The file.
        path: String,
        /// The error.
        source: io::Error,
    },
    /// A port cannot be bound.
    #[error("{address} cannot be bound: {source}; `ss -lntup` on this machine shows who has it")]
    Bind {
        /// The address.
        address: String,
        /// The error.
        source: io::Error,
    },
    /// The certificates are not valid.
    #[error("certificates: {0}; detach this node and attach it again")]
    Pki(#[from] PkiError),
    /// A system error.
    #[error("the system refuses: {0}")]
    Io(#[from] io::Error),
    /// A path is not valid.
    #[error(transparent)]
    Path(#[from] PathError),
}

/// Runs a stand-in until it is terminated. `args` follow the word `stand-in`.
///
/// # Errors
/// Wrong arguments, a missing file or a taken port.
pub fn main(args: &[String]) -> Result<(), StandInError> {
    let [name, config_flag, config, parent_flag, parent] = args else {
        return Err(StandInError::Usage);
    };
    if config_flag != "--config" || parent_flag != "--parent" {
        return Err(StandInError::Usage);
    }
    let parent: i32 = parent.parse().map_err(|_| StandInError::Usage)?;
    let config: RelPath = config.parse()?;
    die_with(parent)?;
    let dir = Dir::open(Path::new("."))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let run = async {
        let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
        tokio::select! {
            ended = start(name, &dir, &config) => ended,
            _ = terminate.recv() => Ok(()),
        }
    };
    let result = runtime.block_on(run);
    // Pending tasks are of no use without this process.
    runtime.shutdown_background();
    result
}

async fn start(name: &str, dir: &Dir, config: &RelPath) -> Result<(), StandInError> {
    match name {
        "api-server" => api_server::run(dir, read(dir, config)?).await,
        "node-service" => node_service::run(dir, read(dir, config)?).await,
        _ => Err(StandInError::Usage),
    }
}

/// Makes the system end this process together with the thread that started it. That thread may have ended already.
fn die_with(parent: i32) -> Result<(), StandInError> {
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL)).map_err(io::Error::from)?;
    if rustix::process::getppid().map(|pid| pid.as_raw_nonzero().get()) != Some(parent) {
        return Err(StandInError::Orphan);
    }
    // The process has keys in memory: no core dumps, and no debugger of the same user.
    rustix::process::set_dumpable_behavior(DumpableBehavior::NotDumpable).map_err(io::Error::from)?;
    Ok(())
}

/// Reads a JSON file of version 1.
fn read<T: DeserializeOwned>(dir: &Dir, at: &RelPath) -> Result<T, StandInError> {
    let bytes = read_bytes(dir, at)?;
    let file = |source| StandInError::File { path: at.to_string(), source };
    let value: serde_json::Value = serde_json::from_slice(&bytes).map_err(|e| file(e.into()))?;
    if value.get("v").and_then(serde_json::Value::as_u64) != Some(u64::from(CONFIG_VERSION)) {
        return Err(file(io::Error::other("not of version 1")));
    }
    serde_json::from_value(value).map_err(|e| file(e.into()))
}

fn read_bytes(dir: &Dir, at: &RelPath) -> Result<Vec<u8>, StandInError> {
    let read = dir.read(at, FILE_BYTES).and_then(|bytes| bytes.ok_or(io::ErrorKind::NotFound.into()));
    read.map_err(|source| StandInError::File { path: at.to_string(), source })
}

fn address(text: &str) -> Result<SocketAddr, StandInError> {
    text.parse().map_err(|e| StandInError::Bind { address: text.to_owned(), source: io::Error::other(e) })
}

/// Opens a TCP port, and retries while a previous process still has it.
async fn listen(at: SocketAddr) -> Result<TcpListener, StandInError> {
    bind_with_retries(at, || std::future::ready(bind_tcp(at))).await
}

async fn bind_with_retries<T, F: Future<Output = io::Result<T>>>(
    at: SocketAddr,
    bind: impl Fn() -> F,
) -> Result<T, StandInError> {
    let give_up = Instant::now() + BIND_LIMIT;
    loop {
        match bind().await {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && Instant::now() < give_up => {
                sleep(BIND_PAUSE).await;
            }
            result => {
                return result.map_err(|source| StandInError::Bind { address: at.to_string(), source });
            }
        }
    }
}
