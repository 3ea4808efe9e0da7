//! The bundles of fleets: operators upload them, and nodes download them in ranges. A download needs no session, but the whole
//! id of a site of the fleet and the bundle's digest.

use std::convert::Infallible;
use std::sync::Arc;

use async_trait::async_trait;
use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Path, RawQuery, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_model::{Digest, SiteId};
use qb_portal::Answer;
use qb_portal::fleet_bundles::{
    FleetBundleView, FleetBundles, PACKED_TYPE, PIECE_BYTES, Piece, PieceSource, UploadView,
};
use qb_portal::view::Problem;
use sha2::{Digest as _, Sha256};
use tokio::sync::Semaphore;

use super::downloads::not_found;
use super::{RelayDoor, quota};
use crate::limits::PACKAGE_CHUNK;
use crate::relay::Relay;
use crate::store::bundles::{BUNDLES_ORG, BundleRow, PieceResult};

/// The content type of bytes that are not compressed.
const PLAIN_TYPE: &str = "application/octet-stream";
/// zstd's level: a MiB takes a few milliseconds.
const LEVEL: i32 = 1;
/// Downloads are compressed one at a time, so that a wave of sites takes at most one processor from the links.
static PACKING: Semaphore = Semaphore::const_new(1);

#[async_trait]
impl FleetBundles for RelayDoor {
    async fn list_fleet_bundles(&self, fleet: Digest) -> Answer<Vec<FleetBundleView>> {
        let view = |BundleRow { digest, size, received, mut head }| {
            // A file begins with the length of its signed manifest.
            let length = head.first_chunk::<4>().map_or(0, |length| u32::from_be_bytes(*length) as usize);
            head.truncate(length.saturating_add(4));
            FleetBundleView { digest, size, received, head: STANDARD.encode(head) }
        };
        Ok(self.relay.store.bundles(fleet).await?.into_iter().map(view).collect())
    }

    async fn put_fleet_bundle(
        &self,
        fleet: Digest,
        mut piece: Piece,
        source: Option<PieceSource>,
    ) -> Answer<UploadView> {
        let org = self.relay.fleets.require(fleet)?.org.clone();
        let length = piece.length();
        if let Some(source) = source {
            let found = self.relay.store.bundle_range((fleet, source.bundle), source.offset, length).await?;
            let is_same = |bytes: &Vec<u8>| {
                bytes.len() as u64 == length && Digest(Sha256::digest(bytes).into()) == source.sha256
            };
            piece.bytes = found.map(|(bytes, _)| bytes).filter(is_same).unwrap_or_default();
        } else if !piece.bytes.is_empty() && piece.bytes.len() as u64 != length {
            piece.bytes = unpack(&piece.bytes, length)?;
        }
        let (mib, id) = (self.relay.settings().quota(&org).bundle_mib, piece.digest.short());
        match self
            .relay
            .store
            .put_bundle_piece((org.clone(), mib.saturating_mul(1 << 20)), fleet, piece)
            .await?
        {
            PieceResult::Received(received) => Ok(UploadView { received }),
            PieceResult::Conflict => Err(Problem::refused(
                "bundle",
                format!("The relay already has a different file for bundle {id}."),
                format!("to replace it, run this first: qb fleet bundle remove {id}"),
            )),
            PieceResult::OverQuota => Err(Problem::refused(
                "bundle",
                format!(
                    "The bundle would exceed the quota of the org {org}: {mib} MiB in at most {BUNDLES_ORG} bundles."
                ),
                "find unused ones with `qb fleet bundle list` and delete them with `qb fleet bundle remove`, or ask the relay's operator to raise bundle_mib",
            )),
        }
    }

    async fn remove_fleet_bundle(&self, fleet: Digest, digest: Digest) -> Answer<()> {
        Ok(self.relay.store.remove_bundle(fleet, digest).await?)
    }
}

/// The `length` bytes in a zstd frame, of which there are at most [`PIECE_BYTES`]. That takes about a millisecond.
fn unpack(frame: &[u8], length: u64) -> Answer<Vec<u8>> {
    let plain = zstd::bulk::decompress(frame, PIECE_BYTES as usize).ok();
    plain.filter(|plain| plain.len() as u64 == length).ok_or_else(|| {
        let why = "it is neither 1 MiB nor the rest of the file";
        Problem::malformed("The piece", why, "qb fleet bundle push FILE")
    })
}

