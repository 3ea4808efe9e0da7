//! Starts a new epoch: when a majority of the voters is lost, an owner names one member that continues the site alone.
//! Its state is computed here, outside the log, and all other nodes get it as a snapshot.

use super::nodes::{NodePhase, NodeRecord};
use super::{Seat, SiteState};
use crate::basics::ids::{Generation, Millis, NodeId};
use crate::judgement::chain::Head;
use crate::judgement::judge::{LoggedError, Refusal, Verdict, verify_authority};
use crate::judgement::trust::TrustState;
use crate::orders::action::Action;
use crate::orders::charter::CharterError;
use crate::orders::outcome::{Outcome, Reason};
use crate::site::assignment::Citation;

/// Why no epoch starts.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EpochError {
    /// Nobody who may sign has signed it.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// It breaks a rule.
    #[error(transparent)]
    Rejected(#[from] Reason),
    /// More owners must sign.
    #[error(
        "{have} of {need} owners signed: every owner signs with `qb intent approve`, then it is sent again"
    )]
    Pending {
        /// Owners who signed.
        have: u8,
        /// Owners who must.
        need: u8,
    },
    /// It orders something else.
    #[error("{0} does not start an epoch")]
    Other(&'static str),
    /// The backup is from another history than that of the members.
    #[error("the backup's history differs from that of the members")]
    History,
}

impl SiteState {
    /// The state of a node that knows only the charter and the trust log of its site.
    ///
    /// # Errors
    /// The charter does not verify.
    pub fn knowing(charter: &[u8], trust: TrustState) -> Result<Self, CharterError> {
        Ok(Self { trust, ..Self::new(charter)? })
    }

    /// Verifies that the signers of an intent may start an epoch. This comes first, so that no one else can make members
    /// answer, stop or read a backup. `now` is this node's time.
    ///
    /// # Errors
    /// They may not start one, or more owners must sign.
    pub fn may_begin_epoch(&self, envelope: &[u8], now: Millis) -> Result<(), EpochError> {
        verify_authority(&self.trust, envelope, now).map_err(|error| match error {
            LoggedError::Refused(refusal) => refusal.into(),
            LoggedError::Rejected(reason) => reason.into(),
            LoggedError::Pending { have, need } => EpochError::Pending { have, need },
        })
    }

    /// The first state of the new epoch, with the intent's node as the only voter. `now` is that node's time. Intents that
    /// were issued before this one are refused from then on, since their outcome may be lost.
    ///
    /// # Errors
    /// The intent is refused, or does not start an epoch.
    pub fn begin_epoch(&self, envelope: &[u8], now: Millis) -> Result<Self, EpochError> {
        let verified = match self.with_anchors_paused_until(now).judge_at(envelope, now) {
            Verdict::Pass(verified) => verified,
            Verdict::Refused(refusal) => return Err(refusal.into()),
            Verdict::Rejected { reason, .. } | Verdict::Hold { reason, .. } => return Err(reason.into()),
            Verdict::Pending { have, need, .. } => return Err(EpochError::Pending { have, need }),
            Verdict::Duplicate { outcome: Outcome::Rejected(reason), .. } => return Err(reason.into()),
            Verdict::Duplicate { .. } => {
                return Err(Reason::NoChange { what: "the epoch that this began: it".into() }.into());
            }
        };
        let intent = verified.intent();
        let (node, restored) = match &intent.action {
            Action::SiteRecover { node, .. } => (*node, None),
            Action::SiteRestore { node, host, .. } => (*node, Some(host)),
            other => return Err(EpochError::Other(other.name())),
        };
        if self.tombstones.contains_key(&node) {
            return Err(Reason::NodeRevoked { node }.into());
        }
        let mut next = self.clone();
        next.log_time = next.log_time.max(now);
        let cites = next.cite(verified.record());
        let generation = next.trust.apply(&verified, cites.index, next.log_time, &|_| None)?;
        if let Some(host) = restored {
            let time = next.log_time;
            next.nodes.get_or_insert_with(node, || NodeRecord::new(node, host.clone(), cites, time));
            next.observe();
        }
        next.sit_alone(node)?;
        next.issued_floor = next.issued_floor.max(intent.issued_ms);
        next.record(&verified, Outcome::Accepted { generation }, &mut Vec::new());
        next.sweep_intents();
        Ok(next)
    }

    /// A copy for judging, in which anchors have not aged since the log stopped. A site without a majority gets no newer
    /// head, so otherwise it could not be recovered, nor its backup restored, after the policy's `anchor_max_age_ms`.
    fn with_anchors_paused_until(&self, now: Millis) -> Self {
        let (mut copy, outage_ms) = (self.clone(), now.since(self.log_time));
        copy.anchors.forget();
        for head in self.anchors.iter() {
            copy.anchors.push(Head { log_time: head.log_time.plus(outage_ms), ..*head });
        }
        copy
    }

