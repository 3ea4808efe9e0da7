//! The files of the fleet's archive that a relay has stored on this node. All functions block.
//!
//! Each ends with the SHA-256 of what precedes it. A file that fails this check is deleted, so that the relay sends it again.

use std::path::{Path, PathBuf};

use qb_link::fleet_archive::{FILE_BYTES, FileName, NAMES, PIECE_BYTES, Piece};
use qb_model::Millis;
use sha2::{Digest as _, Sha256};

use crate::context::files::{self, FileError};

/// The file that is being received.
const INCOMING: &str = "incoming";
/// The file with the number of the newest order whose parts were deleted for lack of room.
const DROPPED: &str = "dropped";
/// Bytes of all files: four times what a relay allows a fleet's orders in force by default.
const BYTES: u64 = 2 * 1024 * 1024 * 1024;
/// How many files there may be: those of 250 orders with parts a day, for a year.
const FILES: usize = 100_000;

/// The folder of these files.
pub(super) struct Archive {
    dir: PathBuf,
    /// Whose pieces [`INCOMING`] holds, and how many bytes of them.
    incoming: Option<(FileName, u64)>,
}

/// When the file of this name expires; none for entries.
fn expiry(name: &str) -> Option<Millis> {
    name.strip_suffix(".parts")?.rsplit('.').next()?.parse().ok().map(Millis)
}

/// Deletes a file whose checksum is wrong. Returns whether the file exists then.
fn keep_if_intact(path: &Path) -> Result<bool, FileError> {
    let Some((bytes, _)) = files::read_part(path, 0, FILE_BYTES as usize)? else { return Ok(false) };
    let is_intact =
        bytes.split_last_chunk::<32>().is_some_and(|(body, sum)| Sha256::digest(body)[..] == sum[..]);
    if !is_intact {
        files::remove(path)?;
    }
    Ok(is_intact)
}

