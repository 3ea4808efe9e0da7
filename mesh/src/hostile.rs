//! Peers that speak by hand: what a stranger reaches, and what a member's gossip can do.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{AsyncWriteExt, StreamExt};
use libp2p::Swarm;
use libp2p::swarm::dial_opts::DialOpts;
use libp2p::swarm::{ConnectionId, Stream, StreamProtocol, SwarmEvent};
use qb_model::NodeId;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::behaviour::swarm;
use crate::gossip;
use crate::identity::{peer_of, to_multiaddr};
use crate::limits::KNOCK_BURST;
use crate::streams::{InUse, Inbound, Open, Streams};
use crate::{
    DuplicateAgent, Handler, Instance, KnockStream, Lane, Mesh, MeshConfig, MeshTask, PeerEvent,
    RequestError, SecretKey,
};

const SITE: [u8; 32] = [6; 32];
const PATIENCE: Duration = Duration::from_secs(20);
const GOSSIP: &str = "/meshsub/1.1.0";
/// Everything that a node of a site speaks, and what others of the library's protocols are called.
const PROTOCOLS: [&str; 8] = [
    GOSSIP,
    "/meshsub/1.2.0",
    "/ipfs/id/1.0.0",
    "/ipfs/ping/1.0.0",
    "/qb/raft/1",
    "/qb/rpc/1",
    "/qb/bulk/1",
    "/qb/blob/1",
];

/// Echoes.
pub(crate) struct Echo;

#[async_trait]
impl Handler for Echo {
    async fn request(&self, _: NodeId, _: Lane, _: u8, body: Bytes) -> Result<Bytes, String> {
        Ok(body)
    }
    async fn gossip(&self, _: NodeId, _: Bytes) {}
    async fn duplicate_agent(&self, _: DuplicateAgent) {}
    async fn peer(&self, _: PeerEvent) {}
    async fn knock(&self, _: NodeId, _: SocketAddr, _: KnockStream) {}
}

async fn node(seed: u8) -> (Mesh, MeshTask) {
    let listen = SocketAddr::from(([127, 0, 8, seed], 0));
    let config = MeshConfig {
        secret_key: SecretKey::new([seed; 32]),
        listen,
        knock_listen: Some(listen),
        mdns: false,
        instance: Instance { nonce: [seed; 16], ..Instance::default() },
        site_tag: SITE,
    };
    Mesh::start(config, Arc::new(Echo)).await.expect("the node starts")
}

/// A peer with a key, a connection and nothing else.
struct Hostile {
    swarm: Swarm<Streams>,
    to: NodeId,
    connection: Option<ConnectionId>,
    /// Streams that the other side opened: who takes none is taken for one that speaks no gossip.
    taken: Vec<Inbound>,
}

impl Hostile {
    /// Connects to a port of a node; whether it is let further is another matter.
    async fn dial(seed: u8, to: NodeId, at: SocketAddr) -> Self {
        let key = SecretKey::new([seed; 32]).keypair();
        let swarm = swarm(&key, Streams::new([StreamProtocol::new(GOSSIP)]), 64, PATIENCE).expect("a swarm");
        let mut hostile = Self { swarm, to, connection: None, taken: Vec::new() };
        let dial = DialOpts::peer_id(peer_of(to)).addresses(vec![to_multiaddr(at)]).build();
        hostile.swarm.dial(dial).expect("it dials");
        while hostile.connection.is_none() {
            let event = timeout(PATIENCE, hostile.swarm.select_next_some()).await.expect("an event");
            hostile.note(event);
        }
        hostile
    }

    fn note(&mut self, event: SwarmEvent<Inbound>) {
        match event {
            SwarmEvent::ConnectionEstablished { connection_id, .. } => self.connection = Some(connection_id),
            SwarmEvent::ConnectionClosed { .. } => self.connection = None,
            SwarmEvent::Behaviour(inbound) => self.taken.push(inbound),
            _ => {}
        }
    }

    /// Waits until the other side hangs up.
    async fn closed(&mut self) {
        while self.connection.is_some() {
            let event = timeout(PATIENCE, self.swarm.select_next_some()).await.expect("it is hung up on");
            self.note(event);
        }
    }

    /// Opens a stream. `None`: the other side does not speak that, or hung up.
    async fn open(&mut self, protocol: &'static str) -> Option<Stream> {
        let connection = self.connection?;
        let (reply, mut answer) = oneshot::channel();
        let connection = InUse::new(connection);
        let open = Open { protocols: vec![StreamProtocol::new(protocol)], connection, reply };
        self.swarm.behaviour_mut().open(peer_of(self.to), open);
        let opened = async {
            loop {
                tokio::select! {
                    answer = &mut answer => return Some(answer.ok()?.ok()?.stream),
                    event = self.swarm.select_next_some() => self.note(event),
                }
                self.connection?;
            }
        };
        timeout(PATIENCE, opened).await.expect("an answer")
    }

