//! A command: an entry of the Raft log.
//!
//! Frame: kind (u16, little endian), version (u8), then postcard of the body. Rules for changing
//! this: kinds are never reused, bodies of a version never change, an unknown kind or version
//! stops the replica (skipping one would be a silent divergence).

use serde::{Deserialize, Serialize};

use crate::basics::ids::{Digest, Generation, Millis, Name, NodeId, RaftId};
use crate::fleet::queue::Observed;
use crate::fleet::sync::Offer;
use crate::orders::action::{Holder, PlacedNode};
use crate::orders::statement::SignedBytes;
use crate::preflight::Finding;
use crate::site::assignment::Stage;

/// Largest encoded command in bytes: an envelope of 96 KiB and room for the charter.
pub const MAX_COMMAND: usize = 256 * 1024;

/// What the log orders the state machine to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// The first entry: the charter and the founding intent.
    Found(Found),
    /// An admin's signed intent.
    Intent(Vec<u8>),
    /// A node's signed command.
    Node(Vec<u8>),
    /// The leader's choice of nodes for an attach that left it open.
    Place(Place),
    /// The leader's order to one node; its content follows from the state.
    Assign(Assign),
    /// What preflight found for an attach.
    Preflight(PreflightDone),
    /// Gives a node a Raft id, which is the index of this entry.
    Seat(NodeId),
    /// Takes a Raft id away for good.
    Unseat(RaftId),
    /// Time went on: clocks that voters signed, as [`crate::site::ticks::encode`] writes them.
    Tick(Vec<u8>),
    /// The leader's order to one node to upgrade its agent; its content follows from the state.
    AgentOrder(AgentOrdered),
    /// The leader gives up a node whose agent was upgraded, and with it the upgrade.
    AgentHalt(AgentHalt),
    /// A node comes in by a join token: the envelope of a voter's [`crate::orders::statement::TokenEntry`].
    TokenUse(Vec<u8>),
    /// Two machines speak for one node: neither votes, orders or opens anything until an admin authorizes it anew.
    Quarantine(Quarantined),
    /// Recovery keys replace the owners: the envelope of a [`crate::orders::document::TrustRecover`].
    Recover(Vec<u8>),
    /// All agents know this feature level: it is the site's from now on. Not known to release 0.1.0.
    Level(u32),
    /// Follows the fleet's log and runs its orders. From feature level 3 on.
    Fleet(FleetCommand),
    /// Requests, grants or returns permits. Not known to releases before 0.4.0.
    Permit(super::permit::PermitCommand),
}

/// Body of [`Command::Fleet`]. Orders are named by their sequence number. The order of the variants is a format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FleetCommand {
    /// What the relay delivered.
    Offer(Offer),
    /// Runs a step. Each replica derives the intent from the order and its own state.
    Step {
        /// The order.
        order: u64,
        /// The number of the step, from 0.
        step: usize,
        /// The holders of the secret, for a step that seals one again.
        holders: Vec<Holder>,
    },
    /// What the leader observed.
    Observe {
        /// The order.
        order: u64,
        /// The observation.
        observed: Observed,
    },
    /// Closes an order that has ended, for example because it expired.
    Close {
        /// The order.
        order: u64,
    },
    /// A node's signature of the site's result in a rollout.
    Result(SignedBytes),
}

/// Body of [`Command::Found`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Found {
    /// Envelope of the charter.
    pub charter: Vec<u8>,
    /// Envelope of the `site.found` intent.
    pub envelope: Vec<u8>,
    /// The founding node's clock, with which the site's time begins.
    pub at: Millis,
}

/// Body of [`Command::Place`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// The cluster.
    pub cluster: Name,
    /// The attach intent.
    pub intent: Digest,
    /// The nodes and their roles, sorted by node.
    pub nodes: Vec<PlacedNode>,
}

/// Body of [`Command::Assign`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assign {
    /// The node.
    pub node: NodeId,
    /// The stage.
    pub stage: Stage,
    /// The assignment's generation: the node's last plus one.
    pub generation: Generation,
}

/// Body of [`Command::Preflight`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreflightDone {
    /// The cluster.
    pub cluster: Name,
    /// The attach intent.
    pub intent: Digest,
    /// Findings, errors first.
    pub findings: Vec<Finding>,
}

