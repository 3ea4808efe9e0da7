//! `qb-voter`: consensus and mesh of an agent with nothing above them, for `qb-bench site`.
//!
//! It keeps keys and values and speaks as much of etcd's protocol as it takes to put one, so that one client
//! measures both. Nothing is signed, and nothing is shipped of this.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::Result;
use async_trait::async_trait;
use bytes::Bytes;
use clap::Parser;
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Body, Incoming};
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use qb_agent::context::transport::{MeshSlot, MeshTransport, lane_of};
use qb_consensus::{Consensus, ConsensusConfig, Machine, MachineError, RpcKind, Timing, VoterChange};
use qb_mesh::{DuplicateAgent, Handler, Instance, KnockStream, Lane, Mesh, MeshConfig, PeerEvent, SecretKey};
use qb_model::dsse::Signer as _;
use qb_model::{NodeId, RaftId};
use tokio::net::TcpListener;

/// Where voters speak to each other; clients are served on the next port.
const PORT: u16 = 18_500;
/// How long a put may take.
const DEADLINE: Duration = Duration::from_secs(5);

/// One voter of a group on consecutive addresses, for `qb-bench site` and `qb-bench leader`
#[derive(Parser)]
struct Options {
    /// Its number, from 1 on
    #[arg(long)]
    number: u8,
    /// Voters in all
    #[arg(long)]
    of: u8,
    /// Where it stores
    #[arg(long)]
    dir: PathBuf,
    /// The address before that of the first voter
    #[arg(long, default_value = "127.0.3.0")]
    base: Ipv4Addr,
}

fn seed(number: u8) -> [u8; 32] {
    [number; 32]
}

fn node(number: u8) -> NodeId {
    NodeId(qb_model::dsse::SecretKey::from_bytes(&seed(number)).public_key().0)
}

/// Keys and values. A command is a request to put one, as etcd's clients encode it.
#[derive(Default)]
struct Store(BTreeMap<Bytes, Bytes>);

/// A field of a message: its number and bytes; only such with a length occur here.
fn field(bytes: &mut Bytes) -> Option<(u8, Bytes)> {
    let (tag, mut at, mut length) = (*bytes.first()?, 1, 0usize);
    for shift in (0..28).step_by(7) {
        let byte = *bytes.get(at)?;
        at += 1;
        length |= usize::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            break;
        }
    }
    let end = at.checked_add(length).filter(|end| *end <= bytes.len())?;
    let value = bytes.slice(at..end);
    *bytes = bytes.slice(end..);
    Some((tag >> 3, value))
}

impl Machine for Store {
    fn apply(&mut self, _index: u64, command: &[u8]) -> Result<Vec<u8>, MachineError> {
        let mut rest = Bytes::copy_from_slice(command);
        if let (Some((1, key)), Some((2, value))) = (field(&mut rest), field(&mut rest)) {
            self.0.insert(key, value);
        }
        Ok(Vec::new())
    }

    fn snapshot(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for bytes in self.0.iter().flat_map(|(key, value)| [key, value]) {
            out.extend((bytes.len() as u32).to_le_bytes());
            out.extend_from_slice(bytes);
        }
        out
    }

    fn install(&mut self, snapshot: &[u8]) -> Result<(), MachineError> {
        let mut rest = Bytes::copy_from_slice(snapshot);
        let mut next = || {
            let length = u32::from_le_bytes(rest.get(..4)?.try_into().ok()?) as usize;
            let bytes = (rest.len() >= 4 + length).then(|| rest.slice(4..4 + length))?;
            rest = rest.slice(4 + length..);
            Some(bytes)
        };
        self.0.clear();
        while let (Some(key), Some(value)) = (next(), next()) {
            self.0.insert(key, value);
        }
        Ok(())
    }

    fn applied_batch(&mut self, _last_index: u64) {}
}

type Slot = Arc<OnceLock<Consensus>>;

/// As the agent's handler treats consensus.
struct Peers(Slot);

#[async_trait]
impl Handler for Peers {
    async fn request(&self, from: NodeId, lane: Lane, kind: u8, body: Bytes) -> Result<Bytes, String> {
        let kind = RpcKind::try_from(kind).map_err(|e| e.to_string())?;
        if lane_of(kind) != lane {
            return Err("another lane".into());
        }
        self.0.get().ok_or("not up yet")?.handle_rpc(from, kind, body).await
    }
    async fn gossip(&self, _: NodeId, _: Bytes) {}
    async fn duplicate_agent(&self, _: DuplicateAgent) {}
    async fn peer(&self, event: PeerEvent) {
        if let (PeerEvent::Closed(peer), Some(consensus)) = (event, self.0.get()) {
            consensus.peer_closed(peer).await;
        }
    }
    async fn knock(&self, _: NodeId, _: SocketAddr, _: KnockStream) {}
}