    /// Leaves one seat, that of this node. All other nodes need new ones.
    fn sit_alone(&mut self, node: NodeId) -> Result<(), Reason> {
        let seat = self.seat_at(self.applied);
        // Machines say again what they are doing, and log indexes may begin anew.
        self.permits = super::permits::Permits::default();
        self.seats.clear();
        self.nodes.values_mut().for_each(|n| n.seat = None);
        let record = self.nodes.get_mut(&node).ok_or(Reason::UnknownNode { node })?;
        // An owner named it, so it may vote.
        (record.seat, record.may_vote) = (Some(seat), true);
        self.seats.insert(seat, Seat { node, since: self.log_time });
        Ok(())
    }

    /// Stops all orders until an owner resumes the site. Orders that were open in the backup are dropped. The planner gives
    /// new ones, with higher generations than any node can have seen.
    fn observe(&mut self) {
        self.observing = Some(self.log_time);
        let above = Generation(self.epoch() << 32);
        for node in self.nodes.values_mut() {
            let done = match &node.phase {
                NodePhase::Attached { done, .. } => *done,
                NodePhase::Pool | NodePhase::Detaching { .. } => None,
            };
            if node.assignment.as_ref().is_some_and(|order| done < Some(order.stage)) {
                node.assignment = None;
            }
            node.assignments = node.assignments.max(above);
            node.agent_orders = node.agent_orders.max(above);
        }
    }

    /// Ends the wait of a restored site for an owner.
    pub(super) fn resume(&mut self, epoch: u64) -> Result<Generation, Reason> {
        if self.observing.is_none() || epoch != self.epoch() {
            return Err(Reason::NoChange { what: "the site acts already: it".into() });
        }
        self.observing = None;
        Ok(Generation(epoch))
    }

    /// The state to restore: clusters and their members are those of the backup. What a restore must not undo is that of
    /// `newest`, the newest state that a member still has: trust, revocations, members, audit and replay table.
    ///
    /// # Errors
    /// The two states have different histories.
    pub fn over_backup(backup: &Self, newest: Option<&Self>) -> Result<Self, EpochError> {
        let Some(newest) = newest else { return Ok(backup.clone()) };
        if newest.site != backup.site {
            return Err(EpochError::History);
        }
        if newest.chained <= backup.chained && backup.trust.extends(&newest.trust) {
            return Ok(backup.clone());
        }
        if !newest.trust.extends(&backup.trust) {
            return Err(EpochError::History);
        }
        let trust = newest.trust.with_entries_of(&backup.trust, &backup.trust_in_use(), backup.chained);
        let mut next = Self { trust: trust.ok_or(EpochError::History)?, ..newest.clone() };
        next.clusters.clone_from(&backup.clusters);
        next.keep_rotations(newest);
        next.restore_origins(backup);
        for (digest, live) in backup.intents.iter() {
            next.intents.entry(*digest).or_insert_with(|| live.clone());
        }
        for (object, generation) in backup.generations.iter() {
            let slot = next.generations.entry(object.clone()).or_default();
            *slot = (*slot).max(*generation);
        }
        for node in next.nodes.values_mut() {
            match backup.nodes.get(&node.node) {
                Some(was) => take_back(node, was),
                None => {
                    (node.phase, node.slot, node.assignment) = (NodePhase::Pool, None, None);
                }
            }
        }
        let gone: Vec<(NodeRecord, Citation)> = next
            .tombstones
            .iter()
            .filter_map(|(node, tomb)| Some((backup.nodes.get(node)?.clone(), tomb.cites)))
            .collect();
        for (record, cites) in gone {
            next.leave_revoked(&record, cites);
        }
        next.applied = next.applied.max(backup.applied);
        next.sweep_intents();
        Ok(next)
    }

    /// The differences between this state and the newest one, as sentences for people.
    pub fn undone(&self, newest: &Self) -> Vec<String> {
        let mut all = Vec::new();
        for name in newest.clusters.keys().filter(|name| !self.clusters.contains_key(*name)) {
            all.push(format!("- cluster {name}  was created since: the site will no longer manage it, but its machines keep running"));
        }
        for name in self.clusters.keys().filter(|name| !newest.clusters.contains_key(*name)) {
            all.push(format!("+ cluster {name}  was deleted since: the site knows it again"));
        }
        for (id, node) in self.nodes.iter() {
            let word = |phase: &NodePhase| phase.cluster().map_or("the pool".to_owned(), ToString::to_string);
            let was = newest.nodes.get(id).map(|n| word(&n.phase));
            let is = word(&node.phase);
            if let Some(was) = was.filter(|was| *was != is) {
                all.push(format!("~ node {}  {was} > {is}", node.host));
            }
        }
        all
    }
}

/// Returns a node to its place in the backup. Its generations stay, since they must never go back.
fn take_back(node: &mut NodeRecord, was: &NodeRecord) {
    node.phase = was.phase.clone();
    node.slot = was.slot;
    node.assignment.clone_from(&was.assignment);
    node.assigned_at = was.assigned_at;
    node.assignments = node.assignments.max(was.assignments);
    node.agent_orders = node.agent_orders.max(was.agent_orders);
}
