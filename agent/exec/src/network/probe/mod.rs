//! Probes between nodes: does the right node answer on a port, how fast, with which packet size, and how far apart are
//! the clocks?
//!
//! ```text
//! answer    "qb-probe/2 ok "  16 bytes nonce  32 bytes NodeId of the answerer  8 bytes its clock
//!   TCP     sent as soon as the connection is established, with an empty nonce; then the answerer closes it
//!   UDP     request "qb-probe/2?"  16 bytes nonce  zeros: never shorter than its answer
//! ```
//!
//! Responders answer on a role's ports during a preflight. The rehearsal's node service always answers on its ports.
//! An answer names the node but does not prove it: preflight looks for mistakes, not for attacks. A node that lies can
//! only affect what others measure about itself.
//!
//! | file | what |
//! |---|---|
//! | `answer.rs` | [`Responders`] |
//! | `ask.rs` | [`ask`]: one node probes ports of all others |
//! | `target.rs` | who probes, and what |
//! | `run.rs`, `run/`, `sent.rs` | all its probes at once, in one thread |

mod answer;
mod ask;
mod run;
mod sent;
mod target;

use qb_model::ids::NodeId;

pub use answer::Responders;
pub(crate) use answer::{bind_tcp, serve_tcp, serve_udp};
pub use ask::ask;
pub use target::{Asked, Prober, Target};

const REQUEST: &[u8; 11] = b"qb-probe/2?";
const ANSWER: &[u8; 14] = b"qb-probe/2 ok ";
/// Bytes of a probe's nonce. A new one is drawn for each run.
const NONCE: usize = 16;
/// Bytes of an answer. Requests have at least this size, so that nobody can use responders to amplify traffic.
const ANSWER_BYTES: usize = ANSWER.len() + NONCE + 32 + 8;
/// Largest packet in bytes.
const PACKET: usize = 1_500;
/// Bytes of the IP and UDP headers.
const HEADERS: usize = 28;

/// A request with this nonce, in a packet of `packet` bytes.
fn encode_request(nonce: &[u8; NONCE], packet: usize) -> Vec<u8> {
    let mut out = vec![0; packet.saturating_sub(HEADERS).max(ANSWER_BYTES)];
    out[..REQUEST.len()].copy_from_slice(REQUEST);
    out[REQUEST.len()..REQUEST.len() + NONCE].copy_from_slice(nonce);
    out
}

/// The nonce of a request; none if it is not valid.
fn decode_request(bytes: &[u8]) -> Option<[u8; NONCE]> {
    let (nonce, _) = bytes.strip_prefix(REQUEST)?.split_first_chunk::<NONCE>()?;
    (bytes.len() >= ANSWER_BYTES).then_some(*nonce)
}

/// The contents of an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Answer {
    nonce: [u8; NONCE],
    /// The node that answers.
    node: NodeId,
    /// Its clock, in microseconds since 1970.
    clock_us: u64,
}

fn encode_answer(answer: &Answer) -> [u8; ANSWER_BYTES] {
    let mut out = [0; ANSWER_BYTES];
    let (head, rest) = out.split_at_mut(ANSWER.len());
    head.copy_from_slice(ANSWER);
    rest[..NONCE].copy_from_slice(&answer.nonce);
    rest[NONCE..NONCE + 32].copy_from_slice(answer.node.as_bytes());
    rest[NONCE + 32..].copy_from_slice(&answer.clock_us.to_be_bytes());
    out
}

/// Parses an answer; none if it is not valid.
fn decode_answer(bytes: &[u8]) -> Option<Answer> {
    let (nonce, rest) = bytes.strip_prefix(ANSWER)?.split_first_chunk::<NONCE>()?;
    let (node, clock) = rest.split_first_chunk::<32>()?;
    Some(Answer { nonce: *nonce, node: NodeId(*node), clock_us: u64::from_be_bytes(clock.try_into().ok()?) })
}

#[cfg(test)]
mod tests;
