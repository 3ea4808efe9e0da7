//! Agents are replaced where they are: there and back, as by an upgrade that fails its trial, and for good.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use qb_tests::wait::eventually;
use qb_tests::{process, releases};
use serde_json::Value;

use super::{LATE, Mixed, SOON};

impl Mixed {
    /// Ends a node's agent and starts that of a release in its place: it goes on with all it had.
    fn becomes(&mut self, node: &str, kind: usize) -> Result<()> {
        self.runs(node, self.kinds[kind].agent.clone())
    }

    /// The same with any agent's program.
    fn runs(&mut self, node: &str, program: PathBuf) -> Result<()> {
        let before = self.site.desired()?;
        let voted = self.votes(node)?;
        let agent = self.site.agent(node)?;
        let clusters = agent.cluster_dirs();
        agent.stop()?;
        agent.program = program;
        self.site.start_one(node)?;
        self.all_report(5)?;
        self.serves(3)?;
        let now = self.site.desired()?;
        ensure!(now == before, "the site is another: {before} {now}");
        ensure!(self.site.agent(node)?.cluster_dirs() == clusters, "{node} has other clusters");
        ensure!(self.votes(node)? == voted, "the restart changed whether {node} votes; before: {voted}");
        self.settled().map(drop)
    }

    fn votes(&mut self, node: &str) -> Result<bool> {
        Ok(self.site.view()?.voters.iter().any(|v| v.host == node))
    }

    /// A node of the old release that votes, or one that does not.
    fn old_node(&mut self, votes: bool) -> Result<String> {
        let program = self.kinds[self.old].agent.clone();
        let old = self.site.agents.iter().filter(|a| a.program == program).map(|a| a.spec.name.clone());
        for name in old.collect::<Vec<_>>() {
            if self.votes(&name)? == votes {
                return Ok(name);
            }
        }
        anyhow::bail!("no such node of the old release, voting: {votes}")
    }
}

/// A voter goes on by its log, another node by the state that it wrote down: each gets the new agent, and its old one
/// again.
pub(super) fn there_and_back(mixed: &mut Mixed) -> Result<()> {
    for votes in [true, false] {
        let (node, old) = (mixed.old_node(votes)?, mixed.old);
        mixed.becomes(&node, 1 - old)?;
        mixed.labelled("new")?;
        mixed.becomes(&node, old)?;
        mixed.labelled("old")?;
    }
    mixed.verified().map(drop)
}

/// A voter of the old release runs each release that came after it, and returns: the site has three releases meanwhile.
pub(super) fn releases_between(mixed: &mut Mixed) -> Result<()> {
    for release in releases::after(&mixed.release)? {
        let node = mixed.old_node(true)?;
        mixed.runs(&node, release.binaries.agent)?;
        mixed.labelled(&release.version)?;
        mixed.verified()?;
        mixed.becomes(&node, mixed.old)?;
    }
    Ok(())
}

/// Most voters are lost: an owner's signature begins an epoch, in which nodes of both releases meet again. The site of
/// the old release goes on from what is left, the other one from a backup that the other command line took.
pub(super) fn recovered(mixed: &mut Mixed) -> Result<()> {
    let backup = mixed.site.dir.join("lyon.backup").to_string_lossy().into_owned();
    mixed.order(&["site", "backup", &backup, "--no-passphrase"])?;
    let leader = mixed.site.wait_for_leader()?;
    let voters = mixed.site.view()?.voters;
    let left = voters.iter().find(|v| v.host != leader).context("voters")?.host.clone();
    let lost: Vec<_> = voters.into_iter().map(|v| v.host).filter(|host| *host != left).collect();
    for voter in &lost {
        mixed.site.agent(voter)?.kill();
    }
    let order: &[&str] = if mixed.old == 0 { &["site", "recover"] } else { &["site", "restore", &backup] };
    let order = [order, &["--force", "--confirm", "lyon"]].concat();
    let door = format!("unix:{}", mixed.site.agent(&left)?.socket().display());
    let qb = mixed.qb(mixed.orders % 2);
    eventually(SOON, "the site goes on", || qb.ok(&[&["--door", &door][..], &order].concat()))?;
    if mixed.old == 1 {
        // Signed only over what the restored site has signed itself.
        eventually(SOON, "the restored site may act again", || {
            mixed.order_at(&left, &["site", "resume", "-y"]).map(drop)
        })?;
    }
    for voter in &lost {
        mixed.site.start_one(voter)?;
    }
    for kind in 0..2 {
        let qb = mixed.qb(kind);
        eventually(SOON, "every door proves the new epoch", || {
            let shown: Value = serde_json::from_str(&qb.run(&["site", "verify", "-o", "json"])?.stdout)?;
            let doors = shown["doors"].as_array().context("no doors")?;
            let there = doors.iter().filter(|d| d["verified"] == true && d["epoch"] == 1).count();
            ensure!(there == 6, "{there}: {shown}");
            Ok(())
        })?;
    }
    mixed.all_report(5)?;
    // The epoch begins with one voter. The site adds others, and replaces them until each rack has one.
    eventually(LATE, "each rack has a voter again", || {
        let voters = Vec::from_iter(mixed.site.view()?.voters.into_iter().map(|voter| voter.host));
        let voting = mixed.site.agents.iter().filter(|agent| voters.contains(&agent.spec.name));
        let racks = BTreeSet::from_iter(voting.map(|agent| &agent.spec.zone));
        ensure!(voters.len() == 3 && racks.len() == 3, "{voters:?} vote");
        Ok(())
    })?;
    mixed.labelled("epoch")
}

/// One after the other, every node and the relay get this release; then the site is of one, goes on, and takes orders
/// of feature level 2.
pub(super) fn upgraded(mixed: &mut Mixed) -> Result<()> {
    let (old, new) = (mixed.old, 1 - mixed.old);
    let qb = mixed.qb(new);
    let program = mixed.kinds[old].agent.clone();
    let nodes = mixed.site.agents.iter().filter(|a| a.program == program).map(|a| a.spec.name.clone());
    for node in nodes.collect::<Vec<_>>() {
        mixed.becomes(&node, new)?;
    }
    mixed.relay.kill();
    mixed.relay.program.clone_from(&mixed.kinds[new].relay);
    mixed.relay.start()?;
    mixed.labelled("upgraded")?;
    mixed.qb(old).ok(&["audit", "verify"])?;
    qb.ok(&["node", "rename", "node-5", "web-7", "-y"])?;
    mixed.settled()?;
    qb.ok(&["node", "rename", "web-7", "node-5", "-y"])?;
    mixed.verified().map(drop)
}

/// At feature level 2 a voter of the first release stops and names the remedy; the node goes on with a newer one.
pub(super) fn no_way_back(mixed: &mut Mixed) -> Result<()> {
    if !mixed.release.is_first() {
        return Ok(());
    }
    let old = mixed.release.binaries.agent.clone();
    let voter = mixed.site.view()?.voters.first().context("nobody votes")?.host.clone();
    let agent = mixed.site.agent(&voter)?;
    agent.stop()?;
    let new = std::mem::replace(&mut agent.program, old);
    agent.start()?;
    eventually(SOON, "the old agent stops and says why", || {
        let said = process::tail(&agent.log, 20);
        ensure!(agent.ended().is_some() && said.contains("install a newer"), "{said}");
        Ok(())
    })?;
    agent.program = new;
    mixed.site.start_one(&voter)?;
    mixed.all_report(5)?;
    mixed.serves(3)
}
