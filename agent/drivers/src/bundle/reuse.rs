//! Finds the chunks of a new bundle that can be copied from stored ones, so that only the others are transferred.
//!
//! A file is recognized by its digest in the manifest. A layer inside an image archive is recognized by its name and
//! size, since archives name layers after their content. The new bundle's tar headers are read from its own chunks as
//! they arrive, so the sender has nothing to describe and may be a plain web server.
//!
//! All of this only proposes bytes. A chunk that does not match the signed table is transferred after all.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use qb_model::ids::Digest;

use super::limits::CHUNK_BYTES;
use super::manifest::{Artifact, ArtifactKind, Manifest};

const CHUNK: u64 = CHUNK_BYTES as u64;
/// Bytes of a tar header. Members are padded to a multiple of it.
const BLOCK: u64 = 512;
/// Most members that are read of one archive. An image has at most 127 layers, with up to four members for each.
const MEMBERS: usize = 1_024;
/// Most stored bundles that are searched.
const SEARCHED: usize = 4;
/// Most chunks that one [`Reuse::step`] copies, so that a request is answered within seconds.
const STEP_CHUNKS: usize = 32;

/// Reads a chunk of a stored bundle, complete or not; none if it is missing or unreadable.
pub type ReadChunk<'a> = dyn Fn(&Digest, u32) -> Option<Vec<u8>> + 'a;
/// Verifies and writes a chunk of the new bundle; false if the bytes do not match its table.
pub type WriteChunk<'a, E> = dyn FnMut(u32, &[u8]) -> Result<bool, E> + 'a;

/// Bytes of a stored bundle. Offsets count from the first byte of its first artifact.
#[derive(Debug, Clone, Copy)]
struct Span {
    bundle: Digest,
    offset: u64,
    length: u64,
}

/// The name and size of a member of an archive.
type Member = (Vec<u8>, u64);

/// What is known about where a new bundle's bytes are stored already.
#[derive(Debug)]
pub struct Reuse {
    /// Bytes of all its artifacts.
    size: u64,
    /// The members of stored archives that are large enough to hold a chunk.
    layers: BTreeMap<Member, Span>,
    /// What was found, by its offset in the new bundle.
    found: BTreeMap<u64, Span>,
    /// The new bundle's archives whose next header has not arrived.
    unread: Vec<Archive>,
    /// The chunks that could not be copied although they were found.
    failed: BTreeSet<u32>,
}

impl Reuse {
    /// Compares a new bundle with the complete bundles in `stored`. Of these it searches the newest ones of its driver,
    /// and first those of its name. Reads only the chunks with tar headers, and none if no archive differs.
    pub fn new(digest: Digest, new: &Manifest, stored: &[(Digest, Manifest)], read: &ReadChunk<'_>) -> Self {
        let mut similar: Vec<_> = stored.iter().filter(|(_, old)| old.driver == new.driver).collect();
        similar.sort_by_key(|(_, old)| (old.name != new.name, std::cmp::Reverse(old.created_ms)));
        let (mut files, mut archives) = (BTreeMap::new(), Vec::new());
        for (artifact, span) in similar.iter().take(SEARCHED).flat_map(|(bundle, old)| spans(*bundle, old)) {
            files.entry((artifact.sha256, artifact.size)).or_insert_with(|| {
                archives.extend(Archive::of(artifact, span));
                span
            });
        }
        let (mut found, mut unread) = (BTreeMap::new(), Vec::new());
        for (artifact, span) in spans(digest, new).filter(|(artifact, _)| artifact.size > 0) {
            if let Some(same) = files.get(&(artifact.sha256, artifact.size)) {
                found.insert(span.offset, *same);
            } else {
                unread.extend(Archive::of(artifact, span));
            }
        }
        let layers = if unread.is_empty() { BTreeMap::new() } else { layers(archives, read) };
        if layers.is_empty() {
            unread.clear();
        }
        Self { size: new.size(), layers, found, unread, failed: BTreeSet::new() }
    }

    /// Copies some chunks, and returns those that have to be transferred, in ascending order. `has` tells which chunks
    /// the new bundle had when the call began.
    ///
    /// Call it again, with or without transferring any, until the bundle is complete: until then, each call copies or
    /// returns at least one chunk. A chunk that was returned stays so until it is there.
    ///
    /// # Errors
    /// That of `write`.
    pub fn step<E>(
        &mut self,
        has: &dyn Fn(u32) -> bool,
        read: &ReadChunk<'_>,
        write: &mut WriteChunk<'_, E>,
    ) -> Result<Vec<u32>, E> {
        let mut reader = Reader { read, last: None };
        self.read_headers(has, &mut reader);
        let (mut missing, mut copied) = (Vec::new(), 0);
        for chunk in (0..chunk_at(self.size.next_multiple_of(CHUNK))).filter(|chunk| !has(*chunk)) {
            let start = u64::from(chunk) * CHUNK;
            let range = start..self.size.min(start + CHUNK);
            match self.sources(&range).filter(|_| !self.failed.contains(&chunk)) {
                Some(_) if copied == STEP_CHUNKS => {}
                Some(sources) => {
                    copied += 1;
                    let is_written = match reader.join(&sources) {
                        Some(bytes) => write(chunk, &bytes)?,
                        None => false,
                    };
                    if !is_written {
                        self.failed.insert(chunk);
                        missing.push(chunk);
                    }
                }
                None if self.unread.iter().any(|archive| archive.is_ahead(&range)) => {}
                None => missing.push(chunk),
            }
        }
        Ok(missing)
    }

