//! Signed intents: how fast one is in force, and how long none is when the leader dies.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_model::NodeId;
use qb_model::action::{Action, Label};
use rustix::process::{Pid, Signal};

use super::{Bench, LIMIT, spread};
use crate::http;
use crate::signing::Signatory;
use crate::site::Site;
use crate::views::Head;
use crate::wait::eventually;

/// Intents that are timed.
const WRITES: usize = 100;

/// From the signature until the door answers that the intent is applied; at the leader's door and
/// at the one of a node without a vote.
pub(super) fn latency(bench: &mut Bench) -> Result<()> {
    let leader = bench.site.leader()?;
    let nodes = bench.site.nodes()?;
    let follower = nodes.iter().find(|n| n.roles.is_empty()).context("every node votes")?.name.clone();
    for (figure, name) in [("intent_to_applied_leader", leader), ("intent_to_applied_follower", follower)] {
        let socket = bench.site.agent(&name)?.socket();
        let mut samples = Vec::with_capacity(WRITES);
        for _ in 0..WRITES {
            let signed = bench.label(&socket)?;
            let began = Instant::now();
            bench.write(&socket, &signed)?;
            samples.push(began.elapsed());
        }
        spread(figure, &samples)?;
    }
    Ok(())
}

/// How a leader ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// Its process is killed: the system closes its connections.
    Killed,
    /// It stops without a word, as by a loss of power.
    Silent,
}

/// Ends the leader again and again.
pub(super) fn failover(bench: &mut Bench, kills: u32) -> Result<()> {
    spread("leader_killed_to_next_write", &interruptions(bench, End::Killed, kills)?)
}

/// From the end of the leader until another door acknowledges a write.
pub(super) fn interruptions(bench: &mut Bench, end: End, times: u32) -> Result<Vec<Duration>> {
    let mut samples = Vec::new();
    for n in 0..times as usize {
        bench.wait_voters()?;
        // One that was just woken may still name itself, or nobody.
        let leader = eventually(LIMIT, "all voters know the same leader", || {
            let leader = bench.site.leader()?;
            for voter in bench.site.view()?.voters {
                let socket = bench.site.agent(&voter.host)?.socket();
                settled(bench, &socket, &leader)?;
            }
            Ok(leader)
        })?;
        let voters: Vec<_> = bench.site.view()?.voters.into_iter().filter(|v| v.host != leader).collect();
        let sockets =
            voters.iter().map(|v| Ok(bench.site.agent(&v.host)?.socket())).collect::<Result<Vec<_>>>()?;
        let socket = sockets.first().context("the leader votes alone")?.clone();
        let signed = bench.label(&socket)?;
        // Every tenth time the third voter has just come back.
        if let Some(third) = voters.last().filter(|_| end == End::Killed && n % 10 == 9) {
            bench.site.agent(&third.host)?.kill();
            bench.site.start_one(&third.host)?;
        }
        let pid = i32::try_from(bench.site.agent(&leader)?.pid()?)?;
        let pid = Pid::from_raw(pid).context("no such process")?;
        match end {
            End::Killed => bench.site.agent(&leader)?.kill(),
            End::Silent => rustix::process::kill_process(pid, Signal::STOP)?,
        }
        let began = Instant::now();
        let written = eventually(LIMIT, "a write is acknowledged", || bench.write(&socket, &signed));
        samples.push(began.elapsed());
        match end {
            End::Killed => bench.site.start_one(&leader)?,
            End::Silent => rustix::process::kill_process(pid, Signal::CONT)?,
        }
        written?;
    }
    Ok(samples)
}

/// Intents in force in a second, many at a time at the leader's door; signed before.
pub(super) fn signed_per_second(bench: &mut Bench, count: usize, clients: usize) -> Result<f64> {
    let leader = bench.site.leader()?;
    let socket = bench.site.agent(&leader)?.socket();
    let signed = bench.labels(&socket, count)?;
    let next = AtomicUsize::new(0);
    let bench = &*bench;
    let began = Instant::now();
    std::thread::scope(|scope| {
        let write = || -> Result<()> {
            while let Some(signed) = signed.get(next.fetch_add(1, Ordering::Relaxed)) {
                bench.write(&socket, signed)?;
            }
            Ok(())
        };
        let writers: Vec<_> = (0..clients).map(|_| scope.spawn(write)).collect();
        writers.into_iter().try_for_each(|w| w.join().map_err(|_| anyhow!("a thread ended"))?)
    })?;
    Ok(count as f64 / began.elapsed().as_secs_f64())
}

/// A door sees all three voters, and who leads.
fn settled(bench: &Bench, socket: &Path, leader: &str) -> Result<()> {
    let view: crate::views::Site = http::get(socket, &bench.site.path(""))?;
    let connected = view.voters.iter().filter(|v| v.connected).count();
    ensure!(connected == 3, "{connected} voters are connected");
    ensure!(view.voters.iter().any(|v| v.leader && v.host == leader), "it follows another leader");
    Ok(())
}

impl Bench {
    /// So many signed orders of a label, anchored where a door stands. Each changes the label.
    pub(super) fn labels(&self, socket: &Path, count: usize) -> Result<Vec<Vec<u8>>> {
        labels(&self.site, &self.owner, socket, count)
    }

    fn label(&self, socket: &Path) -> Result<Vec<u8>> {
        self.labels(socket, 1)?.pop().context("nothing was signed")
    }

    fn write(&self, socket: &Path, signed: &[u8]) -> Result<()> {
        write(&self.site, socket, signed)
    }
}

/// The same for any site.
pub(super) fn labels(site: &Site, owner: &Signatory, socket: &Path, count: usize) -> Result<Vec<Vec<u8>>> {
    static SIGNED: AtomicUsize = AtomicUsize::new(0);
    let head: Head = http::get(socket, &site.path("/head"))?;
    let view: crate::views::Site = http::get(socket, &site.path(""))?;
    let nodes: Vec<crate::views::Node> = http::get(socket, &site.path("/nodes"))?;
    let node: NodeId = nodes.first().context("the site has no node")?.id.parse()?;
    let sign = |_| {
        let value = format!("n{:06}", SIGNED.fetch_add(1, Ordering::Relaxed));
        let labels = vec![Label { key: "bench".to_owned(), value }];
        owner.sign(&owner.intent(view.id.parse()?, &head, Action::NodeLabel { node, labels })?)
    };
    (0..count).map(sign).collect()
}

/// Sends an intent, and expects it to be in force.
pub(super) fn write(site: &Site, socket: &Path, signed: &[u8]) -> Result<()> {
    let answer = http::post(socket, &site.path("/intents?wait=10s"), signed)?;
    let state = answer.text("state");
    ensure!(answer.status == 200 && state == "done", "{} {state} {}", answer.status, answer.text("detail"));
    Ok(())
}
