//! How a whole site serves while a voter is silent, and how soon after it was off.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::{LIMIT, idle, spread, writes};
use crate::agent::Agent;
use crate::http;
use crate::site::Site;
use crate::wait::eventually;

/// How long reads go on in each case, and the pause between two.
const READS: (Duration, Duration) = (Duration::from_secs(6), Duration::from_millis(50));
/// How often an agent is started, and how often the whole site.
const STARTS: usize = 5;
/// Time in which a site comes to rest after one node came or went.
const SETTLE: Duration = Duration::from_secs(1);
/// Pause between two requests to an agent that starts.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Measures a site that is at rest.
pub(super) fn measure(site: &mut Site) -> Result<()> {
    let agents = site.agents.len();
    for (case, leads) in [("well", None), ("voter_silent", Some(false)), ("leader_silent", Some(true))] {
        let voters =
            eventually(LIMIT, "a leader is known", || site.leader().and_then(|_| site.view()))?.voters;
        let silent = voters.iter().find(|voter| Some(voter.leader) == leads).map(|voter| voter.host.clone());
        spread(&format!("node_list_{case}_{agents}"), &reads(site, silent.as_deref())?)?;
    }
    let last = site.agents.last().context("no agent")?.spec.name.clone();
    let start = |_| start_to_door(site.agent(&last)?);
    spread(&format!("start_to_door_{agents}"), &(0..STARTS).map(start).collect::<Result<Vec<_>>>()?)?;
    let cuts = (0..STARTS).map(|_| power_cut(site)).collect::<Result<Vec<_>>>()?;
    let (waits, processor): (Vec<_>, Vec<_>) = cuts.into_iter().unzip();
    spread(&format!("power_cut_to_first_write_{agents}"), &waits)?;
    spread(&format!("power_cut_cpu_until_then_{agents}"), &processor)
}

/// From the start of an agent that was killed until its door answers. Before that, all others have learnt of the loss: they
/// share its processor here.
fn start_to_door(agent: &mut Agent) -> Result<Duration> {
    idle::leave_alone(SETTLE)?;
    agent.kill();
    idle::leave_alone(SETTLE)?;
    let began = Instant::now();
    agent.start()?;
    // `eventually` makes pauses that are as long as a start.
    while let Err(why) = http::get::<Value>(&agent.socket(), "/v1/sites") {
        ensure!(began.elapsed() < LIMIT, "{} does not answer: {why:#}", agent.spec.name);
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(began.elapsed())
}

/// Times of the list of nodes, at one door after the other, from the moment on at which an agent stops.
fn reads(site: &mut Site, silent: Option<&str>) -> Result<Vec<Duration>> {
    let pid = silent
        .map(|name| site.agent(name)?.pid())
        .transpose()?
        .and_then(|pid| Pid::from_raw(pid.cast_signed()));
    let doors = site.agents.iter().filter(|agent| Some(agent.spec.name.as_str()) != silent);
    pid.map(|pid| kill_process(pid, Signal::STOP)).transpose()?;
    let (begun, mut times) = (Instant::now(), Vec::new());
    for door in doors.cycle().take_while(|_| begun.elapsed() < READS.0) {
        let began = Instant::now();
        http::within(LIMIT, &door.socket(), "GET", &site.path("/nodes"), &[])?;
        times.push(began.elapsed());
        std::thread::sleep(READS.1);
    }
    pid.map(|pid| kill_process(pid, Signal::CONT)).transpose()?;
    idle::leave_alone(READS.0).map(|()| times)
}

/// From the moment at which all agents are started again until a voter's door acknowledges a write, and the processor
/// time that all have used by then.
fn power_cut(site: &mut Site) -> Result<(Duration, Duration)> {
    let leader = eventually(LIMIT, "a leader is known", || site.leader())?;
    let door = site.agent(&leader)?.socket();
    let signed = writes::labels(site, &site.founder()?, &door, 1)?.concat();
    site.kill();
    let began = Instant::now();
    site.agents.iter_mut().try_for_each(Agent::start)?;
    eventually(LIMIT, "a write is acknowledged", || writes::write(site, &door, &signed))?;
    let took = began.elapsed();
    let pids = site.agents.iter().map(Agent::pid).collect::<Result<Vec<_>>>()?;
    let processor = Duration::from_secs_f64(idle::ticks(&pids)? as f64 * idle::tick_ms() / 1e3);
    idle::leave_alone(READS.0).map(|()| (took, processor))
}
