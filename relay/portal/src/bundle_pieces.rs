//! Uploads a bundle to one site in pieces: the site asks only for the chunks that it lacks, a relay holds only one piece,
//! and an upload can be resumed. The agent reads the pieces; `qb_drivers::bundle::piece` has their format.

use std::time::Duration;

use axum::Json;
use axum::extract::Request;

use crate::door::guard::{Caller, JsonAnswer};
use crate::handlers::extract::{RequestContext, read};
use crate::view::BundleProgress;

/// Most bytes of a piece: four chunks, with their numbers and lengths.
pub const MAX_BYTES: usize = 4 * ((1 << 20) + 8);
/// Longest time for a piece to arrive: 1 MiB at 64 kbit/s. Senders make larger ones only over fast connections.
const DEADLINE: Duration = Duration::from_secs(135);

/// Upload a piece of a bundle. Needs the role operator.
///
/// Begin with the head, also to resume an upload. Each answer names the next chunks that the site cannot copy from its other
/// bundles. When it names none, send an empty piece, until the answer has the bundle. Requests can be repeated.
#[utoipa::path(post, path = "/v1/sites/{site}/bundles/{digest}", tag = "bundle", operation_id = "push_bundle_piece",
    params(("digest" = String, Path, description = "Digest of the bundle's manifest.")),
    request_body(content = Vec<u8>, content_type = "application/octet-stream",
        description = "The head, or up to four chunks of 1 MiB. Each has its number (4294967295 for the head) and its length before it, in 4 bytes each, big endian. A chunk may be one zstd frame if that is shorter."),
    responses((status = 200, body = BundleProgress)))]
pub(crate) async fn push(context: RequestContext, request: Request) -> JsonAnswer<BundleProgress> {
    let (digest, is_local) = (context.bundle()?, matches!(context.caller, Caller::Local));
    let piece = read(request, "The piece", "application/octet-stream", (MAX_BYTES, DEADLINE)).await?;
    context.site.push_bundle_piece(digest, piece, is_local).await.map(Json)
}
