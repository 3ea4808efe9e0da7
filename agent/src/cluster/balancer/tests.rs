//! Tests the balancer with real sockets on loopback.

mod readiness;
mod service;

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::health::Rank;
use super::{Backends, Balancer, View, balance};

/// A deadline that only a broken test reaches.
const LONG: Duration = Duration::from_secs(30);

async fn within<T>(what: &str, done: impl Future<Output = T>) -> T {
    timeout(LONG, done).await.unwrap_or_else(|_| panic!("{what}: not within {LONG:?}"))
}

/// Stands in for an API server: repeats what it receives, with its letter in the first byte.
struct Echo {
    at: SocketAddr,
    taken: Arc<AtomicUsize>,
    task: JoinHandle<()>,
}

impl Echo {
    async fn new(letter: u8) -> Self {
        Self::new_at("127.0.0.1:0".parse().unwrap(), letter).await
    }

    async fn new_at(at: SocketAddr, letter: u8) -> Self {
        let listener = TcpListener::bind(at).await.unwrap();
        let at = listener.local_addr().unwrap();
        let taken = Arc::new(AtomicUsize::new(0));
        let count = taken.clone();
        let task = tokio::spawn(async move {
            let mut open = JoinSet::new();
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                let count = count.clone();
                open.spawn(async move {
                    // Probes close without a byte; clients send first.
                    let mut bytes = [0u8; 1024];
                    let mut greeted = false;
                    while let Ok(n @ 1..) = stream.read(&mut bytes).await {
                        if !std::mem::replace(&mut greeted, true) {
                            count.fetch_add(1, Ordering::Relaxed);
                        }
                        bytes[0] = letter;
                        if stream.write_all(&bytes[..n]).await.is_err() {
                            return;
                        }
                    }
                });
            }
        });
        Self { at, taken, task }
    }

    /// Ends the server like a killed process: the kernel closes all sockets, with a reset where bytes are
    /// unread.
    async fn kill(self) {
        self.task.abort();
        assert!(self.task.await.unwrap_err().is_cancelled());
    }
}

struct Running {
    at: SocketAddr,
    backends: watch::Sender<Option<Backends>>,
    view: watch::Receiver<View>,
    events: Arc<Mutex<Vec<String>>>,
    cancel: CancellationToken,
    task: JoinHandle<()>,
}

fn backends(list: &[SocketAddr]) -> Backends {
    Backends {
        cluster: "c1".parse().unwrap(),
        authority_pem: Vec::new(),
        backends: list.to_vec(),
        own: None,
        nodes: 1,
        suspects: Vec::new(),
    }
}

/// A port that was free a moment ago: nothing listens there.
async fn free_port() -> SocketAddr {
    TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap()
}

impl Running {
    async fn start(first: Option<Backends>) -> Self {
        let mut at = free_port().await;
        // The kernel may give out the port of a server that is down.
        while first.as_ref().is_some_and(|first| first.backends.contains(&at)) {
            at = free_port().await;
        }
        let running = Self::start_at(at, first.clone());
        if first.is_some() {
            running.wait_until("the port open", |view| view.listens == Some(at)).await;
        }
        running
    }

    fn start_at(at: SocketAddr, first: Option<Backends>) -> Self {
        let (backends, receiver) = watch::channel(first);
        let (view, shown) = watch::channel(View::default());
        let events = Arc::new(Mutex::new(Vec::new()));
        let (cancel, sink) = (CancellationToken::new(), events.clone());
        let say = Box::new(move |text| sink.lock().unwrap().push(text));
        let cancelled = cancel.clone();
        let balancer = Balancer {
            listen: at,
            seed: 0,
            backends: receiver,
            connections: 500,
            view,
            publish: say,
            handover: Arc::default(),
            cancel: cancelled,
        };
        let task = tokio::spawn(balance(balancer));
        Self { at, backends, view: shown, events, cancel, task }
    }

    async fn wait_until(&self, what: &str, reached: impl FnMut(&View) -> bool) {
        let mut view = self.view.clone();
        let waited = timeout(LONG, view.wait_for(reached)).await;
        assert!(waited.is_ok_and(|ok| ok.is_ok()), "never reached: {what}; {:?}", *self.view.borrow());
    }

    async fn wait_for_rank(&self, at: SocketAddr, rank: Rank) {
        let all = |view: &View| view.servers.iter().any(|s| s.at == at && s.rank == rank);
        self.wait_until(&format!("{at} is {rank:?}"), all).await;
    }

    async fn client(&self) -> TcpStream {
        TcpStream::connect(self.at).await.unwrap()
    }

    async fn end(self) {
        self.cancel.cancel();
        within("its end", self.task).await.unwrap();
    }
}

/// Sends two bytes and returns the letter of the server that answers.
async fn ask(client: &mut TcpStream) -> std::io::Result<u8> {
    client.write_all(b"?!").await?;
    let mut answer = [0u8; 2];
    client.read_exact(&mut answer).await?;
    Ok(answer[0])
}

