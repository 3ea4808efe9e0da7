//! How many signed intents a site takes, the network and disk traffic of an idle one by its size, and how long half of its
//! nodes take to become a cluster: real agents on one loopback, which carries nothing else. Beside it the same with the programs of a release, where `QB_RELEASES` has one.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use super::site::Spread;
use super::writes::signed_per_second;
use super::{Bench, idle, print};
use crate::binaries::Binaries;
use crate::releases;
use crate::site::{Layout, Site};
use crate::wait::eventually;

/// How long a site may take until all agents are in: they share one address, from which one knock a second is taken.
const GATHER: Duration = Duration::from_secs(600);
/// How long it is left alone before it counts as at rest: seats are given, members are known.
const SETTLE: Duration = Duration::from_secs(45);
/// The cluster that half of the nodes join.
const CLUSTER: &str = "half";
/// How long it is watched.
const SPAN: Duration = Duration::from_secs(60);

/// Signed intents that are counted at a time, how many of them are underway, and how often that is repeated:
/// release 0.1.0 takes 4,096 intents in a quarter of an hour.
const SIGNED: (usize, usize, u32) = (1_000, 64, 3);

/// Measures sites of so many agents each.
///
/// # Errors
/// A site does not come up.
pub fn run(sizes: &[u8]) -> Result<()> {
    let release = releases::oldest()?;
    let own = Binaries::find()?;
    if let Some(release) = &release {
        signed(&release.binaries, &release.version)?;
    }
    signed(&own, env!("CARGO_PKG_VERSION"))?;
    for agents in sizes {
        if let Some(release) = &release {
            measure(&release.binaries, &release.version, *agents)?;
        }
        measure(&own, env!("CARGO_PKG_VERSION"), *agents)?;
    }
    Ok(())
}

/// Signed intents in force in a second, in a site of five agents with three voters.
fn signed(binaries: &Binaries, version: &str) -> Result<()> {
    let dir = tempfile::Builder::new().prefix("qb-bench-").tempdir()?;
    let mut bench = Bench::found(dir.path(), &binaries.clone().with_relay()?)?;
    bench.site.qb.ok(&["node", "authorize", "--waiting", "-y"])?;
    bench.wait_voters()?;
    let (count, clients, times) = SIGNED;
    let rates =
        (0..times).map(|_| signed_per_second(&mut bench, count, clients)).collect::<Result<Vec<_>>>()?;
    let mut figure = Spread::new(rates).json("signed_intents_per_s");
    figure["version"] = json!(version);
    print("signed_intents", &figure)?;
    bench.site.stop()
}

fn measure(binaries: &Binaries, version: &str, agents: u8) -> Result<()> {
    let temp = tempfile::Builder::new().prefix("qb-rest-").tempdir()?;
    let layout = Layout { dir: temp.path().join("s"), name: "rest".into(), net: [127, 0, 7] };
    let mut site = Site::open_of(&layout, binaries, agents)?;
    site.ports_free()?;
    site.create()?;
    let watched = gather(&mut site, agents)
        .and_then(|()| watch(&mut site, version))
        .and_then(|()| attach_half(&mut site, version))
        .and_then(|()| super::outages::measure(&mut site));
    watched.inspect_err(|_| eprintln!("{}", site.tails(3)))?;
    site.stop()
}

/// Starts all agents and lets them in as they knock.
fn gather(site: &mut Site, agents: u8) -> Result<()> {
    site.start()?;
    eventually(GATHER, "all agents are in", || {
        site.qb.run(&["node", "authorize", "--waiting", "-y"])?;
        let nodes = site.nodes()?;
        let there = nodes.iter().filter(|n| n.state == "pool" && n.waiting_on.is_none()).count();
        ensure!(there == usize::from(agents), "{there} are");
        Ok(())
    })?;
    idle::leave_alone(SETTLE)
}

fn watch(site: &mut Site, version: &str) -> Result<()> {
    let pids = site.agents.iter().map(|a| a.pid()).collect::<Result<Vec<_>>>()?;
    let look = || -> Result<_> {
        let written = pids.iter().map(|pid| written(*pid)).collect::<Result<Vec<_>>>()?;
        Ok((super::site::loopback_bytes()?, idle::ticks(&pids)?, written))
    };
    let (before, began) = (look()?, Instant::now());
    idle::by_role(site, SPAN, &json!({ "agents": pids.len(), "version": version }))?;
    let (after, took) = (look()?, began.elapsed().as_secs_f64());
    let writing = before.2.iter().zip(&after.2).filter(|(before, after)| after > before).count();
    let written: u64 = after.2.iter().sum::<u64>() - before.2.iter().sum::<u64>();
    let cpu = (after.1 - before.1) as f64 * idle::tick_ms() / took / 10.0;
    print(
        "rest",
        &json!({
            "agents": pids.len(), "version": version,
            "rest_kib_per_s": ((after.0 - before.0) as f64 / took / 102.4).round() / 10.0,
            "rest_cpu_percent": (cpu * 10.0).round() / 10.0,
            "rest_written_bytes": written, "agents_that_wrote": writing, "over_s": took.round(),
        }),
    )
}

/// Half of the nodes become a rehearsal cluster at once, and leave it.
fn attach_half(site: &mut Site, version: &str) -> Result<()> {
    let (agents, nodes) = (site.agents.len(), site.agents.len() / 2);
    site.qb.ok(&["cluster", "create", CLUSTER, "--driver", "rehearsal", "-y"])?;
    let began = Instant::now();
    site.qb.ok(&["cluster", "attach", CLUSTER, "-n", &nodes.to_string(), "-y", "--no-wait"])?;
    eventually(GATHER, "all of them are in the cluster", || {
        let cluster = site.cluster(CLUSTER)?;
        ensure!(cluster.state == "ready" && cluster.members.len() == nodes, "it is {}", cluster.state);
        Ok(())
    })?;
    let attached = began.elapsed().as_secs_f64();
    let began = Instant::now();
    site.qb.ok(&["cluster", "delete", CLUSTER, "--confirm", CLUSTER, "-y", "--no-wait"])?;
    eventually(GATHER, "all of them have left", || {
        let pool = site.nodes()?.iter().filter(|n| n.state == "pool").count();
        ensure!(pool == agents, "{pool} of {agents} are in the pool");
        Ok(())
    })?;
    let deleted = began.elapsed().as_secs_f64();
    let tenths = |seconds: f64| (seconds * 10.0).round() / 10.0;
    print(
        "attach_half",
        &json!({
            "agents": agents, "version": version, "nodes": nodes,
            "attach_half_s": tenths(attached), "delete_s": tenths(deleted),
        }),
    )
}

/// Bytes that a process has had written to disks: whoever syncs, writes.
fn written(pid: u32) -> Result<u64> {
    let io = std::fs::read_to_string(format!("/proc/{pid}/io")).context("an agent ended")?;
    let line = io.lines().find_map(|line| line.strip_prefix("write_bytes: "));
    Ok(line.context("no line write_bytes")?.trim().parse()?)
}
