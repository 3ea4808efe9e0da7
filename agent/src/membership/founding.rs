//! Founding a site: the node that a founder's intent names becomes the first voter. A node obeys only one
//! founding intent, ever, and resumes a founding that was interrupted.

use crate::site::proposals::Proposer;
use std::time::Duration;

use qb_model::RaftId;
use qb_model::action::Action;
use qb_model::command::{Command, Found};
use qb_model::judge::Verdict;
use qb_model::state::FOUNDER_SEAT;
use tokio::time::Instant;

use crate::context::node::Node;
use crate::messages::ProposeAnswer;

/// How long the first election and the first log entry may take.
const DEADLINE: Duration = Duration::from_secs(15);
/// Pause between checks whether this node leads.
const PAUSE: Duration = Duration::from_millis(20);

/// Why the site was not founded.
#[derive(Debug, thiserror::Error)]
pub enum FoundingError {
    /// The intent is refused.
    #[error("{text}")]
    Refused {
        /// Code for programs, which never changes.
        code: String,
        /// The reason, for people.
        text: String,
        /// What to do about it.
        remedy: Option<String>,
    },
    /// The intent is valid, but the Raft group could not be created.
    #[error("the site was not founded: {0}; send the same intent again to continue")]
    Failed(String),
}

fn refused(code: &str, text: impl Into<String>, remedy: &str) -> FoundingError {
    FoundingError::Refused { code: code.into(), text: text.into(), remedy: Some(remedy.into()) }
}

/// Founds the site as the intent orders.
pub async fn found_site(node: &Node, proposer: &Proposer, envelope: &[u8]) -> Result<(), FoundingError> {
    check_intent(node, envelope)?;
    // This comes first, so that this node never obeys another founding intent.
    node.admission
        .update(|record| record.founding = Some(envelope.to_vec()))
        .map_err(|e| FoundingError::Failed(e.to_string()))?;
    resume(node, proposer).await
}

/// Checks that this node may found the site, and that the intent is valid and names it.
fn check_intent(node: &Node, envelope: &[u8]) -> Result<(), FoundingError> {
    let record = node.admission.record();
    if record.admit.is_some() {
        return Err(refused("already_member", "this node is already a member of the site", "qb site status"));
    }
    if let Some(at) = node.admission.founded_elsewhere() {
        let text = format!(
            "the site is already founded: a member answers at {at}, but this node is not a member yet"
        );
        return Err(refused(
            "not_a_member",
            text,
            "send it to a member instead: qb --door https://ADDRESS:8443",
        ));
    }
    if record.founding.as_deref().is_some_and(|f| f != envelope) {
        return Err(refused(
            "already_founded",
            "this node is already founding the site with another intent",
            "a site is founded only once, see its state with: qb site status",
        ));
    }
    match node.site().judge(envelope) {
        Verdict::Pass(verified) => match &verified.intent().action {
            Action::SiteFound { nodes } if nodes.len() != 1 => Err(refused(
                "one_founder",
                format!(
                    "the founding intent names {} nodes, but a site is founded with exactly one",
                    nodes.len()
                ),
                "name one node, then authorize the others; more voters are chosen automatically",
            )),
            Action::SiteFound { nodes } if nodes[0].node == node.id() => Ok(()),
            Action::SiteFound { nodes } => Err(refused(
                "other_node",
                format!(
                    "the founding intent names {}, but this node is {}",
                    nodes[0].host,
                    node.facts().host
                ),
                "send it to the node that it names: qb --door",
            )),
            other => Err(refused(
                "not_founded",
                format!("the site is not founded yet, so {} is not possible", other.name()),
                "found the site by authorizing its first node: qb node authorize --waiting",
            )),
        },
        Verdict::Refused(refusal) => Err(FoundingError::Refused {
            code: refusal.code().to_owned(),
            text: refusal.to_string(),
            remedy: Some("sign with the key of a founder that the charter names".into()),
        }),
        Verdict::Rejected { reason, .. } | Verdict::Hold { reason, .. } => Err(FoundingError::Refused {
            code: reason.code().to_owned(),
            text: reason.to_string(),
            remedy: reason.remedy(),
        }),
        other => Err(FoundingError::Failed(format!("{other:?}"))),
    }
}

/// Starts a Raft group with this node as its only voter, and writes charter and founding intent into its log.
/// Does nothing if this node is not founding a site.
pub async fn resume(node: &Node, proposer: &Proposer) -> Result<(), FoundingError> {
    let Some(envelope) = node.admission.record().founding.clone() else { return Ok(()) };
    let failed = |e: String| FoundingError::Failed(e);
    let consensus = node.consensus.get().ok_or_else(|| failed("consensus is not running yet".into()))?;
    if !node.site().founded() {
        consensus.found(RaftId(FOUNDER_SEAT)).await.map_err(|e| failed(e.to_string()))?;
    }
    let until = Instant::now() + DEADLINE;
    while !node.site().founded() {
        if Instant::now() > until {
            return Err(failed(format!("no log entry could be written within {} s", DEADLINE.as_secs())));
        }
        if node.raft().is_leader() {
            let (charter, at) = (node.enrolment.charter.clone(), node.site_now());
            let found = Found { charter, envelope: envelope.clone(), at };
            let answer = proposer.submit_local(Command::Found(found), DEADLINE).await;
            if let ProposeAnswer::Refused { text, .. } = answer {
                return Err(failed(text));
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
    node.admission.admitted.send_replace(true);
    Ok(())
}
