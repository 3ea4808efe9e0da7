//! Disk space that is reserved for a full disk, so that a voter can still vote while people make room.
//!
//! ```text
//! free space ─► judge ─► enough: all pieces are there, intents are taken
//!                   └──► little: intents are refused; the log and the state take pieces when a write
//!                        finds no space, and the pieces come back with the space
//! ```

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::disk::{sync_dir, write_all_at};
use crate::limits::{RESERVE_PIECE, RESERVE_PIECES, SPACE_MARGIN};

/// Pieces are files of this name and a number.
const NAME: &str = "reserve-";

/// What the free space allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Judgement {
    /// Pieces to set aside now.
    make: u64,
    /// Whether what only adds to the log is refused.
    full: bool,
}

/// Judges a disk of `size` bytes with `free` free ones and `held` reserved pieces. A disk that was full must have twice
/// the margin to count as recovered, so that it does not change back at once. Small disks have smaller margins.
fn judge(size: u64, free: u64, held: u64, was_full: bool) -> Judgement {
    let pieces = RESERVE_PIECES.min(size / 16 / RESERVE_PIECE);
    let margin = SPACE_MARGIN.min(size / 32) * if was_full { 2 } else { 1 };
    let make = (free.saturating_sub(margin) / RESERVE_PIECE).min(pieces.saturating_sub(held));
    let left = free - make * RESERVE_PIECE;
    Judgement { make, full: held + make < pieces || left < margin }
}

/// Gives a piece its space.
fn allocate(file: &File) -> io::Result<()> {
    match rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), 0, RESERVE_PIECE) {
        // A file system that cannot reserve has to be written.
        Err(rustix::io::Errno::OPNOTSUPP) => write_all_at(file, &vec![0; RESERVE_PIECE as usize], 0),
        allocated => allocated.map_err(io::Error::from),
    }
}

/// The pieces in one directory.
pub(crate) struct Reserve {
    dir: PathBuf,
    full: AtomicBool,
    /// How many pieces there are, from the first number on. Held while that changes.
    held: Mutex<u64>,
}

impl Reserve {
    /// Counts the pieces in `dir`. Makes none. One that is short was being made when the process ended.
    pub(crate) fn open(dir: PathBuf) -> Self {
        let whole = |n: &u64| fs::metadata(Self::piece(&dir, *n)).is_ok_and(|m| m.len() == RESERVE_PIECE);
        let held = (0..RESERVE_PIECES).take_while(whole).count() as u64;
        Self { dir, full: AtomicBool::new(false), held: Mutex::new(held) }
    }

    fn piece(dir: &std::path::Path, number: u64) -> PathBuf {
        dir.join(format!("{NAME}{number:02}"))
    }

    /// Whether the disk had too little space when it was last looked at.
    pub(crate) fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    /// Checks the free space. Returns how many pieces should be reserved now.
    pub(crate) fn check_space(&self) -> io::Result<u64> {
        #[cfg(test)]
        if crate::simulation::seam::is_active() {
            return Ok(0);
        }
        let disk = rustix::fs::statvfs(&self.dir)?;
        let free = disk.f_bavail.saturating_mul(disk.f_frsize);
        let held = *self.held.lock();
        let judged = judge(disk.f_blocks.saturating_mul(disk.f_frsize), free, held, self.is_full());
        match (self.full.swap(judged.full, Ordering::Relaxed), judged.full) {
            (false, true) => {
                tracing::error!(free, "the disk is full: new intents are refused until there is space");
            }
            (true, false) => tracing::info!(free, "the disk has space again: new intents are accepted"),
            _ => {}
        }
        Ok(judged.make)
    }

    /// Sets pieces aside.
    pub(crate) fn set_aside(&self, pieces: u64) -> io::Result<()> {
        let mut held = self.held.lock();
        for _ in 0..pieces.min(RESERVE_PIECES - *held) {
            let piece = Self::piece(&self.dir, *held);
            if let Err(error) = File::create(&piece).and_then(|file| allocate(&file)) {
                // What it got is needed elsewhere. If it stays, it is short: it does not count, and is made anew.
                let _ = fs::remove_file(&piece);
                return Err(error);
            }
            *held += 1;
        }
        Ok(())
    }

