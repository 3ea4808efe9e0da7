//! A disk that was cloned to a second machine.

use anyhow::{Context as _, Result, ensure};
use qb_tests::wait::eventually;
use serde_json::Value;

use super::{Fixture, GROWN, SOON, play};

#[test]
fn two_machines_with_one_key_are_both_put_out_and_named() {
    play(5, cloned);
}

fn cloned(fixture: &mut Fixture) -> Result<()> {
    // Four nodes, three of them vote; the fifth machine gets a copy of a voter's disk.
    fixture.grow(4, 3)?;
    let voters = fixture.site.view()?.voters;
    let victim = voters.iter().find(|v| !v.leader && v.host != "node-1").context("a voter")?.host.clone();
    let machine: u8 = victim.strip_prefix("node-").context("a number")?.parse()?;
    fixture.site.agent(&victim)?.kill();
    let (from, to) =
        (fixture.site.agent(&victim)?.state.clone(), fixture.site.agent("node-5")?.state.clone());
    let copied = std::process::Command::new("cp").args(["-a", "--"]).args([&from, &to]).status()?;
    ensure!(copied.success(), "the disk is copied");
    fixture.start(machine)?;
    fixture.start(5)?;
    let site = &mut fixture.site;
    let places = [format!("{victim} at 10.77.7.{}", 10 + machine), "node-5 at 10.77.7.15".to_owned()];
    eventually(SOON, "an alert names both machines", || {
        let alerts: Vec<Value> = site.get("/alerts")?;
        let text = alerts.iter().find(|a| a["rule"] == "node-quarantined").context("no alert")?.to_string();
        ensure!(places.iter().all(|place| text.contains(place)), "{text}");
        ensure!(text.contains("qb-agent identity reset"), "no remedy: {text}");
        Ok(())
    })?;
    eventually(GROWN, "another node votes in its place", || {
        let voters = site.view()?.voters;
        ensure!(voters.len() == 3 && voters.iter().all(|v| v.host != victim && v.connected), "{voters:?}");
        Ok(())
    })?;
    for clone in [machine, 5] {
        fixture.says(clone, "this node is under quarantine")?;
    }
    // One of them starts anew, and an administrator lets the other one in again.
    let copy = fixture.site.agent("node-5")?;
    copy.kill();
    let state = copy.state.to_string_lossy().into_owned();
    let program = qb_tests::binaries::Binaries::find()?.agent;
    let exec = fixture.site.dir.join("no-executor");
    let reset = std::process::Command::new(program)
        .args(["identity", "reset", "--yes", "--state", &state, "--exec-state"])
        .arg(exec)
        .output()?;
    ensure!(reset.status.success(), "{}", String::from_utf8_lossy(&reset.stderr));
    fixture.site.qb.ok(&["node", "authorize", &victim, "-y"])?;
    let site = &mut fixture.site;
    eventually(SOON, "it is back", || {
        let node = site.nodes()?.into_iter().find(|n| n.name == victim).context("it is listed")?;
        ensure!(
            node.waiting_on.is_none() && node.report_age_ms.is_some_and(|age| age < 3_000),
            "{:?}",
            node.waiting_on
        );
        Ok(())
    })?;
    fixture.start(5)?;
    fixture.admit_one("node-5")
}

impl Fixture {
    /// A machine that was reset knocks as a new node.
    fn admit_one(&mut self, name: &str) -> Result<()> {
        let site = &mut self.site;
        eventually(SOON, "it knocks as a new node", || {
            let waits = site.nodes()?.iter().any(|n| n.name == name && n.state == "waiting");
            ensure!(waits);
            Ok(())
        })
    }
}
