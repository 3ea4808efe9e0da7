//! Whatever a program of a customer can name stays as it was in every release.

use qb_tests::binaries::Binaries;
use qb_tests::{releases, surface};

/// Where a release's document was wrong about what it sent. 0.1.0 sent the enrolment file as an object, too.
const CORRECTED: [&str; 1] =
    ["GET /enroll/{site} 200 can be application/json: object now, and was application/json: string"];

/// Where a release's packages declared less than they need. Without these a stock system installed them, and then could not
/// be a node or verify a server. Each further dependency has to be added here, and to `docs/guides/upgrade.md`.
const DECLARED: [&str; 2] = [
    "package qb can be ca-certificates now, and was libc6 (>= 2.28)",
    "package qb-agent can be ca-certificates or iproute2 or iptables or kmod or mount or procps or util-linux now, and was \
     default-dbus-system-bus | dbus-system-bus | dbus or libc6 (>= 2.28) or systemd (>= 239)",
];

#[test]
fn what_was_written_against_a_release_finds_everything() {
    let before = surface::recorded().expect("the records of releases");
    let binaries = Binaries::find().and_then(Binaries::with_relay).and_then(Binaries::with_exec);
    let all: Vec<_> = before.values().collect();
    let now =
        surface::of(&binaries.expect("the programs"), None, &all, 182).expect("what this version offers");
    // No release has recorded them yet, so nothing below would miss them.
    let driver = &now["serve"].0["POST /v1/sites/{site}/clusters body driver"];
    assert_eq!(driver.stays["default"], "kubeadm");
    assert!(now["serve"].0["POST /v1/sites/{site}/clusters body name"].required);
    let mut told = String::new();
    for (version, surface) in &before {
        for broken in surface::broken_promises(surface, &now) {
            if !CORRECTED.iter().chain(&DECLARED).any(|known| *known == broken.to_string()) {
                told.push_str(&format!("\n  {version}: {broken}"));
            }
        }
    }
    assert!(
        told.is_empty(),
        "programs that were written against a release break:{told}\n\
         Bring it back beside what is new: an old name as a second one, an old field with the new, a new flag for \
         what it means now."
    );
}

/// So that the records are about what there was, whatever becomes of the code that makes them.
#[test]
fn records_are_what_the_releases_say_themselves() {
    for (version, before) in surface::recorded().expect("the records of releases") {
        let Some(packages) = surface::released(&version) else { return };
        let binaries = releases::programs(&packages).expect("the packages of the release");
        for (subject, now) in surface::described(&binaries, Some(&packages.dir), &[]).expect("what they say")
        {
            assert!(
                before[&subject] == now,
                "{version}: {subject} is recorded otherwise: just record-release"
            );
        }
    }
}
