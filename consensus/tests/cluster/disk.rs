//! Disks that lose, damage or refuse what was written.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use qb_consensus::limits::{KEEP_BYTES, MAX_COMMAND, SEGMENT_BYTES, SNAPSHOT_LOG_BYTES};
use qb_consensus::{OpenError, PromoteError, Role, SeatError, VoterChange};
use qb_model::RaftId;

use crate::harness::{PATIENCE, Site, eventually, node};

/// Files below `dir` whose names begin like this.
fn files(dir: &Path, prefix: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path, prefix));
        } else if path.file_name().unwrap().to_string_lossy().starts_with(prefix) {
            found.push(path);
        }
    }
    found.sort();
    found
}

fn damage(path: &Path, at: usize) {
    let mut bytes = std::fs::read(path).unwrap();
    bytes[at] ^= 0x40;
    std::fs::write(path, bytes).unwrap();
}

/// Gives node 3 the seat 4 in the place of its lost seat 3, as the autopilot would.
async fn seat_anew(site: &Site) {
    let refused = site.nodes[&3].consensus.promote(RaftId(3)).await;
    assert!(matches!(refused, Err(PromoteError::Seat(SeatError::Used(RaftId(3))))), "{refused:?}");
    site.nodes[&3].consensus.promote(RaftId(4)).await.unwrap();
    let leader = site.nodes[&site.leader().await].consensus.clone();
    leader.add_learner(RaftId(4), node(3)).await.unwrap();
    let replace = VoterChange { promote: BTreeSet::from([RaftId(4)]), remove: BTreeSet::from([RaftId(3)]) };
    eventually("replaced", async || leader.change_voters(replace.clone()).await.ok()).await;
    site.write(b"again").await;
    site.has(3, b"again").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_log_is_healed_by_the_others() {
    let mut site = Site::voters(3).await;
    for n in 0..50u8 {
        site.write(&[n]).await;
    }
    site.has(3, &[49]).await;
    site.stop(3).await;
    // In the middle of the log: what follows says that it was durable.
    damage(&files(site.dir(3), "segment-")[0], 1000);
    site.start(3).await;
    assert_eq!(site.view(3).role, Role::Following);
    site.write(b"without it").await;
    site.has(3, b"without it").await;
    seat_anew(&site).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_state_is_healed_by_the_others() {
    let mut site = Site::voters(2).await;
    site.write(b"kept").await;
    site.start(3).await;
    site.has(3, b"kept").await;
    // Its seat begins on what it followed: there is a snapshot, and the log goes on from it.
    site.add_voter(3, RaftId(3)).await;
    site.stop(3).await;
    damage(&files(site.dir(3), "snapshot-")[0], 40);
    site.start(3).await;
    site.has(3, b"kept").await;
    site.write(b"after").await;
    site.has(3, b"after").await;
    assert_eq!(files(site.dir(3), "damaged-snapshot-").len(), 1, "kept for inspection");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_voter_does_not_forget() {
    let mut site = Site::voters(1).await;
    site.start(2).await;
    site.has(2, b"founded").await;
    site.stop(1).await;
    let log = files(site.dir(1), "segment-").remove(0);
    damage(&log, 200);
    let refused = site.try_start(1).await.err().unwrap();
    assert!(matches!(&refused, OpenError::Seat(seat) if seat.is_lost()), "{refused}");
    damage(&log, 200);
    site.start(1).await;
    site.write(b"repaired").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_seat_half_made_or_given_up_is_none() {
    let mut site = Site::voters(3).await;
    site.write(b"kept").await;
    site.has(3, b"kept").await;
    site.stop(3).await;
    // The log is there and its marker is not: the process ended between the two, or after giving the seat up.
    std::fs::remove_file(site.dir(3).join("seat")).unwrap();
    site.start(3).await;
    assert_eq!(site.view(3).role, Role::Following);
    seat_anew(&site).await;
    // Giving up is one rename: before it the seat is as it was, after it there is none.
    site.stop(3).await;
    site.start(3).await;
    eventually("its seat is as it was", async || (site.view(3).raft_id == Some(RaftId(4))).then_some(()))
        .await;
    site.stop(3).await;
    qb_consensus::give_up_seat(site.dir(3)).unwrap();
    qb_consensus::give_up_seat(site.dir(3)).unwrap();
    site.start(3).await;
    assert_eq!(site.view(3).role, Role::Following);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_fails_again_and_again_stays_out() {
    let mut site = Site::voters(1).await;
    site.stop(1).await;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let notes = site.dir(1).join("disk-failed");
    std::fs::write(&notes, format!("{} EIO\n", now - 60)).unwrap();
    site.start(1).await;
    site.write(b"one failure is forgiven").await;
    site.stop(1).await;
    std::fs::write(&notes, format!("{} EIO\n{now} EIO again\n", now - 60)).unwrap();
    let refused = site.try_start(1).await.err().unwrap().to_string();
    assert!(refused.contains("failed 2 times") && refused.contains("EIO again"), "{refused}");
    assert!(refused.contains(&notes.display().to_string()), "the remedy names the file: {refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_of_large_commands_keeps_its_bound() {
    let site = Arc::new(Site::voters(1).await);
    let total = 3 * KEEP_BYTES;
    let writers = (0..8u8).map(|writer| {
        let site = site.clone();
        tokio::spawn(async move {
            for _ in 0..total / MAX_COMMAND / 8 {
                let command = vec![writer; MAX_COMMAND];
                site.nodes[&1].consensus.propose(command, PATIENCE).await.unwrap();
            }
        })
    });
    for writer in writers.collect::<Vec<_>>() {
        writer.await.unwrap();
    }
    let bound = KEEP_BYTES as u64 + SNAPSHOT_LOG_BYTES + 2 * SEGMENT_BYTES;
    eventually("old segments go", async || {
        let segments = files(site.dir(1), "segment-").len() as u64;
        (segments * SEGMENT_BYTES <= bound).then_some(())
    })
    .await;
}
