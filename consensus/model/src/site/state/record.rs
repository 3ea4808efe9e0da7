//! Records a judged intent: its outcome in the audit chain and the replay table, the intent itself while orders
//! rest on it, and an event.

use super::apply::{Applied, StateEvent};
use super::restore::Restore;
use super::upgrade::AgentUpgrade;
use super::{LiveIntent, SiteState};
use crate::judgement::judge::{Record, Verified};
use crate::orders::action::{Action, required};
use crate::orders::fields::ObjectId;
use crate::orders::outcome::{Outcome, Reason};
use crate::orders::standing::Standing;
use crate::site::assignment::Citation;

impl SiteState {
    pub(super) fn reject(
        &mut self,
        record: &Record,
        reason: Reason,
        events: &mut Vec<StateEvent>,
    ) -> Applied {
        let outcome = Outcome::Rejected(reason.shortened());
        let kind = self.settled_kind(&record.digest);
        let index = self.chain_up(kind, record.digest, Some(outcome.clone()), record.envelope.clone());
        #[cfg(mutant)]
        if crate::mutant::planted("forget-rejections") {
            return Applied::Intent { digest: record.digest, outcome, index };
        }
        self.replay.record(record, outcome.clone(), index, self.log_time);
        if let Outcome::Rejected(reason) = &outcome {
            events.push(self.event(
                "intent",
                record.id.as_str(),
                format!("by {} rejected: {reason}", record.author),
            ));
        }
        Applied::Intent { digest: record.digest, outcome, index }
    }

    pub(super) fn record(
        &mut self,
        verified: &Verified,
        outcome: Outcome,
        events: &mut Vec<StateEvent>,
    ) -> Applied {
        let record = verified.record();
        let kind = self.settled_kind(&record.digest);
        let index = self.chain_up(kind, record.digest, Some(outcome.clone()), record.envelope.clone());
        self.replay.record(record, outcome.clone(), index, self.log_time);
        self.proposals.accept(verified, index, self.log_time);
        let action = &verified.intent().action;
        let left = match action.base() {
            Action::ClusterAttach { cluster, .. } | Action::ClusterAdopt { cluster, .. } => {
                self.clusters.get(cluster).is_some_and(|c| c.attach.is_some())
            }
            Action::ClusterDelete { cluster } | Action::ClusterRelease { cluster } => {
                self.clusters.get(cluster).is_some_and(|c| c.deleting.is_some())
            }
            Action::ClusterDetach { cluster, .. } => {
                let removals = self.clusters.get(cluster).into_iter().flat_map(|c| c.removals.values());
                let leaving = self.nodes.values().filter_map(|n| n.phase.cites());
                leaving.chain(removals.map(|removal| removal.cites)).any(|c| c.digest == record.digest)
            }
            Action::ClusterUpgrade { cluster, .. } => {
                self.clusters.get(cluster).is_some_and(|c| c.upgrades())
            }
            Action::ClusterRestore { cluster, .. } => {
                self.clusters.get(cluster).and_then(|c| c.restore.as_ref()).is_some_and(Restore::is_open)
            }
            Action::AgentUpgrade { .. } => self.agent_upgrade().is_some_and(AgentUpgrade::rolling),
            // A token's intent is open until the token is used up or has expired.
            _ => true,
        };
        let open = action.goes_on() && left;
        let is_recorded = ObjectId::of(action).is_some_and(|object| {
            matches!(object, ObjectId::Setting(_)) && self.origins.contains_key(&object)
        });
        if is_recorded || required(action).cited || matches!(Standing::of(action), Some((_, Some(_)))) {
            let live = LiveIntent {
                cites: Citation { digest: record.digest, index },
                at: self.log_time,
                by: record.author.clone(),
                envelope: record.envelope.clone(),
                finished: (!open).then_some(self.log_time),
                held: false,
            };
            self.intents.insert(record.digest, live);
        }
        let text = format!("by {}: {}", record.author, crate::orders::sentence::of(action, self));
        // Admins change their own keys without a second signature. A thief of a key would do this first: raise an alert.
        let own = match action {
            Action::KeyAdd { admin, .. } | Action::KeyRevoke { admin, .. } => admin == &record.author,
            _ => false,
        };
        events.push(self.event("intent", record.id.as_str(), text.clone()));
        if own {
            events.push(self.event("alert", "keys", format!("changed by their own admin: {text}")));
        }
        Applied::Intent { digest: record.digest, outcome, index }
    }
}
