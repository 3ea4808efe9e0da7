//! Bytes that nobody should send.

use std::time::Duration;

use futures::{SinkExt as _, StreamExt as _};
use qb_link::dial::{DialConfig, OuterTls, dial};
use qb_link::noise::StaticKey;
use qb_link::{AgentEnd, Mux, MuxEnd, RelayMessage, RosterEntry, Stream, handshake, limits, mux, push};
use qb_model::action::{Action, AuthorizedNode};
use qb_model::trust::TrustEntry;
use qb_model::wire::Form;
use qb_model::{Digest, Millis, NodeId, Nonce};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::{client_async, tungstenite};

use crate::agent::FakeAgent;
use crate::client::Client;
use crate::schedules::welcome;
use crate::site::{FakeSite, OLGA, key, now, public};
use crate::world::World;

async fn raw(world: &World) -> tokio_tungstenite::WebSocketStream<tokio::net::TcpStream> {
    let tcp = tokio::net::TcpStream::connect(&world.authority).await.unwrap();
    let (socket, _) = client_async(format!("ws://{}/v1/link", world.authority), tcp).await.unwrap();
    socket
}

async fn ends(mut socket: tokio_tungstenite::WebSocketStream<tokio::net::TcpStream>) {
    let ended = async { while let Some(Ok(_)) = socket.next().await {} };
    tokio::time::timeout(Duration::from_secs(5), ended).await.expect("the relay ends it");
}

#[tokio::test]
async fn huge_and_wrong_messages_end_the_connection_only() {
    let world = World::new().await;
    let site = world.site(1, "plant", "acme").await;
    let messages = [
        Message::Binary(vec![0; 17 * 1024].into()),
        Message::Binary(vec![0xff; 1024].into()),
        Message::Text("hello".into()),
        Message::Binary(vec![0, 5, 1, 2, 3, 4, 5].into()),
    ];
    for message in messages {
        let mut socket = raw(&world).await;
        socket.send(message).await.unwrap();
        ends(socket).await;
    }
    let _agent = FakeAgent::start(&site, 101, &world.url).up().await;
    let olga = Client::log_in(&world, 1, OLGA).await;
    assert_eq!(olga.get("/v1/sites").await.status, 200);
}

/// A link whose push stream the test writes itself.
pub(crate) struct ByHand {
    stream: Stream,
    /// What a knock on this link must name.
    pub(crate) channel: Nonce,
    mux: Mux,
    driver: JoinHandle<()>,
}

impl ByHand {
    pub(crate) async fn open(world: &World, site: &FakeSite, number: u8) -> Self {
        let config = DialConfig { url: world.url.clone(), proxy: None, outer: OuterTls::Any };
        let (io, target) = dial(&config).await.unwrap();
        let (signer, noise) = (key(site.base, number), StaticKey::generate().unwrap());
        let end = AgentEnd {
            signer: &signer,
            noise: &noise,
            site: site.id(),
            incarnation: 9,
            epoch: 1,
            host: &target.authority,
            relay: world.key,
            versions: &[1],
        };
        let (stream, peer) = handshake::connect(io, &end).await.unwrap();
        let (mux, incoming, driver) = mux::streams(stream, MuxEnd::Agent);
        let driver = tokio::spawn(async move {
            // Whatever the relay asks waits for an answer.
            let _incoming = incoming;
            drop(driver.await);
        });
        let stream = mux.open().await.unwrap();
        Self { stream, channel: peer.channel, mux, driver }
    }

    pub(crate) async fn say(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.unwrap();
        self.stream.flush().await.unwrap();
    }

    /// The first word of the relay that `wanted` takes; none if the stream ends before it.
    async fn told<T>(&mut self, wanted: impl Fn(RelayMessage) -> Option<T>) -> Option<T> {
        let read = async {
            while let Ok(Some(told)) = push::read::<_, RelayMessage>(&mut self.stream, Form::First).await {
                if let Some(found) = wanted(told) {
                    return Some(found);
                }
            }
            None
        };
        tokio::time::timeout(Duration::from_secs(15), read).await.expect("the relay says it")
    }

    /// Why the relay ends the link.
    pub(crate) async fn bye(&mut self) -> String {
        let code =
            self.told(|told| if let RelayMessage::Bye { code, .. } = told { Some(code) } else { None }).await;
        code.unwrap_or_else(|| "closed".to_owned())
    }

    /// Waits until the relay is done with the link: it hangs up last.
    pub(crate) async fn over(self) {
        let Self { stream, mux, driver, .. } = self;
        drop(stream);
        tokio::time::timeout(Duration::from_secs(10), driver).await.expect("the relay hangs up").unwrap();
        drop(mux);
    }
}

async fn by_hand(world: &World, site: &FakeSite, number: u8, bytes: &[u8]) -> String {
    let mut link = ByHand::open(world, site, number).await;
    link.say(bytes).await;
    link.bye().await
}

