//! A site with more history than its state holds: voters archive the audit, and `qb` reads and verifies all of it.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_model::action::{Action, Label};
use qb_model::chain::{AuditKind, AuditRecord, tick_digest};
use qb_model::envelope::Envelope;
use qb_model::limits::{AUDIT_BYTES, PAYLOAD_BYTES};
use qb_model::wire;
use qb_tests::site::Site;
use qb_tests::wait::eventually;
use serde_json::Value;

use super::people::shell;
use super::through_relay::Linked;
use super::{GROWN, SOON, fresh, grown, or_logs, waiting};

const BEGINNING: &str = r#"
    qb node authorize node-1 -y
    qb key new ana --no-passphrase
    qb admin add ana --role owner --public-key "$(qb key export-public ana)" -y
    qb backup schedule --daily 30 -y"#;

/// Sends orders of the largest size.
pub(super) fn order(site: &mut Site, count: usize) -> Result<()> {
    let (founder, id, head) = (site.founder()?, site.view()?.id.parse()?, site.head()?);
    let node = site.nodes()?.iter().find(|node| node.name == "node-1").context("no node-1")?.id.parse()?;
    for n in 0..count {
        let label: Label =
            serde_json::from_value(serde_json::json!({"key": "n", "value": format!("{}-{n}", head.index)}))?;
        let signed =
            founder.sign(&founder.intent(id, &head, Action::NodeLabel { node, labels: vec![label] })?)?;
        let mut payload = Envelope::parse(&signed)?.payload().to_vec();
        payload.splice(1..1, vec![b' '; PAYLOAD_BYTES - payload.len()]);
        let answer = site.send(&founder.sign_payload(payload))?;
        ensure!(answer.text("state") == "done", "{}", answer.json());
    }
    Ok(())
}

/// Founds a site of one machine, and sends orders until its state has dropped the first ones.
fn trimmed(site: &mut Site) -> Result<()> {
    waiting(site, 5)?;
    shell(site, BEGINNING)?;
    order(site, 600)?;
    let first: Value = site.get("/audit?limit=1")?;
    ensure!(first["records"][0]["by"] == "", "the state still has its first order: {first}");
    Ok(())
}

fn segments(site: &mut Site, name: &str) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(site.agent(name)?.state.join("audit"))?;
    let mut all = entries.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    all.retain(|path| path.extension().is_some_and(|end| end == "segment"));
    all.sort();
    Ok(all)
}

/// The result of `qb audit verify` at the door of an agent.
fn verified(site: &mut Site, name: &str) -> Result<Value> {
    let door = site.agent(name)?.url();
    site.qb.json(&["--door", &door, "audit", "verify"])
}

fn is_complete(site: &mut Site, name: &str) -> Result<()> {
    let result = verified(site, name)?;
    ensure!(result["complete"] == true && result["accepted"].as_u64() > Some(600), "{name}: {result}");
    Ok(())
}

const REVERT: &str = r#"
    qb audit list >listed; grep -qw ana listed; test -z "$(grep 'does not store' listed)"
    test "$(qb audit list --from 3 -o json | grep -m1 '"number"' | tr -cd 0-9)" = 3
    qb audit export -o lyon.audit; fails 0 'No entry is missing' qb audit verify lyon.audit
    # As on a new computer, nothing is cached.
    rm -f known/lyon.verified; qb --key ana backup schedule --daily 1 --confirm lyon
    qb admin revoke-key ana "$(qb key export-public ana)" --compromised -y
    rm known/lyon.verified; qb admin revert --confirm lyon -y
    fails 0 30 qb backup schedule"#;

fn whole_history(site: &mut Site) -> Result<()> {
    trimmed(site)?;
    is_complete(site, "node-1")?;
    shell(site, REVERT)?;

    // Machines that come later have never seen the beginning.
    site.qb.ok(&["node", "authorize", "node-2", "node-3", "node-4", "-y"])?;
    grown(site)?;
    let has_beginning = |site: &mut Site, name: &str| {
        let first = segments(site, name).ok().and_then(|all| all.into_iter().next());
        first.is_some_and(|path| path.to_string_lossy().contains("/0000000001-"))
    };
    let (voters, other): (Vec<_>, Vec<_>) = eventually(GROWN, "two new voters have the beginning", || {
        let split: (Vec<_>, _) =
            ["node-2", "node-3", "node-4"].into_iter().partition(|name| has_beginning(site, name));
        ensure!(split.0.len() == 2, "{split:?}");
        Ok(split)
    })?;
    let path = segments(site, voters[0])?.remove(0);
    let whole = fs::read(&path)?;
    fs::write(&path, &whole[..whole.len() / 2])?;
    site.agent("node-1")?.stop()?;
    eventually(GROWN, "a door without an archive has the history", || is_complete(site, other[0]))?;
    is_complete(site, voters[0])?;
    eventually(SOON, "the damaged segment is replaced", || {
        ensure!(fs::read(&path)? == whole);
        Ok(())
    })
}

