//! Snapshots on disk, and what applies after what.

#![allow(clippy::unwrap_used)]

mod crash;

use bytes::Bytes;

use super::*;
use crate::log::faulty::FaultyDisk;

/// Counts what it applied.
#[derive(Default)]
struct Count(u64);

impl Machine for Count {
    fn apply(&mut self, _index: u64, command: &[u8]) -> Result<Vec<u8>, MachineError> {
        assert_ne!(command, b"panic", "as asked");
        self.0 += 1;
        Ok(vec![self.0 as u8])
    }
    fn snapshot(&self) -> Vec<u8> {
        self.0.to_le_bytes().to_vec()
    }
    fn install(&mut self, snapshot: &[u8]) -> Result<(), MachineError> {
        let bytes = snapshot.try_into().map_err(|_| MachineError("not 8 bytes".into()))?;
        self.0 = u64::from_le_bytes(bytes);
        Ok(())
    }
    fn applied_batch(&mut self, _last_index: u64) {}
}

fn at(term: u64, index: u64) -> LogPos {
    LogPos { term, leader: 1, index }
}

fn command(term: u64, index: u64, command: &'static [u8]) -> Vec<(LogPos, WirePayload)> {
    vec![(at(term, index), WirePayload::Command(Bytes::from_static(command)))]
}

fn open(disk: &Arc<FaultyDisk>) -> Result<State, SnapshotError> {
    State::open(disk.clone(), Box::new(Count::default()), false)
}

#[tokio::test]
async fn a_snapshot_survives_and_damage_shows() {
    let disk = Arc::new(FaultyDisk::default());
    let state = open(&disk).unwrap();
    for index in 0..3 {
        state.apply(command(1, index, b"x")).unwrap();
    }
    state.persist().await.unwrap();
    state.apply(command(1, 3, b"x")).unwrap();
    state.persist().await.unwrap();
    let names = disk.list().unwrap();
    assert_eq!(names.len(), 1, "the older one is gone");

    let again = open(&disk).unwrap();
    assert_eq!(again.applied(), Some(at(1, 3)));
    assert_eq!(again.apply(command(1, 4, b"x")).unwrap(), [[5]]);
    let info = again.snapshot_info().unwrap();
    let body = info.read().unwrap();
    assert_eq!(body.as_ref(), 4u64.to_le_bytes());
    assert_eq!(info.read_piece(2, 4).unwrap(), body.slice(2..6));
    assert_eq!(info.read_piece(8, 4).unwrap().len(), 0);

    let good = disk.get(&names[0]);
    for byte in 0..=good.len() {
        let mut bad = good.clone();
        match bad.get_mut(byte) {
            Some(byte) => *byte ^= 1,
            None => drop(bad.pop()),
        }
        disk.put(&names[0], bad);
        assert!(matches!(open(&disk), Err(SnapshotError::Damaged(_))), "byte {byte}");
    }
    // Where others can send it again, it is kept aside, and the state begins anew.
    let anew = State::open(disk.clone(), Box::new(Count::default()), true).unwrap();
    assert_eq!(anew.applied(), None);
    assert_eq!(disk.list().unwrap(), [format!("damaged-{}", names[0])]);
}

#[tokio::test]
async fn nothing_goes_back() {
    let state = open(&Arc::default()).unwrap();
    state.apply(command(2, 0, b"x")).unwrap();
    assert_eq!(state.apply(command(2, 0, b"x")), Err(ApplyError::Order(0)));
    assert_eq!(state.apply(command(1, 1, b"x")), Err(ApplyError::Order(1)));
    let refused = state.install(WireSnapshotMeta::default(), Bytes::from_static(b"odd")).await;
    assert!(matches!(refused, Err(ApplyError::Refused(_))));
    assert_eq!(state.applied(), Some(at(2, 0)), "a refused snapshot changes nothing");
}

#[tokio::test]
async fn a_panic_names_the_entry() {
    let state = open(&Arc::default()).unwrap();
    let error = state.apply(command(1, 0, b"panic")).unwrap_err();
    assert_eq!(error.to_string(), "entry 0: state machine: panicked");
}

/// Its reader waits for two meetings with the test.
struct Slow(Arc<std::sync::Barrier>);

impl Machine for Slow {
    fn apply(&mut self, _index: u64, _command: &[u8]) -> Result<Vec<u8>, MachineError> {
        Ok(Vec::new())
    }
    fn snapshot(&self) -> Vec<u8> {
        Vec::new()
    }
    fn install(&mut self, _snapshot: &[u8]) -> Result<(), MachineError> {
        Err(MachineError("verified again".into()))
    }
    fn reader(&self) -> Option<SnapshotReader> {
        let meeting = self.0.clone();
        Some(Box::new(move |_| {
            meeting.wait();
            meeting.wait();
            Ok(Box::new(()) as Verified)
        }))
    }
    fn install_verified(&mut self, _snapshot: &[u8], _verified: Verified) -> Result<(), MachineError> {
        Ok(())
    }
    fn applied_batch(&mut self, _last_index: u64) {}
}

#[tokio::test]
async fn a_snapshot_is_verified_outside_the_lock_and_again_if_the_state_has_moved() {
    for has_moved in [false, true] {
        let meeting = Arc::new(std::sync::Barrier::new(2));
        let disk = Arc::new(FaultyDisk::default());
        let state = State::open(disk, Box::new(Slow(meeting.clone())), false).unwrap();
        let other = state.clone();
        let meanwhile = std::thread::spawn(move || {
            meeting.wait();
            let is_free = other.core.try_lock().is_some();
            if is_free && has_moved {
                other.apply(command(1, 0, b"x")).unwrap();
            }
            meeting.wait();
            is_free
        });
        let meta = WireSnapshotMeta { last: Some(at(1, 9)), ..WireSnapshotMeta::default() };
        assert_eq!(state.install(meta, Bytes::from_static(b"state")).await.is_err(), has_moved);
        assert!(meanwhile.join().unwrap());
    }
}
