//! Every bound of the mesh, each with its reason. Whatever comes from outside is checked against
//! one of these before memory is set aside for it.

use std::time::Duration;

/// Body of a Raft request or answer: a batch of log entries, never a snapshot.
pub const RAFT_BODY: usize = 4 << 20;
/// Body of a control request or answer: reports, proposals, queries.
pub const CONTROL_BODY: usize = 1 << 20;
/// Bytes of a message with a whole trust log, also as JSON. A site stores up to twice the log's limit, since removals always
/// have room. Release 0.3 takes 4 MiB.
const WITH_TRUST_LOG: usize = 4 * qb_model::limits::TRUST_BYTES;
/// Body of a bulk request or answer: one chunk of a snapshot, a page of the log, the trust log with which an epoch began.
pub const BULK_BODY: usize = WITH_TRUST_LOG;
/// Body of a blob request or answer: one chunk of a bundle, and which others are there.
pub const BLOB_BODY: usize = (1 << 20) + (64 << 10);
/// A gossiped fact with its signature and framing: rare and small, since every node carries it.
pub const GOSSIP_MESSAGE: usize = 16 << 10;
/// What a publisher may hand in: leaves room for source, signature, topic and sequence number.
pub const GOSSIP_BODY: usize = GOSSIP_MESSAGE - 512;
/// What a stranger may say in one frame of a knock.
pub const KNOCK_BODY: usize = 8 << 10;
/// What a knocker may be told: its admission and the proof of the voters each hold the whole trust log.
pub const ADMIT_BODY: usize = WITH_TRUST_LOG;
/// Head of a frame, above the body: the widest head (a hello) is 38 bytes.
pub const FRAME_HEAD: usize = 64;
/// Body of a hello: who speaks, with a host name of 63 bytes.
pub const HELLO_BODY: usize = 160;
/// A frame is read in pieces of this size, so that a length alone makes nobody allocate megabytes.
pub const READ_PIECE: usize = 64 << 10;
/// Characters of a refusal's text, cut by the sender: it ends in a log line.
pub const REFUSAL_CHARS: usize = 512;

/// Requests that may wait for an answer on one lane to one peer; the next caller waits its turn.
pub const OUTSTANDING_PER_LANE: usize = 32;
/// The same on the blob lane: each is a MiB on a line and in memory, and what else goes to that peer
/// shares the line with it.
pub const OUTSTANDING_BLOBS: usize = 4;
/// Streams that one peer may hold open on one lane: the one that it uses, and the one before it, whose end
/// was not heard yet. A further one ends the oldest: whoever comes again is not shut out by its own past.
pub const STREAMS_PER_LANE: usize = 2;
/// Frames that wait for the writer of one stream; the senders wait when it is full.
pub const FRAMES_QUEUED: usize = 32;
/// Longest time a handler may take: a long poll is 10 s; a peer cannot ask for more than this.
pub const REQUEST_DEADLINE: Duration = Duration::from_secs(120);
/// A frame that the peer does not take in this time ends its stream.
pub const WRITE_STALL: Duration = Duration::from_secs(30);
/// The first frame of a stream must have come by then.
pub const HELLO_DEADLINE: Duration = Duration::from_secs(5);
/// Negotiating a stream's protocol takes one round trip.
pub const STREAM_NEGOTIATION: Duration = Duration::from_secs(5);
/// A lane that carried nothing for this long gives its stream back, and a connection for bulk without one is closed.
pub const LANE_IDLE: Duration = Duration::from_secs(30);

