//! What agents cost while nothing happens: memory and processor time, by role.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::print;
use super::site::Spread;
use crate::signals;
use crate::site::Site;

/// Pause between two looks at whether to go on.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Watches all agents for so long, and prints the medians of each role, with the members of `about`.
pub(super) fn by_role(site: &mut Site, span: Duration, about: &Value) -> Result<()> {
    let voters = site.view()?.voters;
    let pids = site.agents.iter().map(|a| a.pid()).collect::<Result<Vec<_>>>()?;
    let before = pids.iter().map(|pid| nanoseconds(*pid)).collect::<Result<Vec<_>>>()?;
    let began = Instant::now();
    leave_alone(span)?;
    let took = began.elapsed().as_nanos() as f64;
    let mut roles: BTreeMap<&str, (Vec<f64>, Vec<f64>)> = BTreeMap::new();
    for ((agent, pid), before) in site.agents.iter().zip(pids).zip(before) {
        let seat = voters.iter().find(|voter| voter.host == agent.spec.name);
        let role = seat.map_or("follower", |voter| if voter.leader { "leader" } else { "voter" });
        let (cpu, memory) = roles.entry(role).or_default();
        cpu.push(nanoseconds(pid)?.saturating_sub(before) as f64 / took * 100.0);
        memory.push(pss_kib(pid)? as f64);
    }
    for (role, (cpu, memory)) in roles {
        let mut line = about.clone();
        line["role"] = json!(role);
        line["cpu_percent"] = json!(Spread::new(cpu).at(500));
        line["pss_kib"] = json!(Spread::new(memory).at(500));
        print("idle", &line)?;
    }
    Ok(())
}

/// Processor time of the threads that a process has. Ticks are too coarse for one agent at rest.
fn nanoseconds(pid: u32) -> Result<u64> {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).context("an agent ended")?;
    let ran = |thread: std::fs::DirEntry| {
        std::fs::read_to_string(thread.path().join("schedstat")).ok()?.split(' ').next()?.parse::<u64>().ok()
    };
    Ok(threads.flatten().filter_map(ran).sum())
}

/// Leaves what is measured alone for so long; ends early when this program is told to.
pub(super) fn leave_alone(span: Duration) -> Result<()> {
    let began = Instant::now();
    while began.elapsed() < span {
        signals::check()?;
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Processor time that some processes have used, in ticks.
pub(super) fn ticks(pids: &[u32]) -> Result<u64> {
    pids.iter().map(|pid| ticks_of(*pid)).sum()
}

/// Milliseconds of a tick.
pub(super) fn tick_ms() -> f64 {
    1e3 / rustix::param::clock_ticks_per_second() as f64
}

fn ticks_of(pid: u32) -> Result<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).context("an agent ended")?;
    // The name may hold anything but ends with the last parenthesis; user and system time are the
    // 12th and 13th fields behind it.
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let field = |at: usize| fields.get(at).and_then(|f| f.parse::<u64>().ok()).context("no such field");
    Ok(field(11)? + field(12)?)
}

/// Memory of a process, with its share of what it shares.
pub(super) fn pss_kib(pid: u32) -> Result<u64> {
    let rollup = std::fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).context("a process ended")?;
    let pss = rollup.lines().find_map(|l| l.strip_prefix("Pss:"));
    Ok(pss.and_then(|l| l.split_whitespace().next()).context("no line Pss")?.parse()?)
}
