//! Reports: each node reports its state to the voters, at once when its work changes, otherwise to the leader every second
//! and to the others more rarely. They store the latest report of each node on the board, from which other nodes read it.
//! `contents` collects what a report contains, `voters` decides who gets it.

mod contents;
mod voters;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use qb_mesh::Lane;
use qb_model::board::{NodeReport, Still};
use qb_model::{NodeId, liveness};
use tokio::time::Instant;

use crate::context::node::Node;
use crate::membership::directory::{self, Directory};
use crate::messages::{Report, ReportAnswer, ReportContent, kind};
use crate::monitor::alerts::Alerts;
use crate::monitor::failure_detector::FailureDetector;
use crate::monitor::history::Recorder;
use crate::site::clocks::{self, Clocks};
use crate::site::seats::SeatStatus;
use crate::uplink::table::{self, Uplinks};
use contents::Collector;
use voters::{Sent, Voters};

pub use contents::Sources;

/// Shortest time between two reports.
const MIN_INTERVAL: Duration = Duration::from_millis(50);
/// Deadline of one report.
const DEADLINE: Duration = Duration::from_secs(2);
/// Most members that a node reports to at a time while it reaches no voter.
const MEMBERS: usize = 3;

/// Sends and receives reports, and passes on what comes with the answers.
pub struct Reports {
    /// The node.
    pub node: Arc<Node>,
    /// Receives reports as signs of life, and the statements of voters about lost nodes.
    pub detector: Arc<FailureDetector>,
    /// Learns the version of the leader's list of alerts.
    pub alerts: Arc<Alerts>,
    /// Receives the clocks of voters.
    pub clocks: Arc<Clocks>,
    /// Records the history.
    pub history: Arc<Recorder>,
    /// Learns who holds links to relays.
    pub uplinks: Arc<Uplinks>,
    /// Learns what voters know of this node's seat.
    pub seats: Arc<SeatStatus>,
    /// Provides news about members for the answers.
    pub directory: Directory,
}

/// Reports for as long as the agent runs.
pub async fn run(reports: Arc<Reports>, sources: Sources) {
    let voters = Arc::<Mutex<Voters>>::default();
    let mut work = sources.work.clone();
    let mut collector = Collector::new(sources);
    loop {
        let report = collector.next_report(&reports).await;
        reports.record(report.clone());
        clocks::check_lag(&reports.node, &reports.clocks);
        send(&reports, report, &voters);
        let sent = Instant::now();
        tokio::select! {
            () = reports.node.next_round(liveness::REPORT) => {}
            () = reports.node.report_now.notified() => voters.lock().expect_all(),
            // A node goes on reporting whatever becomes of the task that carries out its orders.
            Ok(()) = work.changed() => {}
            () = reports.node.cancel.cancelled() => return,
        }
        tokio::time::sleep_until(sent + MIN_INTERVAL).await;
    }
}

impl Reports {
    /// Stores a whole report.
    fn record(&self, report: NodeReport) {
        if let Some(mesh) = self.node.mesh() {
            let addresses = report.mesh.iter().filter_map(|a| a.parse().ok()).collect();
            mesh.learn_addresses(report.node, addresses);
        }
        let now = self.node.site_now();
        self.history.record(&report, now);
        self.node.board().hear(report, now);
    }

    /// Stores a report that differs from the previous one in its figures only. False if the previous one is
    /// missing.
    fn record_unchanged(&self, from: &NodeId, still: &Still) -> bool {
        let now = self.node.site_now();
        let mut board = self.node.board();
        let Some(mut report) = board.still(from, still) else { return false };
        report.bound();
        self.history.record(&report, now);
        board.renew(report, still.whole, now);
        true
    }
}

/// The recipients of a report: the voters. If none of the known voters is connected, for instance because
/// others vote since this node was last up, some members get it too: their answers name the current voters.
fn recipients(node: &Node, sequence: u64) -> Vec<NodeId> {
    let connected = node.connected();
    let mut all: Vec<NodeId> = node.voters().into_iter().filter(|v| *v != node.id()).take(7).collect();
    if !all.iter().any(|v| connected.contains(v)) {
        all.extend(rotated(connected.into_iter().filter(|n| *n != node.id()).collect(), sequence));
    }
    all
}

