//! Voters answer late, because their machines are overloaded or far apart: up to which round trip a site still writes.

use std::time::Duration;

use qb_model::command::Command;
use tokio::time::sleep;

use super::silences::three_voters;
use super::world::{World, lock};
use super::{duties, number, run, run_apart};

const TEST: &str = "simulation::slow_voters::a_site_writes_while_voters_answer_within_a_heartbeat";

/// One after the other: the round trip in milliseconds, and how many of [`WRITES`] succeed. A leader waits for the answer to a
/// heartbeat for one heartbeat interval, and a leader without answers refuses writes.
const STAGES: [(u64, usize); 3] = [(250, WRITES), (600, 0), (0, WRITES)];
const WRITES: usize = 5;
/// Longer than the leader's lease, which each write renews, and than an election.
const PAUSE: Duration = Duration::from_secs(10);

/// Whether any node gets a command without effect into the log.
async fn writes(world: &World) -> bool {
    for process in world.processes() {
        if duties::propose(world, &process, Command::Level(1)).await.is_some() {
            return true;
        }
    }
    false
}

async fn live() -> Result<String, String> {
    let world = World::new(3);
    three_voters(&world).await?;
    for (round_trip, expected) in STAGES {
        lock(&world.network.weather).delay = Duration::from_millis(round_trip / 2);
        let mut written = 0;
        for _ in 0..WRITES {
            sleep(PAUSE).await;
            written += usize::from(writes(&world).await);
        }
        if written != expected {
            return Err(format!("{written} writes instead of {expected} at a round trip of {round_trip} ms"));
        }
    }
    world.observe(|seen| seen.verdict())
}

#[test]
fn a_site_writes_while_voters_answer_within_a_heartbeat() {
    if let Some(seed) = number("QB_SIM_SEED") {
        return drop(run(seed, live).unwrap_or_else(|why| panic!("seed {seed}: {why}")));
    }
    for seed in 0..3 {
        let (held, said) = run_apart(TEST, seed);
        assert!(held, "{said}");
    }
}