#[tokio::test]
async fn connections_are_spread_and_the_list_changes_live() {
    let (a, b) = (Echo::new(b'a').await, Echo::new(b'b').await);
    let run = Running::start(Some(backends(&[a.at]))).await;
    let mut first = run.client().await;
    assert_eq!(within("an answer", ask(&mut first)).await.unwrap(), b'a');
    run.backends.send_replace(Some(backends(&[a.at, b.at])));
    run.wait_until("both", |view| view.servers.len() == 2).await;
    let mut letters = Vec::new();
    let mut clients = Vec::new();
    for _ in 0..4 {
        let mut client = run.client().await;
        letters.push(within("an answer", ask(&mut client)).await.unwrap());
        clients.push(client);
    }
    letters.sort_unstable();
    assert_eq!(letters, b"aabb");
    // A server that leaves is drained: its connections end in order, and it gets no new ones.
    run.backends.send_replace(Some(backends(&[b.at])));
    let ended = within("the drain", first.read(&mut [0; 8])).await;
    assert_eq!(ended.unwrap(), 0);
    let before = a.taken.load(Ordering::Relaxed);
    for _ in 0..4 {
        assert_eq!(within("an answer", ask(&mut run.client().await)).await.unwrap(), b'b');
    }
    assert_eq!(a.taken.load(Ordering::Relaxed), before);
    run.wait_until("drained", |view| view.ended.drained == 3 && view.ended.cut == 0).await;
    // Without servers the port is closed, and open connections are drained.
    let mut last = run.client().await;
    assert_eq!(within("an answer", ask(&mut last)).await.unwrap(), b'b');
    run.backends.send_replace(None);
    run.wait_until("closed", |view| view.listens.is_none()).await;
    assert_eq!(within("the drain", last.read(&mut [0; 8])).await.unwrap(), 0);
    assert_eq!(TcpStream::connect(run.at).await.unwrap_err().kind(), ErrorKind::ConnectionRefused);
    run.end().await;
}

#[tokio::test]
async fn a_killed_server_is_told_and_the_next_one_takes_over() {
    let (a, b) = (Echo::new(b'a').await, Echo::new(b'b').await);
    let dead = a.at;
    let own = Some(a.at);
    let run = Running::start(Some(Backends { own, ..backends(&[a.at, b.at]) })).await;
    run.wait_until("both alive", |view| view.servers.len() == 2).await;
    let mut client = run.client().await;
    assert_eq!(within("an answer", ask(&mut client)).await.unwrap(), b'a', "its own is first");
    a.kill().await;
    let ended = within("the end", client.read(&mut [0; 8])).await;
    assert!(matches!(&ended, Ok(0)) || ended.is_err_and(|e| e.kind() == ErrorKind::ConnectionReset));
    assert_eq!(within("an answer", ask(&mut run.client().await)).await.unwrap(), b'b');
    run.wait_for_rank(dead, Rank::Dead).await;
    let since = run.view.borrow().servers.iter().find(|s| s.at == dead).and_then(|s| s.since);
    assert!(since.is_some_and(|since| since <= crate::context::events::now()));
    within("words", async {
        while !run.events.lock().unwrap().contains(&format!("c1: API server {dead} accepts no connections")) {
            tokio::task::yield_now().await;
        }
    })
    .await;
    run.end().await;
}

#[tokio::test]
async fn a_reset_of_a_server_is_a_reset_for_its_client() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let at = listener.local_addr().unwrap();
    let server = tokio::spawn(async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            if stream.read_u8().await.is_ok() {
                stream.set_zero_linger().unwrap();
            }
        }
    });
    let run = Running::start(Some(backends(&[at]))).await;
    let mut client = run.client().await;
    client.write_all(b"?").await.unwrap();
    let error = within("the reset", client.read(&mut [0; 8])).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    run.end().await;
    server.abort();
}

/// A server that stops answering. Its queue of connections is short, and at some moment it stops accepting,
/// so that the kernel answers nothing, like a host that is off. Open connections stay open without traffic.
struct Silent {
    at: SocketAddr,
    task: JoinHandle<()>,
    quiet: CancellationToken,
}

impl Silent {
    fn new() -> Self {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let listener = socket.listen(1).unwrap();
        let at = listener.local_addr().unwrap();
        let quiet = CancellationToken::new();
        let cancelled = quiet.clone();
        let task = tokio::spawn(async move {
            let mut open = Vec::new();
            loop {
                tokio::select! {
                    taken = listener.accept() => open.push(taken.unwrap()),
                    () = cancelled.cancelled() => break,
                }
            }
            // Keeps the listener and its connections until the test ends.
            std::future::pending::<()>().await;
            drop((listener, open));
        });
        Self { at, task, quiet }
    }
}

