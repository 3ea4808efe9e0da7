//! Fleets. Only a relay has them; an agent answers 404, except to [`fleet_copy`], [`fleet_bundle`] and the relay's own
//! request [`sync_fleet`].

use std::io::Write as _;
use std::sync::Arc;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use flate2::Compression;
use flate2::write::GzEncoder;
use serde::{Deserialize, Serialize};

use crate::door::Door;
use crate::door::guard::JsonAnswer;
use crate::handlers::extract::{FleetSyncBody, JsonBody, QueryParams, RequestContext, number, parse};
use crate::handlers::orgs::{Member, orgs};
use crate::handlers::reads::file;
use crate::limits::{FLEET_BATCH, FLEET_BATCH_BYTES};
use crate::pages::accepts;
use crate::site::Answer;
use crate::view::{
    FleetAppend, FleetArchive, FleetArchiveView, FleetCharters, FleetCheckpoint, FleetCheckpointView,
    FleetCopyView, FleetLogView, FleetPartsView, FleetPendingView, FleetProofView, FleetProofsRequest,
    FleetRegistration, FleetReportsView, FleetView, Problem, RegisteredView, RelayChannelView,
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LogQuery {
    from: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ReportsQuery {
    since: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct OffsetQuery {
    offset: Option<String>,
}

/// A large JSON response, compressed if the client accepts that.
async fn bulk(headers: &HeaderMap, value: impl Serialize + Send + 'static) -> Answer<Response> {
    if !accepts(headers, "gzip") {
        return Ok(Json(value).into_response());
    }
    let compress = move || {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(&serde_json::to_vec(&value)?)?;
        encoder.finish()
    };
    let body = tokio::task::spawn_blocking(compress).await.ok().and_then(Result::ok);
    let body = body.ok_or_else(|| Problem::internal("Compressing the response"))?;
    Ok(([(header::CONTENT_TYPE, "application/json"), (header::CONTENT_ENCODING, "gzip")], body)
        .into_response())
}

/// Create a fleet in an org, or restore its log. A founder, or whoever restores it, must have a key of the org, unless sign-up is open.
#[utoipa::path(post, path = "/v1/fleets", tag = "fleet", request_body = FleetRegistration,
    responses((status = 201, body = FleetView)))]
pub(crate) async fn create_fleet(
    State(door): State<Arc<Door>>,
    request: Request,
) -> Answer<(StatusCode, Json<FleetView>)> {
    Ok((StatusCode::CREATED, Json(orgs(&door)?.create_fleet(request).await?)))
}

/// List the fleets of this session's key. The list is empty at an agent.
#[utoipa::path(get, path = "/v1/fleets", tag = "fleet", responses((status = 200, body = Vec<FleetView>)))]
pub(crate) async fn list_fleets(
    State(door): State<Arc<Door>>,
    context: RequestContext,
) -> JsonAnswer<Vec<FleetView>> {
    match door.site.orgs().zip(context.caller.key()) {
        Some((relay, key)) => relay.list_fleets(key).await.map(Json),
        None => Ok(Json(Vec::new())),
    }
}

/// Read a page of the fleet log.
#[utoipa::path(get, path = "/v1/fleets/{fleet}/log", tag = "fleet",
    params(("from" = Option<u64>, Query, description = "The sequence number of the first entry; 0 by default.")),
    responses((status = 200, body = FleetLogView)))]
pub(crate) async fn fleet_log(
    State(door): State<Arc<Door>>,
    by: Member,
    query: QueryParams<LogQuery>,
) -> JsonAnswer<FleetLogView> {
    orgs(&door)?.fleet_log(by.fleet()?, number("from", query.0.from.as_deref(), 0)?).await.map(Json)
}

/// Append a signed entry to the fleet log.
///
/// If another entry has taken its place, the answer is the error `fleet_head`: read the log and sign again. Repeating a
/// request is harmless.
#[utoipa::path(post, path = "/v1/fleets/{fleet}/log", tag = "fleet", request_body = FleetAppend,
    responses((status = 200, body = FleetView)))]
pub(crate) async fn append_entry(
    State(door): State<Arc<Door>>,
    by: Member,
    request: Request,
) -> JsonAnswer<FleetView> {
    orgs(&door)?.append_entry(by.key, by.fleet()?, request).await.map(Json)
}

