//! The history of every node. Each node records the reports that it receives, so voters have those of all nodes, and
//! other nodes ask a voter. Voters write theirs to a file now and then, and when they end.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use qb_model::history::{History, Period, Sample};
use qb_model::{Millis, NodeId};

use super::saved;
use crate::context::node::Node;
use crate::messages::{HistoryAnswer, kind};

/// The file, below the agent's state.
const FILE: &str = "history";
/// How often it is written: so much is lost in a power cut.
const SAVE_EVERY: Duration = Duration::from_secs(900);
/// Deadline of one request.
const DEADLINE: Duration = Duration::from_secs(2);
/// Most voters that are asked: a majority of the largest group.
const MAX_ASKED: usize = 3;

/// Records the reports that this node receives.
#[derive(Default)]
pub struct Recorder {
    history: Mutex<History>,
}

impl Recorder {
    /// Continues the history in the agent's folder.
    pub fn open(state: &Path) -> Self {
        Self { history: Mutex::new(saved::load(&state.join(FILE))) }
    }

    /// Writes the file for as long as the agent runs, and once more at its end.
    pub async fn save(self: Arc<Self>, node: Arc<Node>) {
        while !node.cancel.is_cancelled() {
            node.cancel.run_until_cancelled(tokio::time::sleep(SAVE_EVERY)).await;
            if node.site().node(&node.id()).is_some_and(|record| record.seat.is_some()) {
                saved::save(node.config.state.join(FILE), self.read(History::clone)).await;
            }
        }
    }

    /// Records a report that arrived at `at`.
    pub fn record(&self, report: &qb_model::board::NodeReport, at: Millis) {
        self.history.lock().hear(report, at);
    }

    /// Removes the nodes that `keep` rejects.
    pub fn retain(&self, keep: impl Fn(&NodeId) -> bool) {
        self.history.lock().retain(keep);
    }

    /// The samples of a node, or of the whole site, in the period before `now`.
    pub fn samples(&self, of: Option<&NodeId>, period: Period, now: Millis) -> Vec<Sample> {
        let history = self.history.lock();
        match of {
            Some(node) => history.of_node(node, period, now),
            None => history.of_site(period, now),
        }
    }

    /// Gives read access to the history.
    pub fn read<T>(&self, read: impl FnOnce(&History) -> T) -> T {
        read(&self.history.lock())
    }
}

/// The samples of a period, from this node if it is a voter, otherwise from one. None if no voter
/// answers.
pub async fn last(
    node: &Node,
    history: &Recorder,
    of: Option<NodeId>,
    period: Period,
) -> Option<Vec<Sample>> {
    let raft = node.raft();
    let votes = raft.raft_id.is_some_and(|id| raft.voters.contains_key(&id));
    let voters: Vec<NodeId> = node.voters().into_iter().filter(|v| *v != node.id()).take(MAX_ASKED).collect();
    if votes || voters.is_empty() {
        return Some(history.samples(of.as_ref(), period, node.site_now()));
    }
    for voter in voters {
        let answer: Result<HistoryAnswer, _> = match period {
            Period::Hour => node.request(voter, kind::HISTORY, &of, DEADLINE).await,
            _ => node.request(voter, kind::LONG_HISTORY, &(of, period), DEADLINE).await,
        };
        match answer {
            Ok(samples) => return Some(samples),
            Err(e) => tracing::debug!(%voter, "cannot fetch the history from a voter: {e}"),
        }
    }
    None
}
