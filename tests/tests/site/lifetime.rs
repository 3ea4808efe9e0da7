//! What a site meets only with age: a large state, a founder that is gone, and a certificate that expires.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use qb_tests::site::Site;
use qb_tests::wait::eventually;
use serde_json::Value;

use super::audit_archive::order;
use super::people::shell;
use super::through_relay::Linked;
use super::{GROWN, fresh, grown, made, or_logs, waiting};

/// Backups at a follower, beside the commands of computers that have cached nothing.
const REQUESTS: &str = r#"
    for n in 1 2 3; do qb --door "$FOLLOWER" site backup $n.backup --no-passphrase & pids="${pids:-} $!"; done
    for door in "$FOLLOWER" "$RELAY"; do
        rm -f known/lyon.verified; qb --door "$door" node label node-2 "door=${door%%:*}" -y
    done
    for pid in $pids; do wait $pid; done"#;

fn socket(site: &mut Site, name: &str) -> Result<String> {
    Ok(format!("unix:{}", site.agent(name)?.socket().display()))
}

fn term(site: &mut Site) -> Result<u64> {
    site.get::<Value>("")?["term"].as_u64().context("the site has no term")
}

fn large_state(linked: &mut Linked) -> Result<()> {
    let (site, relay) = (&mut linked.site, linked.relay.url());
    order(site, 600)?;
    grown(site)?;
    let leader = site.wait_for_leader()?;
    let follower = socket(site, if leader == "node-3" { "node-2" } else { "node-3" })?;
    let before = term(site)?;
    shell(site, &format!("FOLLOWER={follower} RELAY=relay:{relay}{REQUESTS}"))?;
    ensure!(fs::metadata(site.dir.join("1.backup"))?.len() > 45 << 20);
    ensure!(term(site)? == before, "the leader was replaced");

    // The state has dropped the founding record, and now also the node that rests on it.
    let door = socket(site, "node-2")?;
    site.qb.ok(&["--door", &door, "node", "revoke", "node-1", "--confirm", "node-1"])?;
    site.agent("node-1")?.stop()?;
    // Two machines end up with one voter, their leader. Only its loss needs a recovery.
    let leader = eventually(GROWN, "another machine leads", || {
        Some(site.leader()?).filter(|name| name != "node-1").context("the revoked one still leads")
    })?;
    let door = socket(site, if leader == "node-2" { "node-3" } else { "node-2" })?;
    // The survivor then has a checkpoint, but not the state that it covers.
    eventually(GROWN, "the other machine has a checkpoint", || {
        site.qb.ok(&["--door", &door, "node", "label", "node-2", "door=survivor", "-y"])
    })?;
    site.agent(&leader)?.stop()?;
    eventually(GROWN, "the site is recovered", || {
        site.qb.ok(&["--door", &door, "site", "recover", "--force", "--confirm", "lyon"])
    })?;
    let file = site.dir.join("recovered.backup").display().to_string();
    eventually(GROWN, "it proves its state again", || {
        site.qb.ok(&["--door", &door, "site", "backup", &file, "--no-passphrase"]).map(drop)
    })
}

#[test]
fn a_large_state_unseats_no_leader_and_outlives_its_founder() {
    let (mut linked, _) = Linked::founded(161, |_| {}).expect("a site starts");
    let result = large_state(&mut linked);
    linked.or_logs(result);
}

fn old_orders(site: &mut Site) -> Result<()> {
    waiting(site, 5)?;
    shell(
        site,
        r#"qb node authorize node-1 -y
        qb key new ana --no-passphrase
        qb admin add ana --role owner --public-key "$(qb key export-public ana)" -y
        qb --key ana backup schedule --daily 30 -y
        qb intent list -o name | head -1 >id"#,
    )?;
    order(site, 600)?;
    shell(
        site,
        r#"qb admin revoke-key ana "$(qb key export-public ana)" --compromised -y
        qb intent release "$(cat id)" -y"#,
    )?;

    // This computer remembers another machine at the door, and nobody has the beginning of the audit.
    fs::remove_dir_all(site.agent("node-1")?.state.join("audit"))?;
    let (file, door) = (site.dir.join("known/lyon.json"), site.agent("node-1")?.url());
    let mut memory: Value = serde_json::from_slice(&fs::read(&file)?)?;
    memory["nodes"] = serde_json::json!([]);
    memory["doors"][&door] = qb_model::NodeId([9; 32]).to_string().into();
    fs::write(&file, memory.to_string())?;
    shell(site, r#"fails 0 'confirms that .* is a member' qb --door "$DOOR" node list"#)
}

#[test]
fn an_old_order_is_released_and_a_new_door_is_proved_after_the_state_has_dropped_their_records() {
    let mut fixture = fresh(163).expect("a site starts");
    let result = old_orders(&mut fixture.site);
    or_logs(&fixture, result);
}

/// Writes a certificate that is valid from 2020 until that year, and its key.
fn certificate(site: &Site, until: i32) -> Result<()> {
    let (key, mut params) = (
        rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
        rcgen::CertificateParams::new(["lyon.test".into()])?,
    );
    (params.not_before, params.not_after) =
        (rcgen::date_time_ymd(2020, 1, 1), rcgen::date_time_ymd(until, 1, 1));
    fs::write(site.dir.join("door.pem"), params.self_signed(&key)?.pem())?;
    Ok(fs::write(site.dir.join("door.key"), key.serialize_pem())?)
}

fn renewed(site: &mut Site) -> Result<()> {
    certificate(site, 2021)?;
    let [chain, key] = ["door.pem", "door.key"].map(|name| site.dir.join(name).display().to_string());
    site.agents.truncate(1);
    let options = ["--api-name", "lyon.test", "--api-certificate", &chain, "--api-key", &key];
    site.agent("node-1")?.options.extend(options.map(str::to_owned));
    site.start()?;
    site.qb.ok(&["node", "authorize", "node-1", "-y"])?;
    for is_firing in [true, false] {
        eventually(GROWN, "the alert door-certificate-expires changes", || {
            let alerts: Vec<Value> = site.get("/alerts")?;
            let is_it = |it: &Value| it["rule"] == "door-certificate-expires" && it["resolved"].is_null();
            ensure!(alerts.iter().any(is_it) == is_firing, "{alerts:?}");
            Ok(())
        })?;
        certificate(site, 2999)?;
    }
    Ok(())
}

#[test]
fn an_expired_certificate_of_a_door_is_an_alert_until_its_files_are_replaced() {
    let mut fixture = made(162).expect("a site is made");
    let result = renewed(&mut fixture.site);
    or_logs(&fixture, result);
}