/// Body of [`Command::AgentOrder`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentOrdered {
    /// The `agent.upgrade` intent.
    pub upgrade: Digest,
    /// The node.
    pub node: NodeId,
    /// The order's generation: the node's last agent order plus one.
    pub generation: Generation,
}

/// Body of [`Command::AgentHalt`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentHalt {
    /// The `agent.upgrade` intent.
    pub upgrade: Digest,
    /// The node that failed.
    pub node: NodeId,
    /// Why: at most 512 bytes of text.
    pub why: String,
}

/// Body of [`Command::Quarantine`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quarantined {
    /// The node.
    pub node: NodeId,
    /// Host name and address of each machine, as text of at most 128 bytes.
    pub machines: [String; 2],
}

/// Why bytes are not a command.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// Longer than [`MAX_COMMAND`].
    #[error("command has {0} bytes, at most {MAX_COMMAND} are allowed")]
    TooLarge(usize),
    /// Kind or version of a newer agent.
    #[error("command kind {kind} version {version} is not known to this agent: install a newer one")]
    Unknown {
        /// The kind.
        kind: u16,
        /// The version.
        version: u8,
    },
    /// Body does not decode.
    #[error("command of kind {kind} does not decode: {why}")]
    Malformed {
        /// The kind.
        kind: u16,
        /// The decoder's words.
        why: String,
    },
}

const VERSION: u8 = 1;

impl Command {
    /// The bytes that the log holds.
    pub fn encode(&self) -> Result<Vec<u8>, CommandError> {
        fn body<T: Serialize>(kind: u16, body: &T) -> Result<Vec<u8>, CommandError> {
            let mut out = Vec::with_capacity(64);
            out.extend_from_slice(&kind.to_le_bytes());
            out.push(VERSION);
            postcard::to_extend(body, &mut out)
                .map_err(|e| CommandError::Malformed { kind, why: e.to_string() })?;
            Ok(out)
        }
        let bytes = match self {
            Self::Found(b) => body(1, b),
            Self::Intent(b) => body(2, b),
            Self::Node(b) => body(3, b),
            Self::Place(b) => body(4, b),
            Self::Assign(b) => body(5, b),
            Self::Preflight(b) => body(6, b),
            Self::Seat(b) => body(7, b),
            Self::Unseat(b) => body(8, b),
            Self::Tick(b) => body(9, b),
            Self::AgentOrder(b) => body(10, b),
            Self::AgentHalt(b) => body(11, b),
            Self::TokenUse(b) => body(12, b),
            Self::Recover(b) => body(13, b),
            Self::Level(b) => body(14, b),
            Self::Fleet(b) => body(15, b),
            Self::Permit(b) => body(16, b),
            Self::Quarantine(b) => body(20, b),
        }?;
        if bytes.len() > MAX_COMMAND { Err(CommandError::TooLarge(bytes.len())) } else { Ok(bytes) }
    }

