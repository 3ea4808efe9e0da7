//! The bundles that a relay stores for a fleet. The relay treats them as plain files: `qb` and the sites verify them.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use axum::Json;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use qb_model::{Digest, SiteId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::door::Door;
use crate::door::guard::JsonAnswer;
use crate::handlers::extract::{QueryParams, number, parse, read};
use crate::handlers::orgs::{Member, orgs};
use crate::limits::BUNDLE_BYTES;
use crate::site::Answer;
use crate::view::Problem;

/// Bytes of each piece of an upload but the last, and the most that one download request returns.
pub const PIECE_BYTES: u64 = 1 << 20;
/// Bytes at the beginning of a file that hold its signed manifest.
pub const HEAD_BYTES: u64 = 4 + qb_model::limits::ENVELOPE_BYTES as u64;
/// Longest time for a piece to arrive: 1 MiB at 64 kbit/s.
const PIECE_DEADLINE: Duration = Duration::from_secs(135);
const REMEDY: &str = "qb fleet bundle push FILE";

/// The content type of a download that the relay has compressed: one zstd frame.
pub const PACKED_TYPE: &str = "application/zstd";

/// Where the nodes of a site download a bundle of its fleet, without a session. With the query `bytes=FIRST-LAST` the
/// answer is compressed if that makes it shorter. With the same as header `Range`, it is that of a plain web server.
pub fn download_path(site: &SiteId, digest: &Digest) -> String {
    format!("/packages/{site}/bundles/{digest}.qbb")
}

/// A bundle of a fleet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FleetBundleView {
    /// The digest of its manifest, as the uploader named it.
    #[schema(value_type = String)]
    pub digest: Digest,
    /// The size of its file in bytes.
    pub size: u64,
    /// How many of these were uploaded.
    pub received: u64,
    /// The first bytes of the file, which hold the manifest and its signature, as base64.
    pub head: String,
}

/// The progress of an upload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UploadView {
    /// The bytes that the relay has, and so the offset of the next piece.
    pub received: u64,
}

/// A piece of an upload.
#[derive(Debug, Clone)]
pub struct Piece {
    /// The digest of the bundle's manifest.
    pub digest: Digest,
    /// The size of the whole file in bytes.
    pub size: u64,
    /// The SHA-256 of the first piece, which distinguishes files with the same manifest and different signatures.
    pub sha256: Digest,
    /// Where in the file it begins.
    pub offset: u64,
    /// Its content; empty to ask for the progress only. If it is shorter than [`Self::length`], it is a zstd frame.
    pub bytes: Vec<u8>,
}

impl Piece {
    /// Its bytes in the file: 1 MiB, or the rest.
    pub fn length(&self) -> u64 {
        self.size.saturating_sub(self.offset).min(PIECE_BYTES)
    }
}

/// Where another bundle of the fleet has the content of a piece.
#[derive(Debug, Clone, Copy)]
pub struct PieceSource {
    /// The digest of that bundle's manifest.
    pub bundle: Digest,
    /// Where in its file the content begins.
    pub offset: u64,
    /// The SHA-256 of the content.
    pub sha256: Digest,
}

/// Stores the bundles of fleets. The router has checked the caller's role in the fleet.
#[async_trait]
pub trait FleetBundles {
    /// The bundles of a fleet, complete or not.
    async fn list_fleet_bundles(&self, fleet: Digest) -> Answer<Vec<FleetBundleView>>;

    /// Stores a piece if it continues its file. With a `source` its content is copied, and it is ignored if that differs.
    async fn put_fleet_bundle(
        &self,
        fleet: Digest,
        piece: Piece,
        source: Option<PieceSource>,
    ) -> Answer<UploadView>;

