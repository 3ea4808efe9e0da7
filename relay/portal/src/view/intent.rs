//! Intents, their outcomes and plans.

use qb_model::action::NodeRole;
use qb_model::outcome::Outcome;
use qb_model::preflight::Finding;
use qb_model::waiting::WaitingOn;
use qb_model::{Digest, Generation, HostName, IntentId, Millis, Name, NodeId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::view::Head;
use crate::view::Problem;
use crate::view::schemas;

/// State of an intent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum IntentState {
    /// Not submitted yet: it waits for its time or for an earlier intent.
    Held,
    /// Other administrators have to sign it, too, or it is `queued`.
    Pending,
    /// Accepted; what it orders is not finished yet.
    Doing,
    /// Accepted and finished.
    Done,
    /// Rejected. This is final.
    Rejected,
    /// Sent, but the outcome is not known yet: read it again by its digest.
    Unknown,
}

/// Who states the outcome of an intent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Says {
    /// The site: one of its nodes answers, or `receipt` proves the outcome.
    Site,
    /// The relay, without a proof from the site.
    Relay,
}

/// The signatures of an intent that needs several.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ApprovalsView {
    /// Number of authorized administrators who signed.
    pub have: u8,
    /// Number of administrators who have to sign.
    pub need: u8,
    /// Administrators who signed.
    #[schema(value_type = Vec<String>)]
    pub by: Vec<Name>,
    /// Administrators who may still sign.
    #[schema(value_type = Vec<String>)]
    pub missing: Vec<Name>,
    /// When the intent expires, by the site's time.
    #[schema(value_type = u64)]
    pub ends: Millis,
    /// The signed envelope, which others read and sign. Lists leave it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub envelope: Option<String>,
}

/// An intent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IntentView {
    /// Version of this document: 1.
    pub v: u8,
    /// SHA-256 of the signed bytes, which identifies the intent.
    #[schema(value_type = String)]
    pub digest: Digest,
    /// Id that its author chose.
    #[schema(value_type = String)]
    pub id: IntentId,
    /// Administrator who signed it.
    #[schema(value_type = String)]
    pub by: Name,
    /// Name of the action, such as `cluster.attach`.
    pub action: String,
    /// What it orders, as a sentence: "attach 3 nodes to clus100".
    pub sentence: String,
    /// State.
    pub state: IntentState,
    /// Index of the outcome in the Raft log.
    #[schema(required)]
    pub index: Option<u64>,
    /// Generation that the changed object has since then.
    #[schema(value_type = Option<u64>, required)]
    pub generation: Option<Generation>,
    /// Code of the reason if it was rejected. Codes never change.
    #[schema(required)]
    pub reason: Option<String>,
    /// Why it was rejected, as a sentence.
    #[schema(required)]
    pub detail: Option<String>,
    /// What to do about a rejection.
    #[schema(required)]
    pub remedy: Option<String>,
    /// True if the same intent was sent before. The outcome is that of the first time.
    pub duplicate: bool,
    /// When it was applied, by the site's time.
    #[schema(value_type = Option<u64>, required)]
    pub at: Option<Millis>,
    /// What it waits for, and what ends the wait; none if it does not wait.
    #[schema(value_type = Option<schemas::WaitingOn>, required)]
    pub waiting_on: Option<WaitingOn>,
    /// Who states the outcome. Without this field, it is the door that answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub says: Option<Says>,
    /// At a relay: the receipt that a node of the site signed, as base64. Verify it before you rely on `state`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub receipt: Option<String>,
    /// The signatures, if the state is `pending`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approvals: Option<ApprovalsView>,
    /// True if it is `pending` with all its signatures, and waits for another order. Only an intent with the note
    /// `may be queued` does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub queued: bool,
}

/// Asks what an intent would do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PlanRequest {
    /// The intent's payload as it would be signed, as JSON text.
    pub payload: String,
}

