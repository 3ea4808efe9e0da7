//! A new leader within tens of milliseconds when the old one's connections close, and in half a second when it
//! falls silent; in a second if it answers no probes.
//!
//! ```text
//! connection to the leader closed, or nothing heard ─► echo: "do you lead under v?" ── yes ─► false alarm
//!        │ refused, "no", or failed twice
//!        ▼
//!     LOST(v) ─► poll the voters: "did you lose v, too?" ─► a majority ─► the best log elects ─┐
//!                 ▲                                                                            │
//!                 └────────────────── nobody won, perhaps the best one died, too ◄─────────────┘
//! ```
//! Safety is Raft's: votes, terms and logs are compared as ever. What this takes away is the lease,
//! a device for liveness and for lease reads, which are banned. So that one node cannot take it
//! away for others, a voter obeys the flag that overrides its lease only if it holds LOST itself,
//! heard the leader hand over, or has heard no leader since it started. If all this fails, the timers decide.
//!
//! Files: `judge` (what is decided, pure); `probing` (tells a silent leader from lost packets, and leads to LOST without
//! echoes) with `rounds` (what its answers mean, pure); `suspicion` (what a seat remembers);
//! here is what asks, waits and elects.

mod judge;
mod probing;
mod rounds;
pub(crate) mod suspicion;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use qb_model::NodeId;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use crate::peer::{RpcKind, TransportError};
use crate::seat::Seat;
use crate::types::{membership_to_wire, vote_from_wire, vote_to_wire};
use crate::wire::{LogPos, WireMembership, WireVote, answer, decode};
use judge::{Evidence, Verdict, another_stands, judge, leaderless};
pub(crate) use probing::watch_leader;

/// How long an echo or a poll may take when a connection closed. A LAN answers in one millisecond.
const ECHO_DEADLINE: Duration = Duration::from_millis(100);
/// The same for a leader that is only silent: it may be paused or overloaded.
const PATIENT_ECHO: Duration = Duration::from_millis(200);
/// The pause between two echoes or polls, and that before the second one: others notice a closed connection as soon.
const AGAIN: Duration = Duration::from_millis(4);
const SOON: Duration = Duration::from_millis(1);
/// After so many of the longest election timeouts the timers decide alone.
const GIVE_UP_AFTER: u32 = 5;
/// How long a voter waits for each candidate with a better log before it starts an election itself.
const DEFER: Duration = Duration::from_millis(60);
/// How long an election may take before the next one starts: two fsyncs and a round trip. It doubles each time, so that
/// slow disks can finish.
const ROUND: Duration = Duration::from_millis(200);

