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
    let before = pids.iter().map(|pid| scheduled(*pid)).collect::<Result<Vec<_>>>()?;
    let began = Instant::now();
    leave_alone(span)?;
    let took = began.elapsed().as_nanos() as f64;
    let mut roles: BTreeMap<&str, [Vec<f64>; 4]> = BTreeMap::new();
    for ((agent, pid), before) in site.agents.iter().zip(pids).zip(before) {
        let seat = voters.iter().find(|voter| voter.host == agent.spec.name);
        let role = seat.map_or("follower", |voter| if voter.leader { "leader" } else { "voter" });
        let ([cpu, wakes, memory, data], after) = (roles.entry(role).or_default(), scheduled(pid)?);
        cpu.push(after.nanoseconds.saturating_sub(before.nanoseconds) as f64 / took * 100.0);
        wakes.push(after.times.saturating_sub(before.times) as f64 / took * 1e9);
        memory.push(pss_kib(pid)? as f64);
        data.push(memory_kib(pid, "Pss_Anon:")? as f64);
    }
    for (role, [cpu, wakes, memory, data]) in roles {
        let mut line = about.clone();
        line["role"] = json!(role);
        line["cpu_percent"] = json!(Spread::new(cpu).at(500));
        line["pss_kib"] = json!(Spread::new(memory).at(500));
        line["data_kib"] = json!(Spread::new(data).at(500));
        line["wakes_per_s"] = json!(Spread::new(wakes).at(500));
        print("idle", &line)?;
    }
    Ok(())
}

/// How long and how often the threads that a process has were on a processor. Ticks are too coarse for one agent at rest.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Scheduled {
    pub(super) nanoseconds: u64,
    times: u64,
}

/// Reads them from the scheduler's statistics.
pub(super) fn scheduled(pid: u32) -> Result<Scheduled> {
    let mut sum = Scheduled::default();
    for thread in std::fs::read_dir(format!("/proc/{pid}/task")).context("an agent ended")?.flatten() {
        // The thread may have ended since.
        let Ok(text) = std::fs::read_to_string(thread.path().join("schedstat")) else { continue };
        let field = |at: usize| text.split_whitespace().nth(at)?.parse::<u64>().ok();
        sum.nanoseconds += field(0).unwrap_or_default();
        sum.times += field(2).unwrap_or_default();
    }
    Ok(sum)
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
    pids.iter().map(|pid| ticks_of(*pid).map(|(user, kernel)| user + kernel)).sum()
}

/// The part of these ticks that they spent in the kernel.
pub(super) fn kernel_ticks(pids: &[u32]) -> Result<u64> {
    pids.iter().map(|pid| ticks_of(*pid).map(|(_, kernel)| kernel)).sum()
}

/// Milliseconds of a tick.
pub(super) fn tick_ms() -> f64 {
    1e3 / rustix::param::clock_ticks_per_second() as f64
}

fn ticks_of(pid: u32) -> Result<(u64, u64)> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).context("an agent ended")?;
    // The name may hold anything but ends with the last parenthesis; user and system time are the
    // 12th and 13th fields behind it.
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let field = |at: usize| fields.get(at).and_then(|f| f.parse::<u64>().ok()).context("no such field");
    Ok((field(11)?, field(12)?))
}

/// Memory of a process, with its share of what it shares.
pub(super) fn pss_kib(pid: u32) -> Result<u64> {
    memory_kib(pid, "Pss:")
}

/// The memory of a process without its program and other files.
pub(super) fn anonymous_kib(pid: u32) -> Result<u64> {
    memory_kib(pid, "Anonymous:")
}

fn memory_kib(pid: u32, name: &str) -> Result<u64> {
    let rollup = std::fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).context("a process ended")?;
    let line = rollup.lines().find_map(|l| l.strip_prefix(name));
    Ok(line.and_then(|l| l.split_whitespace().next()).with_context(|| format!("no line {name}"))?.parse()?)
}