#[tokio::test]
async fn connections_to_a_silent_server_are_cut_by_a_reset() {
    let (silent, other) = (Silent::new(), Echo::new(b'o').await);
    let own = Some(silent.at);
    let run = Running::start(Some(Backends { own, ..backends(&[silent.at, other.at]) })).await;
    let mut client = run.client().await;
    client.write_all(b"?").await.unwrap();
    run.wait_until("a connection to it", |view| {
        view.servers.iter().any(|s| s.at == silent.at && s.connections == 1)
    })
    .await;
    silent.quiet.cancel();
    let error = within("the cut", client.read(&mut [0; 8])).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    run.wait_until("it is counted", |view| view.ended.cut == 1).await;
    assert_eq!(within("an answer", ask(&mut run.client().await)).await.unwrap(), b'o');
    run.end().await;
    silent.task.abort();
}

#[tokio::test]
async fn with_nobody_up_a_connection_waits_and_is_served_when_somebody_comes() {
    let at = free_port().await;
    let run = Running::start(Some(backends(&[at]))).await;
    run.wait_for_rank(at, Rank::Dead).await;
    // The connection is accepted, and reset when no server came in time: it is never refused.
    let mut client = run.client().await;
    let error = within("its end", client.read(&mut [0; 8])).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    run.wait_until("it is counted", |view| view.ended.unserved == 1).await;
    // A server comes while a client waits: earlier failed probes do not cut the new connection.
    let mut waits = run.client().await;
    let back = Echo::new_at(at, b'b').await;
    assert_eq!(within("an answer", ask(&mut waits)).await.unwrap(), b'b');
    assert_eq!(run.view.borrow().ended.cut, 0);
    back.kill().await;
    run.wait_for_rank(at, Rank::Dead).await;
    // Servers that count as dead are tried, too.
    let come = Echo::new(b'c').await;
    run.backends.send_replace(Some(backends(&[at, come.at])));
    assert_eq!(within("an answer", ask(&mut run.client().await)).await.unwrap(), b'c');
    // With an empty list, connections wait as well.
    run.backends.send_replace(Some(backends(&[])));
    run.wait_until("nobody", |view| view.servers.is_empty() && view.listens.is_some()).await;
    let mut waits = run.client().await;
    run.backends.send_replace(Some(backends(&[come.at])));
    assert_eq!(within("an answer", ask(&mut waits)).await.unwrap(), b'c');
    run.end().await;
}

#[tokio::test]
async fn a_port_that_opens_without_servers_is_reported() {
    let run = Running::start(Some(backends(&[]))).await;
    assert_eq!(run.view.borrow().listens, Some(run.at));
    run.end().await;
}

#[tokio::test]
async fn as_many_connections_as_fit_are_served_and_one_more_is_refused() {
    // Every connection needs four file descriptors, all of this process.
    let limits = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limits.maximum, ..limits }).unwrap();
    let echo = Echo::new(b'e').await;
    let run = Running::start(Some(backends(&[echo.at]))).await;
    let mut clients = JoinSet::new();
    for _ in 0..500 {
        let at = run.at;
        clients.spawn(async move {
            let mut client = TcpStream::connect(at).await.unwrap();
            for _ in 0..3 {
                assert_eq!(ask(&mut client).await.unwrap(), b'e');
            }
            client
        });
    }
    let clients = within("all of them", clients.join_all()).await;
    assert_eq!(echo.taken.load(Ordering::Relaxed), 500);
    run.wait_until("all of them", |view| view.servers[0].connections == 500).await;
    let error = within("the refusal", run.client().await.read(&mut [0; 8])).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    run.wait_until("it is counted", |view| view.ended.refused == 1).await;
    drop(clients);
    run.wait_until("none of them", |view| view.servers[0].connections == 0).await;
    run.end().await;
}

#[tokio::test]
async fn a_port_that_is_taken_is_told_and_taken_over_when_it_is_free() {
    let holder = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let at = holder.local_addr().unwrap();
    let echo = Echo::new(b'e').await;
    let run = Running::start_at(at, Some(backends(&[echo.at])));
    let me = format!("(process {})", std::process::id());
    run.wait_until("why", |view| view.waits.as_ref().is_some_and(|why| why.contains(&me))).await;
    assert!(run.view.borrow().listens.is_none());
    let events = run.events.lock().unwrap().clone();
    assert!(
        events.len() == 1 && events[0].contains("is taken by") && events[0].contains("stop that"),
        "{events:?}"
    );
    drop(holder);
    run.wait_until("the port open", |view| view.listens == Some(at) && view.waits.is_none()).await;
    assert_eq!(within("an answer", ask(&mut run.client().await)).await.unwrap(), b'e');
    run.end().await;
}

#[tokio::test]
async fn a_way_back_to_the_balancer_itself_is_no_server() {
    let at = free_port().await;
    let echo = Echo::new(b'e').await;
    let run = Running::start_at(at, Some(backends(&[at, echo.at])));
    run.wait_until("one server", |view| view.servers.len() == 1 && view.servers[0].at == echo.at).await;
    run.end().await;
}
