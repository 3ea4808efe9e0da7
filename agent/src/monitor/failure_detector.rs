//! Detects nodes that are gone. Every voter watches connections, reports and echo requests and publishes
//! which nodes it has lost. Every node then decides from the statements of all voters. The rules are in
//! `qb_model::liveness`; this file does the network part. Statements are sent by gossip, and again with every
//! answer to a report.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use qb_mesh::{Mesh, PeerInfo};
use qb_model::liveness::{ECHO, Echo, LivenessChange, Observation, REPORT, Verdicts, Watch};
use qb_model::wire::{self, Form};
use qb_model::{Millis, NodeId};
use tokio::sync::Notify;

use crate::context::node::{Node, RequestError};
use crate::membership::duplicates::Duplicates;
use crate::messages::kind;

/// Longest pause between two rounds: statements that are not repeated expire.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Pause in gossip after a statement, for each node that it names besides the first.
const PAUSE_PER_NODE: Duration = Duration::from_millis(20);

/// What this node knows of nodes that are gone.
pub struct FailureDetector {
    /// The start of the clock for all times in here.
    started: Instant,
    inner: Mutex<Inner>,
    changed: Notify,
}

#[derive(Default)]
struct Inner {
    /// The observations of this node; set while it votes.
    watch: Option<Watch>,
    /// The latest statement of this node as a voter.
    word: Observation,
    verdicts: Verdicts,
    /// Since when each lost node has been gone, by the site's time.
    gone: BTreeMap<NodeId, Millis>,
}

impl Default for FailureDetector {
    fn default() -> Self {
        Self { started: Instant::now(), inner: Mutex::default(), changed: Notify::new() }
    }
}

impl FailureDetector {
    fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Records that a report of a member came, and in which time the `next` one follows.
    pub fn record_report(&self, node: &NodeId, next: Duration) {
        let now = self.now();
        if self.inner.lock().watch.as_mut().is_some_and(|watch| watch.heard(node, next, now)) {
            self.changed.notify_one();
        }
    }

    /// Another voter misses the reports of these nodes.
    pub fn record_suspects(&self, nodes: &[NodeId]) {
        let now = self.now();
        if let Some(watch) = &mut self.inner.lock().watch {
            watch.suspect(nodes, now);
        }
        self.changed.notify_one();
    }

    /// The latest statement of this node; none if it does not vote.
    pub fn statement(&self) -> Option<Observation> {
        let inner = self.inner.lock();
        inner.watch.as_ref().map(|_| inner.word.clone())
    }

    /// Records the statement of a voter, which came by gossip or with an answer to a report.
    pub fn record_statement(&self, from: NodeId, word: Observation) {
        let now = self.now();
        let gone = word.gone.clone();
        if self.inner.lock().verdicts.hear(from, word, now) {
            // The leader's request to check them may have been lost.
            self.record_suspects(&gone);
        }
    }

    /// Records that another node leads than `before`.
    fn record_election(&self, before: NodeId) {
        let now = self.now();
        if let Some(watch) = &mut self.inner.lock().watch {
            watch.expect_soon(now);
        }
        // Voters replace a silent leader long before they miss its next report.
        self.record_suspects(&[before]);
    }
}

/// Paces this voter's gossip. While many nodes come or go, as after a power cut, each would be a statement that every node
/// has to verify. Single losses do not wait.
#[derive(Default)]
struct Outbox {
    /// The latest statement, until it is sent.
    word: Option<Observation>,
    not_before: Duration,
}

impl Outbox {
    /// The statement to send now.
    fn take_due(&mut self, now: Duration) -> Option<Observation> {
        let word = self.word.take_if(|_| now >= self.not_before)?;
        let others = word.gone.len().saturating_sub(1) as u32;
        self.not_before = now + (PAUSE_PER_NODE * others).min(CHECK_INTERVAL);
        Some(word)
    }

    /// How long a statement still waits.
    fn wait(&self, now: Duration) -> Option<Duration> {
        self.word.as_ref().map(|_| self.not_before.saturating_sub(now))
    }
}

/// The result of one round.
struct Round {
    probe: Vec<NodeId>,
    /// Nodes that fell silent, and the other voters, which do not miss their reports yet.
    silent: Vec<NodeId>,
    voters: Vec<NodeId>,
    /// The new statement of this voter and the previous one, if it changed.
    statement: Option<(Observation, Observation)>,
    news: LivenessChange,
    next: Duration,
}

