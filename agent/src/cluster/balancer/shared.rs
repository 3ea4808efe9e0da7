//! The state that the tasks of an open port share: the servers with their health, and the tasks that probe
//! them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use qb_model::Millis;
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_rustls::TlsConnector;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::connection::{Alarm, End, LastTraffic, Link, forward, reset};
use super::health::{At, ConnectProbe, Health, Pace, Readiness, Verdict};
use super::limits::{AWAKE, CALM_READY_EVERY, CONNECT_LIMIT, PROBE_LIMIT, RETRY_PAUSE};
use super::pool::Pool;
use super::probe::{ReadinessClient, accepts_connections, trust_only};
use super::servers::Backends;
use super::view::{Ended, ServerView, View};
use crate::context::events;

/// Counts connections by how they ended, since the balancer started.
#[derive(Default)]
pub(super) struct Counts {
    pub(super) cut: AtomicU64,
    pub(super) drained: AtomicU64,
    pub(super) unserved: AtomicU64,
    pub(super) refused: AtomicU64,
}

impl Counts {
    pub(super) fn read(&self) -> Ended {
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        Ended {
            cut: read(&self.cut),
            drained: read(&self.drained),
            unserved: read(&self.unserved),
            refused: read(&self.refused),
        }
    }
}

pub(super) fn count(count: &AtomicU64) {
    count.fetch_add(1, Ordering::Relaxed);
}

/// One server, with the tasks that probe it.
struct Server {
    verdict: watch::Sender<Verdict>,
    pace: watch::Sender<Pace>,
    last_traffic: Arc<LastTraffic>,
    reported: Reported,
    _connect_probes: AbortOnDropHandle<()>,
    readiness_probes: Option<AbortOnDropHandle<()>>,
}

/// The last state of a server that was published as an event.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reported {
    /// It never accepted a connection: it may still be starting.
    Never,
    /// It accepts connections.
    Alive,
    /// It stopped accepting connections.
    Dead,
}

struct State {
    pool: Pool,
    servers: BTreeMap<SocketAddr, Server>,
    tls: Option<TlsConnector>,
    /// Why the cluster's authority cannot be used.
    authority_error: Option<String>,
}

/// The shared state of an open port.
pub(super) struct Shared {
    began: Instant,
    began_wall: Millis,
    state: Mutex<State>,
    /// Wakes the task that judges the servers.
    pub(super) alarm: Arc<Alarm>,
    pub(super) counts: Arc<Counts>,
    handover: Arc<AtomicBool>,
    over: CancellationToken,
}

impl Shared {
    pub(super) fn new(seed: usize, counts: Arc<Counts>, handover: Arc<AtomicBool>) -> Arc<Self> {
        let state =
            State { pool: Pool::new(seed), servers: BTreeMap::new(), tls: None, authority_error: None };
        Arc::new(Self {
            began: Instant::now(),
            began_wall: events::now(),
            state: Mutex::new(state),
            alarm: Arc::default(),
            counts,
            handover,
            over: CancellationToken::new(),
        })
    }

    /// Removes all servers: their connections are drained, and clients that wait for a server are
    /// disconnected.
    pub(super) fn end(&self) {
        self.over.cancel();
        let mut state = self.state.lock();
        state.pool.set(&[], None);
        let servers = std::mem::take(&mut state.servers);
        // Unlock first: dropping the servers may need the lock.
        drop(state);
        drop(servers);
    }

    fn now(&self) -> At {
        self.began.elapsed()
    }

    fn wall(&self, at: At) -> Millis {
        self.began_wall.plus(u64::try_from(at.as_millis()).unwrap_or(u64::MAX))
    }

    fn update(&self, change: impl FnOnce(&mut Pool)) {
        change(&mut self.state.lock().pool);
        self.alarm.updated.notify_one();
    }

    /// What a connection watches of the server that has just accepted it; none if the server left the list.
    /// The success counts as a probe, so that a server that was dead until now does not have the connection
    /// cut.
    fn link(&self, at: &SocketAddr, began: At) -> Option<Link> {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        let server = state.servers.get(at)?;
        state.pool.record_probe(at, ConnectProbe { began, answered: true });
        server.verdict.send_replace(state.pool.verdict(at, self.now()));
        let verdict = server.verdict.subscribe();
        self.alarm.updated.notify_one();
        Some(Link {
            at: *at,
            verdict,
            last_traffic: server.last_traffic.clone(),
            alarm: self.alarm.clone(),
            handover: self.handover.clone(),
        })
    }

