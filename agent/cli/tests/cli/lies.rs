//! Commands behind a door that lies, on a made-up site. `tests/tests/site/lying_door` runs all others on real agents,
//! which cannot have a running cluster of Kubernetes without root.

use qb_model::dsse::SecretKey;
use qb_model::statement::Observation;
use qb_model::{Digest, Millis};
use serde_json::json;

use crate::door::Lab;
use crate::lying_door::{Address, Case, Proxy, sample};

/// A cluster of three control plane nodes at 1.0.0, and a bundle of 1.0.1.
fn with_cluster() -> Lab {
    let lab = Lab::new(3);
    for line in [
        "node authorize --waiting -y",
        "cluster create prod --version 1.0.0 -y",
        "cluster attach prod -n 3 -y --no-wait",
        "bundle build --driver rehearsal --version 1.0.1 -o next.qbb",
        "bundle push next.qbb",
    ] {
        let ran = lab.qb(&Vec::from_iter(line.split(' ')));
        assert_eq!(ran.code, 0, "{line}: {ran:?}");
    }
    lab
}

/// Runs the command that names the case, which must sign this order.
fn check(lab: &Lab, order: &str, case: Case<'_>) {
    let (socket, door) = (lab.folder.path().join("proxy.sock"), lab.folder.path().join("door.sock"));
    let flag = format!("--door=unix:{}", socket.display());
    let proxy = Proxy::start(&Address::Unix(socket), Address::Unix(door)).unwrap();
    let args = Vec::from_iter([flag.as_str(), "-y"].into_iter().chain(case.name.split(' ')));
    let mut honest = None;
    let run = || {
        honest.get_or_insert(lab.qb(&args));
        Ok(())
    };
    let report = proxy.check(&Case { sample: sample(5), ..case }, run).unwrap();
    assert!(report.honest.iter().any(|intent| intent["action"][order].is_object()), "{honest:?}");
    assert!(report.faults.is_empty(), "{}", report.faults.join("\n"));
}

#[test]
fn a_lying_door_chooses_no_node_and_no_bundle() {
    let lab = with_cluster();
    for (name, order, lies) in [
        ("node revoke lyon-r1-02 --confirm lyon-r1-02", "node.revoke", "GET /nodes /1/id: *"),
        ("cluster upgrade prod --version 1.0.1", "cluster.upgrade", "GET /bundles /1/digest: *"),
    ] {
        check(&lab, order, Case { name, always: vec![lies], ..Case::default() });
    }
}

#[test]
fn a_lying_door_does_not_choose_the_upgrade_that_is_halted() {
    let lab = with_cluster();
    let ran = lab.qb(&["cluster", "upgrade", "prod", "--version", "1.0.1", "-y", "--no-wait"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    let mut state = lab.site.lock();
    let upgrade = json!({
        "intent": state.records.last().unwrap().digest, "version": "1.0.1", "bundle": state.bundles[1].digest,
        "batch": 1, "state": "rolling", "since": 0, "done": 0,
    });
    state.clusters[0].upgrade = serde_json::from_value(upgrade).unwrap();
    drop(state);
    let always = vec!["GET /clusters/prod /upgrade/intent: *"];
    check(&lab, "cluster.upgrade.stop", Case { name: "cluster halt prod", always, ..Case::default() });
}

#[test]
fn a_lying_door_does_not_choose_what_an_export_says_of_a_cluster() {
    let lab = with_cluster();
    let honest = lab.qb(&["site", "export"]);
    assert!(honest.code == 0 && honest.out.contains("1.0.0"), "{honest:?}");
    lab.site.lock().clusters[0].version = "1.0.1".parse().unwrap();
    assert_eq!(lab.qb(&["site", "export"]).out, honest.out);
}

#[test]
fn a_lying_door_does_not_choose_the_backup_that_is_restored() {
    let lab = with_cluster();
    let mut state = lab.site.lock();
    let backups = [2, 1].map(|n: u8| (Millis(1_700_000_000_000 + u64::from(n) * 3_600_000), Digest([n; 32])));
    let signature = Observation::backups(&state.clusters[0].name, backups)
        .sign(lab.site.charter.site_id(), &SecretKey::from_bytes(&[1; 32]));
    let backups =
        backups.map(|(taken, digest)| json!({"taken": taken, "digest": digest, "bytes": 1, "revision": 1}));
    let upkeep = json!({
        "certificate": "apiserver", "ends": 0, "trouble": "", "remedy": "",
        "backups": backups, "backups_signature": signature,
    });
    for member in &mut state.clusters[0].members {
        member.done = "join".into();
        if member.host.as_str() == "lyon-r1-01" {
            member.upkeep = serde_json::from_value(upkeep.clone()).unwrap();
        }
    }
    drop(state);
    let name = "cluster restore prod latest --confirm prod";
    let always = vec![
        "*/backups/0: drop",
        "*/backups/0/digest: *",
        "*/backups/1/taken: *",
        "* /members/*/role: set*",
        "GET /audit?* /records/4/record: set *",
    ];
    check(&lab, "cluster.restore", Case { name, always, ..Case::default() });
}

#[test]
fn a_door_that_leaves_out_a_record_gets_the_last_verified_generation() {
    let lab = with_cluster();
    for name in ["one", "two"] {
        assert_eq!(lab.qb(&["cluster", "create", name, "--version", "1.0.0", "-y"]).code, 0);
    }
    let mut state = lab.site.lock();
    let last_but_one = state.records.len() - 2;
    state.records.remove(last_but_one);
    drop(state);
    let ran = lab.qb(&["cluster", "upgrade", "prod", "--version", "1.0.1", "-y", "--no-wait"]);
    assert!(ran.code == 0 && ran.err.contains("can be verified only up to record"), "{ran:?}");
    let signed = json!(lab.site.lock().intents.last().unwrap().0.expect);
    assert_eq!(signed, json!([{"object": "cluster/prod", "generation": 1}]));
}

#[test]
fn a_door_that_withholds_the_creation_of_a_cluster_gets_generation_0() {
    let lab = with_cluster();
    assert_eq!(lab.qb(&["cluster", "create", "one", "--version", "1.0.0", "-y"]).code, 0);
    lab.site.lock().records.pop();
    std::fs::remove_file(lab.folder.path().join("config/known/lyon.json")).unwrap();
    let ran = lab.qb(&["cluster", "delete", "one", "--confirm", "one", "-y", "--no-wait"]);
    let signed = json!(lab.site.lock().intents.last().unwrap().0.expect);
    assert_eq!(signed[0], json!({"object": "cluster/one", "generation": 0}), "{ran:?}");
}

#[test]
fn nothing_is_signed_if_records_are_out_of_order() {
    let lab = with_cluster();
    let mut state = lab.site.lock();
    let (first, last, signed) = (state.records[0].clone(), state.records.len() - 1, state.intents.len());
    state.records.insert(last, first);
    drop(state);
    let ran = lab.qb(&["cluster", "upgrade", "prod", "--version", "1.0.1", "-y", "--no-wait"]);
    assert!(ran.code == 3 && ran.err.contains("its records are out of order"), "{ran:?}");
    assert_eq!(lab.site.lock().intents.len(), signed);
}
