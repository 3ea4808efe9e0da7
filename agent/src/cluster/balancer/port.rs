//! Opens and closes the port, and publishes the balancer's state.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::connection::reset;
use super::limits::{BACKLOG, CONNECT_LIMIT, DRAIN_LIMIT, PORT_AGAIN, TICK};
use super::servers::Backends;
use super::shared::{Counts, Shared, count};
use super::view::View;
use crate::host;

/// Shortest time between two warnings about too many connections.
const REMIND: Duration = Duration::from_secs(60);

/// The configuration of a balancer.
pub struct Balancer {
    /// The address on which it listens.
    pub listen: SocketAddr,
    /// Decides with which server it starts. Nodes have different seeds.
    pub seed: usize,
    /// The servers; none while the port must be closed.
    pub backends: watch::Receiver<Option<Backends>>,
    /// Most connections at a time.
    pub connections: usize,
    /// Receives the balancer's state.
    pub view: watch::Sender<View>,
    /// Publishes an event.
    pub publish: Box<dyn Fn(String) + Send + Sync>,
    /// Set while another process serves the port. Connections then get more time to end.
    pub handover: Arc<AtomicBool>,
    /// Stops the balancer.
    pub cancel: CancellationToken,
}

/// Runs the balancer until it is cancelled. It listens while there are servers.
pub async fn balance(mut balancer: Balancer) {
    let counts = Arc::new(Counts::default());
    let mut last_error = None;
    while !balancer.cancel.is_cancelled() {
        let Some(backends) = balancer.backends.borrow_and_update().clone() else {
            last_error = None;
            balancer.view.send_replace(View { ended: counts.read(), ..View::default() });
            if !changed(&mut balancer, None).await {
                return;
            }
            continue;
        };
        match listen(balancer.listen) {
            Ok(listener) => {
                last_error = None;
                Session::new(&balancer, &backends, counts.clone())
                    .run(&mut balancer, backends, listener)
                    .await;
            }
            Err(error) => {
                let why = refused(balancer.listen, error).await;
                let view = View {
                    waits: Some(why.clone()),
                    cluster: Some(backends.cluster),
                    ended: counts.read(),
                    ..View::default()
                };
                balancer.view.send_replace(view);
                if last_error.as_ref() != Some(&why) {
                    tracing::error!("{why}");
                    (balancer.publish)(why.clone());
                    last_error = Some(why);
                }
                if !changed(&mut balancer, Some(PORT_AGAIN)).await {
                    return;
                }
            }
        }
    }
}

/// Opens the port. Processes of the same user can share it, which the agent and the service do in a handover.
fn listen(at: SocketAddr) -> std::io::Result<TcpListener> {
    let socket = if at.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    // Port 0 asks for a free port, and the kernel could choose a shared one.
    socket.set_reuseport(at.port() != 0)?;
    socket.bind(at)?;
    socket.listen(BACKLOG)
}

