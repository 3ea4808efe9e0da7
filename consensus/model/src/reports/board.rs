//! The board: the latest report of every node. Reports never enter the Raft log, may be stale, and decide nothing
//! that is final. The report with the highest (incarnation, sequence) wins, so late and repeated ones do no harm.

mod authority;
mod condition;
mod fault;
mod groups;
mod kubernetes;
mod losses;
mod maintenance;
mod measure;
mod node_report;
mod path_fault;
pub mod remedy;
mod replacement;
mod still;
mod subject;
mod unfinished;
mod updates;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use authority::CertificateAuthority;
pub(crate) use condition::NodeCondition;
pub use condition::{AddressFault, LinkAddress};
pub(crate) use fault::{Fault, is_service};
pub use fault::{SERVICE_SILENT, SERVICE_STOPPED};
pub use groups::{GroupCheck, GroupProgress, GroupReport, GroupStep, PendingNode};
pub(crate) use kubernetes::{BLOCKED, BLOCKING_RULES, CUT};
pub use kubernetes::{
    Capacity, DNS, KUBERNETES_FRESH_MS, KubernetesHealth, MAX_TROUBLES, NOT_A_MEMBER, NOT_REGISTERED, Trouble,
};
pub use losses::{LossEffect, Losses, NodeLoss};
pub use maintenance::{MaintenanceProgress, MaintenanceStep, REBOOT_MS, SETTLE_MS};
pub use measure::{MAX_MEASURES, Measure};
pub use node_report::{
    ADDRESS_CHANGE, API_SERVER, ApplyResult, Backup, HOST_ADDRESS, HOST_SETTINGS, ImagesAhead,
    KUBELET_CERTIFICATE, MAX_BACKUPS, MAX_BUNDLES, MAX_KEEPING, MAX_REMOVALS, MAX_UNITS, NodeReport,
    PLANNED_RESTART, POD_NETWORK, POD_NETWORK_DEAD, POD_NETWORK_WITHOUT_API, POD_NETWORK_WITHOUT_DNS,
    REPORT_TEXT_BYTES, RESTARTS_MS, RemovalProgress, STORE, STORE_DAMAGED, STORE_SILENT, StepState, Unit,
    Upkeep, Work,
};

pub use path_fault::PathFault;
pub use replacement::{ReplacementProgress, ReplacementState};
pub use still::Still;
pub use subject::Subject;
pub use unfinished::Unfinished;
pub use updates::{MAX_NAMED_UPDATES, PendingUpdate, SystemUpdates};

/// Milliseconds without a report after which a node is silent.
pub const SILENT_MS: u64 = 5_000;

use crate::basics::ids::{Millis, NodeId};

/// A report and when it was received, by the receiver's clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceivedReport {
    /// The report.
    pub report: NodeReport,
    /// When.
    pub at: Millis,
    /// Sequence number of its last complete report. Later ones changed some figures only.
    #[serde(default)]
    pub whole: u64,
}

/// Most nodes that a board holds.
pub const MAX_NODES: usize = 10_000;

/// The latest report of every node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "SentBoard")]
pub struct Board {
    /// Shared between copies: every reader takes one.
    reports: BTreeMap<NodeId, Arc<ReceivedReport>>,
    /// Nodes that a majority of the voters considers gone, and since when.
    gone: BTreeMap<NodeId, Millis>,
    /// The nodes whose reports have a reading of a cluster's API. Views look for those once for every node.
    #[serde(skip)]
    readers: BTreeSet<NodeId>,
}

/// A board as it is sent.
#[derive(Deserialize)]
#[serde(rename = "Board")]
struct SentBoard {
    reports: BTreeMap<NodeId, Arc<ReceivedReport>>,
    gone: BTreeMap<NodeId, Millis>,
}

impl From<SentBoard> for Board {
    fn from(SentBoard { reports, gone }: SentBoard) -> Self {
        let readers = reports.iter().filter(|(_, heard)| has_reading(&heard.report)).map(|(node, _)| *node);
        Self { readers: readers.collect(), reports, gone }
    }
}

fn has_reading(report: &NodeReport) -> bool {
    report.upkeep.as_ref().is_some_and(|upkeep| upkeep.kubernetes.is_some())
}

/// How far the incarnation may rise between two reports of a node. A forged highest number would make all later
/// reports of the node look old.
pub const MAX_STARTS: u64 = 1_000_000;

