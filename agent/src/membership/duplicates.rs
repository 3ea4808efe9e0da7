//! Duplicates: nodes whose key is used by two machines, because a disk was copied or a key was stolen. The
//! mesh detects them (`qb_mesh::DuplicateAgent`). A voter that detects one disconnects both machines at once. The
//! leader puts the node under quarantine with an entry in the log; then no member connects to it until an
//! administrator authorizes it again.

use crate::site::proposals::Proposer;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use qb_mesh::{DuplicateAgent, Speaker};
use qb_model::NodeId;
use qb_model::assignment::Citation;
use qb_model::command::{Command, Quarantined};
use qb_model::state::NodeRecord;
use tokio::sync::watch;

use crate::context::node::Node;
use crate::context::text::clean;

/// How long a voter refuses a duplicate on its own authority. If there is no quarantine in the log by then,
/// the site probably has no leader and may need the node's vote to elect one.
const LOCAL_BLOCK: Duration = Duration::from_secs(30);
/// Pause before the leader proposes a quarantine again.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// A duplicate that this node has detected.
struct Detection {
    quarantine: Quarantined,
    /// When it was last detected.
    at: Instant,
    /// The order that had authorized the node by then.
    authorized: Citation,
}

impl Detection {
    /// Whether the site has yet to act on it. An administrator who authorizes the node again answers every earlier
    /// detection, also one whose quarantine began and ended between two looks at the state.
    fn is_open(&self, record: Option<&NodeRecord>) -> bool {
        self.at.elapsed() < LOCAL_BLOCK
            && record.is_some_and(|r| r.quarantine.is_none() && r.authorized == self.authorized)
    }
}

/// The duplicates that this node has detected.
#[derive(Default)]
pub struct Duplicates {
    detected: Mutex<BTreeMap<NodeId, Detection>>,
    changed: watch::Sender<()>,
}

impl Duplicates {
    /// Wakes the receiver when a duplicate was detected or is no longer refused.
    pub fn watch(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }
}

/// Describes one of the two machines by host name and address.
fn describe(speaker: &Speaker) -> String {
    let host = clean(&speaker.instance.host);
    let host = if host.is_empty() { "a machine" } else { &host };
    let mut text = format!("{host} at {}", speaker.address.ip());
    // A valid host name has at most 63 bytes, but the other machine may send any text.
    text.truncate((0..=128).rev().find(|at| text.is_char_boundary(*at)).unwrap_or_default());
    text
}

/// Records a duplicate that the mesh has detected, and reports it in the log and as an event.
pub fn record(node: &Node, duplicates: &Duplicates, double: &DuplicateAgent) {
    let machines = [describe(&double.first), describe(&double.second)];
    let quarantine = Quarantined { node: double.node, machines };
    let state = node.site();
    let Some(record) = state.node(&double.node) else { return };
    let detection =
        Detection { quarantine: quarantine.clone(), at: Instant::now(), authorized: record.authorized };
    let before = duplicates.detected.lock().insert(double.node, detection);
    if before.is_some_and(|known| known.quarantine == quarantine && known.is_open(Some(record))) {
        return;
    }
    let [one, other] = &quarantine.machines;
    let host = record.host.to_string();
    tracing::error!(
        node = %double.node,
        "two machines use the key of {host}: {one} and {other}; run `qb-agent identity reset` on one of them"
    );
    let text = format!("has the same key on two machines: {one} and {other}");
    node.events.publish(crate::context::events::now(), "node", &host, text);
    duplicates.changed.send_replace(());
}

/// Removes duplicates from the members that this node connects to: nodes under quarantine and, if this node
/// votes, those that it has detected itself a moment ago.
pub fn without_duplicates(
    node: &Node,
    duplicates: &Duplicates,
    mut members: BTreeSet<NodeId>,
) -> BTreeSet<NodeId> {
    let (state, raft) = (node.site(), node.raft());
    let connected = node.connected();
    let votes = raft.raft_id.is_some_and(|id| raft.voters.contains_key(&id));
    // A copied disk must not stop the site: while the vote of a node is needed for a majority, it stays
    // connected until another node has its seat.
    let dispensable = |n: &NodeId| {
        let others = raft.voters.values().filter(|v| *v != n);
        others.filter(|v| **v == node.id() || connected.contains(v)).count() * 2 > raft.voters.len()
    };
    let detected = duplicates.detected.lock();
    members.retain(|n| {
        let quarantined = state.node(n).is_some_and(|record| record.quarantine.is_some());
        let blocked_here =
            votes && detected.get(n).is_some_and(|d| d.is_open(state.node(n))) && dispensable(n);
        *n == node.id() || !(quarantined || blocked_here)
    });
    members
}

/// While this node leads, puts the duplicates that it has detected under quarantine.
pub async fn run(node: Arc<Node>, duplicates: Arc<Duplicates>, proposer: Arc<Proposer>) {
    let mut changes = duplicates.watch();
    loop {
        let open: Vec<Quarantined> = {
            let state = node.site();
            let mut detected = duplicates.detected.lock();
            let before = detected.len();
            detected.retain(|n, detection| detection.is_open(state.node(n)));
            if detected.len() < before {
                duplicates.changed.send_replace(());
            }
            detected.values().map(|detection| detection.quarantine.clone()).collect()
        };
        if node.raft().is_leader() {
            for quarantine in &open {
                proposer.propose(Command::Quarantine(quarantine.clone())).await;
            }
        }
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(RETRY_PAUSE), if !open.is_empty() => {}
            () = node.cancel.cancelled() => return,
        }
    }
}
