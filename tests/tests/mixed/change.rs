//! What is ordered, and what has to outlive its leader.

use anyhow::{Context as _, Result, bail, ensure};
use qb_model::limits::FEATURE_LEVEL;
use qb_tests::wait::eventually;

use super::{FOUNDERS, LATE, Mixed, SOON};

/// A cluster that serves throughout.
pub(super) const CLUSTER: &str = "clus100";

impl Mixed {
    /// Waits until the cluster serves, all members through and well.
    pub(super) fn serves(&mut self, members: usize) -> Result<()> {
        eventually(SOON, "the cluster serves", || {
            let cluster = self.site.cluster(CLUSTER)?;
            ensure!(cluster.state == "ready", "it is {}: {:?}", cluster.state, cluster.waiting_on);
            ensure!(cluster.members.len() == members, "{} members", cluster.members.len());
            let unwell = cluster.members.iter().find(|m| !m.unwell.is_empty());
            ensure!(unwell.is_none(), "{unwell:?}");
            Ok(())
        })
    }

    /// Waits until somebody leads who is not this node.
    fn led_by_another(&mut self, than: &str) -> Result<String> {
        eventually(SOON, "another node leads", || {
            let leader = self.site.leader()?;
            ensure!(leader != than, "{leader} is said to lead");
            Ok(leader)
        })
    }

    /// The leader, once that is a node of the founder's release (0) or of the other (1). Whoever else leads, as after a
    /// moment in which this machine was busy, is ended until then.
    fn led_by(&mut self, kind: usize) -> Result<String> {
        eventually(LATE, "a node of this release leads", || {
            let leader = self.site.leader()?;
            if FOUNDERS.contains(&leader.as_str()) == (kind == 0) {
                return Ok(leader);
            }
            self.site.agent(&leader)?.kill();
            let next = self.led_by_another(&leader)?;
            self.site.start_one(&leader)?;
            bail!("{leader} led, then {next}")
        })
    }

    /// Sets a label by one order and sees it at every door.
    pub(super) fn labelled(&mut self, value: &str) -> Result<()> {
        self.order(&["node", "label", "node-3", &format!("told={value}"), "-y"])?;
        self.settled()?;
        let label = format!("told={value}");
        let there = self.site.nodes()?.iter().any(|n| n.name == "node-3" && n.labels.contains(&label));
        ensure!(there, "node-3 has no label {label}");
        Ok(())
    }
}

/// A cluster over both releases: one command line plans it, the other orders exactly that.
pub(super) fn cluster(mixed: &mut Mixed) -> Result<()> {
    mixed.order(&["cluster", "create", CLUSTER, "-y"])?;
    mixed.settled()?;
    let args = ["cluster", "attach", CLUSTER, "node-1", "node-2", "node-3"];
    let plan = mixed.order(&[&args[..], &["--plan", "-o", "json"]].concat())?.json()?;
    let digest = plan["digest"].as_str().with_context(|| format!("no digest: {plan}"))?.to_owned();
    mixed.order(&[&args[..], &["--expect", &digest, "-y"]].concat())?;
    mixed.serves(3)
}

/// Orders of feature level 2, if the old release knows it: the first raises the site to that level, at which it then
/// lives with a release that knows no higher one. Each is taken back by the other command line.
pub(super) fn level_2(mixed: &mut Mixed) -> Result<()> {
    if mixed.release.is_first() {
        return Ok(());
    }
    for line in [
        "node rename node-5 spare",
        "node rename spare node-5",
        "alert silence unit-failed --on node-2 --for 2h --reason ticket",
        "alert unsilence unit-failed --on node-2",
        "alert threshold store-slow --warning 50",
        "alert threshold store-slow --reset",
        "heal pause",
        "heal resume",
        // These stay, and are part of every later snapshot.
        "backup schedule --every 15m",
        "node policy --drain-upgrades off",
    ] {
        mixed.order(&line.split(' ').chain(["-y"]).collect::<Vec<_>>())?;
        mixed.settled()?;
    }
    for door in mixed.doors() {
        for kind in 0..2 {
            let shown = mixed.qb(kind).json(&["--door", &door, "backup", "schedule"])?;
            ensure!(shown["schedule"]["every_minutes"] == 15, "{door}: {shown}");
        }
    }
    Ok(())
}