impl Archive {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self { dir, incoming: None }
    }

    fn path(&self, name: &FileName) -> PathBuf {
        self.dir.join(match name {
            FileName::Entries(last) => format!("{}.{}.entries", last.seq, last.digest),
            FileName::Parts { order, sealed_to, expires } => {
                format!("{}.{}.{sealed_to}.{}.parts", order.seq, order.digest, expires.0)
            }
        })
    }

    /// Whether anything was stored here.
    pub(super) fn has_files(&self) -> bool {
        self.dir.exists()
    }

    /// For each name, whether the file is here, or is too old to be sent again.
    /// `head` is the number of the site's last entry.
    pub(super) fn has(&self, names: &[FileName], head: u64) -> Vec<bool> {
        // A relay can give a file any number.
        let dropped = self.dropped().filter(|seq| *seq <= head);
        let is_old =
            |name: &FileName| matches!(name, FileName::Parts { order, .. } if Some(order.seq) <= dropped);
        names.iter().take(NAMES).map(|name| is_old(name) || files::mark(&self.path(name)).is_some()).collect()
    }

    /// A piece of a file; none if the file is not here.
    pub(super) fn get(&self, name: &FileName, offset: u64) -> Result<Option<Piece>, FileError> {
        if offset == 0 && !keep_if_intact(&self.path(name))? {
            return Ok(None);
        }
        let read = files::read_part(&self.path(name), offset, PIECE_BYTES)?;
        Ok(read.map(|(bytes, size)| Piece { offset, size, bytes }))
    }

    /// Stores a piece. Returns false if it does not follow the last one, or its file is damaged or has no room. A file that exists is
    /// left as it is, so that no relay can overwrite one.
    pub(super) fn put(&mut self, name: FileName, piece: &Piece, now: Millis) -> Result<bool, FileError> {
        if files::mark(&self.path(&name)).is_some() {
            return Ok(true);
        }
        let follows = self.incoming.is_some_and(|(own, bytes)| own == name && piece.offset <= bytes);
        let is_accepted =
            piece.is_valid() && if piece.offset == 0 { self.make_room(piece.size, now)? } else { follows };
        if !is_accepted {
            return Ok(false);
        }
        self.incoming = None;
        files::make_dir(&self.dir)?;
        files::write_from(&self.dir.join(INCOMING), piece.offset, &piece.bytes)?;
        if piece.end() < piece.size {
            self.incoming = Some((name, piece.end()));
        } else if keep_if_intact(&self.dir.join(INCOMING))? {
            files::rename(&self.dir.join(INCOMING), &self.path(&name))?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Deletes the files that have expired, and returns the names of the others.
    pub(super) fn delete_expired(&self, now: Millis) -> Result<Vec<String>, FileError> {
        let mut names = files::names(&self.dir)?.unwrap_or_default();
        for name in names.extract_if(.., |name| expiry(name).is_some_and(|expires| expires <= now)) {
            files::remove(&self.dir.join(name))?;
        }
        Ok(names)
    }

    /// The number of the newest order whose parts had to make room. Those of earlier orders are not wanted either.
    pub(super) fn dropped(&self) -> Option<u64> {
        files::read_text(&self.dir.join(DROPPED), 32).ok()??.parse().ok()
    }

    /// Deletes the oldest parts until a further file of `size` bytes fits: sites are least likely to still need those. Returns
    /// whether it does.
    fn make_room(&self, size: u64, now: Millis) -> Result<bool, FileError> {
        let (mut count, mut bytes, mut parts) = (0, size, Vec::new());
        for name in self.delete_expired(now)?.into_iter().filter(|name| name != INCOMING) {
            let size = files::mark(&self.dir.join(&name)).map_or(0, |(size, _)| size);
            (count, bytes) = (count + 1, bytes + size);
            let seq = expiry(&name).and_then(|_| name.split('.').next()?.parse::<u64>().ok());
            parts.extend(seq.map(|seq| (seq, name, size)));
        }
        parts.sort_unstable_by(|a, b| b.cmp(a));
        while count >= FILES || bytes > BYTES {
            let Some((seq, name, size)) = parts.pop() else { return Ok(false) };
            files::write_atomic(&self.dir.join(DROPPED), seq.to_string().as_bytes(), 0o600)?;
            files::remove(&self.dir.join(name))?;
            (count, bytes) = (count - 1, bytes - size);
        }
        Ok(true)
    }

    pub(super) fn delete(&mut self) -> Result<(), FileError> {
        self.incoming = None;
        files::remove_dir(&self.dir)
    }
}

#[cfg(test)]
mod tests {
    use qb_model::action::FleetHead;
    use qb_model::{Digest, PublicKey};

    use super::*;

    const NOW: Millis = Millis(1_000);

    fn entries(seq: u64) -> FileName {
        FileName::Entries(FleetHead { seq, digest: Digest([0xff; 32]) })
    }

    fn parts(seq: u64, expires: u64) -> FileName {
        let order = FleetHead { seq, digest: Digest([0xff; 32]) };
        FileName::Parts { order, sealed_to: PublicKey([0xff; 32]), expires: Millis(expires) }
    }

    /// The pieces of a file that has `size` bytes with its checksum.
    fn pieces(size: usize) -> Vec<Piece> {
        let mut file = Vec::from_iter((0..size - 32).map(|at| (at % 251) as u8));
        file.extend(Sha256::digest(&file));
        let piece = |(at, bytes): (usize, &[u8])| Piece {
            offset: (at * PIECE_BYTES) as u64,
            size: size as u64,
            bytes: bytes.to_vec(),
        };
        file.chunks(PIECE_BYTES).enumerate().map(piece).collect()
    }

    #[test]
    fn a_file_exists_once_all_its_pieces_have_come_in_order_and_never_changes() {
        let dir = tempfile::tempdir().unwrap();
        let (mut archive, all) = (Archive::new(dir.path().join("archive")), pieces(2 * PIECE_BYTES + 9));
        let steps =
            [(63, 1, false), (63, 0, true), (63, 2, false), (127, 1, false), (63, 1, true), (63, 1, true)];
        for (seq, piece, is_stored) in steps {
            assert_eq!(archive.put(entries(seq), &all[piece], NOW).unwrap(), is_stored, "{seq} {piece}");
            assert_eq!(archive.has(&[entries(63)], 200), [false]);
        }
        assert!(archive.put(entries(63), &all[2], NOW).unwrap());
        assert!(archive.put(entries(63), &pieces(40)[0], NOW).unwrap());
        assert_eq!(archive.has(&[entries(63), entries(127)], 200), [true, false]);
        for piece in &all {
            assert!(archive.get(&entries(63), piece.offset).unwrap().as_ref() == Some(piece));
        }
        archive.delete().unwrap();
        assert_eq!((archive.has_files(), archive.get(&entries(63), 0).unwrap()), (false, None));
    }

    #[test]
    fn expired_and_then_the_oldest_parts_make_room_and_entries_stay() {
        let dir = tempfile::tempdir().unwrap();
        let (mut archive, piece) = (Archive::new(dir.path().join("archive")), &pieces(40)[0]);
        let names = [entries(63), parts(8, 2_000), parts(9, 9_000), parts(10, 3_000)];
        let stored = |archive: &Archive| names.map(|name| archive.path(&name).exists());
        for name in names {
            assert!(archive.put(name, piece, NOW).unwrap());
        }
        archive.delete_expired(Millis(2_000)).unwrap();
        assert_eq!(stored(&archive), [true, false, true, true]);
        files::write_from(&archive.path(&entries(63)), BYTES - 101, b".").unwrap();
        assert!(archive.put(entries(127), piece, NOW).unwrap());
        assert_eq!(stored(&archive), [true, false, false, true]);
        assert_eq!(archive.has(&[parts(9, 9_000), parts(11, 9_000)], 200), [true, false]);
        assert_eq!(archive.has(&[parts(9, 9_000)], 8), [false]);
        assert!(!archive.put(entries(191), &pieces(101)[0], NOW).unwrap());
    }

    #[test]
    fn a_damaged_file_is_neither_stored_nor_returned() {
        let dir = tempfile::tempdir().unwrap();
        let (mut archive, piece) = (Archive::new(dir.path().join("archive")), &pieces(40)[0]);
        assert!(!archive.put(entries(63), &Piece { bytes: vec![0; 40], ..piece.clone() }, NOW).unwrap());
        assert!(archive.put(entries(63), piece, NOW).unwrap());
        files::write_from(&archive.path(&entries(63)), 39, b"").unwrap();
        assert_eq!(archive.get(&entries(63), 0).unwrap(), None);
        assert_eq!(archive.has(&[entries(63)], 200), [false]);
    }
}
