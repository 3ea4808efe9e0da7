//! An owner compacts the trust log, and people go on logging in.

use anyhow::{Context as _, Result, ensure};
use qb_tests::binaries::Binaries;
use qb_tests::oidc::Provider;
use qb_tests::relay::Door;
use qb_tests::signing::Signatory;
use qb_tests::site::Site;
use qb_tests::wait::eventually;
use serde_json::Value;

use super::Company;
use crate::through_relay::Linked;
use crate::{SOON, cluster_is};

#[test]
fn people_log_in_after_a_compaction_of_the_trust_log() {
    let exec = Binaries::find().and_then(Binaries::with_exec).expect("the programs").exec;
    let apart =
        |site: &mut Site| site.agents.iter_mut().for_each(|agent| agent.executor = Some(exec.clone()));
    let (mut linked, at_relay) = Linked::founded(217, apart).expect("a site starts");
    let provider = Provider::open_https(&linked.site.dir.join("provider")).expect("the provider starts");
    let result = Company { linked: &mut linked, provider, at_relay }.compaction();
    linked.or_logs(result);
}

/// How many changes a door's trust log has dropped.
fn dropped(door: &Door) -> Result<usize> {
    let proof: Value = door.get("/v1/sites/lyon/attestation")?;
    let lines = proof["trust"].as_array().context("no trust log")?.iter();
    Ok(lines
        .filter(|line| line["envelope"].as_str().is_some_and(|text| text.starts_with("dropped change")))
        .count())
}

impl Company<'_> {
    fn compaction(&mut self) -> Result<()> {
        self.machines_fetch_the_keys()?;
        let (relay, owner) = (self.linked.relay.url(), self.linked.site.qb.clone());
        let ana = self.log_in("ana", &relay)?.1;
        owner.ok(&["cluster", "create", "shop", "-y"])?;
        ana.ok(&["cluster", "attach", "shop", "node-2", "-y"])?;
        cluster_is(&mut self.linked.site, "shop", "ready")?;
        let is_advised = |guest: &str| -> Result<bool> {
            let key = Signatory::fresh(guest)?.public_key().to_string();
            owner.ok(&["admin", "add", guest, "--role", "viewer", "--public-key", &key, "-y"])?;
            let removed = owner.run(&["admin", "remove", guest, "--confirm", guest, "-y"])?.ended(0)?;
            Ok(removed.stderr.contains("qb admin compact"))
        };
        for guest in ["bob", "eve", "jon"] {
            ensure!(!is_advised(guest)?);
        }
        owner.ok(&["admin", "compact", "-y"])?;
        let again = owner.run(&["admin", "compact", "-y"])?;
        ensure!(again.code != 0 && again.stderr.contains("too few changes"), "{again:?}");
        // Only the removals since then count.
        for number in 1..=16 {
            ensure!(is_advised(&format!("guest-{number}"))? == (number == 16), "after {number} removals");
        }
        owner.ok(&["admin", "compact", "-y"])?;

        self.provider.rotate()?;
        for address in [relay.clone(), self.linked.site.agents[0].url()] {
            self.log_in("ana", &address)?.0.ended(0)?;
        }
        // The executors verify this order, which a login signs, by the shorter log.
        let (ran, new_computer) = self.log_in("ana", &relay)?;
        ran.ended(0)?;
        new_computer.ok(&["cluster", "attach", "shop", "node-3", "-y"])?;
        cluster_is(&mut self.linked.site, "shop", "ready")?;
        owner.ok(&["site", "verify"])?;
        owner.ok(&["admin", "review"])?;
        eventually(SOON, "the audit verifies", || owner.ok(&["audit", "verify"]).map(drop))?;

        self.linked.relay.restart_with_settings("")?;
        eventually(SOON, "the relay has stored the shorter log", || {
            let count = dropped(&self.linked.relay.log_in(&self.linked.site.founder()?)?)?;
            ensure!(count == 39, "{count} changes are dropped");
            Ok(())
        })
    }
}
