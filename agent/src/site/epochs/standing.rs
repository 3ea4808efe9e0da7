//! Collects the epochs and log ends of all reachable members, and shows what a recovery would do.

use crate::site::epochs::EpochManager;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use qb_consensus::LogEnd;
use qb_model::{HostName, NodeId};
use qb_portal::view::{FencedView, RecoveryView, SurvivorView};
use serde::{Deserialize, Serialize};

use super::choice::{Respondent, choose};
use crate::context::epochs::EpochId;
use crate::messages::kind;

/// Deadline of a member's answer.
const REQUEST_DEADLINE: Duration = Duration::from_secs(2);
/// Largest number of members that are asked.
const MAX_ASKED: usize = 64;

/// A member's epoch and log, for a recovery.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct MemberStatus {
    /// Its host name.
    pub host: HostName,
    /// The epoch that it is in.
    pub epoch: EpochId,
    /// Whether it has a seat.
    pub seated: bool,
    /// The last entry of its log: term, leader and index.
    pub last: Option<(u64, u64, u64)>,
    /// The voters according to its log.
    pub voters: Vec<NodeId>,
    /// How long ago it had contact to other voters, in milliseconds.
    pub last_contact_ms: Vec<(NodeId, u64)>,
    /// The highest epoch number that it knows of.
    pub highest_epoch: u64,
    /// The highest log index that it knows any voter to have reached.
    pub highest_index: u64,
}

/// The epoch and log of this node.
pub async fn member_status(manager: &EpochManager) -> MemberStatus {
    let last = match manager.node.consensus.get() {
        Some(consensus) => consensus.last().await,
        None => None,
    };
    let raft = manager.node.raft();
    let now = manager.node.site_now();
    let connected = manager.node.connected();
    let mut last_contact_ms: BTreeMap<NodeId, u64> = BTreeMap::new();
    {
        let board = manager.node.board();
        for voter in raft.voters.values().filter(|v| **v != manager.node.id()) {
            let ago =
                if connected.contains(voter) { Some(0) } else { board.get(voter).map(|h| now.since(h.at)) };
            last_contact_ms.extend(ago.map(|ago| (*voter, ago)));
        }
    }
    let attested = manager
        .attestor
        .store
        .checkpoint()
        .and_then(|c| crate::site::attestation::read(&c))
        .map_or(0, |c| c.index);
    MemberStatus {
        host: manager.node.facts().host,
        epoch: manager.node.epochs.current(),
        seated: raft.raft_id.is_some(),
        last: last.map(|at| (at.term, at.leader, at.index)),
        voters: raft.voters.values().copied().collect(),
        last_contact_ms: last_contact_ms.into_iter().collect(),
        highest_epoch: manager.node.epochs.highest(),
        highest_index: attested.max(manager.seats.voter_applied().unwrap_or(0)),
    }
}

/// Asks the voters and all connected members for their epochs and logs. The result includes this node.
pub(super) async fn gather(manager: &Arc<EpochManager>) -> Vec<(NodeId, MemberStatus)> {
    let me = manager.node.id();
    let mut asked: BTreeSet<NodeId> = manager.node.raft().voters.values().copied().collect();
    asked.extend(manager.node.connected());
    asked.remove(&me);
    let asks = asked.into_iter().take(MAX_ASKED).map(|peer| async move {
        let status = manager
            .node
            .request::<(), MemberStatus>(peer, kind::STANDING, &(), REQUEST_DEADLINE)
            .await
            .ok()?;
        Some((peer, status))
    });
    let mut all: Vec<(NodeId, MemberStatus)> = join_all(asks).await.into_iter().flatten().collect();
    all.push((me, member_status(manager).await));
    all
}

/// Converts the answers for [`choose`].
pub(super) fn respondents(all: &[(NodeId, MemberStatus)]) -> Vec<Respondent> {
    let one = |(node, status): &(NodeId, MemberStatus)| Respondent {
        node: *node,
        host: status.host.clone(),
        epoch: status.epoch,
        seated: status.seated,
        last: status.last.map(|(term, leader, index)| LogEnd { term, leader, index }),
        voters: status.voters.iter().copied().collect(),
        last_contact_ms: status.last_contact_ms.iter().copied().collect(),
    };
    all.iter().map(one).collect()
}

/// What a recovery would do now, for the owner who would sign it.
pub async fn view(manager: &Arc<EpochManager>) -> RecoveryView {
    let all = gather(manager).await;
    let answered = respondents(&all);
    let state = manager.node.site();
    let host = |id: &NodeId| state.node(id).map_or_else(|| manager.node.facts().host, |n| n.host.clone());
    let chosen = choose(&answered);
    let newest = answered.iter().max_by_key(|a| (a.epoch.number, a.last));
    let voters = newest.map(|a| a.voters.clone()).unwrap_or_default();
    let choice = chosen.as_ref().ok();
    let known = all.iter().map(|(_, status)| status.highest_index).max().unwrap_or(0);
    let mut members: Vec<SurvivorView> = answered
        .iter()
        .filter(|a| a.last.is_some())
        .map(|a| SurvivorView {
            node: a.node,
            host: a.host.clone(),
            votes: a.seated && voters.contains(&a.node),
            term: a.last.map_or(0, |at| at.term),
            index: a.last.map_or(0, |at| at.index),
            named: choice.is_some_and(|c| c.survivors.iter().any(|s| s.node == a.node)),
            carries: choice.is_some_and(|c| c.node == a.node),
        })
        .collect();
    members.sort_by_key(|m| std::cmp::Reverse((m.carries, m.votes, m.term, m.index)));
    let fenced = choice.map(|c| &c.fenced[..]).unwrap_or_default();
    let outdated = manager.node.finding().and_then(|found| {
        let remedy = found.instead_of_recovery(true)?;
        Some(format!("{}; {remedy}", found.cause()))
    });
    RecoveryView {
        v: 1,
        epoch: all.iter().map(|(_, status)| status.highest_epoch).max().unwrap_or(0) + 1,
        voters: voters.len() as u32,
        members,
        fenced: fenced
            .iter()
            .map(|id| FencedView {
                node: *id,
                host: host(id),
                heard_ms: choice.and_then(|c| c.recently_heard.get(id).copied()),
            })
            .collect(),
        missing: choice.map_or(0, |c| known.saturating_sub(c.last.index)),
        refused: chosen.err().map(|refusal| refusal.to_string()).or(outdated),
    }
}
