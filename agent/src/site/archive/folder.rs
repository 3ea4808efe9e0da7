//! The segments on this machine's disk. A file is written whole, flushed and renamed, and never changed. All but
//! [`Folder::spans`] and [`Folder::used`] block.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use parking_lot::Mutex;
use qb_backup::{SEGMENT_BYTES, Segment, Span};

use crate::context::files;

const EXTENSION: &str = ".segment";
/// Bytes that must stay free on the disk: the site's log, and often etcd, are on it.
const SPARE: u64 = 256 << 20;

/// The folder of the archive.
pub(super) struct Folder {
    path: PathBuf,
    /// Most bytes of all segments together.
    pub(super) budget: u64,
    /// The size of each file in bytes.
    sizes: Mutex<BTreeMap<Span, u64>>,
    /// Held while files are added or removed. Readers of `sizes` never wait for the disk.
    changing: Mutex<()>,
}

impl Folder {
    /// It counts as empty until [`Self::scan`].
    pub(super) fn new(path: PathBuf, budget: u64) -> Self {
        Self { path, budget, sizes: Mutex::default(), changing: Mutex::default() }
    }

    fn file(&self, span: &Span) -> PathBuf {
        self.path.join(format!("{span}{EXTENSION}"))
    }

    /// Lists the files, and deletes those whose writing was interrupted.
    pub(super) fn scan(&self) -> Result<()> {
        let (_changing, mut sizes) = (self.changing.lock(), BTreeMap::new());
        let span_of = |name: &str| Span::parse(name.strip_suffix(EXTENSION)?);
        for name in files::names(&self.path)?.unwrap_or_default() {
            let path = self.path.join(&name);
            if name.strip_suffix(".new").and_then(span_of).is_some() {
                files::remove(&path)?;
            }
            sizes.extend(span_of(&name).and_then(|span| Some((span, files::mark(&path)?.0))));
        }
        *self.sizes.lock() = sizes;
        Ok(())
    }

    /// All segments, sorted.
    pub(super) fn spans(&self) -> Vec<Span> {
        self.sizes.lock().keys().copied().collect()
    }

    /// Their bytes.
    pub(super) fn used(&self) -> u64 {
        self.sizes.lock().values().sum()
    }

    /// Whether another segment would displace none.
    pub(super) fn has_room(&self) -> bool {
        self.used() + SEGMENT_BYTES <= self.budget
    }

    /// Adds a segment, and deletes the oldest others while the budget is exceeded.
    pub(super) fn add(&self, segment: &Segment) -> Result<()> {
        let (_changing, span, bytes) = (self.changing.lock(), segment.span(), segment.encode()?);
        files::make_dir(&self.path)?;
        let free = files::free_bytes(&self.path)?;
        ensure!(free >= SPARE, "the disk of {} has only {} MiB free", self.path.display(), free >> 20);
        files::write_atomic(&self.file(&span), &bytes, 0o600)?;
        self.sizes.lock().insert(span, bytes.len() as u64);
        for oldest in self.spans().into_iter().filter(|other| *other != span) {
            if self.used() <= self.budget {
                break;
            }
            files::remove(&self.file(&oldest))?;
            self.sizes.lock().remove(&oldest);
            tracing::warn!("the audit archive is full: deleted records {} to {}", oldest.first, oldest.last);
        }
        Ok(())
    }

    /// Reads a segment; none if it is gone or damaged. A damaged file is renamed, so that it is fetched again.
    pub(super) fn read(&self, span: &Span) -> Result<Option<Segment>> {
        let path = self.file(span);
        let bytes = files::read_part(&path, 0, SEGMENT_BYTES as usize)?;
        let segment =
            bytes.and_then(|(bytes, _)| Segment::decode(&bytes).ok()).filter(|it| it.span() == *span);
        if segment.is_none() {
            let _changing = self.changing.lock();
            if self.sizes.lock().remove(span).is_some() && files::mark(&path).is_some() {
                tracing::warn!("{} is damaged, and is fetched again from other machines", path.display());
                files::rename(&path, &path.with_extension("damaged"))?;
            }
        }
        Ok(segment)
    }
}
