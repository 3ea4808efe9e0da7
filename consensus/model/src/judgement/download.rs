//! Judges a publisher's request that a node downloads a release of Kubernetes. The signature is needed because requests
//! also come through relays, which must not be able to order anything.

use crate::basics::ids::{Millis, PublicKey, SiteId};
use crate::basics::limits::GRANT_AHEAD_MS;
use crate::judgement::trust::TrustState;
use crate::orders::document::{DocumentError, Download, open, peek};
use crate::signing::key::KeyKind;

/// Why a request is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DownloadError {
    /// Not such a request.
    #[error(transparent)]
    Document(#[from] DocumentError),
    /// The site does not accept bundles of whoever signed it.
    #[error("this site accepts no bundles of publisher {0}: an owner signs `qb bundle trust NAME {0}`")]
    NotAccepted(PublicKey),
    /// For another site.
    #[error("the request is for another site")]
    OtherSite,
    /// Signed later than now.
    #[error("the request begins {} from now: set the clock of the computer that signed it", crate::basics::words::span(*.ahead_ms))]
    Early {
        /// How far ahead of the judge's clock.
        ahead_ms: u64,
    },
    /// Over.
    #[error("the request expired {} ago: sign a new one; if this happens again, compare the clocks", crate::basics::words::span(*.ago_ms))]
    Expired {
        /// How long ago by the judge's clock.
        ago_ms: u64,
    },
}

/// Verifies a request: form, signature by a publisher that the site accepts, site, times.
///
/// # Errors
/// The first check that fails.
pub fn judge_download(
    site: SiteId,
    trust: &TrustState,
    now: Millis,
    envelope: &[u8],
) -> Result<Download, DownloadError> {
    let claimed = peek::<Download>(envelope, "the request")?.publisher;
    if !trust.publishers().contains_key(&claimed) {
        return Err(DownloadError::NotAccepted(claimed));
    }
    let (request, _) = open::<Download>(envelope, KeyKind::Ed25519, &claimed)?;
    if request.site != site {
        return Err(DownloadError::OtherSite);
    }
    let ahead_ms = request.issued_ms.since(now);
    if ahead_ms > GRANT_AHEAD_MS {
        return Err(DownloadError::Early { ahead_ms });
    }
    if now >= request.expires_ms {
        return Err(DownloadError::Expired { ago_ms: now.since(request.expires_ms) });
    }
    Ok(request)
}
