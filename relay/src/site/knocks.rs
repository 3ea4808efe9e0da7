//! Nodes that sent their join request through the relay. They are marked as such, so that an administrator compares the
//! words on the machine's console.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use qb_model::facts::Facts;
use qb_model::statement::{Knock, Signed};
use qb_model::waiting::WaitingOn;
use qb_model::{Digest, HostName, Millis, NodeId};
use qb_portal::view::{NodeState, NodeView};

use crate::limits::KNOCKS_SITE;

struct Waiting {
    host: HostName,
    digest: Digest,
    facts: Option<Facts>,
    since: u64,
    /// The number of its link.
    link: u64,
}

/// The waiting nodes. Each is removed when its link ends.
#[derive(Default)]
pub(crate) struct Knocks {
    table: Mutex<BTreeMap<NodeId, Waiting>>,
    /// Those whose links other instances hold.
    elsewhere: Mutex<Vec<NodeView>>,
}

impl Knocks {
    /// Adds a verified join request. False if too many nodes wait.
    pub(crate) fn add(&self, knock: &Signed<Knock>, link: u64, now: u64) -> bool {
        let mut table = self.table.lock();
        let value = knock.value();
        if table.len() >= KNOCKS_SITE && !table.contains_key(&value.node) {
            return false;
        }
        let facts = postcard::from_bytes(&value.facts).ok();
        let waiting = Waiting { host: value.host.clone(), digest: knock.digest(), facts, since: now, link };
        table.insert(value.node, waiting);
        true
    }

    pub(crate) fn remove(&self, node: &NodeId) {
        self.table.lock().remove(node);
    }

    /// Removes a node when its link ended, unless it has connected again.
    pub(crate) fn link_ended(&self, node: &NodeId, link: u64) {
        self.table.lock().retain(|other, waiting| other != node || waiting.link != link);
    }

    pub(crate) fn retain(&self, keep: impl Fn(&NodeId) -> bool) {
        self.table.lock().retain(|node, _| keep(node));
    }

    /// Whether no node waits.
    pub(crate) fn is_empty(&self) -> bool {
        self.views().is_empty()
    }

    /// The nodes as the API shows them.
    pub(crate) fn views(&self) -> Vec<NodeView> {
        let elsewhere = self.elsewhere.lock().clone();
        let all: BTreeMap<NodeId, NodeView> =
            elsewhere.into_iter().chain(self.own()).map(|view| (view.id, view)).collect();
        all.into_values().collect()
    }

    pub(crate) fn set_elsewhere(&self, nodes: Vec<NodeView>) {
        *self.elsewhere.lock() = nodes;
    }

    /// Those whose links this instance holds.
    pub(crate) fn own(&self) -> Vec<NodeView> {
        self.table.lock().iter().map(|(node, waiting)| waiting.view(*node)).collect()
    }
}

impl Waiting {
    fn view(&self, id: NodeId) -> NodeView {
        let text = "came through the relay: compare the words with its console (qb-agent id) before you authorize it";
        let way = ("operator", format!("qb node authorize {}", self.host));
        let since = Millis(self.since);
        NodeView {
            knock: Some(self.digest),
            roles: vec!["came through the relay".to_owned()],
            facts: self.facts.clone(),
            waiting_on: Some(WaitingOn::person("node.authorize", self.host.as_str(), text, since, way)),
            ..NodeView::new(id, self.host.clone(), NodeState::Waiting, since)
        }
    }
}