impl Board {
    /// Stores a complete report. False if it is older than the stored one, or the board is full.
    pub fn hear(&mut self, report: NodeReport, at: Millis) -> bool {
        let whole = report.sequence;
        self.renew(report, whole, at)
    }

    /// Stores a report that differs from the complete report number `whole` in some figures only.
    pub fn renew(&mut self, report: NodeReport, whole: u64, at: Millis) -> bool {
        let newer = match self.reports.get(&report.node) {
            Some(held) => {
                let last = &held.report;
                (report.incarnation, report.sequence) > (last.incarnation, last.sequence)
                    && report.incarnation - last.incarnation <= MAX_STARTS
            }
            None => self.reports.len() < MAX_NODES && report.incarnation <= MAX_STARTS,
        };
        if newer {
            if has_reading(&report) {
                self.readers.insert(report.node);
            } else {
                self.readers.remove(&report.node);
            }
            self.reports.insert(report.node, Arc::new(ReceivedReport { report, at, whole }));
        }
        newer
    }

    /// Records that a node's stored report still held at a later time.
    pub fn confirm(&mut self, node: &NodeId, at: Millis) {
        if let Some(held) = self.reports.get_mut(node).filter(|held| held.at < at) {
            Arc::make_mut(held).at = at;
        }
    }

    /// Sets the nodes that are gone: see [`crate::reports::liveness`].
    pub fn set_gone(&mut self, gone: BTreeMap<NodeId, Millis>) {
        self.gone = gone;
    }

    /// Since when a majority of the voters considers a node gone. None if it does not.
    pub fn gone(&self, node: &NodeId) -> Option<Millis> {
        self.gone.get(node).copied()
    }

    /// Whether a node is present: its last report is recent, and it is not gone.
    pub fn answers(&self, node: &NodeId, now: Millis) -> bool {
        self.get(node).is_some_and(|heard| now.since(heard.at) < SILENT_MS) && self.gone(node).is_none()
    }

    /// The latest report of a node that is present.
    pub fn present(&self, node: &NodeId, now: Millis) -> Option<&ReceivedReport> {
        self.get(node).filter(|_| self.answers(node, now))
    }

    /// The latest report of a node.
    pub fn get(&self, node: &NodeId) -> Option<&ReceivedReport> {
        self.reports.get(node).map(Arc::as_ref)
    }

    /// All reports.
    pub fn iter(&self) -> impl Iterator<Item = &ReceivedReport> {
        self.reports.values().map(Arc::as_ref)
    }

    /// The nodes that report a reading of a cluster's API, sorted.
    pub(crate) fn readers(&self) -> impl Iterator<Item = &NodeId> {
        self.readers.iter()
    }

    /// Drops nodes that `keep` does not name.
    pub fn retain(&mut self, keep: impl Fn(&NodeId) -> bool) {
        self.reports.retain(|node, _| keep(node));
        self.gone.retain(|node, _| keep(node));
        self.readers.retain(keep);
    }

