//! The balancer as a service of its own, `qb-balancer.service`, so that a node reaches its cluster without the agent.
//!
//! It stores the last list of servers that the agent sent and starts with it. An agent that knows of no cluster, for
//! example because it lost its state, sends nothing: only the executor ends the service, when the node leaves.

use std::convert::Infallible;
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{broadcast, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::control::{Control, Report};
use super::limits::{CONNECTIONS, EVENTS, LIST_BYTES, STORE_AGAIN, TICK};
use super::{Backends, Balancer, View, balance};
use crate::context::files;

/// Options of `qb-agent balancer`. Units that older releases wrote keep passing them.
#[derive(Debug, Clone, clap::Args)]
pub struct Service {
    /// Address to listen on
    #[arg(long, value_name = "ADDRESS")]
    pub listen: SocketAddr,
    /// Socket on which the agent sends the list of API servers
    #[arg(long, value_name = "FILE")]
    pub socket: PathBuf,
    /// File that keeps the last list
    #[arg(long, value_name = "FILE")]
    pub list: PathBuf,
}

impl Service {
    /// Runs until `cancel`, and then drains its connections.
    ///
    /// # Errors
    /// The socket for the agent cannot be created.
    pub async fn run(self, cancel: CancellationToken) -> Result<()> {
        let stored = load(&self.list).unwrap_or_else(|error| {
            tracing::error!("{error:#}; the port stays closed until the agent sends the list again");
            None
        });
        files::remove(&self.socket)?;
        let agents = UnixListener::bind(&self.socket)
            .with_context(|| format!("cannot listen on {}", self.socket.display()))?;
        let (backends, view) = (watch::Sender::new(stored), watch::Sender::new(View::default()));
        let events = broadcast::Sender::new(EVENTS);
        let publisher = events.clone();
        let balancer = Balancer {
            listen: self.listen,
            // Nodes start with different servers.
            seed: usize::from(RandomState::new().hash_one(()) as u16),
            backends: backends.subscribe(),
            connections: CONNECTIONS,
            view: view.clone(),
            // Without an agent, the journal has the event.
            publish: Box::new(move |text| drop(publisher.send(text))),
            handover: Arc::default(),
            cancel,
        };
        let store = keep_stored(self.list, backends.subscribe());
        let accept = async {
            let mut connections = JoinSet::new();
            loop {
                match agents.accept().await {
                    Ok((stream, _)) => {
                        while connections.try_join_next().is_some() {}
                        connections.spawn(serve(
                            stream,
                            backends.clone(),
                            view.subscribe(),
                            events.subscribe(),
                        ));
                    }
                    Err(error) => {
                        tracing::warn!("cannot accept a connection from the agent: {error}");
                        sleep(TICK).await;
                    }
                }
            }
        };
        qb_service::ready("running");
        tokio::select! {
            () = balance(balancer) => {}
            () = store => {}
            () = accept => {}
            () = feed_watchdog() => {}
        }
        Ok(())
    }
}

/// The stored list; none if there is no file.
fn load(path: &Path) -> Result<Option<Backends>> {
    let parse = |bytes: Vec<u8>| serde_json::from_slice(&bytes);
    let stored = files::read_bounded(path, LIST_BYTES)?.map(parse).transpose();
    stored.with_context(|| format!("{} is damaged", path.display()))
}

/// Stores each new list. If the disk refuses, the list is used all the same, and storing is tried again.
async fn keep_stored(path: PathBuf, mut backends: watch::Receiver<Option<Backends>>) {
    while backends.changed().await.is_ok() {
        let (path, list) = (path.clone(), backends.borrow_and_update().clone());
        let write = move || Ok(files::write_atomic(&path, &serde_json::to_vec(&list)?, 0o600)?);
        let written: Result<()> = tokio::task::spawn_blocking(write).await.unwrap_or_else(|e| Err(e.into()));
        if let Err(error) = written {
            tracing::error!("{error:#}; after a restart the balancer would use an older list of API servers");
            sleep(STORE_AGAIN).await;
            backends.mark_changed();
        }
    }
}

/// Serves one connection of an agent until it ends. An agent that stops reading blocks only this task.
async fn serve(
    stream: UnixStream,
    backends: watch::Sender<Option<Backends>>,
    mut view: watch::Receiver<View>,
    mut events: broadcast::Receiver<String>,
) -> io::Result<Infallible> {
    let mut agent = Control::new(stream);
    view.mark_changed();
    loop {
        tokio::select! {
            list = agent.receive::<Backends>() => {
                let list = Some(list?);
                backends.send_if_modified(|current| std::mem::replace(current, list.clone()) != list);
            }
            Ok(()) = view.changed() => {
                let report = Report::View(view.borrow_and_update().clone());
                agent.send(&report).await?;
            }
            Ok(text) = events.recv() => agent.send(&Report::Event(text)).await?,
        }
    }
}

/// Tells systemd that the one thread still runs. Never returns.
async fn feed_watchdog() {
    let Some(limit) = qb_service::watchdog() else { return std::future::pending().await };
    loop {
        qb_service::alive();
        sleep(limit / 3).await;
    }
}
