//! Verifying a whole audit chain: the core of `qb audit verify`.
//!
//! It proves who signed what, under the trust of that time, in which order, without a gap. It proves
//! completeness only up to a head that is known from elsewhere. It does not check preconditions that depended on the
//! state of that time. Of refused intents a site may have only the digests.

use std::collections::{BTreeMap, BTreeSet};

use super::cited::Citation;
use crate::basics::ids::{Digest, Generation, Millis, NodeId, PublicKey, SiteId};
use crate::fleet::entry::{FleetError, SignedEntry};
use crate::judgement::chain::{AuditKind, AuditRecord, Head, tick_digest};
use crate::judgement::judge::{LoggedError, Refusal, Verified, verify_author, verify_logged};
use crate::judgement::token::{Entry, Terms, TokenError};
use crate::judgement::trust::{RecoverError, Recovered, TrustState, required};
use crate::orders::action::Action;
use crate::orders::charter::Charter;
use crate::orders::outcome::{Outcome, Reason};
use crate::orders::statement::{NodeCommand, SignedBytes, Statement, StatementError};
use crate::signing::dsse::Purpose;
use crate::signing::envelope::Envelope;

/// What a chain proves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChainProof {
    /// The end of the chain: compare it with a head remembered elsewhere.
    pub head: Head,
    /// The head of the trust log.
    pub trust_head: Digest,
    /// Intents accepted.
    pub accepted: u64,
    /// Intents rejected.
    pub rejected: u64,
    /// Rejected intents whose signed bytes the site has dropped. Only their digests are proved.
    pub bare: u64,
    /// Intents that waited for signatures, counted each time they did.
    pub pending: u64,
    /// Commands of nodes.
    pub commands: u64,
    /// Nodes that came in by join tokens.
    pub entries: u64,
    /// Ticks.
    pub ticks: u64,
}

/// Where a chain breaks.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("audit chain breaks at record {at}: {why}")]
pub struct ChainBreak {
    /// The number that the record should have.
    pub at: u64,
    /// What is wrong.
    pub why: ChainFault,
}

