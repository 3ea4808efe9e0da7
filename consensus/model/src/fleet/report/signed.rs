//! The signature of a site report, and the proof that a voter made it.
//!
//! The proof is the chain of voters from the charter on, as in [`crate::proofs::attest`]. An authorization would be
//! weaker: a removed administrator could sign one under an old trust log, and then confirm their own removal. The chain
//! also changes rarely, so readers verify it once and keep the [`Reporters`].

use serde::{Deserialize, Serialize};

use super::SiteReport;
use crate::basics::ids::{Name, NodeId, SiteId};
use crate::judgement::trust::{TrustState, replay_log};
use crate::orders::charter::Charter;
use crate::proofs::attest::{Attestation, Link, Proof, Unverified, reach};
use crate::signing::dsse::{Purpose, Signer, verify};
use crate::signing::key::Signature;

/// The longest payload of a report, in bytes. A site of three machines needs about 1,500.
pub const MAX_REPORT_BYTES: usize = 128 << 10;

/// Why a report is not accepted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReportError {
    /// The payload is too long or is not a report.
    #[error("the report cannot be read: {0}")]
    Malformed(String),
    /// The signature does not match.
    #[error("the signature of the report is invalid")]
    Signature,
    /// The signer is not among the proved voters.
    #[error("the report is not signed by a voter of the site")]
    NotAVoter,
    /// It names another site or epoch than the proof.
    #[error("the report belongs to another site or epoch than its proof")]
    OtherSite,
    /// The proof does not verify.
    #[error("the proof of the site's voters is invalid: {0}")]
    Proof(#[from] Unverified),
}

/// A report with its signature, not verified yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedReport {
    /// The JSON of a [`SiteReport`]. Its UTF-8 bytes are signed for [`Purpose::SiteReport`].
    pub payload: String,
    /// The voter that signed.
    pub node: NodeId,
    /// The signature.
    pub sig: Signature,
}

impl SiteReport {
    /// Signs it with a voter's key. A report above [`MAX_REPORT_BYTES`] loses the details that only show drift.
    pub fn sign(&self, key: &dyn Signer) -> SignedReport {
        let mut payload = serde_json::to_string(self).unwrap_or_default();
        if payload.len() > MAX_REPORT_BYTES {
            let mut short = self.clone();
            short.settings.clear();
            short.nodes.iter_mut().for_each(|node| node.labels.clear());
            short.clusters.iter_mut().for_each(|cluster| cluster.options.clear());
            payload = serde_json::to_string(&short).unwrap_or_default();
        }
        let sig = Signature(key.sign(Purpose::SiteReport, payload.as_bytes()));
        SignedReport { payload, node: NodeId(key.public_key().0), sig }
    }
}

impl SignedReport {
    /// Parses the payload without verifying anything, for a report that was verified before it was stored.
    ///
    /// # Errors
    /// The payload is too long, is not a report, or has a later version.
    pub fn parse_unverified(&self) -> Result<SiteReport, ReportError> {
        let malformed = ReportError::Malformed;
        if self.payload.len() > MAX_REPORT_BYTES {
            return Err(malformed(format!("it is longer than {MAX_REPORT_BYTES} bytes")));
        }
        let report: SiteReport =
            crate::basics::json::from_slice(self.payload.as_bytes()).map_err(|e| malformed(e.to_string()))?;
        match report.v {
            1 => Ok(report),
            v => Err(malformed(format!("it has version {v}, which needs a newer release of qb"))),
        }
    }

    /// Verifies that one of `reporters` signed it for their site. This costs one signature check.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn verify(&self, reporters: &Reporters) -> Result<SiteReport, ReportError> {
        let is_voter = reporters.voters.contains(&self.node);
        #[cfg(mutant)]
        let is_voter = is_voter || crate::mutant::planted("report-by-anybody");
        if !is_voter {
            return Err(ReportError::NotAVoter);
        }
        if !verify(Purpose::SiteReport, self.payload.as_bytes(), &self.node.public_key(), &self.sig.0) {
            return Err(ReportError::Signature);
        }
        let report = self.parse_unverified()?;
        let is_theirs = (report.site, report.epoch) == (reporters.site, reporters.epoch);
        if is_theirs { Ok(report) } else { Err(ReportError::OtherSite) }
    }
}

/// An attestation without checkpoint and roster. Its trust log ends with the entry that began the current epoch, so it
/// is empty unless the site was recovered or restored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ReportProof(pub Attestation);

impl ReportProof {
    /// The proof of a site, from the envelope of its founding intent and the links of the current epoch.
    pub fn new(trust: &TrustState, founding: &[u8], links: &[Link]) -> Self {
        let root = trust.root().and_then(|root| trust.log().iter().position(|e| e.digest == root.digest));
        Self(Attestation::from(&Proof {
            charter: trust.charter().to_vec(),
            trust: trust.beginning(root.map_or(0, |at| at + 1)).to_vec(),
            founding: Some(founding.to_vec()),
            roster: Vec::new(),
            voters: links.to_vec(),
            checkpoint: None,
            why: None,
        }))
    }

    /// Verifies it for `site`, which must come from the signed fleet log.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn verify(&self, site: SiteId) -> Result<Reporters, ReportError> {
        let proof = self.0.decode()?;
        let charter = Charter::verify(&proof.charter).map_err(|e| Unverified::Charter(e.to_string()))?;
        if charter.site_id() != site {
            return Err(Unverified::Site { found: charter.site_id(), expected: site }.into());
        }
        let trust = replay_log(&charter, &proof.trust).map_err(|e| Unverified::Trust(e.to_string()))?;
        let set = reach(&trust, proof.founding.as_deref().unwrap_or_default(), &proof.voters)?;
        let name = charter.body().name.clone();
        Ok(Reporters { site, name, epoch: set.epoch, seq: set.seq, voters: set.nodes })
    }
}

/// The nodes that may sign the reports of a site: the result of [`ReportProof::verify`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reporters {
    /// The site.
    pub site: SiteId,
    /// The name in its charter.
    pub name: Name,
    /// Its epoch.
    pub epoch: u64,
    /// The number of this set of voters within the epoch.
    pub seq: u64,
    /// The voters.
    pub voters: Vec<NodeId>,
}

impl Reporters {
    /// Whether they may replace the ones that a reader verified before. Otherwise former voters could report again.
    pub fn may_replace(&self, known: &Self) -> bool {
        self == known || (self.epoch, self.seq) > (known.epoch, known.seq)
    }
}