/// Read a checkpoint of the fleet log, with the entries that are in force there.
///
/// It is the newest whose signer has all the rights of this session's key. Continue with the log after its head.
#[utoipa::path(get, path = "/v1/fleets/{fleet}/checkpoint", tag = "fleet",
    params(("from" = Option<u64>, Query, description = "The lowest sequence number of its entries to return; 0 by default.")),
    responses((status = 200, body = FleetCheckpointView)))]
pub(crate) async fn fleet_checkpoint(
    State(door): State<Arc<Door>>,
    by: Member,
    query: QueryParams<LogQuery>,
) -> JsonAnswer<FleetCheckpointView> {
    let from = number("from", query.0.from.as_deref(), 0)?;
    orgs(&door)?.fleet_checkpoint(by.key, by.fleet()?, from).await.map(Json)
}

/// Store a signed checkpoint of the fleet log.
///
/// If the log has a newer head, the answer is the error `fleet_head`.
#[utoipa::path(post, path = "/v1/fleets/{fleet}/checkpoint", tag = "fleet", request_body = FleetCheckpoint,
    responses((status = 200, body = FleetView)))]
pub(crate) async fn add_checkpoint(
    State(door): State<Arc<Door>>,
    by: Member,
    request: Request,
) -> JsonAnswer<FleetView> {
    orgs(&door)?.add_checkpoint(by.fleet()?, request).await.map(Json)
}

/// Add archived entries to a fleet log that was restored without them.
///
/// Send them in pieces, from the newest backwards. Repeating a request is harmless.
#[utoipa::path(post, path = "/v1/fleets/{fleet}/archive", tag = "fleet", request_body = FleetArchive,
    responses((status = 200, body = FleetArchiveView)))]
pub(crate) async fn add_archived(
    State(door): State<Arc<Door>>,
    by: Member,
    request: Request,
) -> JsonAnswer<FleetArchiveView> {
    orgs(&door)?.add_archived(by.fleet()?, request).await.map(Json)
}

/// Read what an order holds for each site.
#[utoipa::path(get, path = "/v1/fleets/{fleet}/parts/{digest}", tag = "fleet",
    params(("digest" = String, Path, description = "The Merkle root that the order names.")),
    responses((status = 200, body = FleetPartsView)))]
pub(crate) async fn fleet_parts(State(door): State<Arc<Door>>, by: Member) -> JsonAnswer<FleetPartsView> {
    let root = parse("digest", by.part(1), "qb fleet order list")?;
    orgs(&door)?.fleet_parts(by.key, by.fleet()?, root).await.map(Json)
}

/// List the entries that wait for approvals.
#[utoipa::path(get, path = "/v1/fleets/{fleet}/pending", tag = "fleet",
    responses((status = 200, body = Vec<FleetPendingView>)))]
pub(crate) async fn pending_entries(
    State(door): State<Arc<Door>>,
    by: Member,
) -> JsonAnswer<Vec<FleetPendingView>> {
    orgs(&door)?.pending_entries(by.fleet()?).await.map(Json)
}

/// Store an entry that needs approvals, or add signatures to it.
#[utoipa::path(post, path = "/v1/fleets/{fleet}/pending", tag = "fleet", request_body = FleetAppend,
    responses((status = 200, body = FleetPendingView)))]
pub(crate) async fn propose_entry(
    State(door): State<Arc<Door>>,
    by: Member,
    request: Request,
) -> JsonAnswer<FleetPendingView> {
    orgs(&door)?.propose_entry(by.fleet()?, request).await.map(Json)
}

/// Delete an entry that waits for approvals, as its author.
#[utoipa::path(delete, path = "/v1/fleets/{fleet}/pending/{digest}", tag = "fleet",
    params(("digest" = String, Path, description = "The entry's id.")),
    responses((status = 204, description = "The entry no longer waits.")))]
pub(crate) async fn discard_entry(State(door): State<Arc<Door>>, by: Member) -> Answer<StatusCode> {
    let id = parse("digest", by.part(1), "qb fleet approve")?;
    orgs(&door)?.discard_entry(by.key, by.fleet()?, id).await.map(|()| StatusCode::NO_CONTENT)
}

/// Read the latest signed report of each site.
#[utoipa::path(get, path = "/v1/fleets/{fleet}/reports", tag = "fleet",
    params(("since" = Option<u64>, Query, description = "`now_ms` of an earlier answer: leave out sites that have neither reported nor lost their link since.")),
    responses((status = 200, body = FleetReportsView)))]
pub(crate) async fn fleet_reports(
    State(door): State<Arc<Door>>,
    by: Member,
    query: QueryParams<ReportsQuery>,
    headers: HeaderMap,
) -> Answer<Response> {
    let since = number("since", query.0.since.as_deref(), 0)?;
    bulk(&headers, orgs(&door)?.fleet_reports(by.key, by.fleet()?, since).await?).await
}

