//! The balancer's own service, with and without an agent.

use std::path::Path;

use super::super::client::Client;
use super::super::{ApiServers, Service};
use super::*;

struct Task(CancellationToken, JoinHandle<()>);

impl Task {
    async fn stop(self) {
        self.0.cancel();
        within("its end", self.1).await.unwrap();
    }
}

fn service(listen: SocketAddr, dir: &Path) -> Task {
    let service = Service { listen, socket: dir.join("control.sock"), list: dir.join("servers.json") };
    let cancel = CancellationToken::new();
    let running = service.run(cancel.clone());
    Task(cancel, tokio::spawn(async { running.await.unwrap() }))
}

fn agent(listen: SocketAddr, dir: &Path, list: Option<Backends>) -> (Task, Arc<ApiServers>) {
    let (servers, cancel) = (Arc::new(ApiServers::default()), CancellationToken::new());
    servers.backends.send_replace(list);
    let client = Client {
        listen,
        socket: dir.join("control.sock"),
        seed: 0,
        servers: servers.clone(),
        publish: Arc::new(drop),
        cancel: cancel.clone(),
    };
    (Task(cancel, tokio::spawn(client.run())), servers)
}

async fn until(what: &str, holds: impl AsyncFn() -> bool) {
    let mut tick = tokio::time::interval(Duration::from_millis(10));
    within(what, async {
        while !holds().await {
            tick.tick().await;
        }
    })
    .await;
}

async fn letter(at: SocketAddr) -> Option<u8> {
    ask(&mut TcpStream::connect(at).await.ok()?).await.ok()
}

async fn until_stored(dir: &Path, list: &Backends) {
    let bytes = serde_json::to_vec(list).unwrap();
    let stored = || crate::context::files::read_bounded(&dir.join("servers.json"), 1 << 20).unwrap();
    until("the list is stored", async || stored().as_ref() == Some(&bytes)).await;
}

#[tokio::test]
async fn connections_outlive_the_agent_and_a_restarted_service_has_the_last_list() {
    let (a, b, dir, at) =
        (Echo::new(b'a').await, Echo::new(b'b').await, tempfile::tempdir().unwrap(), free_port().await);
    let first = service(at, dir.path());
    until("the service is ready", async || dir.path().join("control.sock").exists()).await;
    let (running, servers) = agent(at, dir.path(), Some(backends(&[a.at])));
    until("a answers", async || letter(at).await == Some(b'a')).await;
    servers.backends.send_replace(Some(backends(&[b.at])));
    until("the agent shows b", async || servers.view.borrow().servers.iter().map(|s| s.at).eq([b.at])).await;
    let mut open = TcpStream::connect(at).await.unwrap();
    assert_eq!(ask(&mut open).await.unwrap(), b'b');

    // As an agent that has lost its state.
    servers.backends.send_replace(None);
    running.stop().await;
    assert_eq!(within("an answer", ask(&mut open)).await.unwrap(), b'b');

    until_stored(dir.path(), &backends(&[b.at])).await;
    first.stop().await;
    assert_eq!(letter(at).await, None);
    let second = service(at, dir.path());
    until("b answers without an agent", async || letter(at).await == Some(b'b')).await;
    second.stop().await;
}

#[tokio::test]
async fn the_agent_serves_the_port_only_while_there_is_no_service() {
    let (a, dir, at) = (Echo::new(b'a').await, tempfile::tempdir().unwrap(), free_port().await);
    crate::context::files::write_atomic(&dir.path().join("servers.json"), b"{\"clus", 0o600).unwrap();
    let (running, _) = agent(at, dir.path(), Some(backends(&[a.at])));
    until("the agent serves", async || letter(at).await.is_some()).await;
    let mut old = TcpStream::connect(at).await.unwrap();
    assert_eq!(ask(&mut old).await.unwrap(), b'a');

    let own = service(at, dir.path());
    until_stored(dir.path(), &backends(&[a.at])).await;
    assert_eq!(within("an answer", ask(&mut old)).await.unwrap(), b'a');
    assert_eq!(within("the agent ends its idle connection", old.read(&mut [0])).await.unwrap(), 0);
    assert_eq!(letter(at).await, Some(b'a'));

    own.stop().await;
    until("the agent serves again", async || letter(at).await.is_some()).await;
    running.stop().await;
}