#[test]
fn history_outlives_the_state_and_the_first_voter() {
    let mut fixture = fresh(247).expect("a site starts");
    let result = whole_history(&mut fixture.site);
    or_logs(&fixture, result);
}

fn restart(site: &mut Site, mib: &str) -> Result<()> {
    site.agent("node-1")?.stop()?;
    site.agent("node-1")?.options.extend(["--audit-archive-mib".to_owned(), mib.to_owned()]);
    site.start_one("node-1")?;
    let options = &mut site.agent("node-1")?.options;
    options.truncate(options.len() - 2);
    site.wait_for_leader().map(drop)
}

fn alert_is(site: &mut Site, firing: bool) -> Result<()> {
    eventually(GROWN, "the alert audit-archive-nearly-full changes", || {
        let alerts: Vec<Value> = site.get("/alerts")?;
        let is_it =
            |alert: &Value| alert["rule"] == "audit-archive-nearly-full" && alert["resolved"].is_null();
        ensure!(alerts.iter().any(is_it) == firing, "{alerts:?}");
        Ok(())
    })
}

/// Changes the export, and expects that it is refused.
fn refuses(site: &Site, export: &Value, why: &str, change: impl Fn(&mut Value)) -> Result<()> {
    let mut changed = export.clone();
    change(&mut changed);
    fs::write(site.dir.join("changed.audit"), changed.to_string())?;
    shell(site, &format!("fails 1 '{why}' qb audit verify changed.audit"))
}

/// An export with invented ticks at its end, of two thirds of the bytes that a state keeps. Nobody signs a tick.
fn padded(mut export: Value) -> Result<Value> {
    let records = export["records"].as_array_mut().context("no records")?;
    let last = records.last().context("no record")?.clone();
    let bytes = STANDARD.decode(last["record"].as_str().context("no record")?)?;
    let mut head = wire::from_plain::<AuditRecord>(u32::MAX, &bytes)?.head();
    let body = vec![0; 512 << 10];
    let digest = tick_digest(&body);
    for _ in 0..AUDIT_BYTES * 2 / 3 / body.len() {
        head = head.next(head.log_time, &digest, None);
        let (index, log_time, kind, body) = (head.index, head.log_time, AuditKind::Tick, body.clone());
        let tick = AuditRecord { index, log_time, digest, outcome: None, kind, body, head: head.hash };
        let mut view = last.clone();
        view["record"] = STANDARD.encode(wire::plain(u32::MAX, &tick, Vec::new())?).into();
        (view["number"], view["head"]) = (index.into(), head.hash.to_string().into());
        records.push(view);
    }
    export["head"] = head.hash.to_string().into();
    Ok(export)
}

