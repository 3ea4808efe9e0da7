//! Whole sites in one thread, from one seed: the real log, the real consensus library, the real failover and
//! autopilot, the site's real state machine with really signed intents, the mesh's own rules of who dials whom;
//! a simulated network, simulated disks, clocks and power, and time that passes only when nobody works.
//!
//! ```text
//!  admins ──signed──► replica (SiteState) ◄── consensus ── log ── disk     what was not synced is lost in part
//!    │                   │                       │
//!    │                invariants ◄── votes ── network ── mesh              lost, late, twice, cut one way or both
//!    └── told, read ─────┘                       ▲
//!                                  faults: kill, power, splits, clocks, slow disks, then heal and converge
//! ```
//! Files: `chance` (every random number) · `seam` (what the crate's code finds in the place of disks and threads) ·
//! `disk` `network` `mesh` `policy` (what a machine stands on) · `world` (machines and processes) · `replica` `duties`
//! (what an agent does) · `signing` `admins` (people) · `faults` · `invariants/` (one each) · `silences` (how soon
//! a leader is replaced).
//!
//! A seed is a process of its own, since libraries count what a process did before. The same seed is the same
//! run. `QB_SIM_SEEDS=n` runs n seeds, `QB_SIM_SEED=n` that one and tells what happened.

mod admins;
mod chance;
mod disk;
mod duties;
mod faults;
mod invariants;
mod mesh;
mod network;
mod policy;
mod replica;
pub(crate) mod seam;
mod signing;
mod silences;
mod slow_voters;
mod world;

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use qb_model::NodeId;
use tokio::task::JoinSet;
use world::World;

use crate::RaftView;

/// The default number of seeds; `just simulate` runs more.
const SEEDS: u64 = 100;
/// How long things go wrong.
const RAGE: Duration = Duration::from_secs(4);
/// After this nothing that was proposed before is open.
const SETTLED: Duration = Duration::from_millis(2500);
/// By then a site whose faults are mended works, and every node has caught up.
const HEALED: Duration = Duration::from_secs(60);
/// The test that runs a seed.
const TEST: &str = "simulation::every_seed_holds_and_heals";
/// The test that runs [`slow_disk`].
const SLOW: &str = "simulation::a_leader_with_a_slow_disk_hands_over";

/// A task that panicked: nothing else tells of it.
static PANICKED: AtomicBool = AtomicBool::new(false);

/// Lives through a seed. Returns what happened, and the hash of all of it.
async fn live() -> Result<String, String> {
    let machines = [3, 3, 3, 4, 5][chance::below(5) as usize];
    let world = World::new(machines);
    tokio::spawn(mesh::run(world.clone()));
    tokio::spawn(watch(world.clone()));
    admins::found(&world, machines).await;
    let mut writers = JoinSet::new();
    for writer in 1..=3 {
        writers.spawn(admins::write(world.clone(), writer * 100_000));
    }
    tokio::spawn(admins::read(world.clone()));
    if chance::one_in(3) {
        writers.spawn(admins::revoke(world.clone()));
    }
    faults::rage(&world, RAGE).await;
    writers.shutdown().await;
    faults::heal(&world).await;
    // What was under way ends, one way or the other.
    tokio::time::sleep(SETTLED).await;
    if !converges(&world).await {
        let views: Vec<_> =
            world.processes().iter().map(|p| p.consensus.metrics().borrow().clone()).collect();
        world.observe(|seen| seen.broken(format!("not healed within {HEALED:?}: {views:#?}")));
    }
    world.observe(|seen| seen.verdict())
}