    /// Deletes a bundle, if it exists.
    async fn remove_fleet_bundle(&self, fleet: Digest, digest: Digest) -> Answer<()>;
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PieceQuery {
    size: String,
    sha256: String,
    offset: Option<String>,
    copy_bundle: Option<String>,
    copy_offset: Option<String>,
    copy_sha256: Option<String>,
}

/// List the bundles of a fleet.
#[utoipa::path(get, path = "/v1/fleets/{fleet}/bundles", tag = "fleet", operation_id = "list_fleet_bundles",
    responses((status = 200, body = Vec<FleetBundleView>)))]
pub(crate) async fn list(State(door): State<Arc<Door>>, by: Member) -> JsonAnswer<Vec<FleetBundleView>> {
    orgs(&door)?.list_fleet_bundles(by.fleet()?).await.map(Json)
}

/// Upload a piece of a bundle for the sites of a fleet.
///
/// The answer says where to continue. A piece with any other offset is ignored, so requests can be repeated.
#[utoipa::path(post, path = "/v1/fleets/{fleet}/bundles/{digest}", tag = "fleet", operation_id = "put_fleet_bundle",
    params(("digest" = String, Path, description = "Digest of the bundle's manifest."),
        ("size" = u64, Query, description = "Size of the whole file in bytes."),
        ("sha256" = String, Query, description = "SHA-256 of the first piece, as base64url."),
        ("offset" = Option<u64>, Query, description = "Where the piece begins; 0 by default."),
        ("copy_bundle" = Option<String>, Query, description = "Copy the piece from this bundle of the fleet, in place of a body."),
        ("copy_offset" = Option<u64>, Query, description = "Where it begins in that bundle's file; 0 by default."),
        ("copy_sha256" = Option<String>, Query, description = "Its SHA-256, as base64url. A copy that differs is ignored.")),
    request_body(content = Vec<u8>, content_type = "application/octet-stream", description = "1 MiB or the rest of the file, the same as a shorter zstd frame, or nothing."),
    responses((status = 200, body = UploadView)))]
pub(crate) async fn put(
    State(door): State<Arc<Door>>,
    by: Member,
    query: QueryParams<PieceQuery>,
    request: Request,
) -> JsonAnswer<UploadView> {
    let query = query.0;
    let (digest, sha256) = (parse("digest", by.part(1), REMEDY)?, parse("sha256", &query.sha256, REMEDY)?);
    let size: u64 = number("size", Some(&query.size), 0)?;
    let offset = number("offset", query.offset.as_deref(), 0)?;
    if size > BUNDLE_BYTES {
        return Err(Problem::too_large("The bundle", BUNDLE_BYTES));
    }
    let bytes =
        read(request, "The piece", "application/octet-stream", (PIECE_BYTES as usize, PIECE_DEADLINE))
            .await?;
    let source = match query.copy_bundle.as_deref() {
        Some(bundle) => Some(PieceSource {
            bundle: parse("copy_bundle", bundle, REMEDY)?,
            offset: number("copy_offset", query.copy_offset.as_deref(), 0)?,
            sha256: parse("copy_sha256", query.copy_sha256.as_deref().unwrap_or_default(), REMEDY)?,
        }),
        None => None,
    };
    let piece = Piece { digest, size, sha256, offset, bytes: bytes.into() };
    orgs(&door)?.put_fleet_bundle(by.fleet()?, piece, source).await.map(Json)
}

/// Delete a bundle of a fleet from the relay.
#[utoipa::path(delete, path = "/v1/fleets/{fleet}/bundles/{digest}", tag = "fleet", operation_id = "remove_fleet_bundle",
    params(("digest" = String, Path, description = "Digest of the bundle's manifest.")),
    responses((status = 204, description = "The relay does not have the bundle any more.")))]
pub(crate) async fn remove(State(door): State<Arc<Door>>, by: Member) -> Answer<StatusCode> {
    let digest = parse("digest", by.part(1), "qb fleet bundle list")?;
    orgs(&door)?.remove_fleet_bundle(by.fleet()?, digest).await.map(|()| StatusCode::NO_CONTENT)
}
