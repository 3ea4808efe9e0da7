//! What real Kubernetes by qb costs on hosts of a laboratory: at rest and with many pods, and how long clients are
//! interrupted when a control plane node is lost.

mod costs;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::{print, spread};
use crate::fleet::{ENTER, EXEC, Fleet, LATE};
use crate::lab::Host;
use crate::signals;

/// The cluster.
const CLUSTER: &str = "c1";
/// Control plane nodes.
const CONTROL: [u8; 3] = [2, 3, 4];
/// The worker that clients are on.
const WORKER: u8 = 5;
/// Steps that took fewer milliseconds are not printed.
const SHOWN_MS: u64 = 100;
/// How long writers write before a fault, and after it.
const BEFORE: Duration = Duration::from_secs(4);
const AFTER: Duration = Duration::from_secs(12);
/// Where the writers' program is on the worker.
const WRITERS: &str = "/root/qb-writers";
/// Heartbeat and election timeout of etcd in milliseconds: as qb sets it, and as Kubernetes has it.
const TIMINGS: [(&str, u32, u32); 2] = [("tuned", 50, 500), ("default", 100, 1_000)];

/// Measures.
///
/// # Errors
/// There are no packages, or this machine cannot have a laboratory.
pub fn run(runs: u32) -> Result<()> {
    let (fleet, hosts) = Fleet::of_kubernetes("bench-k8s", "lyon", 2..=WORKER)?;
    let measured = attach(&fleet, &hosts)
        .and_then(|()| equip(&fleet, &hosts))
        .and_then(|()| costs::at_rest(&fleet, &hosts))
        .and_then(|()| if runs == 0 { Ok(()) } else { interruptions(&fleet, &hosts, runs) })
        .and_then(|()| costs::of_many_pods(&fleet, &hosts));
    measured
        .map_err(|e| anyhow::anyhow!("{}\n{}\n{e:#}", fleet.journals(), fleet.kubernetes_journals(CLUSTER)))
}

/// A step of the executor, as its journal has it.
#[derive(Debug, Clone)]
pub(super) struct Step {
    pub(super) title: String,
    pub(super) ms: u64,
    /// When it ended, in microseconds since 1970.
    ended_us: u64,
}

pub(super) fn steps(host: &Host) -> Result<Vec<Step>> {
    let said = host.ok(&["journalctl", "-u", EXEC, "-o", "json", "--no-pager"])?.stdout;
    let step = |line: &str| -> Option<Step> {
        let entry: Value = serde_json::from_str(line).ok()?;
        let text = |name: &str| entry[name].as_str().map(str::to_owned);
        text("QB_STAGE")?;
        Some(Step {
            title: text("MESSAGE")?,
            ms: text("QB_MS")?.parse().ok()?,
            ended_us: text("_SOURCE_REALTIME_TIMESTAMP")?.parse().ok()?,
        })
    };
    Ok(said.lines().filter_map(step).collect())
}

/// Prints the steps that hosts have taken since a time, each with when it ended, and the time that has passed in all.
pub(super) fn print_steps(figure: &str, hosts: &[Host], since: SystemTime) -> Result<()> {
    let all_ms = u64::try_from(since.elapsed()?.as_millis())?;
    let since_us = u64::try_from(since.duration_since(UNIX_EPOCH)?.as_micros())?;
    for host in hosts {
        for step in steps(host)?.iter().filter(|step| step.ended_us >= since_us && step.ms >= SHOWN_MS) {
            let ended_ms = (step.ended_us - since_us) / 1_000;
            print(
                figure,
                &json!({ "host": host.name(), "ended_ms": ended_ms, "ms": step.ms, "what": step.title }),
            )?;
        }
    }
    print(figure, &json!({ "ended_ms": all_ms, "what": "the command" }))
}

/// Makes the cluster of three control plane nodes and a worker.
fn attach(fleet: &Fleet, hosts: &[Host]) -> Result<()> {
    fleet.create_kubernetes(CLUSTER, &[])?;
    let names = CONTROL.map(|i| format!("h{i}")).join(",");
    fleet.order(&["cluster", "attach", CLUSTER, "--control-plane", &names])?;
    fleet.await_kubernetes(&hosts[0], CLUSTER, &CONTROL)?;
    fleet.order(&["cluster", "attach", CLUSTER, &format!("h{WORKER}")])?;
    fleet.await_kubernetes(&hosts[0], CLUSTER, &[2, 3, 4, 5])
}

/// What befalls a control plane node.
#[derive(Debug, Clone, Copy)]
enum Fault {
    /// Its power goes.
    Killed,
    /// Its network does.
    Silent,
}

/// Gives the worker the writers' program and its credential.
fn equip(fleet: &Fleet, hosts: &[Host]) -> Result<()> {
    let worker = fleet.lab.host(WORKER);
    let program = std::env::current_exe()?.with_file_name("qb-writers");
    worker.push(&program, WRITERS)?;
    let conf = hosts[0].read_file("/etc/kubernetes/admin.conf")?;
    worker.write_file("/root/admin.conf", &conf, 0o600)
}

