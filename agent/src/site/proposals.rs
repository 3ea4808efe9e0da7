//! Submits signed documents to the site's log from any node. The request goes to the leader and is repeated
//! until there is an outcome or the deadline has passed. Repeating is safe, because the state recognizes an
//! intent by the digest of its signed bytes, and a node's command by its number.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join;
use parking_lot::Mutex;
use qb_consensus::ProposeError;
use qb_model::NodeId;
use qb_model::command::Command;
use qb_model::outcome::Outcome;
use qb_model::state::Applied;
use tokio::time::Instant;

use super::clocks::Clocks;
use super::rejections::Rejections;
use crate::context::events;
use crate::context::node::{Node, RequestError};
use crate::messages::{Propose, ProposeAnswer, kind};

/// How long one attempt may take.
const TRY: Duration = Duration::from_secs(4);
/// Longest pause between attempts. The first ones are shorter: a new leader accepts proposals within milliseconds.
const PAUSE: Duration = Duration::from_millis(10);

/// Submits intents, commands and other signed documents to the site's log.
pub struct Proposer {
    pub(super) node: Arc<Node>,
    pub(super) clocks: Arc<Clocks>,
    /// Number of recently rejected intents of each key.
    pub(super) rejections: Mutex<Rejections>,
    /// Held while a change to a setting is checked and applied.
    pub(super) settings: tokio::sync::Mutex<()>,
}

/// Deadline for a command that this node itself proposes as the leader.
const DEADLINE: Duration = Duration::from_secs(4);

impl Proposer {
    /// Creates the part for this node.
    pub fn new(node: Arc<Node>, clocks: Arc<Clocks>) -> Self {
        Self { node, clocks, rejections: Mutex::default(), settings: tokio::sync::Mutex::default() }
    }

    /// Finds the leader and submits a document to it, until there is an outcome or `deadline` has passed.
    pub async fn submit(&self, proposal: &Propose, deadline: Duration) -> ProposeAnswer {
        let node = &*self.node;
        let until = Instant::now() + deadline;
        let mut hint: Option<NodeId> = None;
        let (mut unknown, mut pause) = (false, Duration::from_millis(1));
        let mut last = ProposeAnswer::Unavailable("the site has no leader".into());
        while Instant::now() < until {
            let left = until.saturating_duration_since(Instant::now()).min(TRY);
            // Read before a node is chosen, so that a leader which is elected in between counts as a new one.
            let before = node.raft().leader;
            let answer = match likely_leader(node, hint.take()) {
                None => ProposeAnswer::Unavailable("the site has no leader".into()),
                Some(to) if to == node.id() => self.submit_as_leader(proposal.clone(), left).await,
                Some(to) => tokio::select! {
                    answer = node.request(to, kind::PROPOSE, proposal, left) => match answer {
                        Ok(answer) => answer,
                        Err(e) => unanswered(node, &to, &e),
                    },
                    // If the asked node does not answer and another one is elected, waiting for the old one
                    // would cost time.
                    () = other_leads(node, to, before) => ProposeAnswer::Unknown,
                },
            };
            match answer {
                ProposeAnswer::NotLeader(leader) => hint = leader,
                ProposeAnswer::Unknown => unknown = true,
                ProposeAnswer::Unavailable(_) => last = answer,
                ProposeAnswer::Held(_) => return answer,
                settled => return earlier_outcome(settled, unknown),
            }
            tokio::time::sleep(pause).await;
            pause = PAUSE.min(pause + Duration::from_micros(100));
        }
        if unknown { ProposeAnswer::Unknown } else { last }
    }

    /// Writes a command into the log on this node, which has to be the leader. If the site's time is old, a
    /// tick goes first. Both are proposed together, so that the tick costs no extra waiting.
    pub async fn submit_local(&self, command: Command, deadline: Duration) -> ProposeAnswer {
        let node = &*self.node;
        let Some(consensus) = node.consensus.get() else {
            return ProposeAnswer::Unavailable("consensus is not running yet".into());
        };
        let bytes = match command.encode() {
            Ok(bytes) => bytes,
            Err(e) => return refused("too_large", e.to_string(), None),
        };
        let tick = self.clocks.due_tick(&node.site()).and_then(|tick| tick.encode().ok());
        let written = match tick {
            None => consensus.propose(bytes, deadline).await,
            // `join` polls its futures in this order, so the tick enters the log first.
            Some(tick) => join(consensus.propose(tick, deadline), consensus.propose(bytes, deadline)).await.1,
        };
        match written {
            Ok(outcome) => ProposeAnswer::Applied(outcome),
            Err(ProposeError::NotLeader { leader }) => ProposeAnswer::NotLeader(leader),
            Err(ProposeError::Unknown) => ProposeAnswer::Unknown,
            Err(e @ ProposeError::Unavailable) => ProposeAnswer::Unavailable(e.to_string()),
            Err(e @ ProposeError::TooLarge(_)) => refused("too_large", e.to_string(), None),
        }
    }

