//! What a target holds: copies, and in a bucket with versions all versions of each. Pure.

use std::collections::BTreeMap;

use qb_model::Millis;
use qb_model::limits::DAY_MS;

use crate::StoredCopy;

/// How every sealed backup begins, of a cluster or of a site.
pub(crate) const SEALED: &[u8] = b"qb-backup";
/// Milliseconds by which the clocks of a server and of a site may differ.
pub(crate) const SKEW_MS: u64 = 900_000;

/// A version of a copy in a bucket, or a delete marker that hides the earlier ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version {
    /// The server's id for it; `null` if the bucket had no versions when it was stored.
    pub id: String,
    /// Its size.
    pub bytes: u64,
    /// The server's ETag. Versions with the same one have the same content.
    pub tag: String,
    /// When it was stored, by the server's clock. MinIO lets whoever stores it choose that time.
    pub stored: Millis,
    /// Whether a request without a version gets this one.
    pub is_latest: bool,
    /// Whether it is a delete marker.
    pub is_marker: bool,
}

impl Version {
    /// What names it in a request to read it. The latest one is not named, which takes fewer rights.
    pub(crate) fn query(&self) -> Vec<(&str, &str)> {
        Vec::from_iter((!self.is_latest).then_some(("versionId", self.id.as_str())))
    }
}

/// Why a copy is still there after it was to be deleted: it is locked, or it is not qb's, or the keys lack a right.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Kept {
    /// Before this time, another attempt is pointless.
    pub until: Millis,
    /// What an administrator can do about it, if anything.
    pub note: Option<&'static str>,
}

/// The backups at a target, of any site. Other files are left out.
#[derive(Debug, Clone, Default)]
pub struct Listing {
    /// Newest first, including those that were deleted or overwritten in a bucket with versions.
    pub copies: Vec<StoredCopy>,
    /// The segments of audit archives, in the same way. No schedule deletes them.
    pub segments: Vec<StoredCopy>,
    /// What qb cannot do at this target, and why.
    pub note: Option<&'static str>,
    /// By the copy's name, oldest first.
    versions: BTreeMap<String, Vec<Version>>,
}

impl Listing {
    pub(crate) fn of_files(files: &[(String, u64)], note: Option<&'static str>) -> Self {
        let mut copies =
            Vec::from_iter(files.iter().filter_map(|(name, bytes)| StoredCopy::parse(name, *bytes)));
        copies.sort_by_key(|copy| std::cmp::Reverse(copy.taken));
        let (segments, copies) = copies.into_iter().partition(|copy| copy.segment.is_some());
        Self { copies, segments, note, versions: BTreeMap::new() }
    }

    pub(crate) fn of_versions(versions: BTreeMap<String, Vec<Version>>) -> Self {
        let oldest = versions.iter().filter_map(|(name, all)| {
            Some((name.clone(), all.iter().find(|version| !version.is_marker)?.bytes))
        });
        let listing = Self::of_files(&Vec::from_iter(oldest), None);
        Self { versions, ..listing }
    }

    /// The versions of a copy that have content, oldest first. Empty at a target that lists none.
    pub fn versions(&self, copy: &StoredCopy) -> Vec<&Version> {
        self.entries(copy).iter().filter(|version| !version.is_marker).collect()
    }

    /// Whether a delete marker hides a copy from tools that know no versions.
    pub fn is_deleted(&self, copy: &StoredCopy) -> bool {
        self.entries(copy).iter().any(|version| version.is_marker && version.is_latest)
    }

    /// Whether the current version of a copy is a delete marker, or has another size than the first one.
    pub fn is_hidden(&self, copy: &StoredCopy) -> bool {
        let versions = self.versions(copy);
        let ends = versions.first().zip(versions.last());
        ends.is_some_and(|(first, last)| !last.is_latest || last.bytes != first.bytes)
    }

    /// Whether a request without a version gets a file of the copy's size, and this version if one is given.
    pub fn is_current(&self, copy: &StoredCopy, version: Option<&str>) -> bool {
        let name = copy.name();
        match self.versions(copy).last() {
            Some(last) => {
                last.is_latest && last.bytes == copy.bytes && version.is_none_or(|id| id == last.id)
            }
            None => self.copies.iter().any(|there| there.bytes == copy.bytes && there.name() == name),
        }
    }

    /// Whether a copy may take the place of older ones in a schedule. Anybody with the keys can choose a name, so it must
    /// also have been stored within a day after the time in its name, where the server lists that.
    pub fn counts(&self, copy: &StoredCopy) -> bool {
        let is_in_time = |first: &&Version| {
            copy.taken.since(first.stored) <= SKEW_MS && first.stored.since(copy.taken) <= DAY_MS
        };
        copy.bytes >= SEALED.len() as u64
            && !self.is_hidden(copy)
            && self.versions(copy).first().is_none_or(is_in_time)
    }

    /// The versions of a copy and its delete markers.
    pub(crate) fn entries(&self, copy: &StoredCopy) -> &[Version] {
        self.versions.get(&copy.name()).map(Vec::as_slice).unwrap_or_default()
    }
}
