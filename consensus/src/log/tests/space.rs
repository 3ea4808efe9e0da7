//! A full disk, and how much the log takes of disk and memory.

use std::sync::Arc;

use super::super::disk::Disk;
use super::super::faulty::FaultyDisk;
use super::super::store::LogStore;
use super::super::writer::{Change, Writer};
use super::{SMALL, STORE, entry, open, vote, write};
use crate::limits::{KEEP_BYTES, TAIL_BYTES};

fn log() -> Arc<FaultyDisk> {
    let disk = Arc::new(FaultyDisk::default());
    Writer::create(&*disk, STORE, SMALL).expect("create");
    disk
}

#[test]
fn a_full_disk_takes_votes_and_entries_from_what_was_set_aside() {
    let disk = log();
    let as_disk: Arc<dyn Disk> = disk.clone();
    let (mut writer, _) = open(&as_disk).expect("open");
    // The next segment stops half way; then there is room for two.
    disk.space(SMALL / 2, 2 * SMALL);
    let mut told = 0;
    let failure = loop {
        let batch = vec![Change::Append(vec![entry(1, told, 4_000)]), Change::Vote(vote(told + 1))];
        match write(&mut writer, batch) {
            Ok(()) => told += 1,
            Err(failure) => break failure,
        }
    };
    assert!(told >= 3 * (SMALL / 4_300), "only {told} entries");
    assert!(failure.to_string().contains("storage"), "{failure}");
    let (_, content) =
        open(&(Arc::new(disk.crash(|| true)) as Arc<dyn Disk>)).expect("a full disk is no rot");
    let term = content.vote.map_or(0, |vote| vote.term);
    assert!(content.entries.len() as u64 >= told && term >= told, "something told is gone");
}

#[test]
fn purged_segments_make_room_for_new_ones() {
    let disk = log();
    let as_disk: Arc<dyn Disk> = disk.clone();
    let (mut writer, _) = open(&as_disk).expect("open");
    for index in 0..400 {
        write(&mut writer, vec![Change::Append(vec![entry(1, index, 3_000)])]).expect("write");
        if index % 20 == 19 {
            write(&mut writer, vec![Change::Purge { upto: entry(1, index - 10, 0).at }]).expect("purge");
        }
        let files = disk.list().expect("list").len();
        assert!(files <= 3, "{files} segments for 30 entries");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn memory_and_disk_have_bounds_in_bytes() {
    use openraft::RaftLogReader as _;
    use openraft::entry::RaftEntry as _;
    use openraft::storage::{IOFlushed, RaftLogStorage as _};
    let disk = log();
    let mut store = LogStore::open(disk.clone(), STORE).expect("open");
    let size = 100_000;
    let count = (KEEP_BYTES / size) as u64 + 60;
    for index in 0..count {
        let entry = crate::types::Entry::new(
            crate::types::log_id(&entry(1, index, 0).at),
            crate::types::Payload::Normal(crate::types::Command(vec![index as u8; size].into())),
        );
        store.append([entry], IOFlushed::noop()).await.expect("append");
        store.wait_durable(index).await.expect("durable");
    }
    let held = store.in_memory();
    assert!(held <= TAIL_BYTES, "{held} bytes of entries in memory");
    let old = store.try_get_log_entries(0..1).await.expect("read from disk");
    assert_eq!(old.len(), 1);
    let entries = |after, last| store.bytes_between(after, last) / size as u64;
    assert_eq!([entries(None, None), entries(None, Some(0)), entries(Some(4), Some(4))], [0, 1, 0]);
    assert_eq!([entries(Some(4), Some(9)), entries(None, Some(count + 5))], [5, count]);
    let beyond = store.beyond_bound().expect("more than the bound");
    store.purge(crate::types::log_id(&entry(1, beyond, 0).at)).await.expect("purge");
    assert_eq!(store.beyond_bound(), None);
    let rest = store.try_get_log_entries(0..count).await.expect("read").len();
    assert!((rest - 1) * size < KEEP_BYTES && (rest + 1) * size > KEEP_BYTES, "{rest} entries are kept");
    store.close().await;
}
