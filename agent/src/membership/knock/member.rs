//! The knocks of a member that has no connection or no leader: it may have been revoked, all addresses may have changed, or
//! all voters that it knows may have been replaced.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use qb_mesh::KnockStream;
use qb_model::wire;
use tokio::time::Instant;

use super::client::{KnockError, PAUSE, act_on, exchange, listed_peers, targets};
use crate::context::search::Sighting;
use crate::context::text::clean_line;
use crate::membership::succession::{self, is_stranger};
use crate::messages::{KnockAnswer, KnockQuestion};
use crate::site::attestation::Attestor;

/// How long a member may have no connection before it asks whether it was revoked.
const LONELY_AFTER: Duration = Duration::from_secs(4);
/// How long a member with connections may be without a leader before it looks for the other members.
const LEADERLESS_AFTER: Duration = Duration::from_secs(15);
/// Added to that for each member. All members ask the same ones, and each answer lists the whole site.
const LEADERLESS_PER_MEMBER: Duration = Duration::from_millis(100);
/// Most addresses at which it asks then, and most answers in a round that it fails to verify.
const LEADERLESS_KNOCKS: usize = 32;
/// Knocks at a time. One at an outdated address takes seconds to fail.
const PARALLEL_KNOCKS: usize = 8;
/// How often it checks its connections.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Finds out whether this node was revoked while it was offline. Other members then refuse its connections
/// without giving a reason. So a member without connections, or with refused ones, asks at the knock ports.
/// The answers have the members' addresses, so this also finds them again after those have changed.
pub async fn check_membership(attestor: Arc<Attestor>) {
    let node = attestor.node.clone();
    let Some(mesh) = node.mesh() else { return };
    let (peers, mut refusals) = (mesh.watch_peers(), mesh.watch_refusals());
    let mut alone = Duration::ZERO;
    let mut last_asked: Option<Instant> = None;
    let mut reported = String::new();
    loop {
        let refused = tokio::select! {
            () = node.next_round(CHECK_INTERVAL) => None,
            changed = refusals.changed() => {
                if changed.is_err() { return }
                *refusals.borrow_and_update()
            }
            () = node.cancel.cancelled() => return,
        };
        if *node.revoked.borrow() {
            return;
        }
        if !*node.admission.admitted.borrow() {
            continue;
        }
        if let Some((who, at)) = refused {
            if last_asked.is_none_or(|at| at.elapsed() >= PAUSE) {
                last_asked = Some(Instant::now());
                let place = SocketAddr::new(at.ip(), node.config.knock_port);
                tracing::debug!(%who, %place, "a member refuses this node's connection: asking it for the reason");
                is_final(place, knock(&attestor, place).await, &mut reported);
            }
            continue;
        }
        // A member that refuses this node closes the connection right after the handshake, so young ones do
        // not count.
        let connected = peers.borrow().values().any(|p| p.connected_since.elapsed() > CHECK_INTERVAL);
        let is_led = node.is_led();
        if is_led {
            node.search.record_leader(connected);
        }
        if (connected && is_led) || node.members().len() < 2 {
            alone = Duration::ZERO;
            continue;
        }
        alone += CHECK_INTERVAL;
        let members = u32::try_from(node.members().len()).unwrap_or(u32::MAX);
        let limit = if connected { LEADERLESS_AFTER + LEADERLESS_PER_MEMBER * members } else { LONELY_AFTER };
        if alone >= limit {
            check_everywhere(&attestor, connected, &mut reported).await;
            node.search.end_round();
            node.log_finding();
            alone = Duration::ZERO;
        }
    }
}