/// The route of downloads.
pub(crate) fn routes() -> Router<Arc<Relay>> {
    Router::new().route("/packages/{site}/bundles/{file}", get(download))
}

/// The offset and length of `bytes=FIRST-LAST`, cut to [`PIECE_BYTES`].
fn parse_range(text: &str) -> Option<(u64, u64)> {
    let (first, last) = text.strip_prefix("bytes=")?.split_once('-')?;
    let (first, last): (u64, u64) = (first.parse().ok()?, last.parse().ok()?);
    Some((first, last.checked_sub(first)?.min(PIECE_BYTES - 1) + 1))
}

async fn download(
    State(relay): State<Arc<Relay>>,
    Path((site, file)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer<Response> {
    let missing = || not_found("The relay has no such bundle for this site.", "qb fleet bundle push FILE");
    let site = site.parse::<SiteId>().ok().and_then(|id| relay.site(&id));
    let site = site.filter(|site| site.is_served()).ok_or_else(missing)?;
    let fleet = relay.fleets.of_site(&site).ok_or_else(missing)?.id;
    let digest =
        file.strip_suffix(".qbb").and_then(|digest| digest.parse::<Digest>().ok()).ok_or_else(missing)?;
    let bad_range =
        || Problem::malformed("The header Range", "it names no bytes of the file", "send bytes=FIRST-LAST");
    // A compressed answer is not a range of the file, and proxies would cut it if the request had that header.
    let packed_range = query.as_deref().and_then(parse_range);
    let range = packed_range.or_else(|| parse_range(headers.get(header::RANGE)?.to_str().ok()?));
    let (from, length) = range.ok_or_else(bad_range)?;
    // Without this, a wave of a thousand sites would take all connections of the relay.
    let slot = quota::download(&relay, &site)?;
    let (bytes, size) = relay.store.bundle_range((fleet, digest), from, length).await?.ok_or_else(missing)?;
    let last = from + (bytes.len() as u64).checked_sub(1).ok_or_else(bad_range)?;
    let (kind, bytes) = if packed_range.is_some() { pack(bytes).await? } else { (PLAIN_TYPE, bytes) };
    let headers =
        [(header::CONTENT_TYPE, kind.to_owned()), (header::CONTENT_LENGTH, bytes.len().to_string())];
    let chunks = futures::stream::unfold((Bytes::from(bytes), slot), |(mut rest, slot)| async move {
        let chunk = rest.split_to(rest.len().min(PACKAGE_CHUNK));
        (!chunk.is_empty()).then_some((Ok::<_, Infallible>(chunk), (rest, slot)))
    });
    if packed_range.is_some() {
        return Ok((headers, Body::from_stream(chunks)).into_response());
    }
    let range = [(header::CONTENT_RANGE, format!("bytes {from}-{last}/{size}"))];
    Ok((StatusCode::PARTIAL_CONTENT, headers, range, Body::from_stream(chunks)).into_response())
}

/// The shorter of the bytes and their zstd frame, with its content type.
async fn pack(bytes: Vec<u8>) -> Answer<(&'static str, Vec<u8>)> {
    // The semaphore is never closed.
    let turn = PACKING.acquire().await;
    let packed = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        match zstd::bulk::compress(&bytes, LEVEL) {
            Ok(frame) if frame.len() < bytes.len() => (PACKED_TYPE, frame),
            _ => (PLAIN_TYPE, bytes),
        }
    });
    packed.await.map_err(|_| Problem::internal("Compressing the bundle"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compressed_piece_has_its_length() {
        let frame = zstd::bulk::compress(&[7; 999], LEVEL).expect("it compresses");
        assert_eq!(unpack(&frame, 999).ok(), Some(vec![7; 999]));
        assert!(
            unpack(&frame, 998).is_err() && unpack(&frame, 1_000).is_err() && unpack(&[7; 99], 999).is_err()
        );
    }

    #[test]
    fn a_range_has_both_ends_and_a_limit() {
        assert_eq!(parse_range("bytes=5-5"), Some((5, 1)));
        assert_eq!(parse_range(&format!("bytes=0-{}", u64::MAX)), Some((0, PIECE_BYTES)));
        assert_eq!(["bytes=5-4", "bytes=5-", "bytes=-5", "bytes=0-1,4-5", "0-1"].map(parse_range), [None; 5]);
    }
}