#[tokio::test]
async fn a_push_that_lies_about_its_length_or_content_ends_the_link() {
    let world = World::new().await;
    let site = world.site(1, "plant", "acme").await;
    assert_eq!(by_hand(&world, &site, 101, &u32::MAX.to_be_bytes()).await, "broken");
    assert_eq!(by_hand(&world, &site, 101, &[0, 0, 0, 2, 99, 99]).await, "broken");
    // A node that is on no roster may not speak as one.
    let changed = postcard::to_vec(&push::Push::Changed).unwrap();
    let mut message = (changed.len() as u32).to_be_bytes().to_vec();
    message.extend(changed);
    assert_eq!(by_hand(&world, &site, 150, &message).await, "unproven");
    // A knock that was made for another connection: anybody may have recorded it.
    let door = FakeAgent::start(&site, 150, "http://127.0.0.1:1").door.clone();
    let knock = qb_link::Source::knock(&*door, world.key, qb_model::Nonce([1; 32])).unwrap();
    let mut bytes = Vec::new();
    push::write(&mut bytes, Form::First, &push::Push::Knock(knock)).await.unwrap();
    assert_eq!(by_hand(&world, &site, 150, &bytes).await, "knock");
    // Trust entries that nobody signed.
    let forged = qb_model::trust::TrustEntry {
        parent: site.lock().trust().head(),
        digest: qb_model::Digest([1; 32]),
        index: 900,
        log_time: qb_model::Millis(1),
        envelope: vec![1; 100],
    };
    let mut bytes = Vec::new();
    push::write(&mut bytes, Form::First, &push::Push::Trust { entries: vec![forged], more: false })
        .await
        .unwrap();
    assert_eq!(by_hand(&world, &site, 150, &bytes).await, "not_believed");
}

#[tokio::test]
async fn a_page_of_a_browser_gets_no_link() {
    let world = World::new().await;
    let tcp = tokio::net::TcpStream::connect(&world.authority).await.unwrap();
    use tungstenite::client::IntoClientRequest as _;
    let mut request = format!("ws://{}/v1/link", world.authority).into_client_request().unwrap();
    request.headers_mut().insert("origin", "https://evil.test".parse().unwrap());
    assert!(client_async(request, tcp).await.is_err());
    // A host that this relay is not.
    let mut tcp = tokio::net::TcpStream::connect(&world.authority).await.unwrap();
    tcp.write_all(b"GET /v1/sites HTTP/1.1\r\nhost: evil.test\r\nconnection: close\r\n\r\n").await.unwrap();
    let mut text = String::new();
    tcp.read_to_string(&mut text).await.unwrap();
    assert!(text.starts_with("HTTP/1.1 421"), "{text}");
}

#[tokio::test]
async fn an_oversized_body_is_refused() {
    let world = World::new().await;
    let site = world.site(1, "plant", "acme").await;
    let olga = Client::log_in(&world, 1, OLGA).await;
    let got = olga.post("/v1/sites/plant/intents", vec![b'x'; 97 * 1024]).await;
    assert_eq!(got.status, 413);
    let stranger = Client::stranger(&world.authority);
    let got = stranger.post("/v1/register", vec![b'['; 2 * 1024 * 1024]).await;
    assert_eq!(got.status, 400);
    assert!(site.lock().founded());
}

/// Entries without an envelope, a few more than one end may be made to keep.
fn nothings(limit: usize) -> Vec<Vec<TrustEntry>> {
    let digest = Digest([0; 32]);
    let nothing = TrustEntry { parent: digest, digest, index: 0, log_time: Millis(0), envelope: vec![] };
    vec![vec![nothing; 1_000]; limit / limits::ENTRY_BYTES / 1_000 + 1]
}

#[tokio::test]
async fn entries_that_hold_nothing_fill_neither_end() {
    let world = World::new().await;
    let site = world.site(1, "plant", "acme").await;
    let mut bytes = Vec::new();
    for entries in nothings(qb_relay::limits::BATCH_BYTES) {
        push::write(&mut bytes, Form::First, &push::Push::Trust { entries, more: true }).await.unwrap();
    }
    assert_eq!(by_hand(&world, &site, 150, &bytes).await, "too_large");

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let host = listener.local_addr().unwrap().to_string();
    let url = format!("http://{host}");
    let site = FakeSite::founded(1, "plant", &url, public(0, 0));
    let agent = FakeAgent::start(&site, 101, &url);
    let (_mux, mut pushed, _driver) = welcome(&listener, &host).await;
    for entries in nothings(limits::ADMIT_BYTES) {
        push::write(&mut pushed, Form::First, &RelayMessage::Trust(entries)).await.unwrap();
    }
    // It may have hung up already.
    let _ = pushed.flush().await;
    let why = agent.down().await;
    assert!(why.contains("over 6 MiB"), "{why}");
}

#[tokio::test]
async fn a_roster_may_be_longer_than_what_is_kept_of_it_at_a_time() {
    let world = World::new().await;
    let site = world.site(1, "plant", "acme").await;
    // One intent of many nodes, as often as it takes: what counts is its size.
    let node =
        |n: u8| AuthorizedNode { node: NodeId([n; 32]), host: FakeSite::host(n), knock: Digest([n; 32]) };
    let envelope = site.sign("olga", Action::NodeAuthorize { nodes: (1..=250).map(node).collect() }, OLGA);
    let count = qb_relay::limits::BATCH_BYTES / envelope.len() + 10;
    let log_time = Millis(now());
    let entry = |index| RosterEntry { index, log_time, envelope: envelope.clone() };
    let last = 1_000 + count as u64;
    let long: Vec<RosterEntry> = (1_001..=last).map(entry).collect();
    // Its own place first: whoever proves nothing has little time.
    let mut link = ByHand::open(&world, &site, 101).await;
    for message in push::roster_batches(site.roster_after(0)).into_iter().chain(push::roster_batches(long)) {
        let mut bytes = Vec::new();
        push::write(&mut bytes, Form::First, &message).await.unwrap();
        link.say(&bytes).await;
    }
    let held = link.told(|told| match told {
        RelayMessage::Held { roster, .. } if roster == last => Some("held".to_owned()),
        RelayMessage::Bye { code, .. } => Some(code),
        _ => None,
    });
    assert_eq!(held.await.as_deref(), Some("held"));
}