/// Watches, publishes and decides for as long as the agent runs.
pub async fn run(node: Arc<Node>, detector: Arc<FailureDetector>, duplicates: Arc<Duplicates>) {
    let Some(mesh) = node.mesh() else { return };
    let mut peers = mesh.watch_peers();
    let (mut leader, mut outbox) = (None, Outbox::default());
    loop {
        let leads = node.consensus.get().and_then(|consensus| consensus.metrics().borrow().leader);
        if let Some(before) = leader.filter(|before| leads.is_some_and(|leads| leads != *before)) {
            detector.record_election(before);
        }
        leader = leads.or(leader);
        let links = peers.borrow_and_update().clone();
        let Round { probe: peers_to_probe, silent, voters, statement, news, next } =
            run_round(&node, &detector, &duplicates, &links);
        if !silent.is_empty() {
            notify_voters(&node, &voters, &silent);
        }
        for peer in peers_to_probe {
            let (node, detector) = (node.clone(), detector.clone());
            node.clone().tasks.spawn(async move { probe(&node, &detector, peer).await });
        }
        if let Some((word, before)) = statement {
            log_own_view(&node, &before, &word);
            outbox.word = Some(word);
        }
        if let Some(word) = outbox.take_due(detector.now()) {
            gossip(&node, mesh, &word).await;
        }
        let next = outbox.wait(detector.now()).map_or(next, |wait| wait.min(next));
        publish(&node, &detector, &news);
        confirm_rare_reports(&node, &detector);
        if node.votes() {
            node.yield_by_size().await;
        }
        tokio::select! {
            changed = peers.changed() => if changed.is_err() { return },
            () = detector.changed.notified() => {}
            () = other_leader(&node, leader) => {}
            () = tokio::time::sleep(next), if next < CHECK_INTERVAL => {}
            () = node.next_round(CHECK_INTERVAL) => {}
            () = node.cancel.cancelled() => return,
        }
    }
}

async fn gossip(node: &Node, mesh: &Mesh, word: &Observation) {
    // All members get the same bytes, so they must be in a format that the whole site understands.
    let form = Form::of_level(node.site().feature_level());
    let sent = match wire::encode(form, word) {
        Ok(bytes) => mesh.publish(bytes.into()).await.map_err(|e| e.to_string()),
        Err(e) => Err(e.to_string()),
    };
    if let Err(e) = sent {
        tracing::debug!("cannot gossip lost nodes, answers to reports still name them: {e}");
    }
}

/// Keeps nodes that report rarely to this voter from looking silent on its board. The leader heard them a report ago.
fn confirm_rare_reports(node: &Node, detector: &FailureDetector) {
    let Some(leader) = node.raft().leader else { return };
    let now = detector.now();
    let present: Vec<NodeId> =
        detector.inner.lock().watch.iter().flat_map(|watch| watch.presumed(&leader, now)).copied().collect();
    let at = Millis(node.site_now().0.saturating_sub(REPORT.as_millis() as u64));
    let mut board = node.board();
    for id in &present {
        board.confirm(id, at);
    }
}

/// Returns when another node leads than `before`.
async fn other_leader(node: &Node, before: Option<NodeId>) {
    if let Some(consensus) = node.consensus.get() {
        let mut view = consensus.metrics();
        let other = view.wait_for(|view| view.leader.is_some() && view.leader != before).await.is_ok();
        if other {
            return;
        }
    }
    std::future::pending::<()>().await;
}

fn run_round(
    node: &Node,
    detector: &FailureDetector,
    duplicates: &Duplicates,
    links: &BTreeMap<NodeId, PeerInfo>,
) -> Round {
    let (me, raft) = (node.id(), node.raft());
    let voters: BTreeSet<NodeId> = raft.voters.values().copied().collect();
    let members = (voters.contains(&me) && raft.raft_id.is_some())
        .then(|| crate::membership::duplicates::without_duplicates(node, duplicates, node.members()));
    let now = detector.now();
    let mut inner = detector.inner.lock();
    let inner = &mut *inner;
    let (mut peers_to_probe, mut silent) = (Vec::new(), Vec::new());
    let (mut statement, mut next) = (None, CHECK_INTERVAL);
    if let Some(members) = members {
        let others = |all: &BTreeSet<NodeId>| all.iter().copied().filter(|n| *n != me).collect();
        let since = |info: &PeerInfo| now.saturating_sub(info.connected_since.elapsed());
        let watch = inner.watch.get_or_insert_default();
        watch.follow(&others(&members), &others(&voters), now);
        watch.see(&links.iter().map(|(peer, info)| (*peer, since(info))).collect(), now);
        peers_to_probe = watch.due(now);
        silent = watch.take_silent();
        next = watch.next().map_or(CHECK_INTERVAL, |at| at.saturating_sub(now)).min(CHECK_INTERVAL);
        if let Some(word) = inner.word.next(node.identity.incarnation, &watch.gone()) {
            let before = std::mem::replace(&mut inner.word, word.clone());
            statement = Some((word, before));
        }
        inner.verdicts.hear(me, inner.word.clone(), now);
    } else {
        inner.watch = None;
    }
    let news = inner.verdicts.judge(&voters, now);
    let voters = voters.into_iter().filter(|voter| *voter != me).collect();
    Round { probe: peers_to_probe, silent, voters, statement, news, next }
}