    /// Connects to the first server that accepts.
    async fn connect(&self) -> Option<(TcpStream, Link)> {
        let until = Instant::now() + CONNECT_LIMIT;
        while Instant::now() < until {
            let order = self.state.lock().pool.order();
            for at in order {
                let began = self.now();
                match timeout(PROBE_LIMIT, TcpStream::connect(at)).await {
                    Ok(Ok(stream)) => {
                        if let Some(link) = self.link(&at, began) {
                            return Some((stream, link));
                        }
                        // The server left the list in the meantime.
                        reset(stream);
                    }
                    _ => self.update(|pool| pool.record_client_failure(&at, self.now())),
                }
            }
            sleep_until(until.min(Instant::now() + RETRY_PAUSE)).await;
        }
        None
    }

    /// Forwards the connection of a client until it ends.
    pub(super) async fn serve(&self, client: TcpStream, _permit: OwnedSemaphorePermit) {
        let found = tokio::select! {
            found = self.connect() => found,
            () = self.over.cancelled() => None,
        };
        let Some((server, link)) = found else {
            count(&self.counts.unserved);
            self.alarm.updated.notify_one();
            return reset(client);
        };
        let at = link.at;
        // Without this option, small answers would be delayed. If it cannot be set, they are only slower.
        let _ = (client.set_nodelay(true), server.set_nodelay(true));
        match forward(client, server, link).await {
            End::Own => {}
            End::Drained => count(&self.counts.drained),
            End::Cut => count(&self.counts.cut),
        }
        self.update(|pool| pool.record_end(&at, self.now()));
    }

    /// Replaces the authority of the servers' certificates. The readiness of every server is requested again.
    pub(super) fn set_authority(self: &Arc<Self>, pem: &[u8]) {
        let (tls, authority_error) = match pem {
            [] => (None, None),
            pem => match trust_only(pem) {
                Ok(tls) => (Some(tls), None),
                Err(e) => (
                    None,
                    Some(format!("{e}: the readiness of API servers is not checked; run `qb audit verify`")),
                ),
            },
        };
        if let Some(authority_error) = &authority_error {
            tracing::error!("{authority_error}");
        }
        let mut state = self.state.lock();
        state.tls = tls;
        state.authority_error = authority_error;
        state.pool.forget_readiness();
        let probes = |(at, server): (&SocketAddr, &Server)| {
            Some(self.spawn_readiness_probes(*at, state.tls.clone()?, server.pace.subscribe()))
        };
        let probes: Vec<_> = state.servers.iter().map(probes).collect();
        for (server, probes) in state.servers.values_mut().zip(probes) {
            server.readiness_probes = probes;
        }
    }

    /// Replaces the list of servers, without `listen`: the balancer must not connect to itself.
    pub(super) fn set_servers(self: &Arc<Self>, backends: &Backends, listen: SocketAddr) {
        let list: Vec<SocketAddr> = backends.backends.iter().copied().filter(|at| *at != listen).collect();
        let mut state = self.state.lock();
        let (new, gone) = state.pool.set(&list, backends.own);
        for at in gone {
            state.servers.remove(&at);
        }
        for at in new {
            let pace = watch::channel(Pace::FAST).0;
            let server = Server {
                verdict: watch::channel(Verdict::Keep).0,
                last_traffic: Arc::new(LastTraffic::new(self.began)),
                reported: Reported::Never,
                _connect_probes: self.spawn_connect_probes(at, pace.subscribe()),
                readiness_probes: state
                    .tls
                    .clone()
                    .map(|tls| self.spawn_readiness_probes(at, tls, pace.subscribe())),
                pace,
            };
            state.servers.insert(at, server);
        }
        for at in &backends.suspects {
            state.pool.record_client_failure(at, self.now());
        }
    }

    fn spawn_connect_probes(
        self: &Arc<Self>,
        at: SocketAddr,
        mut pace: watch::Receiver<Pace>,
    ) -> AbortOnDropHandle<()> {
        let shared = self.clone();
        AbortOnDropHandle::new(tokio::spawn(async move {
            loop {
                let begins = Instant::now();
                let began = shared.now();
                if let Some(answered) = accepts_connections(at).await {
                    shared.update(|pool| pool.record_probe(&at, ConnectProbe { began, answered }));
                }
                pause(shared.began, begins, &mut pace, |pace| pace.connect).await;
            }
        }))
    }

