//! Commands that this node signs and submits to the log: the results of its orders, its address and its seal
//! key.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use qb_model::Digest;
use qb_model::agent_order::{AGENT_STAGE, AgentOrder};
use qb_model::assignment::{Assignment, NodeResult};
use qb_model::state::Applied;
use qb_model::statement::{NodeCommand, Statement as _};

use super::proposals::Proposer;
use crate::context::node::Node;
use crate::messages::{Propose, ProposeAnswer};

/// How long it may take to submit a command, including attempts with several leaders.
const DEADLINE: Duration = Duration::from_secs(10);
/// Pause before this node's address is announced again.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Signs this node's commands and submits them.
pub struct NodeCommands {
    proposer: Arc<Proposer>,
    /// Number of commands that were signed since the agent started. Together with the incarnation it
    /// identifies a command.
    sent: AtomicU64,
}

impl NodeCommands {
    /// Creates the part. Commands are submitted with `proposer`.
    pub fn new(proposer: Arc<Proposer>) -> Self {
        Self { proposer, sent: AtomicU64::new(0) }
    }

    /// Signs and submits a result. `order` is the order that it belongs to, if any.
    ///
    /// # Errors
    /// Why the command had no effect.
    pub async fn submit(&self, order: Option<&Assignment>, result: &NodeResult) -> Result<(), String> {
        let answers = order.map_or((Digest([0; 32]), 0), |a| (a.digest(), a.stage as u8));
        self.send(answers, result).await
    }

    /// Signs and submits the result of an order to upgrade this agent.
    ///
    /// # Errors
    /// As [`Self::submit`].
    pub async fn answer_upgrade(&self, order: &AgentOrder, result: &NodeResult) -> Result<(), String> {
        self.send((order.digest(), AGENT_STAGE), result).await
    }

    async fn send(&self, (assignment, stage): (Digest, u8), result: &NodeResult) -> Result<(), String> {
        let node = &self.proposer.node;
        let state = node.site();
        let command = NodeCommand {
            v: 1,
            site: state.site(),
            epoch: state.epoch(),
            node: node.id(),
            incarnation: node.identity.incarnation,
            sequence: self.sent.fetch_add(1, Ordering::Relaxed) + 1,
            assignment,
            stage,
            result: postcard::to_vec(result).map_err(|e| e.to_string())?,
        };
        let bytes = command.sign(&node.identity.key).to_bytes();
        match self.proposer.submit(&Propose::Node(bytes), DEADLINE).await {
            ProposeAnswer::Applied(answer) => match postcard::from_bytes(&answer) {
                Ok(Applied::Done) => Ok(()),
                Ok(Applied::Ignored(why) | Applied::Unsigned(why)) => Err(why),
                Ok(other) => Err(format!("{other:?}")),
                Err(e) => Err(e.to_string()),
            },
            ProposeAnswer::Refused { text, .. } => Err(text),
            ProposeAnswer::Unavailable(why) | ProposeAnswer::Held(why) => Err(why),
            ProposeAnswer::Unknown => Err("it is unknown whether the command was applied".into()),
            ProposeAnswer::NotLeader(_) => Err("the site has no leader".into()),
        }
    }
}

/// Submits this node's address and its key for sealed secrets whenever the replicated state does not show the
/// current ones.
pub async fn announce(node: Arc<Node>, commands: Arc<NodeCommands>) {
    let me = node.id();
    let address = node.config.address.to_string();
    let mut state = node.state.clone();
    loop {
        let is_known = node.site().node(&me).map(|record| {
            record.address.as_deref() == Some(address.as_str())
                && record.seal.is_some_and(|(sealed, _)| Some(sealed) == node.seal_key())
        });
        // The executor may not have sent its key yet. The next round checks again.
        if is_known == Some(false)
            && let Some(seal_key) = node.seal_record()
        {
            let hello = NodeResult::Hello { seal_key: seal_key.to_bytes(), address: address.clone() };
            if let Err(why) = commands.submit(None, &hello).await {
                tracing::debug!("cannot announce this node's address and key: {why}");
            }
        }
        let pause = if is_known == Some(false) { RETRY_PAUSE } else { RETRY_PAUSE * 2 };
        tokio::select! {
            changed = state.changed() => if changed.is_err() { return },
            () = node.next_round(pause) => {}
            () = node.cancel.cancelled() => return,
        }
    }
}
