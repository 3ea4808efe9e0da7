//! The files of a node's copy of the fleet's log. All functions block.
//!
//! `copies.json` says how many bytes of `0.jsonl` and `1.jsonl` count, so an append that a crash has cut short does no harm.
//! A new copy is filled beside the present one, and replaces it once it has reached the site's last entry.

use std::path::PathBuf;

use qb_link::fleet::{CopyPiece, CopyPosition};
use qb_model::Digest;
use qb_model::action::FleetHead;
use serde::{Deserialize, Serialize};

use super::archive::Archive;
use crate::context::files::{self, FileError};

const INDEX: &str = "copies.json";
/// The longest index, in bytes. It has two checkpoints.
const INDEX_BYTES: u64 = 256 * 1024;
/// The largest copy, in bytes: ten orders of 5 KiB a day for 14 years, in which no owner signs a checkpoint.
const COPY_BYTES: u64 = 256 * 1024 * 1024;
/// The largest page, in bytes. It has room for several of the largest entries.
const PAGE_BYTES: usize = 512 * 1024;

/// Where the site is in its fleet's log, and in its own.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct SitePosition {
    pub(super) fleet: Digest,
    /// The number of its last entry of the fleet's log.
    pub(super) seq: u64,
    /// The index of its own log.
    pub(super) applied: u64,
}