    fn spawn_readiness_probes(
        self: &Arc<Self>,
        at: SocketAddr,
        tls: TlsConnector,
        mut pace: watch::Receiver<Pace>,
    ) -> AbortOnDropHandle<()> {
        let shared = self.clone();
        let mut client = ReadinessClient::new(at, tls);
        AbortOnDropHandle::new(tokio::spawn(async move {
            loop {
                let begins = Instant::now();
                if let Some(answer) = client.request().await {
                    shared.update(|pool| pool.record_readiness(&at, answer, shared.now()));
                }
                pause(shared.began, begins, &mut pace, |pace| pace.ready).await;
            }
        }))
    }

    /// Updates the verdicts of all servers. Returns the events to publish and the view to show.
    pub(super) fn judge(&self, backends: &Backends, listen: SocketAddr) -> (Vec<String>, View) {
        let now = self.now();
        let (mut events, mut awake) = (Vec::new(), false);
        let mut guard = self.state.lock();
        let state = &mut *guard;
        for (at, server) in &state.servers {
            let last = server.last_traffic.last().map(At::from_millis);
            if let Some(last) = last {
                state.pool.record_traffic(at, last);
            }
            let asked = server.last_traffic.asked().map(At::from_millis);
            state.pool.record_asked(at, asked);
            let pace = state.pool.pace(at, now).among(backends.nodes);
            server.pace.send_if_modified(|current| std::mem::replace(current, pace) != pace);
            awake |= pace == Pace::FAST || asked.is_some_and(|at| now.saturating_sub(at) < AWAKE);
        }
        self.alarm.awake.store(awake, Ordering::Relaxed);
        for (at, server) in &mut state.servers {
            let verdict = state.pool.verdict(at, now);
            let connections = server.verdict.receiver_count();
            let is_new =
                server.verdict.send_if_modified(|current| std::mem::replace(current, verdict) != verdict);
            if is_new && verdict != Verdict::Keep && connections > 0 {
                tracing::info!(server = %at, connections, "ending the connections to an API server: {verdict:?}");
            }
        }
        let view = self.view(state, backends, listen);
        for (at, health) in state.pool.healths() {
            let Some(server) = state.servers.get_mut(at) else { continue };
            let now = match (server.reported, health.dead()) {
                (Reported::Alive, Some(_)) => Reported::Dead,
                (Reported::Never | Reported::Dead, None) if health.alive() => Reported::Alive,
                (same, _) => same,
            };
            match (std::mem::replace(&mut server.reported, now), now) {
                (Reported::Alive, Reported::Dead) => {
                    events.push(format!("API server {at} accepts no connections"));
                }
                (Reported::Dead, Reported::Alive) => {
                    events.push(format!("API server {at} accepts connections again"));
                }
                _ => {}
            }
        }
        (events, view)
    }

    fn view(&self, state: &State, backends: &Backends, listen: SocketAddr) -> View {
        let server = |(at, health): (&SocketAddr, &Health)| {
            let (not_ready, why) = match health.readiness() {
                Readiness::NotReady { since, why } => (Some(*since), why.clone()),
                _ => (None, String::new()),
            };
            let connections = state.servers.get(at).map_or(0, |server| server.verdict.receiver_count());
            ServerView {
                at: *at,
                rank: health.rank(),
                since: health.dead().or(not_ready).map(|since| self.wall(since)),
                why,
                connections,
            }
        };
        View {
            listens: Some(listen),
            waits: state.authority_error.clone(),
            cluster: Some(backends.cluster.clone()),
            servers: state.pool.healths().map(server).collect(),
            ended: self.counts.read(),
        }
    }
}

/// Waits until the next probe is due. The interval can change meanwhile. Calm probes of all servers fall on multiples of
/// their interval since `origin`, so that they wake the process together.
async fn pause(
    origin: Instant,
    begins: Instant,
    pace: &mut watch::Receiver<Pace>,
    every: impl Fn(&Pace) -> Duration,
) {
    loop {
        let every = every(&pace.borrow_and_update());
        let past = if every < CALM_READY_EVERY { 0 } else { (begins - origin).as_nanos() % every.as_nanos() };
        let due = begins + every.saturating_sub(Duration::from_nanos_u128(past));
        tokio::select! {
            () = sleep_until(due) => return,
            // Without a sender the server left the list, and this task ends soon.
            changed = pace.changed() => if changed.is_err() { return sleep_until(due).await },
        }
    }
}