/// Read the proofs that the signers of reports are members of their sites. Nothing is changed.
#[utoipa::path(post, path = "/v1/fleets/{fleet}/proofs", tag = "fleet", request_body = FleetProofsRequest,
    responses((status = 200, body = Vec<FleetProofView>)))]
pub(crate) async fn fleet_proofs(
    State(door): State<Arc<Door>>,
    by: Member,
    headers: HeaderMap,
    body: JsonBody<FleetProofsRequest, FLEET_BATCH_BYTES>,
) -> Answer<Response> {
    let sites = body.0.sites;
    if sites.len() > FLEET_BATCH {
        let rule = format!("at most {FLEET_BATCH} sites");
        return Err(Problem::bad_field("sites", &sites.len().to_string(), rule, "send several requests"));
    }
    bulk(&headers, orgs(&door)?.fleet_proofs(by.key, by.fleet()?, sites).await?).await
}

/// Register sites that the fleet log lists and that are not founded yet.
#[utoipa::path(post, path = "/v1/fleets/{fleet}/sites", tag = "fleet", request_body = FleetCharters,
    responses((status = 200, body = Vec<RegisteredView>)))]
pub(crate) async fn register_charters(
    State(door): State<Arc<Door>>,
    by: Member,
    request: Request,
) -> JsonAnswer<Vec<RegisteredView>> {
    orgs(&door)?.register_charters(by.fleet()?, request).await.map(Json)
}

/// Show whether the relay can send on each channel of the fleet.
#[utoipa::path(get, path = "/v1/fleets/{fleet}/channels", tag = "fleet",
    responses((status = 200, body = Vec<RelayChannelView>)))]
pub(crate) async fn fleet_channels(
    State(door): State<Arc<Door>>,
    by: Member,
) -> JsonAnswer<Vec<RelayChannelView>> {
    orgs(&door)?.fleet_channels(by.fleet()?).await.map(Json)
}

/// Read a page of the site's copy of its fleet's log, from which `qb fleet repair` rebuilds a relay.
#[utoipa::path(get, path = "/v1/sites/{site}/fleet/log", tag = "fleet",
    params(("offset" = Option<u64>, Query, description = "`next` of the page before; 0 by default. A page beyond the end has no entries.")),
    responses((status = 200, body = FleetCopyView)))]
pub(crate) async fn fleet_copy(
    context: RequestContext,
    query: QueryParams<OffsetQuery>,
) -> JsonAnswer<FleetCopyView> {
    context.site.fleet_copy(number("offset", query.0.offset.as_deref(), 0)?).await.map(Json)
}

/// Download a bundle that the site uses by an order of its fleet. `qb fleet repair` gives it to a relay that has lost it.
///
/// For any other bundle the answer is 404.
#[utoipa::path(get, path = "/v1/sites/{site}/fleet/bundles/{digest}", tag = "fleet",
    params(("digest" = String, Path, description = "Digest of the bundle's manifest."),
        ("offset" = Option<u64>, Query, description = "Bytes to skip, to continue a download; 0 by default.")),
    responses((status = 200, description = "The rest of the file.", content_type = "application/octet-stream")))]
pub(crate) async fn fleet_bundle(
    context: RequestContext,
    query: QueryParams<OffsetQuery>,
) -> Answer<Response> {
    let offset = number("offset", query.0.offset.as_deref(), 0)?;
    Ok(file(context.site.fleet_bundle(context.bundle()?, offset).await?))
}

/// Deliver fleet entries to a site, and read its position and report. Relays send this over their links.
#[utoipa::path(post, path = "/v1/sites/{site}/fleet", tag = "fleet",
    request_body(content = Vec<u8>, content_type = "application/octet-stream", description = "Signed documents, which the site verifies."),
    responses((status = 200, description = "The site's position, results and report.", content_type = "application/octet-stream")))]
pub(crate) async fn sync_fleet(context: RequestContext, body: FleetSyncBody) -> Answer<Bytes> {
    // Otherwise one stolen key could give a site entries that no relay has checked, and that nobody else sees.
    if context.caller.key().is_some() {
        let remedy = "append them to the fleet log at the relay";
        return Err(Problem::unavailable(
            "Cannot deliver fleet entries",
            "only a relay delivers them",
            remedy,
        ));
    }
    context.site.fleet_sync(body.0).await
}