/// Asks the other voters to check nodes that fell silent. Whoever does not hear of it misses their next reports itself.
fn notify_voters(node: &Arc<Node>, voters: &[NodeId], silent: &[NodeId]) {
    for voter in voters.iter().filter(|voter| !silent.contains(voter)).copied() {
        let (node, silent) = (node.clone(), silent.to_vec());
        node.clone().tasks.spawn(async move {
            tokio::select! {
                _ = node.request::<_, ()>(voter, kind::SUSPECT, &silent, ECHO) => {}
                () = node.cancel.cancelled() => {}
            }
        });
    }
}

/// Sends an echo request to a node. Opens a connection if there is none.
async fn probe(node: &Node, detector: &FailureDetector, peer: NodeId) {
    let answer = tokio::select! {
        answer = node.request::<_, ()>(peer, kind::ECHO, &(), ECHO) => answer,
        () = node.cancel.cancelled() => return,
    };
    let echo = match answer {
        // An error message from the node is an answer, too.
        Ok(()) | Err(RequestError::Mesh(qb_mesh::RequestError::Refused(_)) | RequestError::Answer(_)) => {
            Echo::Answered
        }
        Err(RequestError::Mesh(qb_mesh::RequestError::NotConnected {
            cause: qb_mesh::ConnectFailure::Refused,
            ..
        })) => Echo::Refused,
        Err(_) => Echo::Missed,
    };
    let now = detector.now();
    if let Some(watch) = &mut detector.inner.lock().watch {
        watch.echoed(&peer, echo, now);
    }
    detector.changed.notify_one();
}

/// Logs which nodes this voter lost or found again, whatever other voters see.
fn log_own_view(node: &Node, before: &Observation, now: &Observation) {
    let state = node.site();
    let host = |id: &NodeId| state.node(id).map_or_else(|| id.to_string(), |n| n.host.to_string());
    for id in now.gone.iter().filter(|id| !before.gone.contains(id)) {
        tracing::info!(node = %id, "this voter lost contact with {}", host(id));
    }
    for id in before.gone.iter().filter(|id| !now.gone.contains(id)) {
        tracing::info!(node = %id, "this voter has contact with {} again", host(id));
    }
}

/// Publishes changes as events, and marks lost nodes on the board, where the planner and the choice of voters
/// read it.
fn publish(node: &Node, detector: &FailureDetector, news: &LivenessChange) {
    if *news == LivenessChange::default() {
        return;
    }
    let (state, now, voters) = (node.site(), node.site_now(), node.raft().voters.len());
    let host = |id: &NodeId| state.node(id).map_or_else(|| id.to_string(), |n| n.host.to_string());
    let gone = {
        let mut inner = detector.inner.lock();
        inner.gone.extend(news.gone.iter().map(|(id, _)| (*id, now)));
        inner.gone.retain(|id, _| !news.back.contains(id));
        inner.gone.clone()
    };
    node.board().set_gone(gone);
    for (id, count) in &news.gone {
        tracing::warn!(node = %id, "{} is gone: {count} of {voters} voters cannot reach it", host(id));
        node.events.publish(
            now,
            "node",
            &host(id),
            format!("is gone: {count} of {voters} voters cannot reach it"),
        );
    }
    for id in news.back.iter().filter(|id| state.node(id).is_some()) {
        tracing::info!(node = %id, "{} is back", host(id));
        node.events.publish(now, "node", &host(id), "is back");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gossip_pauses_only_after_a_statement_about_many() {
        let word = |gone: u8| Observation {
            gone: (0..gone).map(|n| NodeId([n; 32])).collect(),
            ..Observation::default()
        };
        let (mut outbox, ms) = (Outbox::default(), Duration::from_millis);
        // When, how many are gone by a new statement, how many by the one that is sent, and the wait.
        for (now, made, sent, wait) in [
            (0, Some(1), Some(1), None),
            (0, Some(11), Some(11), None),
            (50, Some(12), None, Some(150)),
            (150, Some(90), None, Some(50)),
            (200, None, Some(90), None),
            (300, Some(0), None, Some(900)),
            (1_200, None, Some(0), None),
        ] {
            outbox.word = made.map(word).or(outbox.word.take());
            assert_eq!(
                (outbox.take_due(ms(now)), outbox.wait(ms(now))),
                (sent.map(word), wait.map(ms)),
                "{now}"
            );
        }
    }
}