/// What is wrong with a record.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChainFault {
    /// The charter is of another site.
    #[error("the charter is that of site {0}: give the charter of this site")]
    OtherSite(SiteId),
    /// A record is missing, twice, or out of order.
    #[error("it has number {0}: a record is missing or out of order")]
    Gap(u64),
    /// Log time runs backwards, and neither an owner nor a recovery turned it.
    #[error("its time {0} is before that of the record before")]
    Time(Millis),
    /// The head is not the hash of what the record says.
    #[error("its head does not follow from the record")]
    Head,
    /// The digest is not that of the body.
    #[error("its digest is not that of its body")]
    Digest,
    /// The body of a record that others rest on is not there.
    #[error("the site does not keep its signed bytes any more: verify an export that was made before")]
    Absent,
    /// A record of this kind cannot have this outcome.
    #[error("a record of its kind cannot have its outcome")]
    Outcome,
    /// No valid signature by its author under the trust of that time.
    #[error("{0}")]
    Unsigned(#[from] Refusal),
    /// It cannot have been accepted under the trust of that time.
    #[error("it cannot have been accepted: {0}")]
    NotAuthorized(#[from] LoggedError),
    /// The action on trust breaks a rule.
    #[error("it cannot have been applied: {0}")]
    NotApplied(#[from] Reason),
    /// The generation is not the one that the change leads to.
    #[error("it says generation {said}, the change leads to {found}")]
    Generation {
        /// As recorded.
        said: Generation,
        /// As recomputed.
        found: Generation,
    },
    /// An intent was accepted twice.
    #[error("the same intent was accepted at record {0}")]
    Replayed(u64),
    /// More signatures for an intent that did not wait for them.
    #[error("it adds signatures to an intent that did not wait for them")]
    NotPending,
    /// No token of that time lets it in.
    #[error("no join token that had uses left then lets it in")]
    NoToken,
    /// A node comes in that is in already, or was revoked.
    #[error("node {0} was in already, or was revoked")]
    EntersTwice(NodeId),
    /// Recovery keys of that time did not replace the owners so.
    #[error("{0}")]
    Recovery(#[from] RecoverError),
    /// Not an entry by a join token.
    #[error("{0}")]
    Token(#[from] TokenError),
    /// Not a node's command.
    #[error("{0}")]
    Statement(#[from] StatementError),
    /// The node was not authorized then.
    #[error("node {0} was not authorized at that time")]
    NotAMember(NodeId),
    /// It is not the next people entry of the site's fleet.
    #[error("{0}")]
    Fleet(#[from] FleetError),
}

/// Verifies records 1 to n of a site's audit chain: heads, digests, signatures under the trust log of
/// that time, order, no gap.
///
/// # Errors
/// The first record that does not follow.
pub fn verify_chain(
    site: SiteId,
    charter: &Charter,
    records: &[AuditRecord],
) -> Result<ChainProof, ChainBreak> {
    if charter.site_id() != site {
        return Err(ChainBreak { at: 0, why: ChainFault::OtherSite(charter.site_id()) });
    }
    let mut walk = Walk::new(charter);
    for record in records {
        let at = walk.proof.head.index.saturating_add(1);
        walk.step(record).map_err(|why| ChainBreak { at, why })?;
    }
    Ok(walk.into_proof())
}

/// A token, and what is left of it.
struct Minted {
    cites: Citation,
    terms: Terms,
    left: u16,
}

/// [`verify_chain`] for records that arrive one by one.
pub struct Walk {
    proof: ChainProof,
    trust: TrustState,
    members: BTreeSet<NodeId>,
    gone: BTreeSet<NodeId>,
    /// Tokens that were minted and not revoked.
    tokens: BTreeMap<PublicKey, Minted>,
    /// Accepted intents with the numbers of their records. Rejected ones may occur again, after the replay table has
    /// dropped them.
    accepted: BTreeMap<Digest, u64>,
    waiting: BTreeSet<Digest>,
    /// The number of the last record that was skipped; 0 if none was.
    skipped: u64,
}

impl Walk {
    /// Starts before the first record.
    pub fn new(charter: &Charter) -> Self {
        let head = Head::beginning(charter.site_id());
        let trust_head = head.hash;
        let proof = ChainProof {
            head,
            trust_head,
            accepted: 0,
            rejected: 0,
            bare: 0,
            pending: 0,
            commands: 0,
            entries: 0,
            ticks: 0,
        };
        let trust = TrustState::from_charter(charter);
        Self {
            proof,
            trust,
            members: BTreeSet::new(),
            gone: BTreeSet::new(),
            tokens: BTreeMap::new(),
            accepted: BTreeMap::new(),
            waiting: BTreeSet::new(),
            skipped: 0,
        }
    }

    /// Continues after `head`, with the trust of that time, because the records up to it are gone. They may have admitted
    /// nodes, minted tokens and opened intents, so later records that rest on these are taken on the chain's word: the
    /// caller must know a later head from the voters.
    pub fn skip_to(&mut self, head: Head, trust: TrustState) {
        (self.proof.head, self.trust, self.skipped) = (head, trust, head.index);
        self.waiting.clear();
    }

    /// What the records so far prove.
    pub fn into_proof(self) -> ChainProof {
        ChainProof { trust_head: self.trust.head(), ..self.proof }
    }

    fn is_member(&self, node: &NodeId) -> bool {
        self.members.contains(node) || (self.skipped > 0 && !self.gone.contains(node))
    }

    /// Whether the intent of a record has waited for signatures.
    fn has_waited(&self, record: &AuditRecord) -> bool {
        self.waiting.contains(&record.digest) || (self.skipped > 0 && record.kind == AuditKind::Approval)
    }

    /// The last record that was verified.
    pub fn head(&self) -> Head {
        self.proof.head
    }

    /// The trust after that record.
    pub fn trust(&self) -> &TrustState {
        &self.trust
    }

    /// Verifies the next record.
    ///
    /// # Errors
    /// It does not follow. The walk must not be continued then.
    pub fn step(&mut self, record: &AuditRecord) -> Result<(), ChainFault> {
        let before = self.proof.head;
        if record.index != before.index.saturating_add(1) {
            return Err(ChainFault::Gap(record.index));
        }
        // Later records are verified with this one, so its bytes are needed.
        if record.lacks_body() {
            return Err(ChainFault::Absent);
        }
        if record.log_time < before.log_time && !turns_time(record) {
            return Err(ChainFault::Time(record.log_time));
        }
        let next = before.next(record.log_time, &record.digest, record.outcome.as_ref());
        if next.hash != record.head {
            return Err(ChainFault::Head);
        }
        match record.kind {
            AuditKind::Intent | AuditKind::Approval if record.body.is_empty() => self.refused_bare(record)?,
            AuditKind::Intent | AuditKind::Approval => self.intent(record)?,
            AuditKind::Recovery => self.recovery(record)?,
            AuditKind::Fleet => {
                apply_fleet_record(&mut self.trust, record)?;
                self.proof.accepted += 1;
            }
            AuditKind::NodeCommand => self.command(record)?,
            AuditKind::TokenEntry => self.entry(record)?,
            AuditKind::Tick => {
                same_digest(record, tick_digest(&record.body))?;
                no_outcome(record)?;
                self.proof.ticks += 1;
            }
        }
        self.proof.head = next;
        Ok(())
    }

    /// Accepts a refused intent without its bytes, since nothing follows from it.
    fn refused_bare(&mut self, record: &AuditRecord) -> Result<(), ChainFault> {
        if (record.kind == AuditKind::Approval) != self.has_waited(record) {
            return Err(ChainFault::NotPending);
        }
        self.waiting.remove(&record.digest);
        self.proof.rejected += 1;
        self.proof.bare += 1;
        Ok(())
    }

    fn intent(&mut self, record: &AuditRecord) -> Result<(), ChainFault> {
        let waited = self.has_waited(record);
        if (record.kind == AuditKind::Approval) != waited {
            return Err(ChainFault::NotPending);
        }
        if waited && matches!(record.outcome, Some(Outcome::Rejected(_))) {
            // Its bytes were verified when it came. Since then its author may have lost the key.
            let envelope = Envelope::parse(&record.body).map_err(Refusal::from)?;
            same_digest(record, envelope.digest())?;
            self.proof.rejected += 1;
            self.waiting.remove(&record.digest);
            return Ok(());
        }
        let author = verify_author(&self.trust, &record.body, record.log_time)?;
        same_digest(record, author.digest)?;
        match &record.outcome {
            Some(Outcome::Accepted { generation }) => {
                if let Some(first) = self.accepted.insert(record.digest, record.index) {
                    return Err(ChainFault::Replayed(first));
                }
                let verified = verify_logged(&self.trust, &record.body, record.log_time)?;
                self.accept(record, &verified, *generation)?;
                self.proof.accepted += 1;
            }
            Some(Outcome::Rejected(_)) => self.proof.rejected += 1,
            Some(Outcome::Pending { .. }) => {
                self.waiting.insert(record.digest);
                self.proof.pending += 1;
                return Ok(());
            }
            Some(Outcome::Duplicate { .. }) | None => return Err(ChainFault::Outcome),
        }
        self.waiting.remove(&record.digest);
        Ok(())
    }

    fn recovery(&mut self, record: &AuditRecord) -> Result<(), ChainFault> {
        let recovered = Recovered::verify(&self.trust, &record.body, record.log_time)?;
        same_digest(record, recovered.digest())?;
        let back = record.log_time < self.proof.head.log_time;
        if back && record.log_time != recovered.body().issued_ms {
            return Err(ChainFault::Time(record.log_time));
        }
        self.trust.recover(&recovered, record.index, record.log_time, &|_| None)?;
        let Some(Outcome::Accepted { generation: said }) = record.outcome else {
            return Err(ChainFault::Outcome);
        };
        let found = Generation(self.trust.length());
        if found != said {
            return Err(ChainFault::Generation { said, found });
        }
        self.proof.accepted += 1;
        Ok(())
    }

    fn accept(
        &mut self,
        record: &AuditRecord,
        verified: &Verified,
        said: Generation,
    ) -> Result<(), ChainFault> {
        let action = &verified.intent().action;
        match action {
            Action::SiteFound { nodes } | Action::NodeAuthorize { nodes } => {
                self.members.extend(nodes.iter().map(|n| n.node));
            }
            Action::SiteRestore { node, .. } => {
                self.members.insert(*node);
            }
            Action::NodeRevoke { node, .. } => {
                self.members.remove(node);
                self.gone.insert(*node);
            }
            Action::TokenRevoke { token } => {
                self.tokens.remove(token);
            }
            Action::TokenMint { .. } => {
                let cites = Citation { digest: record.digest, index: record.index };
                if let Some(terms) = Terms::of(action) {
                    self.tokens.insert(terms.token, Minted { cites, left: terms.uses, terms });
                }
            }
            _ => {}
        }
        if action.sets_time().is_some() && record.log_time != verified.intent().issued_ms {
            return Err(ChainFault::Time(record.log_time));
        }
        if required(action).trust {
            let found = self.trust.apply_logged(verified, record.index, record.log_time)?;
            if found != said {
                return Err(ChainFault::Generation { said, found });
            }
        }
        Ok(())
    }

    fn entry(&mut self, record: &AuditRecord) -> Result<(), ChainFault> {
        no_outcome(record)?;
        let entry = Entry::open(&record.body)?;
        same_digest(record, entry.digest())?;
        let (node, voter) = (entry.node(), entry.said().voter);
        if !self.is_member(&voter) {
            return Err(ChainFault::NotAMember(voter));
        }
        if !(1..=self.skipped).contains(&entry.said().mint_index) {
            let minted = self.tokens.get_mut(&entry.token()).filter(|m| entry.mint().ok() == Some(m.cites));
            let minted = minted.ok_or(ChainFault::NoToken)?;
            minted.terms.fits(&entry.said().host, &entry.said().address, record.log_time)?;
            minted.left = minted.left.checked_sub(1).ok_or(ChainFault::NoToken)?;
        }
        if self.gone.contains(&node) || !self.members.insert(node) {
            return Err(ChainFault::EntersTwice(node));
        }
        self.proof.entries += 1;
        Ok(())
    }

    fn command(&mut self, record: &AuditRecord) -> Result<(), ChainFault> {
        no_outcome(record)?;
        let bytes = SignedBytes::from_bytes(Purpose::Command, &record.body, NodeCommand::MAX)?;
        let signed = bytes.open::<NodeCommand>()?;
        same_digest(record, signed.digest())?;
        let command = signed.value();
        if command.site != self.trust.site() || !self.is_member(&command.node) {
            return Err(ChainFault::NotAMember(command.node));
        }
        self.proof.commands += 1;
        Ok(())
    }
}

/// Verifies a record of [`AuditKind::Fleet`] and applies it. On an error nothing has changed.
pub(crate) fn apply_fleet_record(trust: &mut TrustState, record: &AuditRecord) -> Result<(), ChainFault> {
    let signed = SignedEntry::parse(&record.body)?;
    same_digest(record, signed.digest())?;
    if record.outcome != Some(Outcome::Accepted { generation: Generation(trust.length() + 1) }) {
        return Err(ChainFault::Outcome);
    }
    trust.apply_fleet(&signed, record.index, record.log_time)?;
    Ok(())
}

/// Whether a record may turn the site's time back: it is judged under the trust of that time later.
fn turns_time(record: &AuditRecord) -> bool {
    let accepted = matches!(record.outcome, Some(Outcome::Accepted { .. }));
    accepted && crate::judgement::trust::may_turn_time(&record.body)
}

fn same_digest(record: &AuditRecord, found: Digest) -> Result<(), ChainFault> {
    if record.digest == found { Ok(()) } else { Err(ChainFault::Digest) }
}

fn no_outcome(record: &AuditRecord) -> Result<(), ChainFault> {
    if record.outcome.is_none() { Ok(()) } else { Err(ChainFault::Outcome) }
}