    /// Copies newer reports from another board, but not the nodes that are gone: each node computes these itself.
    pub fn merge(&mut self, other: Self, skew: impl Fn(Millis) -> Millis) {
        for heard in other.reports.into_values().map(Arc::unwrap_or_clone) {
            let at = skew(heard.at);
            let NodeReport { node, incarnation, .. } = heard.report;
            // A voter that gets few reports may have an older one, and know all the same that the node is present.
            if !self.renew(heard.report, heard.whole, at)
                && self.get(&node).is_some_and(|held| held.report.incarnation == incarnation)
            {
                self.confirm(&node, at);
            }
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::basics::ids::HostName;
    use crate::preflight::facts::Facts;

    pub(crate) fn report(node: u8, incarnation: u64, sequence: u64) -> NodeReport {
        NodeReport {
            v: 1,
            node: NodeId([node; 32]),
            incarnation,
            sequence,
            facts: Facts {
                host: format!("n{node}").parse::<HostName>().unwrap(),
                addresses: vec![format!("127.0.0.{node}")],
                cores: 2,
                memory_bytes: 1 << 30,
                disk_bytes: 1 << 40,
                disk_free_bytes: 1 << 39,
                os: String::new(),
                kernel: String::new(),
                arch: "x86_64".into(),
                agent: "0.1.0".into(),
                zone: String::new(),
            },
            mesh: Vec::new(),
            load_milli: 0,
            memory_used_bytes: 0,
            uptime_s: 60,
            started: Millis(5),
            work: None,
            removals: Vec::new(),
            keeping: Vec::new(),
            units: Vec::new(),
            applied: 0,
            uplinks: Vec::new(),
            restarts: 0,
            upkeep: None,
            lost_seat: None,
            bundles: Vec::new(),
            level: 1,
            executor: String::new(),
            ahead: None,
            measures: None,
            maintenance: Vec::new(),
            consent: None,
            registries: None,
            rotation: None,
            updates: None,
            groups: GroupReport::default(),
        }
    }

    #[test]
    fn latest_wins_whatever_the_order() {
        let mut board = Board::default();
        assert!(board.hear(report(1, 2, 1), Millis(10)));
        assert!(!board.hear(report(1, 1, 99), Millis(11)), "an earlier start");
        assert!(!board.hear(report(1, 2, 1), Millis(12)), "a repetition");
        assert!(board.hear(report(1, 2, 2), Millis(13)));
        assert_eq!(board.get(&NodeId([1; 32])).unwrap().at, Millis(13));
    }

    /// Whoever speaks for a node with the greatest number silences it for ever, if he is believed.
    #[test]
    fn no_start_is_the_last_one() {
        let mut board = Board::default();
        assert!(!board.hear(report(1, u64::MAX, 1), Millis(9)), "the first that is heard");
        assert!(board.hear(report(1, 7, 1), Millis(10)));
        assert!(!board.hear(report(1, u64::MAX, 1), Millis(11)));
        assert!(!board.hear(report(1, 8 + MAX_STARTS, 1), Millis(11)));
        assert!(board.hear(report(1, 8, 1), Millis(12)), "the node itself");
    }

    #[test]
    fn an_older_report_that_was_confirmed_later_shows_that_a_node_is_present() {
        let node = NodeId([1; 32]);
        for (incarnation, at) in [(2, 9_000), (1, 10)] {
            let (mut own, mut voters) = (Board::default(), Board::default());
            own.hear(report(1, 2, 7), Millis(10));
            voters.hear(report(1, incarnation, 5), Millis(5));
            voters.confirm(&node, Millis(9_000));
            voters.confirm(&node, Millis(8_000));
            own.merge(voters, |at| at);
            assert_eq!(own.get(&node).map(|held| (held.report.sequence, held.at)), Some((7, Millis(at))));
        }
    }

    #[test]
    fn readings_are_found_without_going_through_all_reports() {
        let with_reading = |node: u8| {
            let upkeep = serde_json::json!({"cluster": "main", "certificate": "", "ends": 0, "backups": [],
                "trouble": ["", ""], "kubernetes": KubernetesHealth::default()});
            NodeReport { upkeep: serde_json::from_value(upkeep).unwrap(), ..report(node, 1, 2) }
        };
        let readers = |board: &Board| Vec::from_iter(board.readers().map(|node| node.0[0]));
        let mut board = Board::default();
        for report in (1..=250).map(|node| report(node, 1, 1)).chain([7, 8, 9].map(with_reading)) {
            board.hear(report, Millis(10));
        }
        assert_eq!(readers(&board), [7, 8, 9]);
        board.hear(report(7, 1, 3), Millis(11));
        board.retain(|node| node.0[0] != 8);
        assert_eq!(readers(&board), [9]);
        let sent = postcard::to_vec(&board).unwrap();
        assert_eq!(sent, postcard::to_vec(&(&board.reports, &board.gone)).unwrap());
        assert_eq!(postcard::from_bytes::<Board>(&sent).unwrap(), board);
    }

    #[test]
    fn who_is_gone_does_not_answer() {
        let mut board = Board::default();
        let node = NodeId([1; 32]);
        assert!(!board.answers(&node, Millis(10)));
        board.hear(report(1, 1, 1), Millis(10));
        assert!(board.answers(&node, Millis(11)) && !board.answers(&node, Millis(10 + SILENT_MS)));
        assert!(board.present(&node, Millis(11)).is_some());
        assert_eq!(board.present(&node, Millis(10 + SILENT_MS)), None, "its old report is still held");
        board.set_gone(BTreeMap::from([(node, Millis(11))]));
        assert!(!board.answers(&node, Millis(11)));
        let mut other = Board::default();
        other.merge(board.clone(), |at| at);
        assert!(other.answers(&node, Millis(11)), "another one's verdict");
        board.retain(|_| false);
        assert_eq!(board.gone(&node), None);
    }
}