    /// Reads what [`Self::encode`] wrote; bounded before it is decoded.
    pub fn decode(bytes: &[u8]) -> Result<Self, CommandError> {
        if bytes.len() > MAX_COMMAND {
            return Err(CommandError::TooLarge(bytes.len()));
        }
        let [k0, k1, version, body @ ..] = bytes else {
            return Err(CommandError::Malformed { kind: 0, why: "shorter than its head".into() });
        };
        let kind = u16::from_le_bytes([*k0, *k1]);
        if *version != VERSION {
            return Err(CommandError::Unknown { kind, version: *version });
        }
        fn read<'a, T: Deserialize<'a>>(kind: u16, body: &'a [u8]) -> Result<T, CommandError> {
            let malformed = |why: String| CommandError::Malformed { kind, why };
            let (value, rest) = postcard::take_from_bytes(body)
                .map_err(|e| malformed(crate::basics::wire::describe(&e).into()))?;
            if rest.is_empty() { Ok(value) } else { Err(malformed("trailing bytes".into())) }
        }
        match kind {
            1 => read(kind, body).map(Self::Found),
            2 => read(kind, body).map(Self::Intent),
            3 => read(kind, body).map(Self::Node),
            4 => read(kind, body).map(Self::Place),
            5 => read(kind, body).map(Self::Assign),
            6 => read(kind, body).map(Self::Preflight),
            7 => read(kind, body).map(Self::Seat),
            8 => read(kind, body).map(Self::Unseat),
            9 => read(kind, body).map(Self::Tick),
            10 => read(kind, body).map(Self::AgentOrder),
            11 => read(kind, body).map(Self::AgentHalt),
            12 => read(kind, body).map(Self::TokenUse),
            13 => read(kind, body).map(Self::Recover),
            14 => read(kind, body).map(Self::Level),
            15 => read(kind, body).map(Self::Fleet),
            16 => read(kind, body).map(Self::Permit),
            20 => read(kind, body).map(Self::Quarantine),
            _ => Err(CommandError::Unknown { kind, version: *version }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Bytes of version 1. A change here is a change of the log's format.
    #[test]
    fn golden_bytes() {
        let command =
            Command::Assign(Assign { node: NodeId([7; 32]), stage: Stage::Join, generation: Generation(2) });
        let mut want = vec![5, 0, 1];
        want.extend_from_slice(&[7; 32]);
        want.extend_from_slice(&[2, 2]);
        assert_eq!(command.encode().unwrap(), want);
        assert_eq!(Command::decode(&want).unwrap(), command);
    }

    #[test]
    fn golden_bytes_of_agent_orders() {
        let (upgrade, node) = (Digest([9; 32]), NodeId([7; 32]));
        let order = Command::AgentOrder(AgentOrdered { upgrade, node, generation: Generation(2) });
        let mut want = vec![10, 0, 1];
        want.extend_from_slice(&[9; 32]);
        want.extend_from_slice(&[7; 32]);
        want.push(2);
        assert_eq!(order.encode().unwrap(), want);
        let halt = Command::AgentHalt(AgentHalt { upgrade, node, why: "ab".into() });
        want[0] = 11;
        want.pop();
        want.extend_from_slice(&[2, b'a', b'b']);
        assert_eq!(halt.encode().unwrap(), want);
        assert_eq!(Command::decode(&want).unwrap(), halt);
    }

    #[test]
    fn golden_bytes_of_what_others_signed() {
        let found = Command::Found(Found { charter: vec![7], envelope: vec![8, 9], at: Millis(300) });
        for (command, want) in [
            (found, &[1, 0, 1, 1, 7, 2, 8, 9, 0xac, 2][..]),
            (Command::Tick(vec![9, 8]), &[9, 0, 1, 2, 9, 8]),
            (Command::TokenUse(vec![9, 8]), &[12, 0, 1, 2, 9, 8]),
            (Command::Recover(vec![9, 8]), &[13, 0, 1, 2, 9, 8]),
            (Command::Level(300), &[14, 0, 1, 0xac, 2]),
            (Command::Fleet(FleetCommand::Offer(Offer::default())), &[15, 0, 1, 0, 0, 0, 0, 0]),
            (
                Command::Fleet(FleetCommand::Step { order: 7, step: 2, holders: vec![] }),
                &[15, 0, 1, 1, 7, 2, 0],
            ),
        ] {
            assert_eq!(command.encode().unwrap(), want);
            assert_eq!(Command::decode(want).unwrap(), command);
        }
    }

    #[test]
    fn golden_bytes_of_a_quarantine() {
        let command =
            Command::Quarantine(Quarantined { node: NodeId([7; 32]), machines: ["ab".into(), "c".into()] });
        let mut want = vec![20, 0, 1];
        want.extend_from_slice(&[7; 32]);
        want.extend_from_slice(&[2, b'a', b'b', 1, b'c']);
        assert_eq!(command.encode().unwrap(), want);
        assert_eq!(Command::decode(&want).unwrap(), command);
    }

    #[test]
    fn unknown_kinds_and_trailing_bytes_are_errors() {
        assert!(matches!(Command::decode(&[99, 0, 1, 0]), Err(CommandError::Unknown { kind: 99, .. })));
        assert!(matches!(Command::decode(&[2, 0, 2, 0]), Err(CommandError::Unknown { version: 2, .. })));
        assert!(Command::decode(&[8, 0, 1, 1, 1]).is_err());
        assert!(Command::decode(&[]).is_err());
    }
}
