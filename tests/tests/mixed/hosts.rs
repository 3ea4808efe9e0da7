//! Upgrades on hosts with the packages of the previous release: by a new agent that fails its trial, by the package
//! manager, over the mesh; and the relay's. A cluster serves throughout. Only root can have such hosts.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use qb_tests::fleet::{Fleet, LATE};
use qb_tests::lab::{Host, Kind};
use qb_tests::releases::{self, Release, Upgrade};
use qb_tests::wait::eventually;

/// The cluster.
const CLUSTER: &str = "clus100";
/// The nodes, all of them in the cluster.
const NODES: [u8; 3] = [2, 3, 4];

struct Hosts {
    fleet: Fleet,
    nodes: Vec<Host>,
    old: Release,
    new: Release,
    /// Processes of the cluster on each host: they are never started anew.
    serving: Vec<BTreeMap<String, u32>>,
}

type Stage = (&'static str, fn(&mut Hosts) -> Result<()>);

const STAGES: &[Stage] = &[
    ("install", install),
    ("cluster", cluster),
    ("failed-trial", failed_trial),
    ("by-package", by_package),
    ("over-the-mesh", over_the_mesh),
    ("relay", relay),
    ("package-after", package_after),
];

#[test]
fn hosts_of_the_previous_release_are_upgraded_while_a_cluster_serves() -> Result<()> {
    if !rustix::process::geteuid().is_root() {
        qb_tests::skipped("only root can have a laboratory, so no host is upgraded");
        return Ok(());
    }
    let Some(Upgrade { old, new }) = releases::upgrade()? else { return Ok(()) };
    let begun = Instant::now();
    let fleet = Fleet::create_of("t-mixed", "lyon", old.packages.clone(), old.binaries.qb.clone())?;
    eprintln!("hosts: relay {:.1} s", begun.elapsed().as_secs_f32());
    let mut up = Hosts { fleet, nodes: Vec::new(), old, new, serving: Vec::new() };
    for (name, stage) in STAGES {
        let began = Instant::now();
        let done = stage(&mut up);
        eprintln!("hosts: {name} {:.1} s", began.elapsed().as_secs_f32());
        if let Err(e) = done {
            bail!("{}\n{name}: {e:#}", up.fleet.journals());
        }
    }
    Ok(())
}

impl Hosts {
    fn node(&self, index: u8) -> &Host {
        self.nodes.iter().find(|host| host.index() == index).unwrap_or_else(|| unreachable!("a node"))
    }

    /// The site goes on: an order is carried out, the cluster is well, and its processes are the ones that it began with.
    fn goes_on(&self, value: &str) -> Result<()> {
        for host in &self.nodes {
            self.fleet.await_state(host, "attached")?;
            self.fleet.await_ready(host, CLUSTER, &NODES)?;
        }
        self.fleet.near(2, &["node", "label", "h3", &format!("after={value}"), "-y"])?.ended(0)?;
        let now = self.nodes.iter().map(Host::workloads).collect::<Result<Vec<_>>>()?;
        ensure!(now == self.serving, "units were {:?}, now {now:?}", self.serving);
        Ok(())
    }
}

/// The old release's packages, as its customers installed them.
fn install(up: &mut Hosts) -> Result<()> {
    up.fleet.create_site()?;
    up.nodes = up.fleet.machines(NODES, &Kind::default())?;
    let fleet = &up.fleet;
    fleet.install_all_by_hand(&up.nodes)?;
    fleet.await_knocks(&NODES)?;
    fleet.authorize(&up.nodes)?;
    up.nodes.iter().try_for_each(|host| fleet.await_version(host, &up.old.version))
}

fn cluster(up: &mut Hosts) -> Result<()> {
    let fleet = &up.fleet;
    fleet.near(2, &["cluster", "create", CLUSTER, "-y"])?.ended(0)?;
    fleet.near(2, &["cluster", "attach", CLUSTER, "h2", "h3", "h4", "-y"])?.ended(0)?;
    fleet.await_ready(up.node(2), CLUSTER, &NODES)?;
    up.node(2).eventually(LATE, "three vote", |host| {
        let voters = fleet.local(host, "")?["voters"].as_array().map_or(0, Vec::len);
        ensure!(voters == 3, "{voters}");
        Ok(())
    })?;
    up.serving = up.nodes.iter().map(Host::workloads).collect::<Result<Vec<_>>>()?;
    ensure!(up.serving.iter().all(|units| !units.is_empty()), "{:?}", up.serving);
    up.goes_on("cluster")
}

/// The new agent takes over, then its executor does not start: both programs of before come back by themselves, and go
/// on from what the new one left.
fn failed_trial(up: &mut Hosts) -> Result<()> {
    let broken = up.fleet.dir.path().join("broken");
    std::fs::create_dir_all(&broken)?;
    std::fs::copy(&up.new.binaries.agent, broken.join("qb-agent"))?;
    std::fs::copy("/bin/false", broken.join("qb-exec")).context("no program that fails")?;
    let file = up.fleet.agent_bundle(&up.new.version, &broken)?;
    let ran = up.fleet.near(3, &["agent", "upgrade", &file, "--first", "h2", "-y", "--wait=80s"])?;
    ensure!(ran.code != 0, "a broken version went through: {}", ran.stdout);
    up.node(2).eventually(LATE, "the upgrade is halted", |host| {
        let upgrade = up.fleet.local(host, "")?["agent_upgrade"].clone();
        ensure!(upgrade["state"] == "halted", "it is {upgrade}");
        Ok(())
    })?;
    up.nodes.iter().try_for_each(|host| up.fleet.await_version(host, &up.old.version))?;
    up.goes_on("trial")
}

/// One host gets the new package, while the others stay as they are.
fn by_package(up: &mut Hosts) -> Result<()> {
    up.fleet.install(up.node(4), &up.new.packages.deb("qb-agent")?)?;
    up.fleet.await_version(up.node(4), &up.new.version)?;
    up.goes_on("package")
}

/// An owner's signature brings the others there, by the new command line in the old one's folder.
fn over_the_mesh(up: &mut Hosts) -> Result<()> {
    up.fleet.upgrade_to(&up.new, &up.nodes)?;
    up.goes_on("mesh")
}

/// The relay's new package goes on with the sites of the old one, under the same key.
fn relay(up: &mut Hosts) -> Result<()> {
    up.fleet.upgrade_relay(&up.new)?;
    eventually(LATE, "an order goes through the relay", || {
        up.fleet.far(&["node", "label", "h4", "after=relay", "-y"])?.ended(0)
    })?;
    up.fleet.run(&["site", "verify"])?.ended(0)?;
    up.goes_on("relay")
}

/// The package manager brings a host what it runs already; then the audit is whole from the first day on.
fn package_after(up: &mut Hosts) -> Result<()> {
    up.fleet.install(up.node(2), &up.new.packages.deb("qb-agent")?)?;
    up.fleet.await_version(up.node(2), &up.new.version)?;
    up.goes_on("packages")?;
    up.fleet.near(2, &["audit", "verify"])?.ended(0).map(drop)
}
