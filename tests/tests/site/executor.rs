//! A site where each node's executor is a process of its own beside the agent.

use anyhow::{Context as _, Result, ensure};
use qb_tests::binaries::Binaries;
use qb_tests::kubernetes::sham_folder;
use qb_tests::site::Site;
use qb_tests::wait::eventually;

use crate::{Fixture, SOON, cluster_is, made, or_logs, pooled, started, waiting};

/// A site whose agents have their executors beside them.
fn apart(net: u8) -> Result<Fixture> {
    let mut fixture = made(net)?;
    let program = Binaries::find()?.with_exec()?.exec;
    for agent in &mut fixture.site.agents {
        agent.executor = Some(program.clone());
    }
    Ok(fixture)
}

#[test]
fn a_cluster_lives_by_executors_that_are_killed() {
    let mut fixture = apart(199).and_then(started).and_then(pooled).expect("a site starts");
    let result = killed(&mut fixture.site);
    or_logs(&fixture, result);
}

fn killed(site: &mut Site) -> Result<()> {
    site.qb.ok(&["cluster", "create", "clus100", "-y"])?;
    site.qb.ok(&["cluster", "attach", "clus100", "node-2", "node-3", "-y", "--no-wait"])?;
    // At whatever step it is: each start goes on a little further. The agents stay.
    let agents = [site.agent("node-2")?.pid()?, site.agent("node-3")?.pid()?];
    for _ in 0..4 {
        for name in ["node-2", "node-3"] {
            site.agent(name)?.kill_executor();
            site.agent(name)?.start_executor()?;
        }
    }
    cluster_is(site, "clus100", "ready")?;
    // Away, it is the one thing that the order waits for, and said so.
    site.agent("node-4")?.kill_executor();
    site.qb.ok(&["cluster", "attach", "clus100", "node-4", "-y", "--no-wait"])?;
    eventually(SOON, "the node says that its executor is away", || {
        let nodes = site.nodes()?;
        let node = nodes.iter().find(|n| n.name == "node-4").context("node-4")?;
        let said = format!("{:?}", node.waiting_on);
        ensure!(said.contains("the executor"), "{said}");
        Ok(())
    })?;
    site.agent("node-4")?.start_executor()?;
    cluster_is(site, "clus100", "ready")?;
    let now = [site.agent("node-2")?.pid()?, site.agent("node-3")?.pid()?];
    ensure!(agents == now, "agents lived on");
    site.qb.ok(&["cluster", "detach", "clus100", "node-4", "-y"])?;
    site.qb.ok(&["cluster", "delete", "clus100", "--confirm", "clus100", "-y"])?;
    for agent in &site.agents {
        let left = agent.cluster_dirs();
        ensure!(left.is_empty(), "{}: {left:?}", agent.spec.name);
    }
    Ok(())
}

#[test]
fn a_machine_in_the_pool_fetches_and_unpacks_a_pushed_bundle_without_an_order() {
    let mut fixture = apart(203).and_then(started).and_then(pooled).expect("a site starts");
    let result = ahead(&mut fixture.site);
    or_logs(&fixture, result);
}

fn ahead(site: &mut Site) -> Result<()> {
    let disk = rustix::fs::statvfs(&site.dir)?;
    if disk.f_bavail * disk.f_frsize < 10 << 30 {
        qb_tests::skipped("less than 10 GiB are free, so agents fetch nothing ahead");
        return Ok(());
    }
    let (from, file) = (site.dir.join("files"), site.dir.join("k8s.qbb").display().to_string());
    sham_folder(&from, 1_000)?;
    let from = from.display().to_string();
    let build = ["bundle", "build", "--driver=kubeadm", "--version=1.36.2", "--from", &from, "-o", &file];
    let digest: qb_model::Digest = site.qb.ok(&build)?.stdout.trim().parse()?;
    let key = site.qb.ok(&["key", "export-public", "lyon-publisher"])?.stdout;
    site.qb.ok(&["bundle", "trust", "acme", key.trim(), "-y"])?;
    let door = format!("unix:{}", site.agent("node-1")?.socket().display());
    site.qb.ok(&["--door", &door, "bundle", "push", &file])?;
    let tree = format!("exec/ahead/{}/bin/kubelet", qb_drivers::bundle::directory_name(&digest));
    eventually(2 * SOON, "the door and another machine have unpacked it", || {
        let unpacked = site.agents.iter().filter(|agent| agent.state.join(&tree).is_file()).count();
        ensure!(unpacked >= 2, "{unpacked} have");
        Ok(())
    })?;
    // Only a file that was fetched may be deleted for the sake of other copies.
    let mark = format!("blobs/{digest}.fetched");
    ensure!(!site.agent("node-1")?.state.join(&mark).exists(), "the door may let go of the pushed file");
    ensure!(site.agents.iter().any(|agent| agent.state.join(&mark).exists()), "no machine may");
    Ok(())
}

#[test]
fn an_agent_starts_without_its_executor_and_knocks_when_it_is_there() {
    let mut fixture = apart(201).expect("a site is made");
    let result = late(&mut fixture.site);
    or_logs(&fixture, result);
}

fn late(site: &mut Site) -> Result<()> {
    let agent = site.agent("node-5")?;
    let program = agent.executor.take();
    agent.options = vec![format!("--exec-socket={}", agent.state.join("exec.sock").display())];
    // Every door answers, though nobody carries out anything behind one of them.
    site.start()?;
    waiting(site, 4)?;
    let agent = site.agent("node-5")?;
    let log = agent.tail(50);
    ensure!(log.contains("waiting for the executor"), "{log}");
    agent.executor = program;
    agent.start_executor()?;
    waiting(site, 5)?;
    site.qb.ok(&["node", "authorize", "--waiting", "-y"])?;
    eventually(SOON, "it is in the pool", || {
        let pool = site.nodes()?.iter().filter(|n| n.state == "pool" && n.waiting_on.is_none()).count();
        ensure!(pool == 5, "{pool}");
        Ok(())
    })?;
    // An executor that restarts has lost the list of members, so the agent must notice that between two of its requests, too.
    let agent = site.agent("node-2")?;
    let starts = |log: String| log.matches("the executor answers and is ready").count();
    let before = starts(agent.tail(usize::MAX));
    agent.kill_executor();
    agent.start_executor()?;
    eventually(SOON, "the agent notices the restart", || {
        ensure!(starts(agent.tail(usize::MAX)) > before, "it has not");
        Ok(())
    })
}

#[test]
fn orders_for_a_cluster_that_is_being_deleted_say_so() {
    let mut fixture = apart(195).and_then(started).and_then(pooled).expect("a site starts");
    let result = half_deleted(&mut fixture.site);
    or_logs(&fixture, result);
}

fn half_deleted(site: &mut Site) -> Result<()> {
    site.qb.ok(&["cluster", "create", "old", "-y"])?;
    site.qb.ok(&["cluster", "attach", "old", "node-2", "-y"])?;
    site.agent("node-2")?.kill_executor();
    site.qb.ok(&["cluster", "delete", "old", "--confirm", "old", "--no-wait"])?;
    for order in
        ["delete old --confirm old", "delete old --plan", "detach old node-2 -y", "attach old node-3 -y"]
    {
        let ran = site.qb.run(&Vec::from_iter(["cluster"].into_iter().chain(order.split(' '))))?.ended(3)?;
        let said = ran.stdout + &ran.stderr;
        ensure!(said.contains("being deleted"), "{order}: {said}");
    }
    Ok(())
}
