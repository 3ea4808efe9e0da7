//! Opening a log whose only segment is any bytes.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

use super::disk::{Disk, LogFile};
use super::record::{RECORD_HEADER, SEGMENT_HEADER, SegmentHeader, record_size, segment_name, u32_at};
use super::recover::recover;
use crate::wire::StoreUuid;

const SEGMENT: usize = 8 << 10;
const STORE: StoreUuid = [5; 16];

/// One file.
struct Memory(Arc<MemoryFile>);
struct MemoryFile(Mutex<Vec<u8>>);

impl LogFile for MemoryFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let bytes = self.0.lock();
        let rest = bytes.get(offset as usize..).unwrap_or_default();
        let n = buf.len().min(rest.len());
        buf[..n].copy_from_slice(&rest[..n]);
        Ok(n)
    }
    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        let mut bytes = self.0.lock();
        bytes[offset as usize..][..buf.len()].copy_from_slice(buf);
        Ok(buf.len())
    }
    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
    fn forget_cache(&self) -> io::Result<()> {
        Ok(())
    }
    fn size(&self) -> io::Result<u64> {
        Ok(SEGMENT as u64)
    }
}

impl Disk for Memory {
    fn list(&self) -> io::Result<Vec<String>> {
        Ok(vec![segment_name(1)])
    }
    fn open(&self, _name: &str) -> io::Result<Arc<dyn LogFile>> {
        Ok(self.0.clone())
    }
    fn create(&self, _name: &str) -> io::Result<Arc<dyn LogFile>> {
        Err(io::ErrorKind::Unsupported.into())
    }
    fn rename(&self, _from: &str, _to: &str) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    fn remove(&self, _name: &str) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    fn sync_names(&self) -> io::Result<()> {
        Ok(())
    }
    fn make_room(&self, _bytes: u64) -> io::Result<bool> {
        Ok(false)
    }
}

/// Makes the checksums of all records right, so that what they say is looked at.
fn mend(bytes: &mut [u8]) {
    let (mut at, mut chain) = (SEGMENT_HEADER as usize, 0u32);
    while let Some(len) = u32_at(bytes, at + 4).map(|len| len as usize).filter(|len| *len < SEGMENT) {
        let Some(record) = bytes.get_mut(at..at + record_size(len)) else { return };
        record[12..16].copy_from_slice(&chain.to_le_bytes());
        chain =
            crc32c::crc32c_append(crc32c::crc32c(&record[..56]), &record[RECORD_HEADER..RECORD_HEADER + len]);
        record[56..60].copy_from_slice(&chain.to_le_bytes());
        at += record_size(len);
    }
}

/// Opens `records` as they are, and with right checksums. What opens once opens again, the same.
pub(crate) fn recovers(records: &[u8]) -> bool {
    let mut bytes =
        SegmentHeader { size: SEGMENT as u64, store: STORE, number: 1, first_seq: 1, chain: 0 }.encode();
    bytes.extend_from_slice(&records[..records.len().min(SEGMENT - bytes.len())]);
    bytes.resize(SEGMENT, 0);
    let mut mended = bytes.clone();
    mend(&mut mended);
    let mut opened = false;
    for bytes in [bytes, mended] {
        let disk = Memory(Arc::new(MemoryFile(Mutex::new(bytes))));
        if let Ok(first) = recover(&disk, &STORE) {
            let again = recover(&disk, &STORE).map(|again| (again.seq, again.torn, again.index.last()));
            assert_eq!(again.ok(), Some((first.seq, 0, first.index.last())), "what was cut stays cut");
            opened = opened || first.seq > 0;
        }
    }
    opened
}

/// Records of every kind.
#[cfg(test)]
pub(crate) fn examples() -> Vec<Vec<u8>> {
    use super::record::{Kind, RecordHeader, put_record};
    use crate::wire::{LogPos, WireVote, encode};
    let vote = encode(&WireVote { term: 2, leader: 1, committed: true });
    let at = |index| LogPos { term: 1, leader: 1, index };
    let records: [(Kind, LogPos, &[u8]); 7] = [
        (Kind::Vote, at(0), &vote),
        (Kind::Entry, at(0), &[1, 0]),
        (Kind::Entry, at(1), &[1, 1, 3, 7, 7, 7]),
        (Kind::Committed, at(1), &[]),
        (Kind::Entry, at(2), &[1, 0]),
        (Kind::Truncate, at(2), &[]),
        (Kind::Purge, at(0), &[]),
    ];
    let (mut bytes, mut prev) = (Vec::new(), 0);
    for (n, (kind, at, body)) in records.into_iter().enumerate() {
        let seq = n as u64 + 1;
        let header = RecordHeader { kind, len: body.len() as u32, prev, seq, durable: seq / 2, at, crc: 0 };
        prev = put_record(&mut bytes, &header, body);
    }
    vec![bytes]
}
