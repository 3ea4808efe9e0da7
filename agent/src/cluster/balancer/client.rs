//! The agent's side: gives the list of servers to the balancer's service and shows that service's state.
//!
//! While the service does not run, the agent serves the port itself. That is so before the executor has installed the
//! service, and while it restarts. Both can listen at the same time, so the port is never closed in a handover.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::control::{Control, Report};
use super::limits::{CONNECTIONS, SERVICE_AGAIN};
use super::port::{Balancer, balance};
use super::servers::{ApiServers, Backends};
use super::view::View;

/// The configuration of the agent's side.
pub(super) struct Client {
    /// The balancer's address.
    pub(super) listen: SocketAddr,
    /// The socket of the service.
    pub(super) socket: PathBuf,
    /// See [`Balancer::seed`].
    pub(super) seed: usize,
    /// Where the list comes from, and where the state goes.
    pub(super) servers: Arc<ApiServers>,
    /// Publishes an event.
    pub(super) publish: Arc<dyn Fn(String) + Send + Sync>,
    /// Stops it. The service runs on.
    pub(super) cancel: CancellationToken,
}

/// The balancer inside the agent.
struct Embedded {
    backends: watch::Sender<Option<Backends>>,
    view: watch::Sender<View>,
    handover: Arc<AtomicBool>,
}

impl Embedded {
    fn set(&self, list: Option<Backends>) {
        self.backends.send_if_modified(|current| std::mem::replace(current, list.clone()) != list);
    }
}

impl Client {
    /// Runs until it is cancelled.
    pub(super) async fn run(self) {
        let embedded = Embedded {
            backends: watch::Sender::new(None),
            view: watch::Sender::new(View::default()),
            handover: Arc::default(),
        };
        let publish = self.publish.clone();
        let balancer = Balancer {
            listen: self.listen,
            seed: self.seed,
            backends: embedded.backends.subscribe(),
            connections: CONNECTIONS,
            view: embedded.view.clone(),
            publish: Box::new(move |text| publish(text)),
            handover: embedded.handover.clone(),
            cancel: self.cancel.clone(),
        };
        tokio::select! {
            () = balance(balancer) => {}
            () = self.choose(&embedded) => {}
        }
    }

    /// Uses the service whenever it runs, and the embedded balancer otherwise. Never returns.
    async fn choose(&self, embedded: &Embedded) {
        let (mut backends, mut view) = (self.servers.backends.subscribe(), embedded.view.subscribe());
        loop {
            let in_cluster = backends.borrow_and_update().is_some();
            if in_cluster && let Ok(stream) = UnixStream::connect(&self.socket).await {
                let Err(error) = self.use_service(Control::new(stream), embedded).await;
                tracing::warn!(
                    "qb-balancer.service has stopped ({error}); the agent serves its port meanwhile"
                );
            }
            embedded.handover.store(false, Ordering::Relaxed);
            embedded.set(backends.borrow_and_update().clone());
            view.mark_changed();
            let pause = sleep(SERVICE_AGAIN);
            tokio::pin!(pause);
            loop {
                tokio::select! {
                    Ok(()) = view.changed() => drop(self.servers.view.send_replace(view.borrow_and_update().clone())),
                    Ok(()) = backends.changed() => break,
                    () = &mut pause, if backends.borrow().is_some() => break,
                }
            }
        }
    }

    /// Sends each list to the service and shows its state, until the connection ends.
    async fn use_service(&self, mut service: Control, embedded: &Embedded) -> io::Result<Infallible> {
        let mut backends = self.servers.backends.subscribe();
        backends.mark_changed();
        loop {
            tokio::select! {
                Ok(()) = backends.changed() => {
                    let list = backends.borrow_and_update().clone();
                    match list {
                        Some(list) => service.send(&list).await?,
                        None => embedded.set(None),
                    }
                }
                report = service.receive() => match report? {
                    Report::Event(text) => (self.publish)(text),
                    Report::View(view) => {
                        if view.listens.is_some() {
                            embedded.handover.store(true, Ordering::Relaxed);
                            embedded.set(None);
                        }
                        self.servers.view.send_replace(view);
                    }
                },
            }
        }
    }
}