/// A node in a plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PlannedNode {
    /// The node's key.
    #[schema(value_type = String)]
    pub node: NodeId,
    /// The node's name.
    #[schema(value_type = String)]
    pub host: HostName,
    /// Role in the cluster.
    #[schema(value_type = Option<schemas::NodeRole>, required)]
    pub role: Option<NodeRole>,
    /// True if this node initializes the cluster.
    pub first: bool,
    /// The node's zone.
    pub zone: String,
    /// Stages, in order.
    pub stages: Vec<PlannedStage>,
}

/// A stage in a plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PlannedStage {
    /// `prepare`, `initialize`, `join` or `leave`.
    pub word: String,
    /// Titles of the steps, in order.
    pub steps: Vec<String>,
}

/// The cluster that machines run, as they report it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AdoptableView {
    /// Its version of Kubernetes.
    #[schema(value_type = String)]
    pub version: qb_model::Version,
    /// The machines, in the sequence of the order.
    pub nodes: Vec<AdoptableNode>,
}

/// A machine that can be adopted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AdoptableNode {
    /// The node's key.
    #[schema(value_type = String)]
    pub node: NodeId,
    /// Its name in Kubernetes.
    #[schema(value_type = String)]
    pub name: HostName,
    /// Its role.
    #[schema(value_type = schemas::NodeRole)]
    pub role: NodeRole,
}

/// What an intent would do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PlanView {
    /// Version of this document: 1.
    pub v: u8,
    /// What it orders, as a sentence: "attach 3 nodes to clus100".
    pub sentence: String,
    /// One line for each change, such as `~ cluster clus100  empty > ready`.
    pub changes: Vec<String>,
    /// Nodes that take part, with their steps.
    pub nodes: Vec<PlannedNode>,
    /// True if the driver runs stand-in processes and not Kubernetes.
    pub rehearsal: bool,
    /// Findings of preflight that are known already.
    #[schema(value_type = Vec<schemas::Finding>)]
    pub findings: Vec<Finding>,
    /// Why the site would reject the intent; none if it would accept it.
    #[schema(required)]
    pub rejected: Option<Problem>,
    /// For `cluster.adopt`: what the machines run, if they can be adopted. Left out otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adoptable: Option<AdoptableView>,
    /// The index in `changes` of the warning that the site's feature level rises. Left out if there is none, and before 0.4.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level_line: Option<usize>,
    /// Digest of everything that the plan depends on. The same digest means the same plan.
    #[schema(value_type = String)]
    pub digest: Digest,
    /// Head of the site's history when the plan was made.
    pub head: Head,
}

impl IntentView {
    /// A view with a digest and a state only. An order by recovery keys has neither id nor author.
    pub fn new(digest: Digest, state: IntentState) -> Self {
        Self {
            v: 1,
            digest,
            id: "00000000000000000000000000".parse().expect("26 zeros are an intent id"),
            by: "recovery".parse().expect("it is a name"),
            action: String::new(),
            sentence: String::new(),
            state,
            index: None,
            generation: None,
            reason: None,
            detail: None,
            remedy: None,
            duplicate: false,
            at: None,
            waiting_on: None,
            says: Some(Says::Site),
            receipt: None,
            approvals: None,
            queued: false,
        }
    }

    /// Sets the fields from an outcome that the site signed. `finished` says whether what the intent orders is done. That is
    /// progress, which is reported and not signed.
    pub fn settle(&mut self, outcome: &Outcome, finished: bool) {
        self.queued = outcome.is_queued();
        match outcome {
            Outcome::Accepted { generation } => {
                self.generation = Some(*generation);
                self.state = if finished { IntentState::Done } else { IntentState::Doing };
            }
            Outcome::Pending { have, need } => {
                self.state = IntentState::Pending;
                self.detail = Some(if self.queued {
                    "queued".to_owned()
                } else {
                    format!("{have} of {need} admins signed")
                });
            }
            Outcome::Rejected(reason) => {
                self.state = IntentState::Rejected;
                self.reason = Some(reason.code().to_owned());
                self.detail = Some(reason.to_string());
                self.remedy = reason.remedy();
            }
            // A receipt of a repeat names the first outcome, which is not a repeat.
            Outcome::Duplicate { .. } => self.state = IntentState::Unknown,
        }
    }
}