/// Orders of feature level 3, if the old release knows it: each command line changes one field of the same setting.
pub(super) fn level_3(mixed: &mut Mixed) -> Result<()> {
    if mixed.release.feature_level() < 3 {
        return Ok(());
    }
    for field in ["--force", "--timeout=90s"] {
        mixed.order(&["node", "drain-policy", field, "-y"])?;
        mixed.settled()?;
    }
    for door in mixed.doors() {
        for kind in 0..2 {
            let shown = mixed.qb(kind).json(&["--door", &door, "node", "drain-policy"])?;
            ensure!(shown["force"] == true && shown["timeout_s"] == 90, "{door}: {shown}");
        }
    }
    Ok(())
}

/// The founder dies, the other release leads, and all goes on.
pub(super) fn founder_killed(mixed: &mut Mixed) -> Result<()> {
    let founder = mixed.led_by(0)?;
    mixed.too_new()?;
    mixed.site.agent(&founder)?.kill();
    let leader = mixed.led_by_another(&founder)?;
    ensure!(!FOUNDERS.contains(&leader.as_str()), "{leader} leads");
    mixed.labelled("two")?;
    mixed.too_new()?;
    mixed.silent_everywhere(&founder)?;
    mixed.site.start_one(&founder)?;
    mixed.settled()?;
    mixed.all_report(5)?;
    mixed.serves(3)?;
    mixed.calm_everywhere()
}

impl Mixed {
    /// Orders with this release's command line what the old release does not know, at a door of each: nothing comes of
    /// it. A leader of this release says which agents are too old.
    fn too_new(&mut self) -> Result<()> {
        let order = match self.release.feature_level() {
            1 => "node rename node-5 spare",
            2 => "node drain-policy --force",
            3 => "heal etcd on",
            // The old release knows every order.
            FEATURE_LEVEL => return Ok(()),
            level => bail!("this test needs an order of feature level {}", level + 1),
        };
        let before = self.site.desired()?;
        let leader = self.site.wait_for_leader()?;
        let knows = self.site.agent(&leader)?.program == self.kinds[1 - self.old].agent;
        let qb = self.qb(1 - self.old);
        for node in ["node-4", "node-5"] {
            let door = format!("unix:{}", self.site.agent(node)?.socket().display());
            let line = Vec::from_iter(["--door", &door, "-y"].into_iter().chain(order.split(' ')));
            let ran = qb.run(&line)?.ended(3)?;
            ensure!(!knows || ran.stderr.contains("qb agent list"), "no remedy: {}", ran.stderr);
        }
        self.settled()?;
        ensure!(self.site.desired()? == before, "a refused order changed the site");
        Ok(())
    }
}

/// With one voter of the majority's release gone, nothing is proved but by both releases together.
pub(super) fn both_sign(mixed: &mut Mixed) -> Result<()> {
    let before = mixed.verified()?;
    let leader = mixed.led_by(1)?;
    mixed.site.agent(&leader)?.kill();
    mixed.led_by_another(&leader)?;
    mixed.labelled("three")?;
    eventually(SOON, "what is proved goes on", || {
        let now = mixed.verified()?;
        ensure!(now > before, "it is still {now}");
        Ok(())
    })?;
    mixed.site.start_one(&leader)?;
    mixed.all_report(5)
}

/// The audit is whole from the founding on. The command line of the first release cannot read orders of level 2.
pub(super) fn end(mixed: &mut Mixed) -> Result<()> {
    mixed.qb(1 - mixed.old).ok(&["audit", "verify"])?;
    if !mixed.release.is_first() {
        mixed.qb(mixed.old).ok(&["audit", "verify"])?;
    }
    // Where the old release founded the site, a fleet deletes the cluster. It comes last, since `qb` before 0.3 cannot read that.
    if mixed.old == 0 {
        super::fleet::joins(mixed)?;
    } else {
        mixed.order(&["cluster", "delete", CLUSTER, "--confirm", CLUSTER])?;
    }
    mixed.site.stop()
}
