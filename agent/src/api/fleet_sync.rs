//! The exchange with a relay about the site's fleet: applies its offer, and answers with position, results and report.

use std::time::Duration;

use bytes::Bytes;
use qb_link::fleet::{SyncRequest, SyncResponse};
use qb_model::Digest;
use qb_model::fleet::sync::Offer;
use qb_portal::view::Problem;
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
    if let Some(offer) = request.offer.filter(|_| services.node.site().fleet_head().is_some())
        && let Err(why) = apply(services, offer).await
    {
        tracing::warn!("cannot apply what the relay sent for the fleet: {why}");
    }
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
    };
    Ok(response.encode().into())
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
