//! Finds the files of a bundle that a relay has in other bundles of the fleet, so that they need not be uploaded. Pure.

use std::ops::Range;

use qb_drivers::bundle::Manifest;
use qb_model::Digest;

/// Each file of a bundle with its digest, and where it is in the bundle's file.
pub(super) type Places = Vec<(Digest, Range<u64>)>;

/// The places in a bundle whose file has `size` bytes. Empty if that is too short for its manifest.
pub(super) fn places(manifest: &Manifest, size: u64) -> Places {
    let Some(mut at) = size.checked_sub(manifest.size()) else { return Vec::new() };
    let mut all = Vec::new();
    for artifact in &manifest.artifacts {
        all.push((artifact.sha256, at..at + artifact.size));
        at += artifact.size;
    }
    all
}

/// A stored bundle that has these bytes of the new one, and their offset in it. None unless they lie within one file.
pub(super) fn find(new: &Places, bytes: &Range<u64>, stored: &[(Digest, Places)]) -> Option<(Digest, u64)> {
    let (file, at) = new.iter().find(|(_, at)| at.start <= bytes.start && bytes.end <= at.end)?;
    stored.iter().find_map(|(bundle, places)| {
        let (_, same) = places.iter().find(|(other, _)| other == file)?;
        Some((*bundle, same.start.checked_add(bytes.start - at.start)?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_bytes_within_an_equal_file_are_found() {
        let [kubelet, runc, old] = [1, 2, 9].map(|n| Digest([n; 32]));
        let (new, stored) = (vec![(kubelet, 10..50), (runc, 50..90)], [(old, vec![(runc, 7..47)])]);
        for (bytes, expected) in
            [(0..10, None), (20..30, None), (49..60, None), (50..60, Some(7)), (80..90, Some(37))]
        {
            assert_eq!(find(&new, &bytes, &stored), expected.map(|offset| (old, offset)), "{bytes:?}");
        }
    }
}
