//! Plays the kubelets of many nodes at a real API server, and the controllers and the scheduler of their pods. All
//! requests are the administrator's, over one connection.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hyper::Method;
use hyper::body::Bytes;
use serde_json::Value;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep, timeout};

use super::objects::{self, PODS_OF_NAMESPACE, PODS_OF_NODE, Pod, Request};
use crate::lab::Host;
use crate::signals;
use crate::writers::client::{Client, Connections, Credentials};

/// Requests under way at a time.
const LANES: usize = 8;
/// Time limit of a request.
const LIMIT: Duration = Duration::from_secs(60);
/// How often a kubelet renews its lease.
const RENEW: Duration = Duration::from_secs(10);
/// Pods on the real worker, each in another namespace.
const REAL_PODS: usize = 5;

/// The played part of a cluster. It must be made and used on the laboratory's network.
pub(super) struct Kubelets {
    leases: JoinSet<()>,
    runtime: Runtime,
    client: Arc<Client>,
    nodes: usize,
    /// The UID of each namespace.
    namespaces: Vec<String>,
    /// How many pods were replaced, and how many added as peers.
    replaced: usize,
    peers: usize,
}

async fn send(client: &Client, (method, path, body): Request) -> Result<Bytes> {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let answer = timeout(LIMIT, client.exchange(method.clone(), &path, &body)).await;
    let (status, answer) = answer.with_context(|| format!("{method} {path} takes too long"))??;
    ensure!(status.is_success(), "{method} {path}: {status}: {}", String::from_utf8_lossy(&answer));
    Ok(answer)
}

async fn send_in_turn(client: Arc<Client>, requests: Vec<Request>) -> Result<()> {
    for request in requests {
        signals::check()?;
        send(&client, request).await?;
    }
    Ok(())
}

async fn keep_lease(client: Arc<Client>, node: usize) {
    let begun = Instant::now();
    // Kubelets do not all renew at the same moment.
    sleep(RENEW / 25 * (node % 25) as u32).await;
    loop {
        sleep(RENEW).await;
        if let Err(error) = send(&client, objects::renew(node, begun.elapsed().as_secs())).await {
            eprintln!("a played kubelet cannot renew its lease: {error:#}");
        }
    }
}

impl Kubelets {
    /// Connects to the API server of this control plane node.
    pub(super) fn connect(host: &Host) -> Result<Self> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(file.path(), host.read_file("/etc/kubernetes/admin.conf")?)?;
        let server = format!("{}:6443", host.address()).parse()?;
        let client =
            Arc::new(Client::new(server, &Credentials::of_kubeconfig(file.path())?, Connections::One)?);
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        Ok(Self {
            leases: JoinSet::new(),
            runtime,
            client,
            nodes: 0,
            namespaces: Vec::new(),
            replaced: 0,
            peers: 0,
        })
    }

    fn send(&self, request: Request) -> Result<Bytes> {
        self.runtime.block_on(send(&self.client, request))
    }

    /// Sends the requests of each job in turn, and several jobs side by side.
    fn send_all(&self, jobs: impl Iterator<Item = Vec<Request>>) -> Result<()> {
        self.runtime.block_on(async {
            let mut running = JoinSet::new();
            for job in jobs {
                if running.len() == LANES
                    && let Some(ended) = running.join_next().await
                {
                    let result: Result<()> = ended?;
                    result?;
                }
                running.spawn(send_in_turn(Arc::clone(&self.client), job));
            }
            running.join_all().await.into_iter().collect::<Result<()>>()
        })
    }

    fn create(&self, pod: &Pod, image: &str) -> Request {
        pod.create(&self.namespaces[pod.namespace], image)
    }

    /// Adds nodes, with their pods and the policies for those, until there are so many.
    pub(super) fn grow(&mut self, nodes: usize) -> Result<()> {
        let pods = self.nodes * PODS_OF_NODE..nodes * PODS_OF_NODE;
        let namespaces = self.namespaces.len()..pods.end / PODS_OF_NAMESPACE;
        self.send_all((self.nodes..nodes).map(objects::register))?;
        for node in self.nodes..nodes {
            self.leases.spawn_on(keep_lease(Arc::clone(&self.client), node), self.runtime.handle());
        }
        self.nodes = nodes;
        for number in namespaces.clone() {
            let made: Value = serde_json::from_slice(&self.send(objects::namespace(number))?)?;
            self.namespaces
                .push(made["metadata"]["uid"].as_str().context("a namespace has no UID")?.to_owned());
        }
        self.send_all(namespaces.map(objects::furnish))?;
        let pods = pods.map(|number| Pod::played(number, false));
        self.send_all(pods.map(|pod| vec![self.create(&pod, "played"), pod.start()]))
    }

    /// Puts pods of this image on a real node.
    pub(super) fn add_real_pods(&self, node: &str, image: &str) -> Result<()> {
        self.send_all((0..REAL_PODS).map(|namespace| vec![self.create(&Pod::real(namespace, node), image)]))
    }

    /// Evicts so many pods, evenly over `span`, and starts another for each.
    pub(super) fn churn(&mut self, count: u32, span: Duration) -> Result<()> {
        let numbers = self.replaced..self.replaced + count as usize;
        self.replaced = numbers.end;
        self.runtime.block_on(async {
            let mut ticks = interval(span / count);
            ticks.tick().await;
            for number in numbers {
                let next = Pod::played(number, true);
                let mut requests = Vec::from(Pod::played(number, false).evict());
                requests.extend([self.create(&next, "played"), next.start()]);
                send_in_turn(Arc::clone(&self.client), requests).await?;
                ticks.tick().await;
            }
            Ok(())
        })
    }

    /// Starts a pod that may connect to the real ones. Returns its address, and when that was sent to the API.
    pub(super) fn add_peer(&mut self) -> Result<(Ipv4Addr, Instant)> {
        let pod = Pod::peer(self.peers);
        self.peers += 1;
        self.send(self.create(&pod, "played"))?;
        let begun = Instant::now();
        self.send(pod.start()).map(|_| (pod.address, begun))
    }

    /// How many lists the API server has answered since its start, and with how many bytes.
    pub(super) fn lists(&self) -> Result<[f64; 2]> {
        let page = self.send((Method::GET, "/metrics".to_owned(), Value::Null))?;
        let page = String::from_utf8_lossy(&page);
        Ok(["apiserver_request_total{", "apiserver_response_sizes_sum{"].map(|metric| {
            let lines =
                page.lines().filter(|line| line.starts_with(metric) && line.contains("verb=\"LIST\""));
            lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum::<f64>()
        }))
    }
}
