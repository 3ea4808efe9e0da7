//! Gossip of small, rare, signed facts on one topic. Never commands. Every fact can also be requested, so that a lost
//! message does no harm.

use std::collections::HashSet;
use std::time::Duration;

use libp2p::gossipsub::{
    Behaviour, ConfigBuilder, IdentTopic, IdentityTransform, Message, MessageAuthenticity, MessageId,
    ValidationMode, WhitelistSubscriptionFilter,
};
use libp2p::identity::Keypair;
use sha2::{Digest as _, Sha256};

use crate::error::MeshError;
use crate::limits::GOSSIP_MESSAGE;

/// Gossip with one topic.
pub(crate) type Gossip = Behaviour<IdentityTransform, WhitelistSubscriptionFilter>;

/// Fewest neighbours per topic before more are looked for.
const MESH_LOW: usize = 2;
/// Neighbours per topic that are aimed at. Few, since most nodes get a fact from its author, and verify each further copy.
const MESH: usize = 3;
/// Most neighbours per topic.
const MESH_HIGH: usize = 4;
/// Neighbours that this node chose itself, so that nobody can surround it.
const MESH_OUTBOUND: usize = 1;
/// How often neighbours are adjusted. Facts do not wait for it: who publishes one sends it to all its peers.
const HEARTBEAT: Duration = Duration::from_secs(5);
/// For how many heartbeats neighbours offer what they heard.
const OFFERED: usize = 2;
/// How long a fact is remembered. Longer than its way through the mesh (see
/// [`OFFERED`]), and short, since until then it cannot be published again.
const REMEMBERED: Duration = Duration::from_secs(15);
/// Until the first adjustment after start.
const FIRST_HEARTBEAT: Duration = Duration::from_millis(200);

/// The topic of one site; two sites never share one.
pub(crate) fn topic(site: &[u8; 32]) -> IdentTopic {
    let tag: String = site[..16].iter().map(|byte| format!("{byte:02x}")).collect();
    IdentTopic::new(format!("/qb/{tag}/fact/1"))
}

/// Identifies a message by its signer and its content, so that the same fact by the same signer travels once, and the
/// same fact by two signers is two messages.
fn message_id(message: &Message) -> MessageId {
    let mut hash = Sha256::new();
    for part in [
        message.topic.as_str().as_bytes(),
        &message.source.map(|peer| peer.to_bytes()).unwrap_or_default(),
        &message.data,
    ] {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    MessageId::from(hash.finalize().to_vec())
}

/// Sets gossip up and subscribes to the site's topic.
pub(crate) fn build(key: &Keypair, site: &[u8; 32]) -> Result<Gossip, MeshError> {
    let setup = |reason: String| MeshError::Setup { part: "gossip", reason };
    let config = ConfigBuilder::default()
        .validation_mode(ValidationMode::Strict)
        .validate_messages()
        .message_id_fn(message_id)
        .mesh_n_low(MESH_LOW)
        .mesh_n(MESH)
        .mesh_n_high(MESH_HIGH)
        .mesh_outbound_min(MESH_OUTBOUND)
        .flood_publish(true)
        .heartbeat_interval(HEARTBEAT)
        .history_length(OFFERED)
        .history_gossip(OFFERED)
        .heartbeat_initial_delay(FIRST_HEARTBEAT)
        .duplicate_cache_time(REMEMBERED)
        .max_transmit_size(GOSSIP_MESSAGE)
        .build()
        .map_err(|error| setup(error.to_string()))?;
    let topic = topic(site);
    let mut gossip = Gossip::new_with_subscription_filter(
        MessageAuthenticity::Signed(key.clone()),
        config,
        WhitelistSubscriptionFilter(HashSet::from([topic.hash()])),
    )
    .map_err(|reason| setup(reason.to_owned()))?;
    gossip.subscribe(&topic).map_err(|error| setup(error.to_string()))?;
    Ok(gossip)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_of_two_sites_differ() {
        assert_ne!(topic(&[1; 32]).hash(), topic(&[2; 32]).hash());
    }

    #[test]
    fn one_fact_by_one_signer_is_one_message() {
        let message = |source: u8, data: &str, number: u64| Message {
            source: Some(crate::identity::peer_of(qb_model::NodeId([source; 32]))),
            data: data.into(),
            sequence_number: Some(number),
            topic: topic(&[1; 32]).hash(),
        };
        assert_eq!(message_id(&message(1, "a", 1)), message_id(&message(1, "a", 2)));
        assert_ne!(message_id(&message(1, "a", 1)), message_id(&message(2, "a", 1)));
        assert_ne!(message_id(&message(1, "a", 1)), message_id(&message(1, "b", 1)));
    }

    #[test]
    fn the_settings_are_consistent() {
        let key = Keypair::generate_ed25519();
        assert!(build(&key, &[1; 32]).is_ok());
    }
}
