//! How the check of a site's signed state is shown.

use qb_client::Session;
use qb_client::proof::attestation::{DoorState, check_session, words};
use qb_model::attest::{Unverified, Verdict};
use qb_portal::view::SiteView;

use super::paint::Tone;
use crate::error::CliError;

/// The tone of a result.
pub fn tone(verdict: &Verdict) -> Tone {
    match verdict {
        Verdict::Verified { .. } => Tone::Good,
        Verdict::StaleSince(_) => Tone::Unknown,
        Verdict::Unverified(Unverified::None) => Tone::Unknown,
        _ => Tone::Broken,
    }
}

/// The line `proof` of `qb site status`. It also corrects `site.trusts_portal` by the signed trust log.
///
/// # Errors
/// The file with remembered states cannot be read or written.
pub async fn status_line(session: &Session, site: &mut SiteView) -> Result<(Tone, String), CliError> {
    if !site.founded {
        return Ok((Tone::Unknown, "the site is not founded yet".to_owned()));
    }
    let row = check_session(session).await?;
    // A relay must not be able to hide that it is trusted.
    if let DoorState::Signed(state) = &row.shown {
        site.trusts_portal |= state.trusts_portal;
    }
    Ok(match &row.verdict {
        Some(verdict) => (tone(verdict), words(verdict, &session.ctx.observer.clock())),
        None => (Tone::Unknown, "unverified: this machine returns no signed state".to_owned()),
    })
}
