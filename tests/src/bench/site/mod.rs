//! `qb-bench site`: figures of mesh and consensus, beside those of programs that people trust.
//!
//! ```text
//!   one client, one protocol ──► three qb-voter: consensus and mesh of an agent, unsigned commands
//!                           └──► three etcd                     (groups in turn, round after round)
//!   signed intents ────────────► five agents: what people run
//! ```
//! What is compared runs in turn within one run, on one machine over loopback; a ratio is of one round, and the
//! median of the rounds is published with its spread. Absolute figures are of this machine.
//!
//! How soon 30 agents know of a loss, and 30 members of serf, is in `bench/detection.rs`.
//!
//! Files: `client` (puts values, closed loop) · `group` (three voters of either kind) · `fsync` (what the disk
//! allows) · `writes`, `failover`, `restart` (what is measured of groups) · `agents` (what is measured of a site) ·
//! `leader` (a silent leader and lost packets alone).

mod agents;
mod client;
mod failover;
mod fsync;
mod group;
pub mod leader;
mod restart;
mod writes;

pub(super) use agents::loopback_bytes;

use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};

use super::print;
use group::{Group, Kind};

/// How much is measured.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// Rounds of writes; each system runs once in each.
    pub rounds: u32,
    /// How long writes are counted, for each system, number of clients and round.
    pub span: Duration,
    /// Times that a leader is killed: of the agents, and of etcd a fifth of it.
    pub kills: u32,
    /// Times that a leader is made silent.
    pub silences: u32,
}

/// Measures everything.
///
/// # Errors
/// Something that is measured does not happen at all.
pub fn run(options: Options) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    print("setup", &json!({ "cores": super::cores(), "over": "loopback, one disk for all voters" }))?;
    let dir = tempfile::Builder::new().prefix("qb-bench-").tempdir()?;
    let mut qb = Group::start(Kind::Qb, dir.path())?;
    let mut etcd = Group::start(Kind::Etcd, dir.path())?;
    let measured = runtime
        .block_on(writes::measure(&qb, &etcd, dir.path(), options))
        .and_then(|()| restart::measure(&mut qb))
        .and_then(|()| runtime.block_on(failover::measure(&mut qb, &mut etcd, options)));
    if let Err(e) = measured {
        eprintln!("{}\n{}", qb.tails(15), etcd.tails(5));
        return Err(e);
    }
    drop((qb, etcd));
    agents::measure(options)?;
    super::detection::run(options.silences)
}

/// The middle of some values, and how far they spread.
pub(super) struct Spread {
    sorted: Vec<f64>,
}

impl Spread {
    pub(super) fn new(mut values: Vec<f64>) -> Self {
        values.sort_by(f64::total_cmp);
        Self { sorted: values }
    }

    /// The value below which so many thousandths lie.
    pub(super) fn at(&self, part: usize) -> Option<f64> {
        let last = self.sorted.len().checked_sub(1)?;
        self.sorted.get((self.sorted.len() * part / 1000).min(last)).map(|v| (v * 1e3).round() / 1e3)
    }

    /// With its number of samples and extremes, under the name of what the middle is.
    pub(super) fn json(&self, key: &str) -> Value {
        json!({ key: self.at(500), "n": self.sorted.len(), "min": self.at(0), "median": self.at(500),
            "max": self.at(1000) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spread_of_few_and_none() {
        let spread = Spread::new(vec![3.0, 1.0, 2.0]);
        assert_eq!((spread.at(0), spread.at(500), spread.at(990)), (Some(1.0), Some(2.0), Some(3.0)));
        assert_eq!(Spread::new(Vec::new()).at(500), None);
        assert_eq!(spread.json("x")["x"], 2.0);
    }
}