/// Clients on the worker write through its balancer while a control plane node goes.
fn interruptions(fleet: &Fleet, hosts: &[Host], runs: u32) -> Result<()> {
    let worker = fleet.lab.host(WORKER);
    for (timing, beat, election) in TIMINGS {
        for host in &hosts[..CONTROL.len()] {
            retime(host, beat, election)?;
            settled(fleet, hosts)?;
        }
        for (fault, word) in [(Fault::Killed, "killed"), (Fault::Silent, "silent")] {
            for leader in [true, false] {
                let (mut lost, mut gaps) = (Vec::new(), Vec::new());
                for _ in 0..runs {
                    signals::check()?;
                    let report = one(fleet, hosts, &worker, (fault, leader))?;
                    let at = |key: &str| {
                        report[key].as_f64().map(|ms| Duration::from_secs_f64(ms / 1e3)).context("no figure")
                    };
                    lost.push(at("longest_lost_ms")?);
                    gaps.push(at("longest_gap_ms")?);
                }
                let who = if leader { "leader" } else { "follower" };
                // Of new requests: from one that was answered well to the next one that was.
                spread(&format!("api_lost_{timing}_{word}_{who}"), &lost)?;
                spread(&format!("api_gap_{timing}_{word}_{who}"), &gaps)?;
            }
        }
    }
    Ok(())
}

fn one(fleet: &Fleet, hosts: &[Host], worker: &Host, (fault, leader): (Fault, bool)) -> Result<Value> {
    let leads = settled(fleet, hosts)?;
    let victim = if leader { leads } else { CONTROL.into_iter().rfind(|i| *i != leads).unwrap_or(leads) };
    let victim = fleet.lab.host(victim);
    let seconds = (BEFORE + AFTER).as_secs().to_string();
    let args = ["env", "-C", "/root", WRITERS, "--kubeconfig", "/root/admin.conf", "--seconds", &seconds];
    let ran = std::thread::scope(|scope| {
        let writes = scope.spawn(|| worker.exec_within(LATE, &args));
        std::thread::sleep(BEFORE);
        match fault {
            Fault::Killed => victim.kill()?,
            Fault::Silent => fleet.lab.unplug(victim.index())?,
        }
        writes.join().map_err(|_| anyhow::anyhow!("the writers' thread failed"))?
    })?;
    match fault {
        Fault::Killed => drop(fleet.lab.boot_again([victim.index()])?),
        Fault::Silent => fleet.lab.plug(victim.index())?,
    }
    ran.ended(0)?.json()
}

/// Waits until all three members of the store and all three API servers are well, and clients reach one; the host of
/// the store's leader.
fn settled(fleet: &Fleet, hosts: &[Host]) -> Result<u8> {
    let worker = fleet.lab.host(WORKER);
    let leads = hosts[0].eventually(ENTER, "the control plane is whole", |_| {
        let mut leader = None;
        for host in &hosts[..CONTROL.len()] {
            let (ready, member, leads) = health(host)?;
            ensure!(ready == "ok", "the API server of {} says {ready}", host.name());
            if member == leads {
                leader = Some(host.index());
            }
        }
        leader.context("no member says that it leads")
    })?;
    worker.eventually(LATE, "the balancer leads to an API server", |host| {
        let ran = host.exec(&["curl", "-sk", "-m", "2", "https://127.0.0.1:6444/readyz"])?;
        ensure!(ran.stdout == "ok", "it says {}", ran.stdout);
        Ok(())
    })?;
    Ok(leads)
}

/// What a host's API server says of itself, its member of the store, and who leads the store for it.
fn health(host: &Host) -> Result<(String, u64, u64)> {
    let url = format!("https://{}:6443/readyz", host.address());
    let ready = host.exec(&["curl", "-sk", "-m", "2", &url])?.stdout;
    let said = host.etcdctl(CLUSTER, &["endpoint", "status", "-w", "json"])?.json()?;
    let number = |value: &Value| value.as_u64().context("etcdctl prints something else");
    let status = &said[0]["Status"];
    Ok((ready, number(&status["header"]["member_id"])?, number(&status["leader"])?))
}

/// Gives a member of the store another timing; kubelet starts it anew.
fn retime(host: &Host, beat: u32, election: u32) -> Result<()> {
    let file = "/etc/kubernetes/manifests/etcd.yaml";
    host.shell(&format!(
        "sed -e 's/--heartbeat-interval=.*/--heartbeat-interval={beat}/' \
         -e 's/--election-timeout=.*/--election-timeout={election}/' {file} >/root/etcd.yaml; \
         cmp -s /root/etcd.yaml {file} || cp /root/etcd.yaml {file}"
    ))?;
    let wanted = format!("election-timeout={election}");
    host.eventually(ENTER, "the store runs with its timing", |host| {
        let ran = host.exec(&["pgrep", "-af", "^(/usr/bin/)?etcd "])?;
        ensure!(ran.stdout.contains(&wanted), "it runs as {}", ran.stdout);
        Ok(())
    })
}