    /// Looks up the members whose headers have arrived.
    fn read_headers(&mut self, has: &dyn Fn(u32) -> bool, reader: &mut Reader<'_>) {
        let Self { layers, found, unread, .. } = self;
        unread.retain_mut(|archive| {
            while archive.has_more() {
                if !has(chunk_at(archive.next)) || !has(chunk_at(archive.next + BLOCK - 1)) {
                    return true;
                }
                let Some((member, span)) = archive.next_member(reader) else { break };
                found.extend(layers.get(&member).map(|same| (span.offset, *same)));
            }
            false
        });
    }

    /// Where the bytes of a range of the new bundle are stored; none unless all of them are.
    fn sources(&self, range: &Range<u64>) -> Option<Vec<Span>> {
        let (mut sources, mut at) = (Vec::new(), range.start);
        while at < range.end {
            let (start, span) = self.found.range(..=at).next_back()?;
            let end = range.end.min(start + span.length);
            let length = end.checked_sub(at).filter(|length| *length > 0)?;
            sources.push(Span { bundle: span.bundle, offset: span.offset + (at - start), length });
            at = end;
        }
        Some(sources)
    }
}

/// The number of the chunk with this byte.
fn chunk_at(offset: u64) -> u32 {
    u32::try_from(offset / CHUNK).unwrap_or(u32::MAX)
}

/// The artifacts of a bundle, and where they are.
fn spans(bundle: Digest, manifest: &Manifest) -> impl Iterator<Item = (&Artifact, Span)> {
    manifest.artifacts.iter().scan(0_u64, move |offset, artifact| {
        let span = Span { bundle, offset: *offset, length: artifact.size };
        *offset += artifact.size;
        Some((artifact, span))
    })
}

/// The large members of stored archives. If several have the same name and size, the first one counts.
fn layers(archives: Vec<Archive>, read: &ReadChunk<'_>) -> BTreeMap<Member, Span> {
    let (mut layers, mut reader) = (BTreeMap::new(), Reader { read, last: None });
    for mut archive in archives {
        while let Some((member, span)) = archive.next_member(&mut reader) {
            if span.length >= CHUNK {
                layers.entry(member).or_insert(span);
            }
        }
    }
    layers
}

/// A tar archive in a bundle, and how far it was read.
#[derive(Debug)]
struct Archive {
    bundle: Digest,
    /// The offset of the next header.
    next: u64,
    end: u64,
    members: usize,
}

impl Archive {
    /// None unless the artifact is an archive that can hold a whole chunk.
    fn of(artifact: &Artifact, span: Span) -> Option<Self> {
        let is_tar = matches!(&artifact.kind, ArtifactKind::File(at) if at.path.as_str().ends_with(".tar"));
        let Span { bundle, offset, length } = span;
        (is_tar && length > CHUNK).then_some(Self { bundle, next: offset, end: offset + length, members: 0 })
    }

    fn has_more(&self) -> bool {
        self.members < MEMBERS && self.next + BLOCK <= self.end
    }

    /// Whether a range lies behind the next header, so that nothing is known of it yet.
    fn is_ahead(&self, range: &Range<u64>) -> bool {
        self.next + BLOCK <= range.start && range.end <= self.end
    }

    /// The next member and where its content is; none at the end, or where the file is not a tar archive.
    fn next_member(&mut self, reader: &mut Reader<'_>) -> Option<(Member, Span)> {
        if !self.has_more() {
            return None;
        }
        let block = reader.join(&[Span { bundle: self.bundle, offset: self.next, length: BLOCK }])?;
        let (header, offset) = (tar::Header::from_byte_slice(&block), self.next + BLOCK);
        let length = header.entry_size().ok().filter(|length| *length <= self.end - offset)?;
        self.next = offset + length.next_multiple_of(BLOCK);
        self.members += 1;
        Some(((header.path_bytes().into_owned(), length), Span { bundle: self.bundle, offset, length }))
    }
}

/// Reads spans. It keeps the last chunk, in which the next span usually begins.
struct Reader<'a> {
    read: &'a ReadChunk<'a>,
    last: Option<((Digest, u32), Vec<u8>)>,
}

impl Reader<'_> {
    /// All bytes of these spans, one after the other; none if a chunk cannot be read.
    fn join(&mut self, spans: &[Span]) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        for span in spans {
            let (mut at, end) = (span.offset, span.offset + span.length);
            while at < end {
                let (skip, length) = (at % CHUNK, (end - at).min(CHUNK - at % CHUNK));
                let inside = usize::try_from(skip).ok()?..usize::try_from(skip + length).ok()?;
                bytes.extend_from_slice(self.chunk((span.bundle, chunk_at(at)))?.get(inside)?);
                at += length;
            }
        }
        Some(bytes)
    }

    fn chunk(&mut self, wanted: (Digest, u32)) -> Option<&[u8]> {
        if self.last.as_ref().is_none_or(|(last, _)| *last != wanted) {
            self.last = (self.read)(&wanted.0, wanted.1).map(|bytes| (wanted, bytes));
        }
        self.last.as_ref().map(|(_, bytes)| bytes.as_slice())
    }
}

#[cfg(test)]
#[path = "reuse_tests.rs"]
mod tests;
