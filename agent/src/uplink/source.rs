//! What a link sends about the site, and how this node verifies an admission or revocation that arrives over
//! a link.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use qb_link::{Admission, Hints, RosterEntry, Source};
use qb_model::state::SiteState;
use qb_model::statement::SignedBytes;
use qb_model::trust::TrustEntry;
use qb_model::{Digest, Millis, NodeId, Nonce, PublicKey};

use crate::context::node::Node;
use crate::membership::knock::client::{accept_admission, signed_knock};
use crate::membership::record::{RevocationClaim, parse_addresses, verify_admit, verify_revoked};
use crate::membership::succession::is_stranger;
use crate::messages::Admit;

/// Provides a link with data from this node's own copy of the state.
pub(super) struct OwnState {
    pub(super) node: Arc<Node>,
    /// Whether this node still waits for its admission.
    pub(super) waits: bool,
}

impl Source for OwnState {
    fn log_time(&self) -> Millis {
        self.node.site().log_time()
    }

    fn epoch(&self) -> u64 {
        self.node.site().epoch()
    }

    fn trust_after(&self, head: &Digest) -> Vec<TrustEntry> {
        self.node.site().trust().entries_after(head).to_vec()
    }

    fn roster_after(&self, index: u64) -> Vec<RosterEntry> {
        if self.waits {
            // A first machine that was reinstalled must not found its site again.
            self.node.admission.record_relay_roster(index);
        }
        roster_after(&self.node.site(), index)
    }

    fn knock(&self, relay: PublicKey, nonce: Nonce) -> Option<SignedBytes> {
        self.waits.then(|| signed_knock(&self.node, NodeId(relay.0), nonce)).flatten()
    }

    fn hints(&self) -> Option<Hints> {
        if self.waits {
            return None;
        }
        let voters = self.node.voters();
        let state = self.node.site();
        let mut known = self.node.mesh().map(qb_mesh::Mesh::addresses).unwrap_or_default();
        known.insert(self.node.id(), vec![self.node.mesh_address()]);
        // Voters come first, since a new member copies the state from one.
        let others = known.keys().filter(|node| state.nodes().contains_key(node) && !voters.contains(node));
        let members = voters.iter().chain(others).filter_map(|node| {
            let addresses = known.get(node)?.iter().map(ToString::to_string).collect();
            Some((*node, addresses))
        });
        let members = members.take(qb_link::limits::HINTS).collect();
        Some(Hints { members, voters }.bounded())
    }

    fn admitted(&self, admission: Admission, trust: Vec<TrustEntry>) {
        if !self.waits {
            return;
        }
        let node = self.node.clone();
        self.node.tasks.spawn(async move {
            if let Err(why) = apply_admission(&node, admission, trust).await {
                tracing::warn!("ignoring a relay's message that this node was admitted: {why}");
            }
        });
    }

    fn revoked(&self, envelope: Vec<u8>, trust: Vec<TrustEntry>) {
        let node = self.node.clone();
        self.node.tasks.spawn(async move {
            let at = node.clone();
            // Verifying the signatures of a whole trust log can take long.
            let verified = tokio::task::spawn_blocking(move || {
                let claim = RevocationClaim { envelope: &envelope, trust_log: &trust };
                verify_revoked(claim, &at.enrolment.charter, at.site().trust(), at.id(), at.site_now())
            });
            match verified.await {
                Ok(Ok(mode)) => node.handle_revocation(mode),
                Ok(Err(why)) => {
                    tracing::warn!("ignoring a relay's message that this node was revoked: {why}");
                    node.search.record_relay_revocation();
                }
                // This happens only when the process ends.
                Err(_) => {}
            }
        });
    }
}

/// The intents that admitted current members and revoked former ones, after a record of the audit chain. The
/// state stores them as long as they are in force, even where the audit's oldest records are deleted.
fn roster_after(state: &SiteState, index: u64) -> Vec<RosterEntry> {
    let joined = state.nodes().values().map(|node| node.authorized);
    let gone = state.tombstones().values().map(|tomb| tomb.cites);
    let later =
        joined.chain(gone).filter(|cites| cites.index > index).map(|cites| (cites.index, cites.digest));
    let later: BTreeMap<u64, Digest> = later.collect();
    let intents = later.values().filter_map(|digest| state.intents().get(digest));
    intents
        .map(|live| RosterEntry {
            index: live.cites.index,
            log_time: live.at,
            envelope: live.envelope.clone(),
        })
        .collect()
}

/// Accepts an admission after verifying it like one from a knock port: a relay is not trusted more than that.
async fn apply_admission(
    node: &Arc<Node>,
    admission: Admission,
    trust_log: Vec<TrustEntry>,
) -> Result<(), String> {
    let is_member = node.admission.is_admitted() && node.site().node(&node.id()).is_some();
    if let Some(mesh) = node.mesh().filter(|_| is_member) {
        // A member only looks for the others. Addresses are hints, which a handshake proves.
        let (members, state, hints) = (node.members(), node.site(), admission.hints.bounded());
        let named = parse_addresses(&hints.members);
        let strangers = hints.voters.iter().filter(|voter| is_stranger(&state, voter));
        node.search.record_relay_answer(
            strangers.filter_map(|voter| named.get(voter)).flatten().map(SocketAddr::ip),
        );
        for (peer, addresses) in named {
            if peer != node.id() && members.contains(&peer) {
                mesh.learn_addresses(peer, addresses);
            }
        }
        return Ok(());
    }
    if node.admission.record().founding.is_some() {
        return Err("this node is founding the site itself".into());
    }
    let Hints { members, voters } = admission.hints.bounded();
    let Admission { index, envelope, .. } = Admission { hints: Hints::default(), ..admission };
    let admit = Admit { envelope, index, trust_log, members, voters };
    let at = node.clone();
    // Verifying the signatures of a whole trust log can take long.
    let verified = tokio::task::spawn_blocking(move || {
        verify_admit(&admit, &at.enrolment.charter, at.id()).map(|()| admit).map_err(|e| e.to_string())
    });
    let admit = verified.await.map_err(|e| e.to_string())??;
    accept_admission(node, admit).map_err(|e| e.to_string())
}