/// Connections of the mesh port in all: 1,000 nodes, a second one each for bulk, and slack.
pub const CONNECTIONS: u32 = 4096;
/// Connections per peer: two that crossed, one for bulk each way, and as many that died unnoticed.
pub const CONNECTIONS_PER_PEER: u32 = 8;
/// Handshakes in progress, inbound: strangers come this far, and each costs a key exchange.
pub const PENDING_INBOUND: u32 = 256;
/// Of these from one source, an IPv4 address or an IPv6 /64: members behind one address, and no more. A
/// source gets no more than are free besides, as at the knock port.
pub const PENDING_PER_SOURCE: usize = 64;
/// Of these for addresses where members were seen: however many others a stranger has, members come in. Whoever
/// comes from elsewhere, as a member that moved does or one behind a router, shares with the strangers.
pub const PENDING_MEMBERS: usize = 64;
/// Handshakes in progress, outbound.
pub const PENDING_OUTBOUND: u32 = 256;
/// A handshake must be complete by then.
pub const HANDSHAKE: Duration = Duration::from_secs(5);
/// Yamux streams of one connection: lanes, ping and gossip take a score.
pub const YAMUX_STREAMS: usize = 64;
/// A connection without a stream is closed after this.
pub const CONNECTION_IDLE: Duration = Duration::from_secs(3600);
/// Time between two pings of a connection. They find dead connections that nobody uses, and firewalls forget none that
/// speaks so often. A connection in use is checked as soon as a request on it waits in vain.
pub const PING_INTERVAL: Duration = Duration::from_secs(60);
/// A ping unanswered for this long has failed, and the connection is checked.
pub const PING_TIMEOUT: Duration = Duration::from_secs(3);
/// A check of a connection unanswered for this long has failed.
pub const CHECK_TIMEOUT: Duration = Duration::from_secs(3);
/// Failed checks in a row that close a connection.
pub const CHECKS_MISSED: u32 = 2;
/// The same for one for bulk, half a minute: a check waits there behind what the line has to carry, and a slow line is
/// not a dead one.
pub const BULK_CHECKS_MISSED: u32 = 10;
/// How often it is looked for connections that nobody needs. One is closed if it was idle twice in a row.
pub const TIDY_INTERVAL: Duration = Duration::from_secs(10);

/// A probe without an answer for this long is lost.
pub const PROBE_DEADLINE: Duration = Duration::from_secs(1);
/// Pause after each datagram on the port for probes, so that a flood cannot take a whole core. Four voters send at most
/// 1,000 probes a second.
pub const PROBE_PAUSE: Duration = Duration::from_micros(100);

/// First delay between two dials of a wanted peer.
pub const BACKOFF_FIRST: Duration = Duration::from_millis(50);
/// Longest delay between two dials of a wanted peer.
pub const BACKOFF_LAST: Duration = Duration::from_secs(5);
/// A connection that ends sooner counts as a failed dial: a peer that refuses us accepts the
/// handshake first and closes after it.
pub const SHORT_LIVED: Duration = Duration::from_secs(2);
/// Addresses kept per node: several interfaces, v4 and v6, and where it was before.
pub const ADDRESSES_PER_NODE: usize = 8;
/// Nodes in the address book: twice the largest site.
pub const ADDRESS_BOOK_NODES: usize = 2048;
/// Commands that wait for the swarm's loop.
pub const COMMANDS_QUEUED: usize = 1024;
/// Gossip that waits for the handler; what comes on top is dropped, since each fact has a pull.
pub const GOSSIP_QUEUED: usize = 256;

/// A knock, from the connection's first byte to its last.
pub const KNOCK_LIFE: Duration = Duration::from_secs(12);
/// A knock connection on which nothing is open is closed after this.
pub const KNOCK_IDLE: Duration = Duration::from_secs(3);
/// Knocks at once in all.
pub const KNOCKS: usize = 256;
/// Knocks at once per /24 (v4) or /64 (v6).
pub const KNOCKS_PER_SUBNET: usize = 64;
/// Knocks per second and source address, on average. A rack of 60 machines behind one address knocks seven times a
/// second, and each has to be heard within a minute to stay in the list.
pub const KNOCK_RATE: u64 = 8;
/// Knocks that one source address may make in a row: hosts behind one address start together.
pub const KNOCK_BURST: u64 = 16;
/// Source addresses whose rate is remembered; when all are active the next is refused.
pub const KNOCK_SOURCES: usize = 4096;
/// Knock ports of this site that are kept as mDNS named them: a few are enough, and anybody may announce some.
pub const FOUND: usize = 32;
/// Announcements of any site that the library may hold. It has no bound of its own: beyond this it begins anew.
pub const ANNOUNCED: usize = 2048;
/// Streams of a knock connection: one, and one that is refused.
pub const KNOCK_YAMUX_STREAMS: usize = 2;

/// Failed dials in a row after which requests no longer cause a dial before its time: a peer that
/// refuses every connection would otherwise cost a handshake for each request to it.
pub const REST_AFTER: u32 = 5;
