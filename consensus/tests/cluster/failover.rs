//! The leader dies.

use std::sync::atomic::{AtomicBool, Ordering};

use qb_consensus::{ProposeError, Role, VoterChange};
use qb_model::RaftId;

use crate::harness::{PATIENCE, Site, endless, eventually, node};

/// Kills the leader and writes; `told` nodes learn that its connections closed.
async fn kill_leader(site: &mut Site, told: bool) {
    site.write(b"before").await;
    site.all_have(b"before").await;
    let old = site.leader().await;
    site.stop(old).await;
    if told {
        for n in site.nodes.values() {
            n.consensus.peer_closed(node(old)).await;
        }
    }
    site.write(b"after").await;
    site.all_have(b"after").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn timers_replace_a_silent_leader() {
    let mut site = Site::voters(3).await;
    kill_leader(&mut site, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn closed_connections_replace_a_leader_without_the_timers() {
    let mut site = Site::voters_with(3, endless()).await;
    let term = site.view(1).term;
    kill_leader(&mut site, true).await;
    let leader = site.leader().await;
    assert_eq!(site.view(leader).term, term + 1, "one election");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_connection_unseats_nobody() {
    let site = Site::voters_with(3, endless()).await;
    let leader = site.leader().await;
    let term = site.view(leader).term;
    for n in 0..20u8 {
        for node_n in site.nodes.values() {
            node_n.consensus.peer_closed(node(leader)).await;
        }
        site.write(&[n]).await;
    }
    // One voter alone loses the leader: its word is not enough.
    let alone = (1..=3).find(|n| *n != leader).unwrap();
    site.cut(alone, leader, true);
    site.nodes[&alone].consensus.peer_closed(node(leader)).await;
    for n in 20..40u8 {
        site.write(&[n]).await;
    }
    site.cut(alone, leader, false);
    assert_eq!(site.leader().await, leader);
    assert_eq!(site.view(leader).term, term, "no election");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lead_is_handed_over() {
    let site = Site::voters(3).await;
    site.write(b"x").await;
    site.all_have(b"x").await;
    let old = site.leader().await;
    let to = if old == 1 { 2 } else { 1 };
    eventually("the target caught up", async || {
        let consensus = &site.nodes[&old].consensus;
        consensus.transfer_leader(RaftId(to.into())).await.ok()
    })
    .await;
    eventually("it leads", async || (site.view(to).role == Role::Leader).then_some(())).await;
    site.write(b"y").await;
}

/// Waits until one of three voters other than `old` leads and accepts a write.
async fn write_at_successor(site: &Site, old: u8) {
    eventually("a write at another leader", async || {
        let new = (1..=3).find(|n| *n != old && site.view(*n).role == Role::Leader)?;
        let outcome = site.nodes[&new].consensus.propose(b"after".to_vec(), PATIENCE).await;
        // Until a quorum has answered a new leader, it accepts nothing. On a busy machine two may be elected in turn.
        let refused = matches!(outcome, Err(ProposeError::Unavailable | ProposeError::NotLeader { .. }));
        assert!(refused || outcome.is_ok(), "{outcome:?}");
        outcome.ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_falls_silent_is_replaced_without_the_timers() {
    let site = Site::voters_with(3, endless()).await;
    site.write(b"before").await;
    site.all_have(b"before").await;
    let old = site.leader().await;
    site.silence(old, true);
    write_at_successor(&site, old).await;
    site.silence(old, false);
    site.has(old, b"after").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_winner_that_a_slow_voter_unseats_at_once_stands_again() {
    let site = Site::voters_with(3, endless()).await;
    site.write(b"before").await;
    site.all_have(b"before").await;
    let term = site.view(1).term;
    // Node 2 votes for node 3, but its answer is so late that it has become a candidate of the next term by then.
    site.stall(&[2]);
    site.silence(1, true);
    let stands = || site.view(2).role == Role::Candidate && site.view(2).term > term + 1;
    eventually("the slow voter stands for election", async || stands().then_some(())).await;
    site.stall(&[]);
    write_at_successor(&site, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_has_not_heard_of_its_promotion_helps_to_replace_the_leader() {
    let mut site = Site::voters_with(2, endless()).await;
    site.start(3).await.promote(RaftId(3)).await.unwrap();
    let leader = &site.nodes[&1].consensus;
    leader.add_learner(RaftId(3), node(3)).await.unwrap();
    site.write(b"before").await;
    site.all_have(b"before").await;
    site.cut(1, 3, true);
    let change = VoterChange { promote: [RaftId(3)].into(), remove: [].into() };
    eventually("the learner is promoted", async || leader.change_voters(change.clone()).await.ok()).await;
    site.silence(1, true);
    write_at_successor(&site, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_was_replaced_answers_no_reads() {
    // By these timers its lease would last: it says nothing, since others are heard before it ends.
    let site = Site::voters_with(3, endless()).await;
    site.write(b"before").await;
    site.all_have(b"before").await;
    let old = site.leader().await;
    site.silence(old, true);
    eventually("another leader", async || (1..=3).find(|n| *n != old && site.view(*n).role == Role::Leader))
        .await;
    let read = site.nodes[&old].consensus.linearizable(std::time::Duration::from_secs(1)).await;
    assert!(read.is_err(), "{read:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_just_started_helps_to_replace_the_leader() {
    // It has written nothing under the vote that it holds, so its library takes its log for unflushed.
    let mut site = Site::voters_with(3, endless()).await;
    site.write(b"before").await;
    site.all_have(b"before").await;
    let leader = site.leader().await;
    for n in (1..=3).filter(|n| *n != leader) {
        site.stop(n).await;
        site.start(n).await;
        eventually("it follows", async || (site.view(n).leader == Some(node(leader))).then_some(())).await;
    }
    site.stop(leader).await;
    for n in site.nodes.values() {
        n.consensus.peer_closed(node(leader)).await;
    }
    site.write(b"after").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_has_not_heard_of_the_leader_yet_helps_to_replace_it() {
    let mut site = Site::voters_with(3, endless()).await;
    site.write(b"before").await;
    site.all_have(b"before").await;
    let leader = site.leader().await;
    let (returning, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    site.stop(returning).await;
    site.write(b"meanwhile").await;
    site.stop(leader).await;
    site.start(returning).await;
    site.nodes[&other].consensus.peer_closed(node(leader)).await;
    site.write(b"after").await;
}

/// Writes until `done`, as the agent does it: what was not accepted is asked again, and nothing else may happen.
async fn write_until(site: &Site, writer: u8, done: &AtomicBool) -> Vec<Vec<u8>> {
    let mut written = Vec::new();
    while !done.load(Ordering::Relaxed) {
        let command = format!("{writer}-{}", written.len()).into_bytes();
        eventually("a write", async || {
            let leader = site.leader().await;
            match site.nodes[&leader].consensus.propose(command.clone(), PATIENCE).await {
                Ok(_) => Some(()),
                Err(ProposeError::Unavailable | ProposeError::NotLeader { .. }) => None,
                Err(error) => panic!("a write failed: {error}"),
            }
        })
        .await;
        written.push(command);
    }
    written
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lead_is_handed_over_without_a_failed_write() {
    let site = Site::voters(3).await;
    site.write(b"x").await;
    let done = AtomicBool::new(false);
    let writers = futures::future::join_all((0..4).map(|writer| write_until(&site, writer, &done)));
    let transfers = async {
        for _ in 0..5 {
            let old = site.leader().await;
            let to = old % 3 + 1;
            eventually("another one leads", async || {
                if site.view(old).role != Role::Leader {
                    return Some(());
                }
                // Refused while the other's log is behind.
                let _ = site.nodes[&old].consensus.transfer_leader(RaftId(to.into())).await;
                None
            })
            .await;
        }
        done.store(true, Ordering::Relaxed);
    };
    let (writers, ()) = futures::future::join(writers, transfers).await;
    site.write(b"last").await;
    site.has(1, b"last").await;
    let held = site.nodes[&1].ledger.commands();
    let once = |command: &Vec<u8>| held.iter().filter(|c| *c == command).count() == 1;
    assert!(writers.iter().flatten().all(once), "a write is missing or there twice");
}
