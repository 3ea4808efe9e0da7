//! From a document to a state that voters stand for.

use std::collections::BTreeSet;

use sha2::{Digest as _, Sha256};

use super::voters::Ballot;
use super::{CitedEnvelope, Link, Proof, SignedBody, Unverified, VoterSet};
use crate::basics::ids::{Digest, Millis, NodeId, SiteId};
use crate::judgement::trust::{TrustState, reaches, replay_log, replay_log_after};
use crate::orders::action::Action;
use crate::orders::charter::Charter;
use crate::orders::intent::Intent;
use crate::orders::statement::{Checkpoint, read_body};
use crate::signing::dsse::Purpose;
use crate::signing::envelope::Envelope;
use crate::site::assignment::{Citation, signed_intent};

/// A state that a majority of the site's voters signed. Only [`verify`] makes one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attested {
    /// The site.
    pub site: SiteId,
    /// The site's epoch.
    pub epoch: u64,
    /// The last applied entry of the log.
    pub index: u64,
    /// The term in which it was signed.
    pub term: u64,
    /// The time that the voters attest.
    pub log_time: Millis,
    /// The head of the audit chain.
    pub chain_head: Digest,
    /// The head of the trust log.
    pub trust_head: Digest,
    /// The hash of the state.
    pub state_hash: Digest,
    /// The set of voters and who of it signed.
    pub voters: VoterSet,
    /// Who signed.
    pub signed: BTreeSet<NodeId>,
    /// Whether the site trusts its portal, by the trust log that came with the proof.
    pub trusts_portal: bool,
    /// The heads of the trust log up to the attested one.
    trust: BTreeSet<Digest>,
}

impl Attested {
    /// Whether the trust log had this head, then or before.
    pub fn knows_trust(&self, head: &Digest) -> bool {
        self.trust.iter().any(|known| reaches(known, head))
    }

    /// Whether most of these voters have signed `other`, too. A proof by itself can come from former voters.
    pub fn vouches_for(&self, other: &Self) -> bool {
        let voters = &self.voters.nodes;
        let signed = voters.iter().filter(|voter| other.signed.contains(voter)).count();
        self.epoch == other.epoch && 2 * signed > voters.len()
    }
}

/// The set of voters that founding intent and links lead to, under a trust state that was derived from
/// the pinned charter.
///
/// # Errors
/// The first thing that does not stand.
pub fn chain(
    trust: &TrustState,
    founding: &[u8],
    roster: &[CitedEnvelope],
    links: &[Link],
) -> Result<VoterSet, Unverified> {
    let set = reach(trust, founding, links)?;
    // A later epoch does not rest on the founding intent, which its state may have dropped.
    let is_dropped = founding.is_empty() && trust.root().is_some();
    let mut known = if is_dropped { BTreeSet::new() } else { founders(trust, founding)? };
    known.extend(trust.root().map(|root| root.node));
    let (mut roster, mut past) = (Vec::from_iter(roster), trust.past());
    roster.sort_by_key(|cited| cited.index);
    for cited in roster {
        let then = past.before(cited.index).map_err(|e| Unverified::Trust(e.to_string()))?;
        known.extend(let_in(then, cited).map_err(Unverified::Trust)?);
    }
    match set.nodes.iter().find(|n| !known.contains(n)) {
        Some(stranger) => Err(Unverified::Stranger(*stranger)),
        None => Ok(set),
    }
}

/// As [`chain`], without asking who let the voters in: for members, whose own state says so.
///
/// # Errors
/// The first thing that does not stand.
pub fn reach(trust: &TrustState, founding: &[u8], links: &[Link]) -> Result<VoterSet, Unverified> {
    let first = match trust.root() {
        Some(root) => VoterSet::begun(trust.site(), root),
        None => VoterSet::founding(trust.site(), founders(trust, founding)?),
    };
    first.walk(links)
}

/// The nodes of a validly signed founding intent.
fn founders(trust: &TrustState, founding: &[u8]) -> Result<BTreeSet<NodeId>, Unverified> {
    // Index 1: the first record of every audit chain, judged under the charter alone.
    let cited = CitedEnvelope { index: 1, log_time: Millis(0), envelope: founding.to_vec() };
    let intent = read_intent(trust, &cited).map_err(Unverified::Founding)?;
    match intent.action {
        Action::SiteFound { nodes } => Ok(nodes.iter().map(|n| n.node).collect()),
        other => Err(Unverified::Founding(format!("it orders {}", other.name()))),
    }
}

fn let_in(trust: &TrustState, cited: &CitedEnvelope) -> Result<Vec<NodeId>, String> {
    match read_intent(trust, cited)?.action {
        Action::NodeAuthorize { nodes } => Ok(nodes.iter().map(|n| n.node).collect()),
        // A machine that is new to the site, on which it was restored.
        Action::SiteRestore { node, .. } => Ok(vec![node]),
        other => Err(format!("an intent of the roster orders {}", other.name())),
    }
}

fn read_intent(trust: &TrustState, cited: &CitedEnvelope) -> Result<Intent, String> {
    let digest = Envelope::parse(&cited.envelope).map_err(|e| e.to_string())?.digest();
    signed_intent(&cited.envelope, trust, &Citation { digest, index: cited.index }, cited.log_time)
}

/// Verifies a document against the pinned site.
///
/// # Errors
/// The first thing that does not stand.
pub fn verify(site: SiteId, proof: &Proof) -> Result<Attested, Unverified> {
    Verifier::new(site).verify(proof)
}