    /// Keeps the connection going while something is written.
    async fn write(&mut self, stream: &mut Stream, bytes: &[u8]) -> bool {
        let write = async { stream.write_all(bytes).await.is_ok() && stream.flush().await.is_ok() };
        tokio::pin!(write);
        loop {
            tokio::select! {
                written = &mut write => return written,
                event = self.swarm.select_next_some() => self.note(event),
            }
            if self.connection.is_none() {
                return false;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stranger_reaches_the_knock_and_nothing_else() {
    let ((member, _one), (other, _two)) = (node(1).await, node(3).await);
    // So many knocks of one address are let in in a row: two members hear half of them each.
    const { assert!(PROTOCOLS.len() / 2 < KNOCK_BURST as usize) };
    for (member, protocols) in [&member, &other].into_iter().zip(PROTOCOLS.chunks(PROTOCOLS.len() / 2)) {
        member.set_roster([member.node_id()].into());
        let knock = member.knock_address().expect("a knock port");
        for protocol in protocols {
            let mut stranger = Hostile::dial(2, member.node_id(), knock).await;
            assert!(stranger.open(protocol).await.is_none(), "{protocol} at the knock port");
        }
        let mut stranger = Hostile::dial(2, member.node_id(), knock).await;
        assert!(stranger.open("/qb/knock/1").await.is_some());
    }
    let mut stranger = Hostile::dial(2, member.node_id(), member.listen_address()).await;
    for protocol in PROTOCOLS {
        assert!(stranger.open(protocol).await.is_none(), "{protocol} at the mesh port");
    }
    stranger.closed().await;
}

fn varint(mut n: u64, out: &mut Vec<u8>) {
    while n > 0x7f {
        out.push(n as u8 | 0x80);
        n >>= 7;
    }
    out.push(n as u8);
}

/// A field of a protobuf message that holds bytes, or another message.
fn field(number: u64, bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    varint(number << 3 | 2, &mut out);
    varint(bytes.len() as u64, &mut out);
    out.extend_from_slice(bytes);
    out
}

/// Gossip frames with the greatest numbers and as many parts as fit: subscriptions, IHAVE, IWANT, GRAFT, PRUNE.
fn frames(topic: &str) -> Vec<Vec<u8>> {
    let other = |n: usize| format!("/x/{n}").into_bytes();
    let many = |make: &dyn Fn(usize) -> Vec<u8>| (0..600).flat_map(make).collect::<Vec<u8>>();
    let mut prune = field(1, topic.as_bytes());
    prune.extend([3 << 3, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1]);
    let ids = |number: u64| many(&|n| field(number, &[n as u8; 16]));
    let subscribe = |topic: &[u8]| field(1, &[&[1 << 3, 1], field(2, topic).as_slice()].concat());
    let control = |part: Vec<u8>| field(3, &part);
    [
        subscribe(topic.as_bytes()),
        many(&|n| subscribe(&other(n))),
        control(field(4, &prune)),
        control(many(&|n| field(3, &field(1, &other(n))))),
        control(field(3, &field(1, topic.as_bytes()))),
        control(field(1, &[field(1, topic.as_bytes()), ids(2)].concat())),
        control(field(2, &ids(1))),
        // Length and content that do not fit one another.
        vec![0xff; 64],
    ]
    .into_iter()
    .map(|message| {
        let mut frame = Vec::new();
        varint(message.len() as u64, &mut frame);
        frame.extend(message);
        frame
    })
    .collect()
}

/// Waits until a member counts no connection of a node any more.
async fn forgets(member: &Mesh, node: NodeId) {
    let gone = async {
        while member.connected().contains(&node) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(PATIENCE, gone).await.expect("the connection before is over");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_members_gossip_harms_nobody_else() {
    let ((member, _one), (friend, _two)) = (node(11).await, node(12).await);
    let hostile = SecretKey::new([13; 32]).keypair().public().try_into_ed25519().expect("an ed25519 key");
    let hostile = NodeId(hostile.to_bytes());
    let all = [member.node_id(), friend.node_id(), hostile];
    member.set_roster(all.into());
    friend.set_roster(all.into());
    friend.learn_addresses(member.node_id(), vec![member.listen_address()]);
    let topic = gossip::topic(&SITE).hash().into_string();
    // A roster takes a moment: who is answered is in it, and so is whoever came with it.
    let answer = friend.request(member.node_id(), Lane::Control, 0, &|_| Ok("hi".into()), PATIENCE).await;
    assert_eq!(answer, Ok::<_, RequestError>(Bytes::from("hi")));
    let begun = Instant::now();
    let mut rounds = 0;
    while rounds < 20 {
        forgets(&member, hostile).await;
        let mut hostile = Hostile::dial(13, member.node_id(), member.listen_address()).await;
        // It answers no pings, and is hung up on for that, now and then before it gossips.
        let Some(mut stream) = hostile.open(GOSSIP).await else {
            assert!(begun.elapsed() < PATIENCE, "a member may gossip");
            continue;
        };
        rounds += 1;
        for frame in frames(&topic).iter().cycle().take(200) {
            if !hostile.write(&mut stream, frame).await {
                break; // Hung up on.
            }
        }
        let answer = friend.request(member.node_id(), Lane::Control, 0, &|_| Ok("hi".into()), PATIENCE).await;
        assert_eq!(answer, Ok::<_, RequestError>(Bytes::from("hi")));
        timeout(PATIENCE, member.alive()).await.expect("in time").expect("the loop lives");
    }
    member.publish(Bytes::from("still")).await.expect("it gossips on");
}
