//! Compares this node's state with the checkpoints that a majority of the voters has signed. A node copies
//! the state from a single voter, which could send a false one. So the node takes no irrevocable step before
//! a majority has signed the state that orders it. A node whose state differs from a checkpoint stops
//! carrying out orders.

use crate::site::attestation::Attestor;
use std::sync::Arc;
use std::time::Duration;

use qb_model::attest::Standing;
use tokio::time::Instant;

use super::store::read;
use super::voter::{fetch_proof, fetch_proof_for};
use crate::context::events;

/// Pause between two comparisons. An idle site gets a checkpoint every 30 s, and who carries out an order asks for one.
const EVERY: Duration = Duration::from_secs(15);
/// Pause between two checks whether the awaited signatures are there.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// How long to wait for signatures. After that, the caller tries the order again.
const WAIT: Duration = Duration::from_secs(5);

/// Returns once a majority of the voters has signed a state that contains everything up to `index`, as this
/// node has it.
///
/// # Errors
/// There are no such signatures within some seconds, or the voters have signed a different history.
pub async fn wait_until_signed(attestor: &Arc<Attestor>, index: u64) -> Result<(), String> {
    let until = Instant::now() + WAIT;
    loop {
        if let Some(why) = attestor.store.differs() {
            return Err(why);
        }
        let signed = attestor.store.checkpoint().as_ref().and_then(read).filter(|c| c.index >= index);
        match signed.map(|signed| (Standing::of(&attestor.node.site(), &signed), signed.index)) {
            Some((Standing::Covered, _)) => return Ok(()),
            Some((Standing::Differs, at)) => stop(attestor, at),
            _ => {}
        }
        if Instant::now() >= until {
            return Err("a majority of the voters has not signed the state with this order yet".into());
        }
        match attestor.node.raft().leader {
            Some(leader) if leader != attestor.node.id() => {
                if let Err(why) = fetch_proof_for(attestor, leader, index).await {
                    tracing::debug!("waiting for signatures: {why}");
                }
            }
            _ => attestor.store.request_signatures(index),
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Records that this node's state is not the site's, and reports it. The node carries out no orders from then
/// on.
fn stop(attestor: &Attestor, index: u64) {
    let text = format!(
        "has a different state than a majority of the voters signed at index {index}, so it carries out no orders"
    );
    if attestor.store.record_difference(text.clone()) {
        let host = attestor.node.facts().host;
        tracing::error!("{host} {text}");
        attestor.node.events.publish(events::now(), "alert", host.as_str(), text);
    }
}

/// Compares the state with the newest checkpoint for as long as the agent runs. If this node has applied
/// exactly the signed index, the hashes are compared, otherwise only the histories.
pub async fn compare(attestor: Arc<Attestor>) {
    // The last state that was hashed and found right. A checkpoint of an idle site names the same one again and again.
    let mut right = None;
    loop {
        tokio::select! {
            () = attestor.node.next_round(EVERY) => {}
            () = attestor.node.cancel.cancelled() => return,
        }
        if let Some(leader) = attestor.node.raft().leader.filter(|leader| *leader != attestor.node.id())
            && let Err(why) = fetch_proof(&attestor, leader, true).await
        {
            tracing::debug!("comparing with what was signed: {why}");
        }
        super::shortcuts::shorten(&attestor);
        let Some(signed) = attestor.store.checkpoint().as_ref().and_then(read) else { continue };
        let state = attestor.node.site();
        let differs = match Standing::of(&state, &signed) {
            Standing::Apart => false,
            Standing::Differs => true,
            Standing::Covered if state.applied() != signed.index => false,
            Standing::Covered if right == Some((signed.index, signed.state_hash)) => false,
            Standing::Covered => match tokio::task::spawn_blocking(move || state.digest()).await {
                Ok(hash) if hash == signed.state_hash => {
                    right = Some((signed.index, hash));
                    false
                }
                Ok(_) => true,
                Err(_) => false,
            },
        };
        if differs {
            stop(&attestor, signed.index);
        }
    }
}