    /// Proposes a command as the leader. Returns true if it took effect.
    pub async fn propose(&self, command: Command) -> bool {
        let shown = format!("{command:?}");
        match self.submit_local(command, DEADLINE).await {
            ProposeAnswer::Applied(bytes) => match postcard::from_bytes::<Applied>(&bytes) {
                Ok(Applied::Done) => true,
                Ok(Applied::Ignored(why)) => {
                    tracing::warn!("the state ignored {}: {why}", short(&shown));
                    false
                }
                _ => false,
            },
            // This node no longer leads, or too few voters answer. The next leader runs the planner again.
            other => {
                tracing::debug!("the command {} was not applied: {other:?}", short(&shown));
                false
            }
        }
    }

    /// Writes only a tick into the log. Returns true if it advanced the site's time.
    pub async fn submit_tick(&self) -> bool {
        let node = &*self.node;
        let tick = self.clocks.due_tick(&node.site()).and_then(|tick| tick.encode().ok());
        let (Some(consensus), Some(tick)) = (node.consensus.get(), tick) else { return false };
        let written = consensus.propose(tick, DEADLINE).await;
        written.is_ok_and(|bytes| matches!(postcard::from_bytes(&bytes), Ok(Applied::Done)))
    }
}

/// The answer to give if the last known leader does not answer.
fn unanswered(node: &Node, leader: &NodeId, why: &RequestError) -> ProposeAnswer {
    let site = node.site();
    let host = site.node(leader).map_or_else(|| leader.to_string(), |n| n.host.to_string());
    tracing::debug!(%host, "the last known leader does not answer: {why}");
    ProposeAnswer::Unavailable(format!("the last known leader, {host}, does not answer"))
}

/// Returns when this node learns of a new leader: neither `asked`, nor the one that it knew `before`.
async fn other_leads(node: &Node, asked: NodeId, before: Option<NodeId>) {
    let Some(consensus) = node.consensus.get() else { return std::future::pending().await };
    let mut raft = consensus.metrics();
    let new_leader = raft.wait_for(|view| view.leader.is_some_and(|now| now != asked && Some(now) != before));
    if new_leader.await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// If an earlier attempt had an unknown outcome and the answer now is "duplicate", then that attempt was
/// applied. Its outcome is returned instead.
fn earlier_outcome(answer: ProposeAnswer, unknown: bool) -> ProposeAnswer {
    let ProposeAnswer::Applied(bytes) = &answer else { return answer };
    if !unknown {
        return answer;
    }
    match postcard::from_bytes(bytes) {
        Ok(Applied::Intent { digest, outcome: Outcome::Duplicate { first, index }, .. }) => {
            let applied = Applied::Intent { digest, outcome: *first, index };
            ProposeAnswer::Applied(postcard::to_vec(&applied).unwrap_or_default())
        }
        _ => answer,
    }
}

/// The node to send a request for the leader to: the leader, or a voter that may know it. `None` if this node
/// knows of nobody.
pub(crate) fn likely_leader(node: &Node, hint: Option<NodeId>) -> Option<NodeId> {
    let raft = node.raft();
    if raft.is_leader() {
        return Some(node.id());
    }
    let me = node.id();
    hint.or(raft.leader)
        .or_else(|| {
            // Without a known leader, the voters are asked in turn.
            let voters: Vec<NodeId> = node.voters().into_iter().filter(|v| *v != me).collect();
            let at = events::now().0 as usize / 50;
            voters.get(at % voters.len().max(1)).copied()
        })
        .filter(|to| *to != me)
}

fn short(text: &str) -> String {
    text.chars().take(200).collect()
}

pub(super) fn refused(code: &str, text: String, remedy: Option<String>) -> ProposeAnswer {
    ProposeAnswer::Refused { code: code.to_owned(), text, remedy }
}