/// Reports at once if the new peer may get reports. After a power cut each node connects to a score of others, and the voters
/// would get a report for each.
pub fn peer_connected(node: &Node, peer: &NodeId) {
    if may_get_reports(peer, &node.voters(), &node.connected()) {
        node.report_now.notify_one();
    }
}

/// Whether [`recipients`] can name this connected peer.
fn may_get_reports(peer: &NodeId, voters: &[NodeId], connected: &BTreeSet<NodeId>) -> bool {
    voters.contains(peer) || !voters.iter().any(|voter| connected.contains(voter))
}

/// A few of the connected members, different ones for each report. A sole voter is thus reached in the end,
/// wherever its key sorts.
fn rotated(mut members: Vec<NodeId>, sequence: u64) -> Vec<NodeId> {
    if let Some(places) = u64::try_from(members.len()).ok().filter(|n| *n > 0) {
        members.rotate_left((sequence % places) as usize);
    }
    members.truncate(MEMBERS);
    members
}

/// Sends a report to every voter that is due, without waiting, so that a dead voter does not make this node look silent to
/// the others. A voter that has not answered the last report gets the next one instead.
fn send(reports: &Arc<Reports>, report: NodeReport, voters: &Arc<Mutex<Voters>>) {
    let me = reports.node.id();
    let state = reports.node.site();
    if !state.nodes().contains_key(&me) && state.founded() {
        return;
    }
    let (report, clock) = (Arc::new(report), clocks::own_stamp(&reports.node, &reports.clocks));
    let recipients = recipients(&reports.node, report.sequence);
    voters.lock().retain(&recipients);
    let leads = reports.node.raft().leader == Some(me);
    for voter in recipients.iter().copied() {
        let at = Instant::now();
        let message = voters.lock().next_message(voter, &recipients, leads, &report, clock.clone(), at);
        let Some(message) = message else { continue };
        let (reports, report, voters) = (reports.clone(), report.clone(), voters.clone());
        reports.node.clone().tasks.spawn(async move {
            let write = |form| message.write(form, &report);
            let request = reports.node.request_encoded(Lane::Control, voter, kind::REPORT, &write, DEADLINE);
            let answer = tokio::select! {
                answer = request => answer.ok().and_then(|bytes| ReportAnswer::read(&bytes).ok()),
                () = reports.node.cancel.cancelled() => None,
            };
            let whole = matches!(message.said, ReportContent::Whole(_));
            let sent = Sent { at, report, whole, next_ms: message.next_ms };
            let uplinks = voters.lock().record_answer(voter, sent, answer.as_ref());
            let Some(mut answer) = answer else { return };
            if !answer.held {
                reports.node.report_now.notify_one();
            }
            if let Some(word) = answer.word.take() {
                reports.detector.record_statement(voter, word);
            }
            apply_answer(&reports, &answer);
            reports.uplinks.record_holders(voter, uplinks, std::time::Instant::now());
        });
    }
    let now = std::time::Instant::now();
    if reports.node.votes() {
        reports.uplinks.record_holders(me, table::holders(&reports.node, &reports.uplinks), now);
    }
    reports.uplinks.expire(&reports.node.connected(), now);
}