/// The disk of a leader takes up to four seconds for each write, and no other does. Returns how long the next writes take
/// once another one leads.
async fn slow_disk() -> Result<String, String> {
    let world = World::new(3);
    tokio::spawn(mesh::run(world.clone()));
    admins::found(&world, 3).await;
    // Who is replaced knows it once its own disk holds the new vote.
    let leader = async |but: Option<NodeId>| {
        let leads = |view: &RaftView| view.is_leader() && view.voters.len() == 3 && !view.joint;
        let until = world.elapsed() + HEALED;
        while world.elapsed() < until {
            let mut all = world.processes();
            all.retain(|process| leads(&process.consensus.metrics().borrow()));
            if let [only] = all.as_slice()
                && Some(only.node) != but
            {
                return Ok(only.node);
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Err("nobody leads three voters".to_owned())
    };
    let slow = leader(None).await?;
    world.slow_disk(&slow, 4_000);
    let writer = tokio::spawn({
        let world = world.clone();
        async move {
            for number in 1_000..u64::MAX {
                admins::label(&world, number).await;
            }
        }
    });
    leader(Some(slow)).await?;
    writer.abort();
    let began = world.elapsed();
    let written = admins::label(&world, 900_000).await;
    let took = world.elapsed() - began;
    match written && took < Duration::from_millis(300) {
        true => Ok(format!("{took:?}")),
        false => Err(format!("after the lead was handed over, a write took {took:?}")),
    }
}

/// An order goes through, and every node has it.
async fn converges(world: &Arc<World>) -> bool {
    let until = world.elapsed() + HEALED;
    let Some(index) = admins::last_order(world, until).await else { return false };
    for process in world.processes() {
        if !process.consensus.wait_applied(index, until.saturating_sub(world.elapsed())).await {
            return false;
        }
    }
    for process in world.processes() {
        let state = process.state.borrow().clone();
        world.observe(|seen| seen.converged(&state));
    }
    true
}

/// Looks who leads.
async fn watch(world: Arc<World>) {
    loop {
        tokio::time::sleep(Duration::from_millis(20)).await;
        for process in world.processes() {
            let view = process.consensus.metrics().borrow().clone();
            if let (true, Some(seat)) = (view.is_leader(), view.raft_id) {
                world.observe(|seen| seen.leads(&process.node, seat, view.term));
            }
        }
    }
}

/// Runs a seed in this process, which must have run none before.
fn run<L>(seed: u64, live: fn() -> L) -> Result<String, String>
where
    L: Future<Output = Result<String, String>> + 'static,
{
    let tell = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        PANICKED.store(true, Ordering::Relaxed);
        tell(info);
    }));
    let thread = std::thread::spawn(move || {
        chance::sow(seed);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.unwrap().block_on(live())
    });
    let lived = thread.join().unwrap_or_else(|_| Err("the simulation itself panicked".into()));
    if PANICKED.load(Ordering::Relaxed) { lived.and(Err("a task panicked".into())) } else { lived }
}

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

/// Runs a test with a seed in a process of its own; returns what it said and whether it holds.
fn run_apart(test: &str, seed: u64) -> (bool, String) {
    let program = std::env::current_exe().unwrap();
    let mut command = Command::new(program);
    command.args([test, "--exact", "--nocapture", "--test-threads=1"]).env("QB_SIM_SEED", seed.to_string());
    let output = command.output().unwrap();
    let said = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8_lossy(&said).into_owned())
}

#[test]
fn every_seed_holds_and_heals() {
    if let Some(seed) = number("QB_SIM_SEED") {
        match run(seed, live) {
            Ok(happened) => return println!("{happened}"),
            Err(why) => panic!("seed {seed}: {why}"),
        }
    }
    let seeds = number("QB_SIM_SEEDS").unwrap_or(SEEDS);
    let next = AtomicU64::new(0);
    let work = || {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds {
                return;
            }
            let (held, said) = run_apart(TEST, seed);
            if !held {
                // One is enough to look at.
                next.store(seeds, Ordering::Relaxed);
            }
            let again =
                format!("QB_SIM_SEED={seed} cargo test -p qb-consensus --lib {TEST} -- --exact --nocapture");
            assert!(held, "{said}\nseed {seed} fails; it alone: {again}");
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
}

#[test]
fn a_leader_with_a_slow_disk_hands_over() {
    if let Some(seed) = number("QB_SIM_SEED") {
        return drop(run(seed, slow_disk).unwrap_or_else(|why| panic!("seed {seed}: {why}")));
    }
    for seed in 1..=5 {
        let (held, said) = run_apart(SLOW, seed);
        assert!(held, "{said}");
    }
}

#[test]
fn the_same_seed_is_the_same_run() {
    let trace = |seed| {
        let (held, said) = run_apart(TEST, seed);
        assert!(held, "{said}");
        said.lines().find(|line| line.starts_with("trace: ")).unwrap().to_owned()
    };
    for seed in [1, 2] {
        assert_eq!(trace(seed), trace(seed));
    }
    assert_ne!(trace(1), trace(2));
}
