//! All limits of the link, with their reasons.

use std::time::Duration;

/// The protocol versions that this program supports, sorted. They differ in the encoding of the push stream: 1 is that of
/// release 0.1.0; from 2 on, fields are added as [`qb_model::wire`] describes; from 3 on, a receipt may bring its record.
pub const SPOKEN: [u16; 3] = [1, 2, 3];
/// The first version that knows [`crate::Push::ReceiptWithRecord`].
pub const RECORDS_SINCE: u16 = 3;
/// Bytes of an audit record that goes with its receipt. The relay requests a larger one.
pub const RECORD_BYTES: usize = 32 * 1024;
/// Versions that one end may offer: more than are ever in use at the same time.
pub const VERSIONS: usize = 8;
/// Bytes of a host with its port: the longest DNS name, a colon, five digits.
pub const HOST_BYTES: usize = 259;
/// Bytes of the preface: host, versions, lengths.
pub const PREFACE_BYTES: usize = 320;
/// Bytes of one frame with its length. A slow connection transfers it in a few round trips.
pub const FRAME_BYTES: usize = 16 * 1024;
/// Bytes of a frame's length.
pub const LENGTH_BYTES: usize = 2;
/// Bytes that encryption adds.
pub const TAG_BYTES: usize = 16;
/// Bytes of payload in one frame.
pub const PLAIN_BYTES: usize = FRAME_BYTES - LENGTH_BYTES - TAG_BYTES;
/// Longest time from the first byte to the relay's answer.
pub const HANDSHAKE: Duration = Duration::from_secs(10);
/// Longest time for TCP, proxy, TLS and WebSocket together.
pub const DIAL: Duration = Duration::from_secs(20);
/// Bytes of a proxy's response.
pub const PROXY_BYTES: usize = 8 * 1024;
/// Open streams of a link in both directions: requests of a few people.
pub const STREAMS: usize = 128;
/// Streams that one end has opened at a time; further ones wait. One more than [`STREAMS`], which is 64 in release 0.1.0,
/// ends the connection, and the other end may hold streams for a moment that this one has closed.
pub const OWN_STREAMS: usize = 48;
/// Bytes that one link may buffer for its streams: the minimum of the multiplexer.
pub const WINDOW_BYTES: usize = STREAMS * 256 * 1024;
/// Streams that wait to be opened or accepted. More would mean that nobody serves them.
pub const STREAM_QUEUE: usize = STREAMS;
/// Bytes of one message of the push stream: a signed intent and its frame.
pub const PUSH_BYTES: usize = 160 * 1024;
/// Bytes of trust log or roster entries in one message. There is always room for one more entry.
pub const PUSH_BATCH_BYTES: usize = 48 * 1024;
/// Bytes that an entry of the trust log or roster counts in addition to its envelope: digests, index, time and lengths.
/// Without this, empty entries would not count against any limit.
pub const ENTRY_BYTES: usize = 128;
/// Bytes of the trust log that an authorized node receives: its limit of 4 MiB, and 512 KiB for its 4,096 entries.
pub const ADMIT_BYTES: usize = 6 * 1024 * 1024;
/// Members and voters whose addresses are sent. A node needs one that answers.
pub const HINTS: usize = 64;
/// Addresses of one member.
pub const HINT_ADDRESSES: usize = 4;
/// Bytes of one address: IPv6 in brackets with a zone and a port.
pub const HINT_BYTES: usize = 64;
/// Messages that wait to be sent. When there are more, new ones are refused.
pub const PUSH_QUEUE: usize = 256;
/// Interval of keep-alive messages of both ends: less than the idle timeouts of common proxies.
pub const BEAT: Duration = Duration::from_secs(15);
/// Time without a message after which a link is closed: three keep-alive intervals.
pub const SILENCE: Duration = Duration::from_secs(45);
/// Shortest pause before the next attempt.
pub const RETRY_MIN: Duration = Duration::from_millis(500);
/// Longest pause before the next attempt: agents connect within a minute after a relay returns.
pub const RETRY_MAX: Duration = Duration::from_secs(60);
/// A link that lasted this long counts as a success: the next attempt starts with the shortest pause.
pub const STEADY: Duration = Duration::from_secs(60);
/// Bytes of a message of a tunnel's handshake: a grant's envelope and a certificate request.
pub const TUNNEL_MESSAGE_BYTES: usize = 32 * 1024;
/// Bytes of a signed grant: a dozen short fields and one signature, which may hold an ID token of 16 KiB as base64.
pub const GRANT_BYTES: usize = 24 * 1024;
/// Bytes of a certificate request for an RSA key of 4096 bits.
pub const REQUEST_BYTES: usize = 4 * 1024;
/// Bytes of the agent's answer to a grant: a certificate and that of its authority.
pub const TUNNEL_ANSWER_BYTES: usize = 48 * 1024;
/// Longest time from a tunnel's first byte to the answer, which may need a new certificate.
pub const TUNNEL_HANDSHAKE: Duration = Duration::from_secs(20);
