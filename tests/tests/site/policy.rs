//! With real agents: several owners sign, recovery keys replace them.

use anyhow::{Context as _, Result, ensure};
use qb_tests::site::Site;
use qb_tests::wait::eventually;
use serde_json::Value;

use super::{Fixture, SOON, fresh, grown, or_logs, pooled};

/// Makes a key on this computer and returns its public half.
fn key(site: &Site, name: &str, kind: &str) -> Result<String> {
    site.qb.ok(&["key", "new", name, "--kind", kind, "--no-passphrase"])?;
    Ok(site.qb.ok(&["key", "export-public", name])?.stdout.trim().to_owned())
}

/// What waits for signatures.
fn open(site: &Site) -> Result<Vec<Value>> {
    let all = site.qb.json(&["intent", "list"])?;
    let all = all.as_array().cloned().context("a list")?;
    Ok(all.into_iter().filter(|i| i["state"] == "pending").collect())
}

/// A door may have started a moment ago, and be behind.
fn none_open(site: &Site) -> Result<()> {
    eventually(SOON, "nothing waits for signatures", || {
        let all = open(site)?;
        ensure!(all.is_empty(), "{all:?}");
        Ok(())
    })
}

fn admins(site: &Site) -> Result<Vec<String>> {
    let names = site.qb.ok(&["admin", "list", "-o", "name"])?.stdout;
    Ok(names.lines().map(str::to_owned).collect())
}

fn voting() -> Result<Fixture> {
    let mut fixture = pooled(fresh(75)?)?;
    grown(&mut fixture.site)?;
    Ok(fixture)
}

#[test]
fn two_owners_sign_and_recovery_keys_replace_them() {
    let mut fixture = voting().expect("a site starts");
    let result = two_owners(&mut fixture.site).and_then(|()| recovery(&fixture.site));
    or_logs(&fixture, result);
}

fn two_owners(site: &mut Site) -> Result<()> {
    let (ana, eve) = (key(site, "ana", "admin")?, key(site, "eve", "admin")?);
    site.qb.ok(&["admin", "add", "ana", "--role", "owner", "--public-key", &ana, "-y"])?;
    // A rule for two is made by two.
    let first = site.qb.run(&["policy", "set", "--owners-needed", "2", "-y"])?.ended(7)?;
    ensure!(first.stderr.contains("(ana can sign)"), "it does not say who is waited for: {}", first.stderr);
    let waits = open(site)?;
    ensure!(waits.len() == 1 && waits[0]["approvals"]["missing"] == serde_json::json!(["ana"]), "{waits:?}");
    let digest = waits[0]["digest"].as_str().context("a digest")?.to_owned();
    ensure!(site.view()?.waiting_on.iter().any(|w| w.code == "intent.signatures"), "nobody is told");
    // What waits survives whoever led; and it is read before it is signed.
    let leader = site.view()?.voters.into_iter().find(|v| v.leader).context("a leader")?.host;
    site.agent(&leader)?.kill();
    let approved = eventually(SOON, "the other owner signs", || {
        site.qb.ok(&["--key", "ana", "intent", "approve", &digest, "-y"])
    })?;
    ensure!(approved.stderr.contains("\"owners_needed\": 2"), "not shown: {}", approved.stderr);
    site.start_one(&leader)?;
    none_open(site)?;

    // From now on one owner alone adds nobody, and who is asked can wait for the other.
    let said =
        site.qb.run(&["admin", "add", "eve", "--role", "owner", "--public-key", &eve, "-y"])?.ended(7)?;
    ensure!(
        said.stderr.contains("expires in 6 d") || said.stderr.contains("expires in 7 d"),
        "{}",
        said.stderr
    );
    let said = site.qb.run(&["admin", "remove", "ana", "--confirm", "ana"])?.ended(3)?;
    ensure!(said.stderr.contains("--owners-needed 1"), "{}", said.stderr);
    ensure!(!admins(site)?.contains(&"eve".to_owned()));
    let taken_back = open(site)?[0]["digest"].as_str().context("a digest")?.to_owned();
    site.qb.ok(&["intent", "withdraw", &taken_back, "-y"])?;
    none_open(site)?;
    site.qb.run(&["--key", "ana", "intent", "approve", &taken_back, "-y"])?.ended(3)?;
    let log = site.dir.join("wait.log");
    let add = ["--wait=60s", "admin", "add", "rui", "--role", "viewer", "--public-key", &eve, "-y"];
    let mut waiting = site.qb.start(&add, &log)?;
    let digest = eventually(SOON, "it waits", || {
        Ok(open(site)?.first().and_then(|i| i["digest"].as_str()).context("nothing waits")?.to_owned())
    })?;
    site.qb.ok(&["--key", "ana", "intent", "approve", &digest, "-y"])?;
    eventually(SOON, "whoever waits is told", || {
        ensure!(waiting.ended().is_some_and(|status| status.success()), "{}", std::fs::read_to_string(&log)?);
        Ok(())
    })?;
    ensure!(admins(site)?.contains(&"rui".to_owned()));
    site.qb.ok(&["audit", "verify"]).map(drop)
}

fn recovery(site: &Site) -> Result<()> {
    let (spare, theirs, nina) =
        (key(site, "spare", "recovery")?, key(site, "theirs", "recovery")?, key(site, "nina", "admin")?);
    let both = |site: &Site, args: &[&str]| -> Result<()> {
        site.qb.run(args)?.ended(7)?;
        let digest = open(site)?[0]["digest"].as_str().context("a digest")?.to_owned();
        site.qb.ok(&["--key", "ana", "intent", "approve", &digest, "-y"]).map(drop)
    };
    both(site, &["recovery", "set", &spare, "-y"])?;
    // Both owners' keys are in wrong hands, and the thieves bring recovery keys of their own.
    both(site, &["recovery", "set", &theirs, "-y"])?;
    let shown = site.qb.json(&["recovery", "show"])?;
    ensure!(shown["recovery"]["keys"][0] == spare.as_str(), "the old ones do not stand: {shown}");
    ensure!(shown["next"]["recovery"]["keys"][0] == theirs.as_str(), "{shown}");
    eventually(SOON, "an alert says so", || {
        let alerts = site.qb.ok(&["alert", "list", "-o", "json"])?.stdout;
        ensure!(alerts.contains("recovery-keys-change"), "{alerts}");
        Ok(())
    })?;
    let owner = format!("nina={nina}");
    site.qb.run(&["recovery", "use", &owner, "--with", "theirs", "--confirm", "lyon"])?.ended(3)?;
    // Over the network, without any administrator's key.
    let door = format!("--door={}", site.agents[0].url());
    site.qb.ok(&[
        &door,
        "--key",
        "lost",
        "recovery",
        "use",
        &owner,
        "--with",
        "spare",
        "--confirm",
        "lyon",
    ])?;
    ensure!(admins(site)? == ["nina", "rui"], "{:?}", admins(site)?);
    site.qb.run(&["policy", "set", "--anchor-max-age", "2h", "-y"])?.ended(3)?;
    site.qb.ok(&["--key", "nina", "policy", "set", "--anchor-max-age", "2h", "-y"])?;
    ensure!(site.qb.json(&["recovery", "show"])?["next"].is_null());
    // The words on paper are that key.
    let words = site.qb.ok(&["key", "paper", "spare"])?.stdout;
    ensure!(words.split_whitespace().count() == 48, "24 words with their numbers: {}", words.lines().count());
    site.qb.ok(&["audit", "verify"]).map(drop)
}