/// The first step of [`verify`]: the charter and the trust log.
///
/// # Errors
/// One of them is invalid, or belongs to another site.
pub fn verify_trust(site: SiteId, proof: &Proof) -> Result<TrustState, Unverified> {
    Verifier::new(site).trust_of(proof)
}

/// Verifies the proofs of one site, and keeps the last trust log and voters. Of a further proof it verifies only the
/// signatures that are new.
#[derive(Debug, Clone)]
pub struct Verifier {
    site: SiteId,
    trust: Option<TrustState>,
    /// The voters of the last proof. A reader who cannot keep the trust log may carry them over to its next verifier.
    pub voters: Option<ProvedVoters>,
}

/// Voters that were verified, with a digest of all that proves them.
#[derive(Debug, Clone)]
pub struct ProvedVoters {
    proof: Digest,
    set: VoterSet,
}

impl Verifier {
    /// One that knows only the pinned site.
    pub fn new(site: SiteId) -> Self {
        Self { site, trust: None, voters: None }
    }

    /// One that starts from a trust log that the caller has verified. A proof need not continue that log.
    pub fn knowing(trust: TrustState) -> Self {
        Self { site: trust.site(), trust: Some(trust), voters: None }
    }

    /// The last trust log that it has verified, or was given.
    pub fn trust(&self) -> Option<&TrustState> {
        self.trust.as_ref()
    }

    /// Like [`verify_trust`].
    ///
    /// # Errors
    /// The charter or the trust log is invalid, or belongs to another site.
    pub fn trust_of(&self, proof: &Proof) -> Result<TrustState, Unverified> {
        let charter = Charter::verify(&proof.charter).map_err(|e| Unverified::Charter(e.to_string()))?;
        if charter.site_id() != self.site {
            return Err(Unverified::Site { found: charter.site_id(), expected: self.site });
        }
        let replayed = match &self.trust {
            Some(known) => replay_log_after(&charter, &proof.trust, known),
            None => replay_log(&charter, &proof.trust),
        };
        replayed.map_err(|e| Unverified::Trust(e.to_string()))
    }

    /// Like [`verify`].
    ///
    /// # Errors
    /// The first thing that does not stand.
    pub fn verify(&mut self, proof: &Proof) -> Result<Attested, Unverified> {
        let trust = self.trust_of(proof)?;
        let trust = self.trust.insert(trust);
        let signed = proof.checkpoint.as_ref().ok_or(Unverified::None)?;
        let founding = proof.founding.as_ref().ok_or(Unverified::None)?;
        let grounds = postcard::to_vec(&(trust.head(), founding, &proof.roster, &proof.voters));
        let digest = Digest(Sha256::digest(grounds.map_err(|e| Unverified::Form(e.to_string()))?).into());
        let proved = match self.voters.take().filter(|known| known.proof == digest) {
            Some(proved) => proved,
            None => {
                ProvedVoters { proof: digest, set: chain(trust, founding, &proof.roster, &proof.voters)? }
            }
        };
        verify_checkpoint(trust, self.voters.insert(proved).set.clone(), signed)
    }
}

/// The last step of [`verify`], for a reader who keeps the results of [`verify_trust`] and [`chain`] while only the
/// checkpoint changes.
///
/// # Errors
/// The checkpoint does not belong to this trust log and these voters, or too few of them signed it.
pub fn verify_checkpoint(
    trust: &TrustState,
    set: VoterSet,
    signed: &SignedBody,
) -> Result<Attested, Unverified> {
    let site = trust.site();
    let checkpoint: Checkpoint = read_body(&signed.body).map_err(|e| Unverified::Form(e.to_string()))?;
    if checkpoint.site != site {
        return Err(Unverified::Site { found: checkpoint.site, expected: site });
    }
    if checkpoint.epoch != set.epoch {
        return Err(Unverified::Epoch { found: checkpoint.epoch, expected: set.epoch });
    }
    if checkpoint.voters_seq != set.seq {
        return Err(Unverified::Set { found: checkpoint.voters_seq, last: set.seq });
    }
    let ballot = Ballot::count(Purpose::Checkpoint, signed, &set.nodes);
    if !ballot.is_majority() {
        return Err(Unverified::Few(ballot));
    }
    let heads = heads_up_to(trust, &checkpoint.trust_head).ok_or(Unverified::TrustBehind)?;
    // Otherwise a former owner could compact their removal away, and show that log with a true checkpoint.
    if trust.is_compacted_after(&checkpoint.trust_head) {
        return Err(Unverified::Trust("the voters have not confirmed its compaction yet".to_owned()));
    }
    Ok(Attested {
        site,
        epoch: checkpoint.epoch,
        index: checkpoint.index,
        term: checkpoint.term,
        log_time: checkpoint.log_time,
        chain_head: checkpoint.chain_head,
        trust_head: checkpoint.trust_head,
        state_hash: checkpoint.state_hash,
        voters: set,
        signed: ballot.signed,
        trusts_portal: trust.trusts_portal(),
        trust: heads,
    })
}

/// The heads of a trust log from its beginning to `head`; none if it is not among them.
fn heads_up_to(trust: &TrustState, head: &Digest) -> Option<BTreeSet<Digest>> {
    let parents = trust.log().iter().map(|e| e.parent);
    let mut heads = BTreeSet::new();
    for at in parents.chain([trust.head()]) {
        if reaches(&at, head) {
            heads.insert(*head);
            return Some(heads);
        }
        heads.insert(at);
    }
    None
}
