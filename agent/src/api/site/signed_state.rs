//! Serves the site's signed state to readers whose audit records are not enough to derive it.

use bytes::Bytes;
use qb_model::Digest;
use qb_portal::site::Answer;
use qb_portal::view::Problem;

use crate::api::audit;
use crate::api::services::Services;
use crate::site::epochs;

/// The state of a backup, without the trust log if that is `known_log`.
///
/// # Errors
/// The audit is complete, or no backup can be made. The state is most of a backup, so readers get it only when they need it.
pub(super) async fn for_reader(with: &Services, known_log: Option<Digest>) -> Answer<Bytes> {
    let state = with.node.site();
    let is_sufficient = tokio::task::spawn_blocking(move || audit::is_sufficient(&state)).await;
    if is_sufficient.map_err(|_| Problem::internal("Reading the audit"))? {
        let detail = "The site serves its state only if its audit records are not enough to derive it.";
        return Err(Problem::refused("audit_complete", detail, "read the records instead: qb audit export"));
    }
    let backup = epochs::backup(&with.epochs).await?;
    let stripped =
        tokio::task::spawn_blocking(move || qb_model::backup::for_reader(&backup, known_log)).await;
    let bytes = stripped.map_err(|_| Problem::internal("Reading the signed state"))?.map_err(|why| {
        Problem::unavailable("Cannot read the signed state", why, "use another door of the site")
    })?;
    Ok(Bytes::from(bytes))
}
