//! The compressed chunks of a bundle that is being fetched, as they arrived. Nodes that fetch it at the same time get these,
//! so that a chunk is compressed once in the site and not by each node that passes it on.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use parking_lot::Mutex;
use qb_drivers::bundle::CHUNK_BYTES;

/// A sparse file without a name, which is never synced and goes with this value.
#[derive(Debug)]
pub(super) struct Frames {
    file: File,
    /// The bytes of each frame in it.
    lengths: Mutex<BTreeMap<u32, usize>>,
}

impl Frames {
    /// An empty one on the disk of this folder.
    pub(super) fn new(dir: &Path) -> io::Result<Self> {
        Ok(Self { file: tempfile::tempfile_in(dir)?, lengths: Mutex::default() })
    }

    /// Keeps the frame of a chunk, unless it is longer than a chunk.
    pub(super) fn keep(&self, chunk: u32, frame: &[u8]) -> io::Result<()> {
        if frame.len() <= CHUNK_BYTES {
            self.file.write_all_at(frame, offset(chunk))?;
            self.lengths.lock().insert(chunk, frame.len());
        }
        Ok(())
    }

    /// The frame of a chunk; none if it was not kept.
    pub(super) fn get(&self, chunk: u32) -> io::Result<Option<Vec<u8>>> {
        let Some(length) = self.lengths.lock().get(&chunk).copied() else { return Ok(None) };
        let mut frame = vec![0; length];
        self.file.read_exact_at(&mut frame, offset(chunk))?;
        Ok(Some(frame))
    }
}

fn offset(chunk: u32) -> u64 {
    u64::from(chunk) * CHUNK_BYTES as u64
}
