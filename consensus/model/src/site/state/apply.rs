//! Applies an entry of the Raft log. Nothing else changes the state.

use serde::{Deserialize, Serialize};

use super::SiteState;
use super::cluster::ClusterPhase;
use crate::basics::ids::{Digest, Millis, Name};
use crate::basics::limits::FEATURE_LEVEL;
use crate::judgement::chain::{AuditKind, AuditRecord, Head};
use crate::orders::outcome::Outcome;
use crate::orders::statement::{NodeCommand, SignedBytes, Statement as _};
use crate::signing::dsse::Purpose;
use crate::site::command::{AgentHalt, Command, Quarantined};

/// The result of an entry, which is returned to the node that proposed it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Applied {
    /// A validly signed intent was judged.
    Intent {
        /// Its digest.
        digest: Digest,
        /// Its outcome.
        outcome: Outcome,
        /// Its record in the audit chain.
        index: u64,
    },
    /// A leader's or node's command took effect.
    Done,
    /// A leader's or node's command had no effect, for this reason.
    Ignored(String),
    /// An entry that no admin signed. The node that proposed it is faulty.
    Unsigned(String),
    /// A node's use of a join token was judged. A refusal is not recorded.
    Token {
        /// What became of it: a node that is in already is a duplicate, and uses nothing up.
        outcome: Outcome,
        /// The record of the audit chain that let the node in; 0 if none did.
        index: u64,
    },
}

/// An event for people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StateEvent {
    /// When, by log time.
    pub at: Millis,
    /// `intent`, `node`, `cluster`, `raft`, `alert`.
    pub kind: &'static str,
    /// What it is about.
    pub subject: String,
    /// The sentence.
    pub text: String,
}

/// Why a replica must stop.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    /// The entry is of a newer agent, or rotten.
    #[error("entry {index}: {why}")]
    Entry {
        /// Its index.
        index: u64,
        /// Why.
        why: String,
    },
}

impl SiteState {
    /// Applies the entry at `index`. Errors stop the replica; everything that an outsider can send
    /// gives an [`Applied`] instead.
    pub fn apply(&mut self, index: u64, bytes: &[u8]) -> Result<(Applied, Vec<StateEvent>), ApplyError> {
        let stop = |why: String| ApplyError::Entry { index, why };
        let command = Command::decode(bytes).map_err(|e| stop(e.to_string()))?;
        self.applied = index;
        let beginning = !self.founded;
        let trust = self.trust.head();
        let mut events = Vec::new();
        let applied = match command {
            Command::Found(found) => self.apply_found(&found, &mut events),
            _ if beginning => Applied::Ignored("the site is not founded".into()),
            Command::Intent(envelope) => self.apply_intent(&envelope, &mut events),
            Command::Node(bytes) => self.apply_node(&bytes, &mut events),
            Command::Place(place) => done(self.place(&place)),
            Command::Assign(assign) => done(self.assign(&assign).map(|()| self.note_disruption())),
            Command::Preflight(result) => done(self.preflight_done(&result)),
            Command::Seat(node) => done(self.seat(&node, index).map(|_| ())),
            Command::Unseat(id) => done(self.unseat(id)),
            Command::Tick(stamps) => self.apply_tick(&stamps),
            Command::AgentOrder(order) => done(self.order_agent(&order).map(|()| self.note_disruption())),
            Command::TokenUse(envelope) => self.apply_token(&envelope, &mut events),
            Command::AgentHalt(halt) => self.apply_agent_halt(&halt, &mut events),
            Command::Quarantine(found) => self.apply_quarantine(&found, &mut events),
            Command::Recover(envelope) => self.apply_recovery(&envelope, &mut events),
            Command::Permit(command) => done(self.apply_permit(&command)),
            Command::Level(level) => done(self.raise_level(level)),
            Command::Fleet(command) => done(self.apply_fleet(&command, &mut events)),
        };
        if !beginning {
            self.replay.prune(self.log_time);
            self.prune_tokens();
            self.prune_standing();
            self.prune_origins();
            self.prune_healing();
            self.prune_permits();
            self.proposals.prune(self.log_time);
            self.review(trust, &mut events);
            self.follow_membership();
        }
        if self.feature_level > FEATURE_LEVEL {
            let level = self.feature_level;
            return Err(stop(format!(
                "the site is at feature level {level} now, this agent knows {FEATURE_LEVEL}: install a newer agent"
            )));
        }
        self.sweep_intents();
        Ok((applied, events))
    }