fn apply_answer(reports: &Reports, answer: &ReportAnswer) {
    reports.seats.record_voter_applied(answer.applied);
    if let Some(consensus) = reports.node.consensus.get() {
        consensus.note_applied(answer.applied);
    }
    if let Some(mark) = answer.alerts {
        reports.alerts.state.record_newer(mark);
    }
    // If a voter has applied more than this node and does not know its seat, the node was removed from the
    // group. A removed member does not learn that from the log.
    if let Some(mine) = reports.node.raft().raft_id {
        let gone = answer.applied > reports.node.site().applied() && answer.seat != Some(mine);
        reports.seats.record_known(!gone);
    }
    let news = answer.members.as_ref();
    if let (Some(mesh), Some(members)) = (reports.node.mesh(), news) {
        for (peer, addresses) in crate::membership::record::parse_addresses(&members.addresses) {
            if peer != reports.node.id() {
                mesh.learn_addresses(peer, addresses);
            }
        }
    }
    let votes = reports.node.votes();
    if let Some(members) = news {
        // A voter stores addresses, too: after a start it must not have to wait until the others dial it.
        let written = reports.node.admission.update(|record| {
            if !votes {
                update_voters(&mut record.voters, &members.voters);
            }
            directory::merge_addresses(&mut record.addresses, &members.addresses);
        });
        if let Err(e) = written {
            tracing::warn!("cannot write the membership file: {e}");
        }
    }
    if !votes && let Some(consensus) = reports.node.consensus.get() {
        // A follower must know voters that are named only in a part of the log that it has not read yet.
        consensus
            .set_voter_hints(reports.node.voters().into_iter().filter(|v| *v != reports.node.id()).collect());
    }
}

/// Replaces the known voters by those that a member names. An empty list is ignored: a member that has just
/// started may not know them.
fn update_voters(known: &mut Vec<NodeId>, named: &[NodeId]) {
    if !named.is_empty() {
        *known = named.to_vec();
        known.sort();
    }
}

/// Receives a report on a voter and answers with the news for the sender. The message is a [`Report`].
///
/// # Errors
/// The message is invalid, or the report is about another node than the sender.
pub fn receive(reports: &Reports, from: NodeId, message: &[u8]) -> Result<Bytes, String> {
    let Report { said, clock, seen, next_ms } = Report::read(message).map_err(|e| e.to_string())?;
    let held = match said {
        ReportContent::Whole(report) if report.node != from || report.v != 1 => {
            return Err("a node can only send reports about itself".into());
        }
        ReportContent::Whole(report) => {
            let mut report = crate::context::text::clean_report(*report);
            report.uplinks.truncate(table::MAX_RELAYS);
            reports.record(report);
            true
        }
        ReportContent::Still(still) => reports.record_unchanged(&from, &still),
    };
    reports.detector.record_report(&from, Duration::from_millis(next_ms.into()));
    if let Some(clock) = clock {
        reports.clocks.record(from, &clock);
    }
    let state = reports.node.site();
    let answer = ReportAnswer {
        held,
        seat: state.node(&from).and_then(|n| n.seat),
        applied: state.applied(),
        alerts: reports.alerts.state.mark(),
        word: reports.detector.statement(),
        members: reports.directory.changes_since(&reports.node, &reports.uplinks, seen),
        leads: Some(reports.node.raft().leader == Some(reports.node.id())),
        takes_rare: true,
    };
    answer.write(message).map_err(|e| e.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_peer_causes_a_report_only_if_it_may_get_one() {
        let [voter, other_voter, member] = [1, 2, 3].map(|n| NodeId([n; 32]));
        let voters = [voter, other_voter];
        assert!(may_get_reports(&voter, &voters, &[voter, other_voter].into()));
        assert!(may_get_reports(&member, &voters, &[member].into()), "it may know who votes now");
        assert!(!may_get_reports(&member, &voters, &[member, voter].into()));
    }

    #[test]
    fn who_knows_no_voter_makes_nobody_forget() {
        let (one, two) = (NodeId([1; 32]), NodeId([2; 32]));
        let mut known = vec![one];
        update_voters(&mut known, &[]);
        assert_eq!(known, [one]);
        update_voters(&mut known, &[two, one]);
        assert_eq!(known, [one, two]);
    }

    #[test]
    fn whoever_votes_is_told_in_the_end() {
        let members: Vec<NodeId> = (1..=9).map(|n| NodeId([n; 32])).collect();
        let recipients: BTreeSet<NodeId> =
            (0..9).flat_map(|sequence| rotated(members.clone(), sequence)).collect();
        assert_eq!(recipients.len(), members.len());
        assert!(rotated(members, 7).len() == MEMBERS && rotated(Vec::new(), 7).is_empty());
    }
}