/// A page of a copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyPage {
    /// The fleet.
    pub fleet: Digest,
    /// The last entry of the whole copy.
    pub last: FleetHead,
    /// The envelope of the checkpoint at which it begins.
    pub checkpoint: Option<String>,
    /// Envelopes, one on each line.
    pub entries: String,
    /// The offset of the next page, in bytes.
    pub next: Option<u64>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct LogCopy {
    /// The number in its file's name.
    file: u8,
    bytes: u64,
    checkpoint: Option<String>,
    position: CopyPosition,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Index {
    /// Where the site was at the last change.
    site: SitePosition,
    present: Option<LogCopy>,
    filling: Option<LogCopy>,
}

pub(super) struct Store {
    dir: PathBuf,
    index: Option<Index>,
    /// Its files are of the fleet in the index.
    archive: Archive,
}

impl Store {
    /// A damaged index counts as none, since the relay sends the copy again.
    pub(super) fn open(dir: PathBuf) -> Self {
        let bytes = files::read_bounded(&dir.join(INDEX), INDEX_BYTES).ok().flatten();
        let index = bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        Self { archive: Archive::new(dir.join("archive")), dir, index }
    }

    /// The files of a fleet's archive; none unless this node has a copy of that fleet's log.
    pub(super) fn archive(&mut self, fleet: Digest) -> Option<&mut Archive> {
        self.written().is_some_and(|site| site.fleet == fleet).then_some(&mut self.archive)
    }

    /// Where the site was when the files were last changed; none without files.
    pub(super) fn written(&self) -> Option<SitePosition> {
        self.index.as_ref().map(|index| index.site)
    }

    /// How many percent of its limit the present copy takes.
    pub(super) fn percent_used(&self) -> u64 {
        self.index
            .as_ref()
            .and_then(|index| index.present.as_ref())
            .map_or(0, |copy| copy.bytes * 100 / COPY_BYTES)
    }

    fn path(&self, file: u8) -> PathBuf {
        self.dir.join(format!("{file}.jsonl"))
    }

    /// The present copy of a fleet and the one that is being filled, unless their files have lost bytes.
    fn copies(&self, fleet: Digest) -> (Option<LogCopy>, Option<LogCopy>) {
        let Some(index) = self.index.clone().filter(|index| index.site.fleet == fleet) else {
            return (None, None);
        };
        let is_whole =
            |copy: &LogCopy| files::mark(&self.path(copy.file)).is_some_and(|(size, _)| size >= copy.bytes);
        (index.present.filter(is_whole), index.filling.filter(is_whole))
    }

    /// Stores a piece that begins a copy or continues the newest, if there is room. Returns the position of the newest.
    pub(super) fn add(&mut self, site: &SitePosition, piece: CopyPiece) -> Result<CopyPosition, FileError> {
        let (present, filling) = self.copies(site.fleet);
        let newest = filling.as_ref().or(present.as_ref());
        let unchanged = newest.map(|copy| copy.position).unwrap_or_default();
        let Some(last) = piece.reaches.last.filter(|_| !piece.entries.is_empty()) else {
            return Ok(unchanged);
        };
        let spare = present.as_ref().map_or(0, |copy| copy.file ^ 1);
        let mut copy = match (piece.after, newest) {
            (None, _) => {
                LogCopy { file: spare, bytes: 0, checkpoint: piece.checkpoint, position: piece.reaches }
            }
            (Some(after), Some(newest)) if after == newest.position => {
                LogCopy { position: piece.reaches, ..newest.clone() }
            }
            _ => return Ok(unchanged),
        };
        let offset = copy.bytes;
        copy.bytes += piece.entries.len() as u64;
        if copy.bytes > COPY_BYTES {
            return Ok(unchanged);
        }
        if offset == 0 {
            files::make_dir(&self.dir)?;
            // The index must not name the file while it has the entries of another copy.
            self.save(Index { site: *site, present: present.clone(), filling: None })?;
        }
        files::write_from(&self.path(copy.file), offset, piece.entries.as_bytes())?;
        let is_complete = last.seq >= piece.reaches.checkpoint.map_or(0, |(_, seq)| seq).max(site.seq);
        if is_complete || present.as_ref().is_some_and(|present| present.file == copy.file) {
            let replaced = self.path(copy.file ^ 1);
            self.save(Index { site: *site, present: Some(copy), filling: None })?;
            files::remove(&replaced)?;
        } else {
            self.save(Index { site: *site, present, filling: Some(copy) })?;
        }
        Ok(piece.reaches)
    }

    fn save(&mut self, index: Index) -> Result<(), FileError> {
        if self.written().is_some_and(|site| site.fleet != index.site.fleet) {
            self.archive.delete()?;
        }
        // It has no map, so it can always be serialized.
        files::write_atomic(&self.dir.join(INDEX), &serde_json::to_vec(&index).unwrap_or_default(), 0o600)?;
        self.index = Some(index);
        Ok(())
    }

    /// The whole lines of the present copy that fit into a page, from `offset` bytes on.
    pub(super) fn read(&self, fleet: Digest, offset: u64) -> Result<Option<CopyPage>, FileError> {
        let (Some(copy), _) = self.copies(fleet) else { return Ok(None) };
        let Some(last) = copy.position.last else { return Ok(None) };
        let offset = offset.min(copy.bytes);
        let length = usize::try_from(copy.bytes - offset).map_or(PAGE_BYTES, |left| left.min(PAGE_BYTES));
        let Some((mut bytes, _)) = files::read_part(&self.path(copy.file), offset, length)? else {
            return Ok(None);
        };
        bytes.truncate(bytes.iter().rposition(|byte| *byte == b'\n').map_or(bytes.len(), |at| at + 1));
        let next = Some(offset + bytes.len() as u64).filter(|next| *next < copy.bytes);
        let entries = String::from_utf8_lossy(&bytes).into_owned();
        Ok(Some(CopyPage { fleet, last, checkpoint: copy.checkpoint, entries, next }))
    }

    pub(super) fn delete(&mut self) -> Result<(), FileError> {
        self.archive.delete()?;
        files::remove(&self.path(0))?;
        files::remove(&self.path(1))?;
        files::remove(&self.dir.join(INDEX))?;
        self.index = None;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use qb_model::PublicKey;

    use super::*;

    const FLEET: Digest = Digest([1; 32]);

    fn site(seq: u64) -> SitePosition {
        SitePosition { fleet: FLEET, seq, applied: 9 }
    }

    fn position(checkpoint: Option<u64>, last: u64) -> CopyPosition {
        let last = Some(FleetHead { seq: last, digest: Digest([2; 32]) });
        CopyPosition { checkpoint: checkpoint.map(|seq| (PublicKey([3; 32]), seq)), last }
    }

    fn piece(after: Option<CopyPosition>, reaches: CopyPosition, entries: &str) -> CopyPiece {
        let checkpoint = reaches.checkpoint.filter(|_| after.is_none()).map(|(_, seq)| format!("at {seq}"));
        CopyPiece { after, reaches, checkpoint, entries: entries.to_owned() }
    }

    /// What a restarted agent reads, page by page.
    fn stored(store: &Store) -> Option<(Option<String>, String)> {
        let (store, mut text, mut offset) = (Store::open(store.dir.clone()), String::new(), 0);
        loop {
            let page = store.read(FLEET, offset).unwrap()?;
            assert!(page.entries.ends_with('\n'));
            text += &page.entries;
            let Some(next) = page.next else { return Some((page.checkpoint, text)) };
            offset = next;
        }
    }

    fn with_two_entries(dir: &tempfile::TempDir) -> Store {
        let mut store = Store::open(dir.path().join("copy"));
        store.add(&site(1), piece(None, position(None, 1), "0\n1\n")).unwrap();
        store
    }

    #[test]
    fn only_a_piece_that_continues_the_copy_is_stored() {
        let dir = tempfile::tempdir().unwrap();
        let (mut store, next) =
            (with_two_entries(&dir), piece(Some(position(None, 1)), position(None, 2), "2\n"));
        let gap = piece(Some(position(None, 3)), position(None, 4), "4\n");
        for piece in [next.clone(), next, gap, CopyPiece::default()] {
            assert_eq!(store.add(&site(4), piece).unwrap(), position(None, 2));
        }
        assert_eq!(stored(&store), Some((None, "0\n1\n2\n".into())));
    }

    #[test]
    fn a_new_copy_replaces_the_present_one_when_it_has_caught_up() {
        let dir = tempfile::tempdir().unwrap();
        let mut store = with_two_entries(&dir);
        store.add(&site(8), piece(None, position(Some(5), 3), "0\n3\n")).unwrap();
        store.add(&site(8), piece(None, position(Some(7), 7), "0\n7\n")).unwrap();
        assert_eq!(stored(&store), Some((None, "0\n1\n".into())));
        let mut store = Store::open(store.dir);
        store.add(&site(8), piece(Some(position(Some(7), 7)), position(Some(7), 8), "8\n")).unwrap();
        assert_eq!(stored(&store), Some((Some("at 7".into()), "0\n7\n8\n".into())));
        assert_eq!(files::with_extension(&store.dir, "jsonl").len(), 1);
    }

    #[test]
    fn an_interrupted_append_is_overwritten_and_a_shortened_file_is_sent_again() {
        let dir = tempfile::tempdir().unwrap();
        let mut store = with_two_entries(&dir);
        files::write_from(&store.path(0), 4, b"half of an entry").unwrap();
        assert_eq!(stored(&store), Some((None, "0\n1\n".into())));
        store.add(&site(2), piece(Some(position(None, 1)), position(None, 2), "2\n")).unwrap();
        assert_eq!(stored(&store), Some((None, "0\n1\n2\n".into())));
        files::write_from(&store.path(0), 2, b"").unwrap();
        assert_eq!(store.add(&site(2), CopyPiece::default()).unwrap(), CopyPosition::default());
        assert_eq!(stored(&store), None);
    }

    #[test]
    fn a_full_copy_takes_nothing_until_a_new_one_begins() {
        let dir = tempfile::tempdir().unwrap();
        let mut store = with_two_entries(&dir);
        files::write_from(&store.path(0), COPY_BYTES - 2, b"\n").unwrap();
        store.index.as_mut().unwrap().present.as_mut().unwrap().bytes = COPY_BYTES - 1;
        let next = piece(Some(position(None, 1)), position(None, 2), "2\n");
        assert_eq!((store.add(&site(2), next).unwrap(), store.percent_used()), (position(None, 1), 99));
        store.add(&site(2), piece(None, position(Some(2), 2), "0\n2\n")).unwrap();
        assert_eq!((stored(&store), store.percent_used()), (Some((Some("at 2".into()), "0\n2\n".into())), 0));
    }

    #[test]
    fn pages_have_whole_lines_of_the_fleet_that_is_asked_for() {
        let dir = tempfile::tempdir().unwrap();
        let (mut store, text) = (with_two_entries(&dir), format!("{}\n", "e".repeat(90_000)).repeat(13));
        store.add(&site(12), piece(None, position(None, 12), &text)).unwrap();
        assert!(store.read(FLEET, 0).unwrap().unwrap().next.is_some());
        assert!(stored(&store) == Some((None, text)));
        assert_eq!(store.read(FLEET, u64::MAX).unwrap().unwrap().entries, "");
        assert_eq!(store.read(Digest([9; 32]), 0).unwrap(), None);
    }
}
