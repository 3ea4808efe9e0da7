//! Verifies and stores the reports of a site. Clients verify them again; the relay needs them for alerts and metrics.

use anyhow::{Context as _, Result, ensure};
use qb_model::fleet::report::{
    MAX_ALERTS, MAX_REPORT_BYTES, ReportProof, Reporters, SignedReport, SiteReport,
};
use qb_model::{Digest, SiteId};
use sha2::{Digest as _, Sha256};
use tokio::task::spawn_blocking;

use crate::limits::PROOF_BYTES;
use crate::store::{NewReport, Store};

/// What the relay has of a site's reports.
#[derive(Default)]
pub(super) struct LatestReport {
    /// The SHA-256 of the report's text.
    pub(super) digest: Option<Digest>,
    /// The SHA-256 of the proof's text.
    pub(super) proof_digest: Option<Digest>,
    verified: Option<(SiteReport, Reporters)>,
}

fn digest(text: &str) -> Digest {
    Digest(Sha256::digest(text).into())
}

/// Parses a report that was verified before it was stored.
pub(super) fn parse_stored(text: &str) -> Option<SiteReport> {
    serde_json::from_str::<SignedReport>(text).ok()?.parse_unverified().ok()
}

impl LatestReport {
    /// Reads it from the database. One that this release cannot verify is replaced by the next.
    pub(super) async fn load(store: &Store, site: SiteId) -> Result<Self> {
        let Some((report, proof)) = store.report(site).await? else { return Ok(Self::default()) };
        let Ok(verified) = Self::default().verify(site, &report, Some(&proof)).await else {
            return Ok(Self::default());
        };
        Ok(Self {
            digest: Some(digest(&report)),
            proof_digest: Some(digest(&proof)),
            verified: Some(verified),
        })
    }

    /// The fleet that the report names.
    pub(super) fn fleet(&self) -> Option<Digest> {
        Some(self.verified.as_ref()?.0.fleet.as_ref()?.id)
    }

    async fn verify(&self, site: SiteId, text: &str, proof: Option<&str>) -> Result<(SiteReport, Reporters)> {
        ensure!(text.len() <= 2 * MAX_REPORT_BYTES, "it is too large");
        let reporters = if let Some(proof) = proof {
            ensure!(proof.len() <= PROOF_BYTES, "its proof is larger than {PROOF_BYTES} bytes");
            let proof: ReportProof = serde_json::from_str(proof).ok().context("its proof cannot be read")?;
            spawn_blocking(move || proof.verify(site)).await??
        } else {
            self.verified.as_ref().context("it has no proof")?.1.clone()
        };
        let signed: SignedReport = serde_json::from_str(text).ok().context("it cannot be read")?;
        Ok((signed.verify(&reporters)?, reporters))
    }

    /// Stores a report if it is valid and not older than the stored one. An invalid one is only logged, so that it does not
    /// hold up deliveries; readers then see the age of the last valid one.
    pub(super) async fn update(
        &mut self,
        store: &Store,
        (site, fleet): (SiteId, Digest),
        text: String,
        proof: Option<String>,
    ) -> Result<()> {
        let (mut report, reporters) = match self.verify(site, &text, proof.as_deref()).await {
            Ok(verified) => verified,
            Err(error) => {
                tracing::warn!(%site, "the report of a site is not accepted: {error:#}");
                return Ok(());
            }
        };
        // New voters start afresh, or a revoked one could have blocked all later reports with a high index.
        let is_older = self.verified.as_ref().is_some_and(|(last, known)| {
            (reporters == *known && report.is_older_than(last)) || !reporters.may_replace(known)
        });
        // A fleet must not get what a site reports to its next one.
        if is_older || report.fleet.as_ref().is_some_and(|position| position.id != fleet) {
            return Ok(());
        }
        report.alerts.truncate(MAX_ALERTS);
        let alerts = (!report.alerts.is_empty()).then(|| serde_json::to_vec(&report.alerts)).transpose()?;
        let (own, proof_digest) = (digest(&text), proof.as_deref().map(digest).or(self.proof_digest));
        // Gateways can have different signatures for the same voters. Clients need not fetch those.
        let proof = proof
            .zip(proof_digest)
            .filter(|_| self.verified.as_ref().is_none_or(|(_, known)| *known != reporters));
        let is_stored = store.put_report(NewReport { site, fleet, report: text, alerts, proof }).await?;
        *self = Self::default();
        ensure!(is_stored, "the proof for its reports is no longer stored");
        *self = Self { digest: Some(own), proof_digest, verified: Some((report, reporters)) };
        Ok(())
    }
}
