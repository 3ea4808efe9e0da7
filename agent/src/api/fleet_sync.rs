//! The exchange with a relay about the site's fleet: applies its offer, and answers with position, results and report.

use std::time::Duration;

use axum::http::StatusCode;
use bytes::Bytes;
use qb_link::fleet::{SyncRequest, SyncResponse};
use qb_model::Digest;
use qb_model::fleet::sync::Offer;
use qb_portal::error::code;
use qb_portal::view::{FleetCopyView, Problem};
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;

use super::fleet_report;
use super::services::Services;
use crate::messages::{Propose, ProposeAnswer};
use crate::site::read_index;

/// For how long an offer is applied. The relay sends the rest again.
const DEADLINE: Duration = Duration::from_secs(4);

/// Answers an encoded [`SyncRequest`]. A site that cannot apply the offer still sends its report, which says why.
pub(super) async fn answer(services: &Services, body: &[u8]) -> Result<Bytes, Problem> {
    let request = SyncRequest::decode(body)
        .map_err(|why| Problem::malformed("fleet exchange", why, "upgrade the agents of this site"))?;
    // Outside a fleet, the leader may be of a release that does not know the proposal.
    let is_member = services.node.site().fleet_head().is_some();
    let applying = async {
        if let Some(offer) = request.offer.filter(|_| is_member)
            && let Err(why) = apply(services, offer).await
        {
            tracing::warn!("cannot apply what the relay sent for the fleet: {why}");
        }
    };
    let copying = async { services.fleet_copy.add(request.copy.filter(|_| is_member)?).await };
    let archiving = async { services.fleet_copy.archive(request.archive.filter(|_| is_member)?).await };
    let ((), copy, archive) = tokio::join!(applying, copying, archiving);
    let (report, proof) =
        fleet_report::current(services).await.map(|texts| (texts.report, texts.proof)).unzip();
    let if_new = |text: Option<String>, known: Option<Digest>| {
        text.filter(|text| known != Some(Digest(Sha256::digest(text).into())))
    };
    let state = services.node.site();
    let response = SyncResponse {
        want: state.fleet_want(),
        results: state.fleet_results(),
        no_voter: report.is_none(),
        report: if_new(report, request.report),
        proof: if_new(proof, request.proof),
        copy,
        archive,
    };
    Ok(response.encode().into())
}

/// A page of the best copy of the fleet's log that a voter has.
pub(super) async fn copy(services: &Services, offset: u64) -> Result<FleetCopyView, Problem> {
    let page = services.fleet_copy.read(offset).await;
    let page = page.map_err(|why| {
        Problem::unavailable("Cannot read the copy of the fleet's log", why, "try another site")
    })?;
    let page = page.ok_or_else(|| {
        let detail = "No voter of this site has a copy of a fleet's log.";
        Problem::new(code::NOT_FOUND, StatusCode::NOT_FOUND, "Not found", detail, "try another site")
    })?;
    let state = services.node.site();
    Ok(FleetCopyView {
        people: state.trust().fleet().and_then(|fleet| Some(fleet.people.as_ref()?.head().digest)),
        v: 1,
        fleet: page.fleet,
        seq: page.last.seq,
        head: page.last.digest,
        checkpoint: page.checkpoint,
        entries: page.entries.lines().map(str::to_owned).collect(),
        next: page.next,
    })
}

async fn apply(services: &Services, offer: Offer) -> Result<(), String> {
    let until = Instant::now() + DEADLINE;
    for piece in offer.split() {
        let left = until.saturating_duration_since(Instant::now());
        match services.proposer.submit(&Propose::FleetOffer(piece), left).await {
            ProposeAnswer::Applied(_) => {}
            ProposeAnswer::Refused { text, .. } if text == Offer::NOTHING_NEW => {}
            ProposeAnswer::Refused { text, .. } => return Err(text),
            _ => return Err("the site's leader did not confirm it in time".to_owned()),
        }
    }
    read_index::catch_up(&services.node).await
}