/// Knocks at listed peers, hints and seeds, then at the last known addresses of members, until one gives a final answer. A node
/// that is `connected` goes on after that, since the members that answer first may be cut off with it.
async fn check_everywhere(attestor: &Attestor, connected: bool, reported: &mut String) {
    let node = &attestor.node;
    let Some(mesh) = node.mesh() else { return };
    let at = |ip| SocketAddr::new(ip, node.config.knock_port);
    let listed = listed_peers(node).inspect_err(|why| tracing::warn!("{why}")).unwrap_or_default();
    let mut places = Vec::from_iter(listed.into_iter().map(at));
    if !node.is_led() {
        places.extend(node.search.hints().into_iter().map(at));
    }
    places.extend(targets(node, &mesh.watch_found().borrow()));
    // After a swap, another member has this node's former address.
    places.extend(node.site().node(&node.id()).and_then(|own| own.address.as_ref()?.parse().ok()).map(at));
    places.extend(mesh.addresses().values().flatten().map(|known| at(known.ip())));
    let mut seen = BTreeSet::from([node.config.knock()]);
    places.retain(|place| seen.insert(*place));
    if connected {
        places.truncate(LEADERLESS_KNOCKS);
    }
    let ask = |place: SocketAddr| async move { (place, knock(attestor, place).await) };
    let mut answers = futures::stream::iter(places).map(ask).buffer_unordered(PARALLEL_KNOCKS);
    let mut unverified = 0;
    while let Some((place, answer)) = answers.next().await {
        unverified += usize::from(matches!(answer, Err(KnockError::Unverified(_))));
        let is_decided = is_final(place, answer, reported) && (!connected || *node.revoked.borrow());
        if is_decided || unverified >= LEADERLESS_KNOCKS {
            return;
        }
    }
}

/// Whether the answer to a knock was final. A quarantine is logged, but only once: `reported` holds the last logged text.
fn is_final(place: SocketAddr, answer: Result<Option<()>, KnockError>, reported: &mut String) -> bool {
    match answer {
        Ok(decision) => decision.is_some(),
        Err(failed @ KnockError::Quarantined(..)) => {
            let text = failed.to_string();
            if text != *reported {
                tracing::error!("{text}");
                *reported = text;
            }
            false
        }
        Err(failed) => {
            tracing::debug!(%place, "asking whether this node is a member: {failed}");
            false
        }
    }
}

/// Knocks once, and records what the answer says about machines that this node does not know. Returns `Some` if the site has
/// decided about this node, and the node knows or has verified its voters.
async fn knock(attestor: &Attestor, place: SocketAddr) -> Result<Option<()>, KnockError> {
    let node = &attestor.node;
    let (listener, answer, stream) = exchange(node, place, None).await?;
    let state = node.site();
    let is_new = |other| state.founded() && is_stranger(&state, other);
    let why = match &answer {
        KnockAnswer::Admit(admit) if is_new(&listener) || admit.voters.iter().any(is_new) => {
            // The proof comes first, so that the addresses of its voters are kept.
            let verified = verify_voters(attestor, place.ip(), listener, request_proof(stream).await).await;
            match (act_on(node, place, answer), verified) {
                // An old proof may be a replay, and must not end the search.
                (Ok(_), Ok(is_newer)) => return Ok(is_newer.then_some(())),
                (Err(why), _) => why.to_string(),
                (_, Err(why)) => why,
            }
        }
        KnockAnswer::Revoked { .. } if state.founded() => match act_on(node, place, answer) {
            Err(why) => format!("it says that this node was revoked, but {why}"),
            decided => return decided,
        },
        KnockAnswer::Waiting { founded: true, .. } if is_new(&listener) => {
            "it does not know this node".to_owned()
        }
        _ => return act_on(node, place, answer),
    };
    let why = clean_line(&why);
    node.search.record(Sighting::Unverified { at: place.ip(), why: why.clone() });
    Err(KnockError::Unverified(why))
}

/// The listener's proof of the voters; `None` if it sends none.
async fn request_proof(mut stream: KnockStream) -> Option<bytes::Bytes> {
    stream.send(wire::encode(stream.form(), &KnockQuestion::Voters).ok()?.into()).await.ok()?;
    stream.recv().await.ok()
}

/// Verifies a proof of the voters, and lets this node connect to them if they have signed a newer state. Returns whether
/// they have.
async fn verify_voters(
    attestor: &Attestor,
    at: IpAddr,
    listener: qb_model::NodeId,
    proof: Option<bytes::Bytes>,
) -> Result<bool, String> {
    let proof =
        proof.ok_or("it sends no proof of the voters, for which it needs an agent of 0.4 or later")?;
    let (state, known) = (attestor.node.site(), attestor.store.chain());
    let verified =
        tokio::task::spawn_blocking(move || succession::verify(&proof, &state, known.as_ref())).await;
    let Some(found) = verified.map_err(|e| e.to_string())?? else { return Ok(false) };
    attestor.node.search.record_successors(at, listener, found);
    attestor.node.log_finding();
    Ok(true)
}
