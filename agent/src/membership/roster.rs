//! Tells the mesh whom to accept connections from (the roster) and whom to connect to, according to the
//! replicated state. It also handles the revocation of this node.

use crate::membership::duplicates::Duplicates;
use std::collections::BTreeSet;
use std::sync::Arc;

use qb_mesh::Mesh;
use qb_model::NodeId;
use qb_model::action::RevokeMode;

use crate::context::enrolment;
use crate::context::node::Node;
use crate::context::{admission, epochs};
use crate::site::attestation;

/// In a site with at most this many nodes, every node connects to every other.
pub(crate) const SMALL_SITE: usize = 12;
/// Number of peers, besides the voters, that a node of a larger site connects to. As many connect to it.
const PEERS: usize = 4;

/// Updates the mesh whenever the members, the voters or the duplicates change.
pub async fn run(node: Arc<Node>, duplicates: Arc<Duplicates>) {
    let Some(consensus) = node.consensus.get() else { return };
    let mut state = node.state.clone();
    let mut raft = consensus.metrics();
    let mut admitted = node.admission.admitted.subscribe();
    let mut duplicates_changed = duplicates.watch();
    let mut found = node.search.watch();
    loop {
        apply(&node, &duplicates);
        if let Some(tomb) = node.site().tombstones().get(&node.id()) {
            node.handle_revocation(tomb.mode);
        }
        node.yield_by_size().await;
        tokio::select! {
            changed = state.changed() => if changed.is_err() { return },
            changed = raft.changed() => if changed.is_err() { return },
            changed = admitted.changed() => if changed.is_err() { return },
            changed = duplicates_changed.changed() => if changed.is_err() { return },
            changed = found.changed() => if changed.is_err() { return },
            () = node.cancel.cancelled() => return,
        }
    }
}

/// Passes the current members to the mesh, and the voters to consensus.
pub fn apply(node: &Node, duplicates: &Duplicates) {
    let Some(mesh) = node.mesh() else { return };
    if *node.revoked.borrow() {
        disconnect(mesh);
        return;
    }
    let me = node.id();
    let admission = node.admission.record();
    if let Some(admit) = &admission.admit {
        let known = mesh.addresses();
        for (peer, addresses) in super::record::parse_addresses(&admit.members) {
            if peer != me && !known.contains_key(&peer) {
                mesh.learn_addresses(peer, addresses);
            }
        }
    }
    let members = super::duplicates::without_duplicates(node, duplicates, node.members());
    let voters: Vec<NodeId> = node.voters().into_iter().filter(|v| members.contains(v)).collect();
    let mut peers: BTreeSet<NodeId> = voters.iter().copied().collect();
    if members.len() <= SMALL_SITE {
        peers.extend(&members);
    } else {
        // The next nodes in the order of keys: so every node is the chosen peer of some others.
        let after = members.range(me..).chain(members.iter()).filter(|n| **n != me);
        peers.extend(after.take(PEERS));
    }
    peers.remove(&me);
    let size = members.len();
    mesh.set_roster(members);
    mesh.set_wanted(peers);
    if let Some(consensus) = node.consensus.get() {
        consensus.set_site_size(size);
        consensus.set_voter_hints(voters.into_iter().filter(|v| *v != me).collect());
    }
}

/// Closes all connections and accepts no new ones.
fn disconnect(mesh: &Mesh) {
    mesh.set_roster(BTreeSet::new());
    mesh.set_wanted(BTreeSet::new());
}

impl Node {
    /// Handles the revocation of this node. It accepts no orders any more, and deletes its keys and state if
    /// the intent says so.
    pub fn handle_revocation(self: &Arc<Self>, mode: RevokeMode) {
        if self.revoked.send_replace(true) {
            return;
        }
        self.events.publish(crate::context::events::now(), "node", self.facts().host.as_str(), "was revoked");
        match mode {
            // What runs on the machine continues, but the node is cut off from the site.
            RevokeMode::Isolate => {
                tracing::error!(
                    "this node was revoked: it accepts no more orders; workloads on it continue to run; \
                    `qb-agent identity reset` makes this machine a new node"
                );
                self.mesh().map(disconnect);
            }
            RevokeMode::Wipe => {
                self.wipe();
                let why = "this node was revoked, and its keys and state were deleted";
                self.ending.send_replace(Some(why.to_owned()));
            }
        }
    }

    /// Deletes the node's keys and state. The keys come first: without them, nobody can decrypt what was
    /// sealed for this node.
    fn wipe(&self) {
        let parts = [
            "identity",
            admission::FILE,
            "exec",
            "blobs",
            "audit",
            attestation::FILE,
            epochs::FILE,
            enrolment::STORED_COPY,
        ];
        let parts = parts.iter().map(|part| self.config.state.join(part));
        for path in parts.chain(epochs::folders(&self.config.state)) {
            let gone =
                if path.is_dir() { std::fs::remove_dir_all(&path) } else { std::fs::remove_file(&path) };
            if let Err(e) = gone
                && e.kind() != std::io::ErrorKind::NotFound
            {
                tracing::error!(path = %path.display(), "cannot delete the file, delete it by hand: {e}");
            }
        }
    }
}
