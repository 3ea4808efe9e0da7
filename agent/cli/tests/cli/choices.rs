//! What a door proposes, and what `qb` accepts of it: the founding machine, nodes, copies of backups, a restore.

use qb_cli::cmd::site::restore::check_answer;
use qb_drivers::bundle::{ANY_ARCH, ArtifactKind, Label, Place, Tally, peek};
use qb_model::dsse::SecretKey;
use qb_model::ids::backup_id;
use qb_model::state::SiteState;
use qb_model::{Digest, Millis};
use qb_portal::view::{Head, NodeState, RestoreView};
use serde_json::json;

use crate::door::Lab;
use crate::made::waiting_node;

const TAKEN: Millis = Millis(1_700_000_000_000);

#[test]
fn a_site_is_not_founded_on_another_key_than_those_typed() {
    let lab = Lab::new(2);
    let [connected, other] = [1, 2].map(|number| waiting_node(number).fingerprint);
    for typed in [other.as_str(), &other[..9]] {
        let ran = lab.line(&format!("node authorize {typed} -y"));
        assert!(ran.code == 3 && ran.err.contains("did not name lyon-r1-01"), "{ran:?}");
    }
    assert!(lab.sent().is_empty());
    lab.ok(&format!("node authorize {other} {connected} -y"));
    assert_eq!(lab.sent(), ["site.found", "node.authorize"]);
}

#[test]
fn proposed_nodes_are_all_shown_and_must_be_free() {
    let lab = Lab::new(5);
    lab.ok("node authorize --waiting -y");
    lab.ok("cluster create prod -y");
    lab.ok("cluster create test -y");
    let shown = lab.ok("cluster attach prod -n 5 -y --no-wait").err;
    let all = "Control plane: lyon-r1-01, lyon-r1-02, lyon-r1-03\nWorkers: lyon-r1-04, lyon-r1-05\n";
    assert!(shown.contains(all), "{shown}");
    lab.site.lock().nodes[4].state = NodeState::Pool;
    let ran = lab.line("cluster attach test -n 1 -y --no-wait");
    assert!(ran.code == 1 && ran.err.contains("the signed log shows that it belongs to prod"), "{ran:?}");
}

/// Has the door list one copy as taken at [`TAKEN`], which the machine with this number signed as taken at `signed`.
fn list_copy(lab: &Lab, signer: u8, signed: Millis) -> Digest {
    let (content, mut tally) = (b"sealed".to_vec(), Tally::default());
    let place = Place { path: "backup".parse().unwrap(), executable: false };
    tally.add("backup".parse().unwrap(), ArtifactKind::File(place), None, &mut content.as_slice()).unwrap();
    let label = Label {
        name: "prod".parse().unwrap(),
        driver: qb_backup::DRIVER.parse().unwrap(),
        version: "1.36.2".parse().unwrap(),
        channel: "stable".parse().unwrap(),
        arch: ANY_ARCH.to_owned(),
        created_ms: signed,
        min_agent: "0.2.0".parse().unwrap(),
    };
    let file =
        [tally.finish(label).unwrap().sign(&[&SecretKey::from_bytes(&[signer; 32])]), content].concat();
    let digest = peek(&file).unwrap().0;
    let view = json!({
        "digest": digest, "cluster": "prod", "taken": TAKEN, "version": "1.36.2", "size": file.len(), "machines": [],
    });
    let mut state = lab.site.lock();
    state.copies = vec![serde_json::from_value(view).unwrap()];
    state.files.insert(digest, file);
    digest
}

#[test]
fn the_latest_copy_must_be_signed_by_a_present_or_former_node() {
    let lab = Lab::new(2);
    lab.ok("node authorize --waiting -y");
    lab.ok("node revoke lyon-r1-02 --confirm lyon-r1-02 --no-wait");
    let question = format!("--confirm {}", backup_id(&"prod".parse().unwrap(), TAKEN));
    for lacks_manifests in [false, true] {
        lab.site.lock().lacks_manifests = lacks_manifests;
        let results = [(2, TAKEN), (9, TAKEN), (2, Millis(TAKEN.0 - 1))].map(|(signer, signed)| {
            let digest = list_copy(&lab, signer, signed);
            let code = lab.line("backup save latest").code;
            lab.ok(&format!("backup save -- {digest}"));
            (code, lab.line("backup delete latest").err.contains(&question))
        });
        assert_eq!(results, [(0, true), (3, false), (3, false)], "without manifests: {lacks_manifests}");
    }
}

#[test]
fn a_restore_takes_its_heads_from_the_backup_and_cannot_use_up_the_epochs() {
    let folder = tempfile::tempdir().unwrap();
    let backup = SiteState::new(crate::door::charter(folder.path()).envelope()).unwrap();
    let (machine, other) = (waiting_node(1), Digest([9; 32]));
    let answer = |epoch| RestoreView {
        v: 1,
        backup: other,
        taken: TAKEN,
        epoch,
        node: machine.id,
        host: machine.name.clone(),
        head: Head { index: 7, hash: other, trust: other, log_time: TAKEN },
        changes: Vec::new(),
        held_by: Vec::new(),
    };
    let accepted = [0, 1, 100, 8_000].map(|epoch| check_answer(&mut answer(epoch), &backup).is_ok());
    assert_eq!(accepted, [false, true, true, false]);
    let mut view = answer(1);
    check_answer(&mut view, &backup).unwrap();
    assert_eq!(
        ((view.head.index, view.head.hash), view.head.trust),
        (backup.chain_head(), backup.trust().head())
    );
}
