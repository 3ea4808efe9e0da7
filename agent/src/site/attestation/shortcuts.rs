//! When the chain of voter sets is shortened, and the signatures of former voters that make it shorter still.

use std::sync::Arc;
use std::time::Duration;

use qb_model::NodeId;
use qb_model::attest::{Ballot, KEPT_CHANGES, Link, SHORTCUT_LEVEL, countersigners};
use qb_model::dsse::Purpose;
use qb_model::limits::VOTER_LINKS;

use super::voter::{fetch_proof, signature, wait_for_voters};
use super::{Attestor, VerifiedChain};
use crate::messages::{LinkAnswer, kind};
use crate::site::proposals::Proposer;

/// The links at which a site rises to [`SHORTCUT_LEVEL`] by itself. The alert comes a little later.
const RAISE_AT: usize = VOTER_LINKS * 3 / 4;
/// Deadline of the rise.
const RAISE_DEADLINE: Duration = Duration::from_secs(3);
/// Deadline of a former voter's signature. The new link waits for it, and the next link makes up for a missing one.
const DEADLINE: Duration = Duration::from_secs(1);

/// Whether links may be left out of this chain.
fn is_allowed(attestor: &Attestor, links: usize, changes: u64) -> bool {
    let is_shortened = changes > links as u64;
    is_shortened || (changes > KEPT_CHANGES && attestor.node.site().feature_level() >= SHORTCUT_LEVEL)
}

/// Shortens this node's chain if that is allowed. All members come to the same result.
pub(super) fn shorten(attestor: &Attestor) {
    if attestor.store.length().is_some_and(|(links, changes)| is_allowed(attestor, links, changes))
        && let Err(error) = attestor.store.shorten()
    {
        tracing::warn!("cannot shorten the chain of voter sets: {error}");
    }
}

/// Whether the leader shortens the chain with its next link. A machine that is off keeps a site from [`SHORTCUT_LEVEL`], but
/// must not end its proofs. So a full chain is shortened unless an agent of 0.3 runs, which could not follow it.
pub(super) fn is_due(attestor: &Attestor, reached: &VerifiedChain) -> bool {
    let (node, links) = (&attestor.node, reached.chain.links.len());
    let has_old_agent = || {
        let now = node.site_now();
        let (state, board) = (node.site(), node.board());
        let is_old = |id| board.present(id, now).is_some_and(|heard| heard.report.level < SHORTCUT_LEVEL);
        state.nodes().keys().any(is_old)
    };
    is_allowed(attestor, links + 1, reached.set.seq.saturating_add(1))
        || (links >= VOTER_LINKS && !has_old_agent())
}

/// Raises the feature level of a site whose chain gets long, once it may rise without an order.
pub(super) async fn raise_level(attestor: &Attestor, proposer: &Proposer) {
    let node = &attestor.node;
    let is_due = attestor.store.length().is_some_and(|(links, _)| links >= RAISE_AT)
        && node.site().may_rise_by_itself(&node.board(), node.uptime(), node.site_now());
    if is_due && proposer.raise_level(SHORTCUT_LEVEL, RAISE_DEADLINE).await.is_ok() {
        tracing::info!(
            "the site has risen to feature level {SHORTCUT_LEVEL}, to shorten its history of voters"
        );
    }
}

/// Adds the signatures of an earlier set to a link that the last set has signed.
pub(super) async fn countersign(attestor: &Attestor, reached: &VerifiedChain, link: &mut Link) {
    let node = &attestor.node;
    if !Ballot::count(Purpose::Voters, link, &reached.set.nodes).is_majority() {
        return;
    }
    let (state, connected) = (node.site(), node.connected());
    let can_sign = |id: &NodeId| *id == node.id() || (connected.contains(id) && state.node(id).is_some());
    let signed = &*link;
    let asks = countersigners(&reached.sets, signed, can_sign).into_iter().map(|to| async move {
        if to == node.id() {
            return Some(signature(node, Purpose::Voters, &signed.body));
        }
        match node.request(to, kind::COUNTERSIGN, signed, DEADLINE).await {
            Ok(LinkAnswer::Signed(sig)) => Some(sig),
            other => {
                tracing::debug!(%to, "a former voter does not sign the new voters: {other:?}");
                None
            }
        }
    });
    let signatures = futures::future::join_all(asks).await;
    link.signatures.extend(signatures.into_iter().flatten());
}

/// Answers the leader's request to a former voter to sign a link, too. The node adds its signature only to what a majority of
/// the last set has signed already, because a node without a vote has its view of the voters from a single one of them.
pub async fn sign_shortcut(attestor: &Arc<Attestor>, from: NodeId, link: Link) -> LinkAnswer {
    let signed = async {
        if attestor.node.raft().leader != Some(from) {
            return Err("it sees another leader".to_owned());
        }
        fetch_proof(attestor, from, true).await?;
        let set = attestor.store.set().ok_or("it has no chain of voter sets")?;
        let next = set.advance(&link).map_err(|e| e.to_string())?;
        wait_for_voters(attestor, &next.nodes).await?;
        Ok(signature(&attestor.node, Purpose::Voters, &link.body))
    };
    signed.await.map_or_else(LinkAnswer::Refused, LinkAnswer::Signed)
}