    fn apply_agent_halt(&mut self, halt: &AgentHalt, events: &mut Vec<StateEvent>) -> Applied {
        match self.halt_agents(halt) {
            Err(why) => Applied::Ignored(why),
            Ok(why) => {
                let host = self.nodes.get(&halt.node).map(|n| n.host.to_string()).unwrap_or_default();
                events.push(self.event("node", &host, format!("halted the upgrade of agents: {why}")));
                Applied::Done
            }
        }
    }

    fn apply_quarantine(&mut self, found: &Quarantined, events: &mut Vec<StateEvent>) -> Applied {
        match self.quarantine(found) {
            Err(why) => Applied::Ignored(why),
            Ok(host) => {
                let [one, other] = &found.machines;
                let text = format!("is quarantined: {one} and {other} have the same key");
                events.push(self.event("node", host.as_str(), text));
                Applied::Done
            }
        }
    }

    fn apply_node(&mut self, bytes: &[u8], events: &mut Vec<StateEvent>) -> Applied {
        let before = self.cluster_phases();
        match self.apply_node_command(bytes) {
            Err(why) => Applied::Ignored(why),
            Ok((command, text)) => {
                let digest = command.digest();
                self.chain_up(AuditKind::NodeCommand, digest, None, bytes.to_vec());
                let host = self.nodes.get(&command.node).map(|n| n.host.to_string()).unwrap_or_default();
                events.push(self.event("node", &host, text));
                for (name, phase) in self.cluster_phases() {
                    if before.get(&name) != Some(&phase) {
                        events.push(self.event("cluster", name.as_str(), format!("is {}", phase.word())));
                    }
                }
                Applied::Done
            }
        }
    }

    fn cluster_phases(&self) -> std::collections::BTreeMap<Name, ClusterPhase> {
        self.clusters.values().map(|c| (c.name.clone(), c.phase)).collect()
    }

    /// Log time of the newest head of the audit chain.
    pub fn newest_head_time(&self) -> Millis {
        self.anchors.newest().map(|h| h.log_time).unwrap_or_default()
    }

    pub(super) fn chain_up(
        &mut self,
        kind: AuditKind,
        digest: Digest,
        outcome: Option<Outcome>,
        body: Vec<u8>,
    ) -> u64 {
        let before = Head { index: self.chained, hash: self.chain, log_time: self.newest_head_time() };
        let record = AuditRecord::after(&before, self.log_time, kind, digest, outcome, body);
        let head = record.head();
        self.chained = head.index;
        self.chain = head.hash;
        self.anchors.push(head);
        self.audit.push(record);
        self.trim_audit();
        head.index
    }

    pub(super) fn event(&self, kind: &'static str, subject: &str, text: String) -> StateEvent {
        StateEvent { at: self.log_time, kind, subject: subject.to_owned(), text }
    }
}

fn done(result: Result<(), String>) -> Applied {
    match result {
        Ok(()) => Applied::Done,
        Err(why) => Applied::Ignored(why),
    }
}

/// Verifies and reads a node's signed command.
pub(super) fn open_node_command(bytes: &[u8]) -> Result<NodeCommand, String> {
    SignedBytes::from_bytes(Purpose::Command, bytes, NodeCommand::MAX)
        .and_then(|signed| signed.open::<NodeCommand>())
        .map(crate::orders::statement::Signed::into_value)
        .map_err(|e| e.to_string())
}