fn lost_beginning(site: &mut Site) -> Result<()> {
    trimmed(site)?;
    shell(site, r#"mkdir target; qb backup target add nas "$PWD/target" --no-wait -y"#)?;
    eventually(2 * GROWN, "the target has all segments", || {
        let fetched = site.qb.json(&[
            "backup",
            "fetch",
            &path_in(site, "target"),
            "--audit",
            &path_in(site, "copy"),
        ])?;
        ensure!(fetched["segments"] == segments(site, "node-1")?.len(), "{fetched}");
        Ok(())
    })?;

    restart(site, "8")?;
    order(site, 13)?;
    alert_is(site, true)?;
    let sizes = segments(site, "node-1")?.into_iter().map(|path| Ok(fs::metadata(path)?.len()));
    ensure!(sizes.sum::<Result<u64>>()? <= 8 << 20);
    let oldest: Vec<Value> =
        serde_json::from_value(site.get::<Value>("/audit?limit=200")?["records"].take())?;
    let dropped = oldest.iter().filter(|record| record["by"] == "").count();
    let result = verified(site, "node-1")?;
    let missing = serde_json::json!([{"first": 1, "last": dropped}]);
    ensure!(result["complete"] == false && result["missing"] == missing, "{dropped} were dropped: {result}");
    shell(
        site,
        &format!(
            "qb audit export -o lyon.audit; fails 0 'Entries 1 to {dropped} are not verified' qb audit verify lyon.audit
            qb key new other --no-passphrase
            fails 1 'none of the given keys' qb audit verify --archive copy --with other
            fails 0 'No entry is missing' qb audit verify --archive copy --with other --with lyon"
        ),
    )?;

    let export: Value = serde_json::from_slice(&fs::read(site.dir.join("lyon.audit"))?)?;
    let without = |range: std::ops::Range<usize>| {
        move |export: &mut Value| {
            export["records"].as_array_mut().into_iter().for_each(|all| drop(all.drain(range.clone())));
        }
    };
    refuses(site, &export, "has no checkpoint", |export| export["attestation"] = Value::Null)?;
    refuses(site, &export, "too recent", without(0..300))?;
    let mut short = export.clone();
    without(0..300)(&mut short);
    refuses(site, &padded(short)?, "too recent", |_| ())?;
    refuses(site, &export, "missing or out of order", without(2..3))?;
    let end = export["records"].as_array().map_or(0, Vec::len) - 5;
    refuses(site, &export, "does not lead to the voters", |export| {
        export["head"] = export["records"][end - 1]["head"].clone();
        export["records"].as_array_mut().into_iter().for_each(|all| all.truncate(end));
    })?;

    restart(site, "100")?;
    alert_is(site, false)
}

fn path_in(site: &Site, name: &str) -> String {
    site.dir.join(name).display().to_string()
}

#[test]
fn a_full_archive_warns_and_the_rest_verifies_from_a_checkpoint_or_with_a_target() {
    let mut fixture = fresh(248).expect("a site starts");
    let result = lost_beginning(&mut fixture.site);
    or_logs(&fixture, result);
}

fn restored(linked: &mut Linked) -> Result<()> {
    let (site, relay) = (&mut linked.site, format!("relay:{}", linked.relay.url()));
    let file = path_in(site, "lyon.backup");
    order(site, 600)?;
    grown(site)?;
    let ordered = site.head()?.index;
    eventually(GROWN, "a backup has these orders", || {
        site.qb.ok(&["site", "backup", &file, "--no-passphrase"])?;
        if qb_model::backup::read(linked.id, &fs::read(&file)?)?.state.chain_head().0 < ordered {
            fs::remove_file(&file)?;
            anyhow::bail!("the voters have not signed them yet");
        }
        Ok(())
    })?;
    // These fill segments that the restore discards.
    order(site, 30)?;
    let newest = site.head()?.index;
    eventually(SOON, "they are archived", || {
        let last = segments(site, "node-1")?.pop().context("no segment")?;
        let first: u64 =
            last.file_name().and_then(|name| name.to_str()?.get(..10)).context("no name")?.parse()?;
        ensure!(first + 24 > newest, "{last:?}");
        Ok(())
    })?;
    let door = format!("unix:{}", site.agent("node-1")?.socket().display());
    let others = ["node-2", "node-3"];
    others.iter().try_for_each(|name| site.agent(name)?.stop())?;
    eventually(GROWN, "the site is restored", || {
        site.qb.ok(&["--door", &door, "site", "restore", &file, "--force", "--confirm", "lyon"])
    })?;
    others.iter().try_for_each(|name| site.start_one(name))?;
    eventually(GROWN, "the site resumes", || site.qb.ok(&["--door", &door, "site", "resume", "-y"]))?;
    order(site, 40)?;
    eventually(GROWN, "the relay's door has the restored history", || {
        let result = site.qb.json(&["--door", &relay, "audit", "verify"])?;
        ensure!(result["complete"] == true && result["entries"].as_u64() > Some(newest), "{result}");
        Ok(())
    })
}

#[test]
fn a_restored_site_serves_its_own_history_through_a_relay() {
    let (mut linked, _) = Linked::founded(249, |_| {}).expect("a site starts");
    let result = restored(&mut linked);
    linked.or_logs(result);
}