    /// Releases all pieces, when this directory is not written to any more.
    pub(crate) fn release(&self) {
        let mut held = self.held.lock();
        while *held > 0 {
            *held -= 1;
            if let Err(error) = fs::remove_file(Self::piece(&self.dir, *held)) {
                tracing::warn!(%error, "cannot release reserved disk space");
            }
        }
    }

    /// Releases at least `bytes` of the reserved space. `false` if less is reserved.
    pub(crate) fn release_bytes(&self, bytes: u64) -> io::Result<bool> {
        let mut held = self.held.lock();
        let pieces = bytes.div_ceil(RESERVE_PIECE);
        if pieces > *held {
            return Ok(false);
        }
        self.full.store(true, Ordering::Relaxed);
        for _ in 0..pieces {
            *held -= 1;
            fs::remove_file(Self::piece(&self.dir, *held))?;
        }
        tracing::warn!(pieces, left = *held, "the disk is full: used reserved space");
        sync_dir(&self.dir)?;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_full_disk_is_told_from_one_with_space() {
        let all = RESERVE_PIECES;
        let table = [
            // free MiB, pieces held, was full, pieces to make, full
            (10_000, 0, false, all, false),
            (10_000, all, false, 0, false),
            (10_000, 3, true, all - 3, false),
            // Too little for all pieces: those that fit are made, and intents wait.
            (60, 0, false, 7, true),
            (33, all, false, 0, false),
            (31, all, false, 0, true),
            (0, all, false, 0, true),
            // Back from full only with room to spare.
            (60, all, true, 0, true),
            (64, all, true, 0, false),
            (66, all - 1, true, 0, true),
            (68, all - 1, true, 1, false),
        ];
        for (free, held, was_full, make, full) in table {
            let judged = judge(100_000 * MIB, free * MIB, held, was_full);
            assert_eq!(judged, Judgement { make, full }, "{free} MiB, {held} pieces, was full: {was_full}");
        }
        assert_eq!(judge(256 * MIB, 200 * MIB, 0, false), Judgement { make: 4, full: false });
        assert_eq!(judge(256 * MIB, 7 * MIB, 4, false), Judgement { make: 0, full: true });
    }

    #[test]
    fn pieces_are_given_back_and_made_anew() {
        let dir = tempfile::TempDir::new().expect("directory");
        let count = || std::fs::read_dir(dir.path()).expect("list").count() as u64;
        let reserve = Reserve::open(dir.path().to_owned());
        assert!(!reserve.release_bytes(1).expect("release"), "there is nothing yet");
        reserve.set_aside(reserve.check_space().expect("check")).expect("set aside");
        assert_eq!(count(), RESERVE_PIECES);
        assert!(reserve.release_bytes(RESERVE_PIECE + 1).expect("release"));
        assert_eq!(count(), RESERVE_PIECES - 2);
        assert!(reserve.is_full(), "until the next check");
        assert!(!reserve.release_bytes(RESERVE_PIECES * RESERVE_PIECE).expect("release"));
        let again = Reserve::open(dir.path().to_owned());
        again.set_aside(again.check_space().expect("check")).expect("set aside");
        assert_eq!(count(), RESERVE_PIECES);
        assert!(!again.is_full());
    }

    #[test]
    fn a_piece_without_its_space_does_not_count() {
        let dir = tempfile::TempDir::new().expect("directory");
        let count = || std::fs::read_dir(dir.path()).expect("list").count() as u64;
        // The third piece finds the disk full.
        std::os::unix::fs::symlink("/dev/full", Reserve::piece(dir.path(), 2)).expect("link");
        let reserve = Reserve::open(dir.path().to_owned());
        assert!(reserve.set_aside(4).is_err());
        assert_eq!(count(), 2, "nothing is left of the third");
        assert!(!reserve.release_bytes(3 * RESERVE_PIECE).expect("release"), "there are two");
        // One that was being made when the process ended.
        std::fs::write(Reserve::piece(dir.path(), 2), [0; 9]).expect("write");
        let again = Reserve::open(dir.path().to_owned());
        assert!(!again.release_bytes(3 * RESERVE_PIECE).expect("release"), "there are two");
        again.set_aside(1).expect("set aside");
        assert!(again.release_bytes(3 * RESERVE_PIECE).expect("release"));
        assert_eq!(count(), 0);
    }
}