/// Waits until the servers change, or for the given time. False if the balancer must stop.
async fn changed(balancer: &mut Balancer, at_most: Option<Duration>) -> bool {
    let slept = async {
        match at_most {
            Some(pause) => sleep(pause).await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        changed = balancer.backends.changed() => changed.is_ok(),
        () = slept => true,
        () = balancer.cancel.cancelled() => false,
    }
}

/// Why the port cannot be opened, with the remedy.
async fn refused(at: SocketAddr, error: std::io::Error) -> String {
    // This reads the open files of every process.
    match tokio::task::spawn_blocking(move || host::port_holder(at)).await {
        Ok(Some(holder)) => format!(
            "port {at} is taken by {holder}: stop that program, this node needs the port to reach its cluster"
        ),
        _ => format!("cannot open port {at}: {error}; the balancer tries again"),
    }
}

/// The time during which the port is open for one cluster.
struct Session {
    shared: Arc<Shared>,
    tasks: TaskTracker,
    permits: Arc<Semaphore>,
    listen: SocketAddr,
    reminded: Option<Instant>,
}

impl Session {
    fn new(balancer: &Balancer, backends: &Backends, counts: Arc<Counts>) -> Self {
        let shared = Shared::new(balancer.seed, counts, balancer.handover.clone());
        shared.set_authority(&backends.authority_pem);
        shared.set_servers(backends, balancer.listen);
        Self {
            shared,
            tasks: TaskTracker::new(),
            permits: Arc::new(Semaphore::new(balancer.connections)),
            listen: balancer.listen,
            reminded: None,
        }
    }

    /// Runs until there are no servers any more, or until they belong to another cluster. False if the
    /// balancer must stop.
    async fn run(mut self, balancer: &mut Balancer, mut current: Backends, listener: TcpListener) -> bool {
        tracing::info!(listen = %self.listen, cluster = %current.cluster, "the balancer of API servers listens");
        // Without a server to probe, nothing else would report that the port is open.
        self.judge(balancer, &current);
        let mut tick = interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let continues = loop {
            tokio::select! {
                accepted = listener.accept() => match accepted {
                    Ok((client, _)) => self.accept(client),
                    // No file descriptor is left: without a pause, this would fail again at once.
                    Err(e) => {
                        tracing::warn!("cannot accept a connection to {}: {e}", self.listen);
                        sleep(TICK).await;
                    }
                },
                _ = tick.tick(), if self.shared.alarm.awake.load(Ordering::Relaxed) => self.judge(balancer, &current),
                () = self.shared.alarm.updated.notified() => self.judge(balancer, &current),
                changed = balancer.backends.changed() => {
                    if changed.is_err() {
                        break false;
                    }
                    let new = balancer.backends.borrow_and_update().clone();
                    match new {
                        Some(new) if new.cluster == current.cluster => {
                            if new.authority_pem != current.authority_pem {
                                self.shared.set_authority(&new.authority_pem);
                            }
                            self.shared.set_servers(&new, self.listen);
                            current = new;
                            self.judge(balancer, &current);
                        }
                        _ => {
                            // The next session must see this change.
                            balancer.backends.mark_changed();
                            break true;
                        }
                    }
                }
                () = balancer.cancel.cancelled() => break false,
            }
        };
        let hands_over = continues && balancer.handover.load(Ordering::Relaxed);
        if hands_over {
            self.accept_waiting(listener);
        } else {
            drop(listener);
        }
        balancer.view.send_replace(View { ended: self.shared.counts.read(), ..View::default() });
        if hands_over {
            // In the background: the port may be needed again before the last connection has ended.
            tokio::spawn(async move {
                // Until then, clients that were just accepted can still be connected.
                sleep(CONNECT_LIMIT).await;
                self.shared.end();
            });
        } else {
            self.end().await;
        }
        continues
    }

    /// Closes the port after accepting the connections that wait there. The kernel would reset them.
    fn accept_waiting(&mut self, listener: TcpListener) {
        let Ok(listener) = listener.into_std() else { return };
        let waiting: Vec<_> = listener.incoming().map_while(Result::ok).collect();
        drop(listener);
        for client in waiting {
            match client.set_nonblocking(true).and_then(|()| TcpStream::from_std(client)) {
                Ok(client) => self.accept(client),
                Err(e) => tracing::warn!("cannot accept a connection to {}: {e}", self.listen),
            }
        }
    }

    /// Drains the remaining connections.
    async fn end(self) {
        self.shared.end();
        self.tasks.close();
        if timeout(2 * DRAIN_LIMIT, self.tasks.wait()).await.is_err() {
            tracing::warn!("some connections to API servers did not end in time");
        }
    }

    fn accept(&mut self, client: TcpStream) {
        let Ok(permit) = self.permits.clone().try_acquire_owned() else {
            reset(client);
            count(&self.shared.counts.refused);
            self.shared.alarm.updated.notify_one();
            if self.reminded.is_none_or(|at| at.elapsed() >= REMIND) {
                self.reminded = Some(Instant::now());
                tracing::warn!(
                    "too many connections to {}: to see the programs, run `ss -tnp 'dport = :{}'` as root",
                    self.listen,
                    self.listen.port()
                );
            }
            return;
        };
        let shared = self.shared.clone();
        self.tasks.spawn(async move { shared.serve(client, permit).await });
    }

    /// Updates the verdicts, then publishes the new view and events.
    fn judge(&self, balancer: &Balancer, current: &Backends) {
        let (events, view) = self.shared.judge(current, self.listen);
        balancer.view.send_if_modified(|shown| {
            let differs = *shown != view;
            *shown = view;
            differs
        });
        for text in events {
            let text = format!("{}: {text}", current.cluster);
            tracing::info!("{text}");
            (balancer.publish)(text);
        }
    }
}