/// Why a leader is checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Doubt {
    /// Its connection closed.
    Closed,
    /// Its heartbeats are missing.
    Quiet,
    /// It has just answered neither an echo nor a round of probes.
    Unanswered,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Question {
    tag: [u8; 32],
    vote: WireVote,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct SuspectAnswer {
    /// Found the leader of the vote gone, and knows no other one since.
    agrees: bool,
    last: Option<LogPos>,
}

/// The current state of the Raft core.
struct RaftStatus {
    vote: WireVote,
    leads: bool,
    /// A quorum has answered this node as its leader.
    acknowledged: bool,
    membership: WireMembership,
}

impl Seat {
    /// Whether a request may override this voter's lease in `current`.
    pub(crate) fn allows_transfer(&self, current: &WireVote) -> bool {
        let suspicion = self.suspicion.lock();
        // At a start the library gives the stored leader a new lease, although it may be long gone.
        let just_started = suspicion.heard.is_none() && current.leader != self.marker.seat;
        just_started || suspicion.lost == Some(*current) || suspicion.transfer == Some(*current)
    }

    /// Records that the leader of `vote` announced a transfer. The gate has checked that it was the leader itself.
    pub(crate) fn record_transfer(&self, vote: WireVote) {
        self.suspicion.lock().transfer = Some(vote);
    }

    /// Records that a leader sent something.
    pub(crate) fn record_heartbeat(&self) {
        let (now, mut suspicion) = (Some(Instant::now()), self.suspicion.lock());
        (suspicion.heard, suspicion.appended) = (now, now);
    }

    fn last_append(&self) -> Option<Instant> {
        self.suspicion.lock().appended
    }

    /// Whether probes show that the leader of `vote` runs, and that lost packets explain its silence.
    pub(crate) fn spares(&self, vote: &WireVote) -> bool {
        let reprieve = *self.reprieve.borrow();
        reprieve.is_some_and(|(spared, until)| spared == *vote && Instant::now() < until)
    }

    fn now(&self) -> RaftStatus {
        let metrics = self.metrics();
        RaftStatus {
            vote: vote_to_wire(&metrics.vote),
            leads: metrics.state.is_leader(),
            acknowledged: metrics.last_quorum_acked.is_some(),
            membership: membership_to_wire(metrics.membership_config.membership()),
        }
    }

    fn question(&self, body: &[u8]) -> Result<WireVote, String> {
        let question: Question = decode(body).map_err(|e| e.to_string())?;
        if question.tag != self.context.tag {
            return Err("request of another site or epoch".into());
        }
        Ok(question.vote)
    }

    /// Answers the request "Are you the leader of this vote?"
    pub(crate) fn handle_echo(&self, body: &[u8]) -> Result<Bytes, String> {
        let vote = self.question(body)?;
        let now = self.now();
        Ok(answer(body, &(now.leads && now.vote == vote)))
    }

    /// Answers the request "Did you lose the leader of this vote, too?"
    pub(crate) fn handle_suspect(&self, body: &[u8]) -> Result<Bytes, String> {
        let vote = self.question(body)?;
        let (now, suspicion) = (self.now(), self.suspicion.lock());
        let has_lost = suspicion.lost == Some(vote) && leaderless(&now.vote, &vote);
        // A voter that has just started has no leader that it could lose.
        let has_none = suspicion.heard.is_none() && !now.leads && now.vote.term <= vote.term;
        let agrees = has_lost || has_none;
        Ok(answer(body, &SuspectAnswer { agrees, last: self.log.last() }))
    }

    /// Checks the leader whenever it was silent for longer than heartbeats allow. This detects a dead machine, which closes
    /// no connection, long before the timers do. Runs as long as the seat.
    pub(crate) async fn listen(self: Arc<Self>) {
        let silence = self.context.timing.silence;
        let mut accepted = self.accepted.subscribe();
        loop {
            let heard = self.suspicion.lock().heard;
            let left = heard.map_or(silence, |at| silence.saturating_sub(at.elapsed()));
            tokio::select! {
                () = self.cancel.cancelled() => return,
                () = sleep(left.max(AGAIN)) => {}
                // The wait begins anew while the process is awake anyway.
                Ok(()) = accepted.changed() => continue,
            }
            if heard.is_none() || self.suspicion.lock().heard != heard {
                continue;
            }
            let now = self.now();
            let leader = now.membership.members.iter().find(|(seat, _)| *seat == now.vote.leader);
            if let Some((_, leader)) = leader {
                tokio::select! {
                    () = self.cancel.cancelled() => return,
                    () = self.clone().suspect(leader.node(), Doubt::Quiet) => {}
                }
            }
            // Wait for the next silence: this one would be checked again and again.
            let mut suspicion = self.suspicion.lock();
            if suspicion.heard == heard {
                suspicion.heard = Some(Instant::now());
            }
        }
    }

    /// Called when the connection to `peer` closed. Starts an election if it was the leader, is gone, and a majority agrees.
    pub(crate) async fn suspect_leader(self: Arc<Self>, peer: NodeId) {
        self.suspect(peer, Doubt::Closed).await;
    }

    async fn suspect(self: Arc<Self>, peer: NodeId, doubt: Doubt) {
        let now = self.now();
        let vote = now.vote;
        let me = self.marker.seat;
        let leads = |id: u64, m: &WireMembership| {
            m.members.iter().any(|(seat, member)| *seat == id && member.node() == peer)
        };
        // A learner checks the leader, too: the others may count it as a voter already, and need its agreement.
        if !vote.committed || vote.leader == me || !leads(vote.leader, &now.membership) {
            return;
        }
        {
            let mut suspicion = self.suspicion.lock();
            if suspicion.pursuing == Some(vote) {
                return;
            }
            suspicion.pursuing = Some(vote);
        }
        let limit = self.context.timing.election_max * GIVE_UP_AFTER;
        let found = timeout(limit, self.pursue(peer, vote, doubt)).await;
        let mut suspicion = self.suspicion.lock();
        if suspicion.pursuing == Some(vote) {
            suspicion.pursuing = None;
        }
        // Keep the finding while it is true: with it this voter grants votes to others in spite of its lease.
        if !matches!(found, Ok(Outcome::Replaced)) && suspicion.lost == Some(vote) {
            suspicion.lost = None;
        }
    }

    async fn pursue(&self, peer: NodeId, vote: WireVote, doubt: Doubt) -> Outcome {
        let (begun, appended) = (Instant::now(), self.last_append());
        let found = match doubt {
            Doubt::Closed => self.find_out(peer, vote, ECHO_DEADLINE).await,
            Doubt::Quiet => self.find_out(peer, vote, PATIENT_ECHO).await,
            Doubt::Unanswered => Some(Evidence::Silence),
        };
        let Some(mut evidence) = found.filter(|found| *found == Evidence::Proof || !self.spares(&vote))
        else {
            return Outcome::Alive;
        };
        tracing::warn!(leader = %peer, term = vote.term, ?evidence, ?doubt, "the leader is gone");
        self.suspicion.lock().lost = Some(vote);
        let (mut deferred, mut round, mut pause) = (false, ROUND, SOON);
        // The election of another node that was given time to end.
        let mut awaited = None;
        loop {
            let now = self.now();
            if !leaderless(&now.vote, &vote) {
                if now.vote.leader != self.marker.seat || now.acknowledged {
                    return Outcome::Replaced;
                }
                // This node won, but a slow voter may be a candidate of a later term by now and unseat it. That voter
                // lacks this node's first entry, so only this node can win the next election.
                sleep(AGAIN).await;
                continue;
            }
            // The other voters end their rounds of probes at about the same time. Until then no poll waits for an echo.
            let hurries = doubt == Doubt::Unanswered && begun.elapsed() < ECHO_DEADLINE;
            let echo = async {
                if hurries {
                    Err(TransportError::Timeout)
                } else {
                    self.echo(peer, vote, ECHO_DEADLINE).await
                }
            };
            let (alive, agreeing) = tokio::join!(echo, self.poll(&now, vote, peer));
            match alive {
                Ok(true) => return Outcome::Alive,
                // A process that is being killed resets connections for some milliseconds before its port refuses them.
                Ok(false) | Err(TransportError::ConnectionRefused) => evidence = Evidence::Proof,
                Err(_) => {}
            }
            let is_back = hurries && self.last_append() != appended;
            if evidence == Evidence::Silence && now.vote == vote && (is_back || self.spares(&vote)) {
                return Outcome::Alive;
            }
            match judge(&now.membership, self.marker.seat, &agreeing) {
                // A learner only answers polls, and its verdict changes no sooner than its membership.
                Verdict::Wait
                    if !now.membership.configs.iter().flatten().any(|id| *id == self.marker.seat) =>
                {
                    self.replaced(&vote, ECHO_DEADLINE).await;
                }
                Verdict::Wait | Verdict::Behind => sleep(std::mem::replace(&mut pause, AGAIN)).await,
                Verdict::Defer(first) if !deferred => {
                    deferred = true;
                    self.replaced(&vote, DEFER * first).await;
                }
                Verdict::Elect | Verdict::Defer(_)
                    if awaited != Some(now.vote) && another_stands(&now.vote, &vote, self.marker.seat) =>
                {
                    awaited = Some(now.vote);
                    self.replaced(&vote, round).await;
                }
                Verdict::Elect | Verdict::Defer(_) => {
                    let pause = self.suspicion.lock().breaker.pause(evidence, Instant::now());
                    let Some(pause) = pause else { return Outcome::LeftToTimers };
                    if !pause.is_zero() {
                        self.replaced(&vote, pause).await;
                        continue;
                    }
                    if self.elect(now.vote).await {
                        self.suspicion.lock().breaker.record(evidence, vote.term, Instant::now());
                        self.replaced(&vote, round).await;
                        (deferred, round) = (false, round * 2);
                    }
                }
            }
        }
    }

    /// Asks the leader itself. `None` if it still leads.
    async fn find_out(&self, peer: NodeId, vote: WireVote, patience: Duration) -> Option<Evidence> {
        for _ in 0..2 {
            match self.echo(peer, vote, patience).await {
                Ok(true) => return None,
                Ok(false) | Err(TransportError::ConnectionRefused) => return Some(Evidence::Proof),
                Err(_) => sleep(SOON).await,
            }
        }
        Some(Evidence::Silence)
    }

    /// Returns when there is a new leader, or after `most`.
    async fn replaced(&self, vote: &WireVote, most: Duration) {
        let mut metrics = self.raft.metrics();
        let decided = async {
            while leaderless(&vote_to_wire(&metrics.borrow_watched().vote), vote) {
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        };
        // No new leader in time: the caller continues.
        let _ = timeout(most, decided).await;
    }

    async fn echo(&self, peer: NodeId, vote: WireVote, deadline: Duration) -> Result<bool, TransportError> {
        let question = Question { tag: self.context.tag, vote };
        self.context.request(peer, RpcKind::Echo, &question, deadline).await
    }

    /// The voters that agree that the leader of `lost` is gone, with the ends of their logs. Includes this node.
    async fn poll(&self, now: &RaftStatus, lost: WireVote, leader: NodeId) -> BTreeMap<u64, Option<LogPos>> {
        let me = self.marker.seat;
        let question = Question { tag: self.context.tag, vote: lost };
        let voters: BTreeSet<u64> = now.membership.configs.iter().flatten().copied().collect();
        let others = now
            .membership
            .members
            .iter()
            .filter(|(id, member)| *id != me && member.node() != leader && voters.contains(id));
        let asks = others.map(|(id, member)| {
            let (id, node, question) = (*id, member.node(), &question);
            async move {
                let answer: Result<SuspectAnswer, _> =
                    self.context.request(node, RpcKind::Suspect, question, ECHO_DEADLINE).await;
                answer.ok().filter(|a| a.agrees).map(|a| (id, a.last))
            }
        });
        let mut agreeing: BTreeMap<_, _> = join_all(asks).await.into_iter().flatten().collect();
        agreeing.insert(me, self.log.last());
        agreeing
    }

    /// Starts an election, unless this node's vote is not `current` any more, which the library compares.
    async fn elect(&self, current: WireVote) -> bool {
        // No last entry is named: the library would wait until it was written under this very vote, half a second
        // in vain on a node that has started since. The vote is written after all entries, and asked for then.
        let request = TransferLeaderRequest::new(vote_from_wire(&current), self.marker.seat, None);
        matches!(self.raft.handle_transfer_leader(request).await, Ok(Ok(())))
    }
}

/// The result of checking a leader.
enum Outcome {
    /// It still leads.
    Alive,
    /// There is a new leader.
    Replaced,
    /// There were too many elections: the normal timers decide.
    LeftToTimers,
}
