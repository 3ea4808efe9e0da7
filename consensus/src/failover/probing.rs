//! Probes a leader whose heartbeat is late. A connection that waits for a retransmission is as quiet as one to a machine
//! without power; probes, which are lost one by one, tell the two apart.
//!
//! ```text
//! heartbeat 20 ms late ─► a round of probes ─┬─ no answer ───► the leader is lost: poll the voters now
//!                                            ├─ some answers ► packets are lost: start no election, probe again
//!                                            └─ all answers ─► echoes and timers decide
//! ```
//! A leader that has never answered a probe, being of an earlier release or behind a firewall, is left to echoes and timers.
//! Probes change only when an election starts, never who may win it.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use qb_model::NodeId;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::Doubt;
use super::rounds::{Caution, Finding, PROBES, Round, Trials, WINDOW};
use crate::peer::TransportError;
use crate::seat::Seat;
use crate::wire::WireVote;

/// How late a heartbeat may be before probes are sent.
const GRACE: Duration = Duration::from_millis(20);
/// The pause after each probe.
const STEP: Duration = Duration::from_millis(4);
/// The fewest pauses of a round. They are counted, so that a voter that was not scheduled does not blame its leader.
const STEPS: u32 = PROBES + 4;
/// The pause between two rounds.
const BETWEEN: Duration = Duration::from_millis(250);
/// How long elections are put off after a round that showed loss.
const LOSS_MEMORY: Duration = Duration::from_secs(5);
/// Elections are put off no longer than this after the last append. Retransmissions double their pauses, and a connection
/// that the mesh gave up has to be made again through the same loss.
const LONGEST_STALL: Duration = Duration::from_secs(30);
/// Probes of a trial, sent at once, and how long the first answer may take.
const TRIAL_PROBES: usize = 6;
const TRIAL_DEADLINE: Duration = Duration::from_millis(250);

/// The leader that this node follows.
struct Leader {
    vote: WireVote,
    node: NodeId,
    trials: Trials,
}

/// Watches the heartbeats for as long as this node has the seat.
pub(crate) async fn watch_leader(seat: Arc<Seat>) {
    seat.cancel.run_until_cancelled(watch(&seat)).await;
}

async fn watch(seat: &Arc<Seat>) {
    let late = seat.context.timing.heartbeat + GRACE;
    let mut accepted = seat.accepted.subscribe();
    let mut caution = Caution::default();
    let mut leader: Option<Leader> = None;
    // Each silence is looked into once.
    let mut expects = false;
    loop {
        let last = seat.last_append().filter(|_| expects);
        tokio::select! {
            biased;
            changed = accepted.changed() => if changed.is_err() { return },
            () = sleep_until(last.unwrap_or_else(Instant::now) + late), if last.is_some() => {
                if let (Some(leader), Some(since)) = (&leader, last)
                    && seat.last_append() == last
                {
                    expects = false;
                    probe_late_leader(seat, leader, since, &mut caution).await;
                }
                continue;
            }
        }
        let Some((vote, _)) = *accepted.borrow_and_update() else { continue };
        if leader.as_ref().is_none_or(|leader| leader.vote != vote) {
            let members = seat.now().membership.members;
            let member = members.iter().find(|(id, _)| *id == vote.leader);
            leader =
                member.map(|(_, member)| Leader { vote, node: member.node(), trials: Trials::default() });
        }
        if let Some(leader) = leader.as_mut().filter(|leader| leader.trials.is_due(Instant::now())) {
            let round_trip = trial(seat, leader.node).await;
            if leader.trials.record(round_trip, Instant::now()) && round_trip.is_none() {
                tracing::info!(
                    leader = %leader.node,
                    "the leader did not answer a UDP probe on its mesh port: until it does, replacing it takes a second"
                );
            }
        }
        expects = leader.as_ref().is_some_and(|leader| leader.trials.round_trip.is_some());
    }
}

/// Tries whether a node answers probes. Returns how long the first answer took.
async fn trial(seat: &Seat, node: NodeId) -> Option<Duration> {
    let begun = Instant::now();
    let mut probes: FuturesUnordered<_> =
        (0..TRIAL_PROBES).map(|_| seat.context.transport.probe(node)).collect();
    let first = async {
        while !probes.next().await? {}
        Some(begun.elapsed())
    };
    timeout(TRIAL_DEADLINE, first).await.ok().flatten()
}

/// Probes a leader whose last append came at `since`, until it is heard or replaced, or [`LONGEST_STALL`] is over.
async fn probe_late_leader(seat: &Arc<Seat>, leader: &Leader, since: Instant, caution: &mut Caution) {
    let end = since + LONGEST_STALL;
    while Instant::now() < end && seat.last_append() == Some(since) && seat.now().vote == leader.vote {
        // A leader that hands over sends no more heartbeats, however well it answers.
        if seat.suspicion.lock().transfer == Some(leader.vote) {
            seat.reprieve.send_replace(None);
            return;
        }
        let round = round(seat, leader, since).await;
        let convicted = caution.convicts(&round, &leader.trials, Instant::now());
        tracing::debug!(leader = %leader.node, ?round, convicted, "probed the leader");
        match round.finding() {
            Finding::Heard => return,
            Finding::Resigned => {
                seat.reprieve.send_replace(None);
                return;
            }
            Finding::Silent | Finding::Faint => {
                seat.reprieve.send_replace(None);
            }
            Finding::Lossy => {
                if !seat.spares(&leader.vote) {
                    tracing::info!(
                        leader = %leader.node,
                        sent = PROBES,
                        answered = round.answers,
                        "the network to the leader loses packets: waiting longer for its heartbeats"
                    );
                }
                seat.reprieve.send_replace(Some((leader.vote, end.min(Instant::now() + LOSS_MEMORY))));
            }
            Finding::Reachable => {}
        }
        if convicted {
            seat.clone().suspect(leader.node, Doubt::Unanswered).await;
        } else {
            // An append ends the pause, since the next silence may begin with it.
            let _ = timeout(BETWEEN, seat.accepted.subscribe().changed()).await;
        }
    }
}

/// Sends a round of probes, and an echo in case only datagrams do not get through.
async fn round(seat: &Seat, leader: &Leader, since: Instant) -> Round {
    let (begun, window) = (Instant::now(), WINDOW + leader.trials.round_trip.unwrap_or_default());
    let mut echo = pin!(seat.echo(leader.node, leader.vote, window).fuse());
    let mut probes = FuturesUnordered::new();
    let (mut round, mut steps) = (Round::default(), 0);
    while !round.heard && (steps < STEPS || round.lasted < window) {
        if steps < PROBES {
            probes.push(seat.context.transport.probe(leader.node));
        }
        steps += 1;
        let mut pause = pin!(sleep(STEP));
        loop {
            tokio::select! {
                biased;
                Some(answered) = probes.next() => if answered {
                    round.answers += 1;
                    round.first = round.first.or(Some(begun.elapsed()));
                },
                said = &mut echo => {
                    round.leads = match said {
                        Err(TransportError::ConnectionRefused) => Some(false),
                        said => said.ok(),
                    };
                }
                () = &mut pause => break,
            }
        }
        (round.heard, round.lasted) = (seat.last_append() != Some(since), begun.elapsed());
    }
    round
}