#[tokio::main]
async fn main() -> Result<()> {
    let begun = Instant::now();
    tracing_subscriber::fmt()
        .with_env_filter(tracing_subscriber::EnvFilter::new("info,libp2p=warn"))
        .with_ansi(false)
        .init();
    let options = Options::parse();
    let (me, slot, mesh_slot) = (options.number, Slot::default(), MeshSlot::default());
    let base = options.base.to_bits();
    let address = |number: u8| SocketAddr::from((Ipv4Addr::from_bits(base + u32::from(number)), PORT));
    let config = MeshConfig {
        secret_key: SecretKey::new(seed(me)),
        listen: address(me),
        knock_listen: None,
        mdns: false,
        instance: Instance { nonce: [me; 16], ..Instance::default() },
        site_tag: [3; 32],
    };
    let (mesh, _task) = Mesh::start(config, Arc::new(Peers(slot.clone()))).await?;
    let all: BTreeSet<NodeId> = (1..=options.of).map(node).collect();
    (1..=options.of).for_each(|n| mesh.learn_addresses(node(n), vec![address(n)]));
    mesh.set_roster(all.clone());
    mesh.set_wanted(all.clone());
    let _ = mesh_slot.set(mesh);
    std::fs::create_dir_all(&options.dir)?;
    let config = ConsensusConfig {
        dir: options.dir.clone(),
        node: node(me),
        site_epoch_tag: [3; 32],
        timing: Timing::default(),
    };
    let transport = Arc::new(MeshTransport { mesh: mesh_slot });
    let consensus = Consensus::open(config, Box::new(Store::default()), transport).await?;
    consensus.set_voter_hints(all.into_iter().filter(|n| *n != node(me)).collect());
    println!("opened {}", begun.elapsed().as_micros());
    let _ = slot.set(consensus.clone());
    let seat = RaftId(me.into());
    if me == 1 {
        consensus.found(seat).await?;
    } else {
        consensus.promote(seat).await?;
    }
    tokio::spawn(grow(consensus.clone(), options.of));
    tokio::select! {
        served = serve(SocketAddr::new(address(me).ip(), PORT + 1), consensus.clone()) => served,
        why = consensus.fatal() => anyhow::bail!("{why}"),
    }
}

/// Brings the others in while this one leads.
async fn grow(consensus: Consensus, of: u8) {
    loop {
        let view = consensus.metrics().borrow().clone();
        if view.voters.len() == usize::from(of) && !view.joint {
            return;
        }
        let missing = (1..=of).find(|n| !view.voters.contains_key(&RaftId((*n).into())));
        if let (true, Some(n)) = (view.is_leader(), missing) {
            let seat = RaftId(n.into());
            let change = VoterChange { promote: BTreeSet::from([seat]), remove: BTreeSet::new() };
            // Either fails until that voter is up and has caught up.
            let _ = consensus.add_learner(seat, node(n)).await;
            let _ = consensus.change_voters(change).await;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn serve(at: SocketAddr, consensus: Consensus) -> Result<()> {
    let listener = TcpListener::bind(at).await?;
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        let consensus = consensus.clone();
        let service = hyper::service::service_fn(move |request| put(consensus.clone(), request));
        let served = hyper::server::conn::http2::Builder::new(TokioExecutor::new())
            .max_concurrent_streams(4096)
            .serve_connection(TokioIo::new(stream), service);
        tokio::spawn(served);
    }
}

/// Puts a value, as a unary call of gRPC: five bytes, then a message; the status in the trailers. `/term` asks for
/// the term, and any other path how the group is.
async fn put(
    consensus: Consensus,
    request: Request<Incoming>,
) -> Result<Response<impl Body<Data = Bytes, Error = Infallible>>, hyper::Error> {
    let is_put = request.uri().path() == "/etcdserverpb.KV/Put";
    let is_term = request.uri().path() == "/term";
    let body = request.into_body().collect().await?.to_bytes();
    let (status, text) = if is_put {
        let command = body.get(5..).unwrap_or_default().to_vec();
        let put = consensus.propose(command, DEADLINE).await;
        (if put.is_ok() { "0" } else { "14" }, Bytes::from_static(&[0; 5]))
    } else if is_term {
        let term = consensus.metrics().borrow().term;
        ("0", Bytes::from(term.to_string()))
    } else {
        ("0", Bytes::from_static(how_it_is(&consensus).as_bytes()))
    };
    let trailers =
        HeaderMap::from_iter([(HeaderName::from_static("grpc-status"), HeaderValue::from_static(status))]);
    let mut response = Response::new(Full::new(text).with_trailers(async move { Some(Ok(trailers)) }));
    response.headers_mut().insert("content-type", HeaderValue::from_static("application/grpc"));
    Ok(response)
}

/// `whole` on a leader to whose last entry every voter has come.
fn how_it_is(consensus: &Consensus) -> &'static str {
    let view = consensus.metrics().borrow().clone();
    let up = |at: &Option<u64>| at.is_some_and(|at| Some(at + 100) >= view.last_log);
    match view.is_leader() {
        false => "follows",
        true if view.joint || !view.matching.values().all(up) => "leads",
        true => "whole",
    }
}
