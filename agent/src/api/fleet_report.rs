//! Provides the signed report that a site sends to its fleet. A voter signs its own; any other gateway asks a voter.

use std::time::Duration;

use qb_mesh::Lane;
use qb_model::alerts::Rule;
use qb_model::fleet::report::ReportProof;
use serde::Serialize;

use super::last_report::ReportTexts;
use super::services::Services;
use super::views::SiteData;
use crate::messages::kind;
use crate::monitor::{alerts, board};
use crate::software::bundles::components;

/// How often a node with a link checks for changes that are not in the log, such as alerts.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long a voter waits to reach the log index of the node that asks.
const CATCH_UP: Duration = Duration::from_secs(1);
/// Deadline of the request to a voter.
const DEADLINE: Duration = Duration::from_secs(5);

/// The site's report. It stays the same until a new one is due. None if no voter answers.
pub async fn current(services: &Services) -> Option<ReportTexts> {
    let texts = sign_or_fetch(services).await;
    services.fleet_report.provided.lock().record(texts.as_ref().map(|texts| texts.report.as_str()));
    texts
}

async fn sign_or_fetch(services: &Services) -> Option<ReportTexts> {
    let node = &services.node;
    let applied = node.site().applied();
    if let Ok(own) = sign(services, applied).await {
        return Some(own);
    }
    let connected = node.connected();
    for voter in node.voters().into_iter().filter(|voter| connected.contains(voter)) {
        match node.request_on(Lane::Bulk, voter, kind::FLEET_REPORT, &applied, DEADLINE).await {
            Ok(texts) => return Some(texts),
            Err(error) => tracing::debug!(%voter, "cannot get the report for the fleet: {error}"),
        }
    }
    None
}

/// This node's own report, after a short wait for the log index `applied`. Fails unless it is a proved voter.
pub(super) async fn sign(services: &Services, applied: u64) -> Result<ReportTexts, String> {
    let node = &services.node;
    let voters = services.attestor.store.chain().filter(|voters| voters.set.nodes.contains(&node.id()));
    let chain = voters.ok_or("this node is not among the signed voters")?.chain;
    node.wait_state(CATCH_UP, |state| state.applied() >= applied).await;
    let firing = alerts::list(&services.alerts).await;
    let waiting = services.member_knocks.collect(&services.knocks).await;
    // Held from here on, so that an earlier state never replaces a later one.
    let mut last = services.fleet_report.signed.lock().await;
    let board = board::latest(node).await;
    let (state, raft, connected, now) = (node.site(), node.raft(), node.connected(), node.site_now());
    let data =
        SiteData { state: &state, board: &board, raft: &raft, waiting: &waiting, connected: &connected, now };
    let mut report = data.fleet_report(firing);
    for cluster in &mut report.clusters {
        let known = cluster.bundle.and_then(|bundle| components::known(&services.bundles, bundle));
        cluster.components = known.map(|known| known.components.clone()).unwrap_or_default();
    }
    let proof = to_json(&ReportProof::new(state.trust(), &chain.founding, &chain.links))?;
    if let Some((before, texts)) = last.as_ref() {
        // A leader that is cut off does not know since when, and dates this alert anew each time.
        if let ([old], [new]) = (before.alerts.as_slice(), report.alerts.as_mut_slice())
            && old.rule == new.rule
            && new.rule == Rule::SiteLeader.word()
        {
            new.since = old.since;
        }
        if texts.proof == proof && !report.is_due_after(before) {
            return Ok(texts.clone());
        }
    }
    let texts = ReportTexts { report: to_json(&report.sign(&node.identity.key))?, proof };
    *last = Some((report, texts.clone()));
    Ok(texts)
}

fn to_json(value: &impl Serialize) -> Result<String, String> {
    serde_json::to_string(value).map_err(|error| format!("cannot encode the report: {error}"))
}

/// Calls `on_change` whenever a site that is in a fleet has a new report, or no voter answers any more. Never returns.
pub async fn watch(services: &Services, on_change: impl Fn()) {
    let mut announced = 0;
    loop {
        services.node.next_round(CHECK_INTERVAL).await;
        if services.node.site().trust().fleet().is_none() {
            continue;
        }
        current(services).await;
        let revision = services.fleet_report.provided.lock().number;
        if revision != announced {
            announced = revision;
            on_change();
        }
    }
}
