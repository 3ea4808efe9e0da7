//! Logs, seats and snapshots that releases wrote.

#[path = "../../tests/releases/samples.rs"]
mod samples;

use std::path::Path;

use qb_model::backup;
use qb_model::enrolment::Enrolment;
use qb_model::state::SiteState;

use crate::limits::MAX_ENTRIES_BYTES;
use crate::log::LogStore;
use crate::log::real_disk::open_disk;
use crate::seat::Marker;
use crate::state::own_snapshot;
use crate::wire::{WirePayload, decode};

/// The seat below a state folder, whose site and epoch are noted beside it.
fn seat(folder: &Path) -> Marker {
    let noted = std::fs::read_to_string(folder.with_extension("seat-taken")).expect("a note");
    let tag = noted.split_whitespace().nth(1).expect("a tag");
    let byte = |at: usize| u8::from_str_radix(&tag[2 * at..2 * at + 2], 16).expect("hex");
    Marker::load(folder, &std::array::from_fn(byte)).expect("the seat is read").expect("it holds one")
}

/// Every entry of the log, applied again by this version: it comes to what voters signed of it then.
#[tokio::test]
async fn a_log_of_every_release_leads_to_the_same_site() {
    for ((version, dir), (_, files)) in samples::of("voter").into_iter().zip(samples::of("files")) {
        let file = |name: &str| std::fs::read(files.path().join(name)).expect("a file");
        let enrolment = Enrolment::parse(&file("site.enroll.json")).expect("an enrolment file");
        let signed = backup::read(enrolment.site, &file("lyon.backup")).expect("a backup").attested;
        let folder = dir.path().join("raft");
        let marker = seat(&folder);
        let disk = open_disk(marker.log_dir(&folder), None).expect("a folder");
        let log = LogStore::open(disk, marker.store).unwrap_or_else(|e| panic!("of {version}: {e}"));
        let mut site = SiteState::new(&enrolment.charter).expect("a charter");
        let mut compared = false;
        for entry in log.read(0, u64::MAX, MAX_ENTRIES_BYTES).expect("entries") {
            if let WirePayload::Command(command) = decode(&entry.payload).expect("an entry") {
                site.apply(entry.at.index, &command).unwrap_or_else(|e| panic!("of {version}: {e}"));
            }
            if entry.at.index == signed.index {
                compared = true;
                assert_eq!(site.chain_head().1, signed.chain_head, "{version}: another history");
                assert_eq!(site.trust().head(), signed.trust_head, "{version}: another trust");
            }
        }
        log.close().await;
        assert!(compared, "{version}: the log ends before {}", signed.index);
        assert_eq!(samples::told(&site), samples::lived(&version), "{version}");
    }
}

#[test]
fn a_snapshot_of_every_release_opens_whole() {
    for (kind, folder, epoch) in [("follower", "raft", 0), ("survivor", "raft-1", 1)] {
        for (version, dir) in samples::of(kind) {
            let disk = open_disk(dir.path().join(folder), None).expect("a folder");
            let bytes =
                own_snapshot(&*disk).unwrap_or_else(|e| panic!("of {version}: {e}")).expect("it is there");
            let state =
                if backup::is_one(&bytes) { backup::state_of(&bytes).unwrap_or_default() } else { &bytes };
            let site = SiteState::from_own_snapshot(state).unwrap_or_else(|e| panic!("of {version}: {e}"));
            assert_eq!(
                (samples::told(&site).as_str(), site.epoch()),
                (samples::lived(&version), epoch),
                "{version}"
            );
        }
    }
    for (version, dir) in samples::of("survivor") {
        let marker = seat(&dir.path().join("raft-1"));
        assert!(marker.log_dir(&dir.path().join("raft-1")).is_dir(), "{version}");
    }
}
