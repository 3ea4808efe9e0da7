#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use qb_drivers::host_step::{Adoption, HostUnit};

use super::record::FILE;
use super::*;

fn cluster() -> (tempfile::TempDir, Dir, Name) {
    let temp = tempfile::tempdir().unwrap();
    let dir = Dir::create(&temp.path().join("blue")).unwrap();
    (temp, dir, "blue".parse().unwrap())
}

#[test]
fn no_job_resets_an_adopted_node_and_none_changes_a_watched_one() {
    let (_temp, dir, name) = cluster();
    let tree = || "bundle/a".parse().unwrap();
    // A job, and whether it runs on a watched and on a managed node.
    let jobs = [
        (Work::Logs, true, true),
        (Work::Defragment, false, true),
        (Work::Step(HostAction::Keep { tree: tree() }), false, true),
        (Work::Step(HostAction::Adoption { step: Adoption::Programs { tree: tree() } }), false, true),
        (Work::Step(HostAction::Clean { external_network: true }), false, false),
        (Work::Step(HostAction::Stop { unit: HostUnit::Kubelet }), false, false),
        (Work::Step(HostAction::Plugins), false, false),
        (Work::Registries, false, false),
        (Work::Restore, false, false),
    ];
    assert!(jobs.iter().all(|(work, ..)| check_job(&dir, &name, work).is_ok()));
    for is_managed in [false, true] {
        Record { is_managed, ..Record::default() }.write(&dir).unwrap();
        for (work, watched, managed) in &jobs {
            let expected = if is_managed { managed } else { watched };
            assert_eq!(check_job(&dir, &name, work).is_ok(), *expected, "{work:?} {is_managed}");
        }
    }
    // As after a power cut.
    fs::write(dir.path().join(FILE), "").unwrap();
    assert!(is_only_watched(&dir));
}

#[test]
fn only_a_node_that_qb_made_is_released_with_its_programs() {
    let (_temp, dir, _) = cluster();
    let is_qbs = |dir: Option<&Dir>| origin(dir, Stage::HandBack).unwrap() == Origin::Qb;
    assert!(!is_qbs(None) && !is_qbs(Some(&dir)));
    fs::write(dir.path().join(NETWORK_FILE), "{}").unwrap();
    assert!(is_qbs(Some(&dir)));
    Record::default().write(&dir).unwrap();
    assert!(!is_qbs(Some(&dir)));
}

#[test]
fn a_program_is_replaced_whole_and_keeps_its_mode() {
    let temp = tempfile::tempdir().unwrap();
    let [new, installed, running] = ["new", "kubelet", "running"].map(|name| temp.path().join(name));
    fs::write(&new, "2").unwrap();
    fs::write(&installed, "1").unwrap();
    fs::set_permissions(&installed, fs::Permissions::from_mode(0o750)).unwrap();
    fs::hard_link(&installed, &running).unwrap();
    programs::install(&new, &installed).unwrap();
    assert_eq!([&installed, &running].map(|path| fs::read_to_string(path).unwrap()), ["2", "1"]);
    assert_eq!(fs::metadata(&installed).unwrap().permissions().mode() & 0o777, 0o750);
    assert_eq!(fs::read_dir(temp.path()).unwrap().count(), 3);
}
