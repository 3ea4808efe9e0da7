//! Files out of archives, and into the folder of a bundle.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use flate2::read::GzDecoder;
use qb_drivers::RelPath;
use qb_drivers::bundle::BUNDLE_BYTES;

use crate::error::BuildError;

/// Writes everything that `from` has into a new file, and makes its folder. A file that is there stays as it is: it may
/// be a second name for a download.
///
/// # Errors
/// The file is there already, or something cannot be read or written.
pub fn copy(from: &mut dyn Read, to: &Path) -> io::Result<()> {
    make_folder_of(to)?;
    io::copy(from, &mut File::create_new(to)?).map(drop)
}

/// A second name for a file that nobody changes any more; a copy, where the disks differ.
pub(crate) fn link(from: &Path, to: &Path) -> io::Result<()> {
    make_folder_of(to)?;
    match std::fs::hard_link(from, to) {
        Ok(()) => Ok(()),
        Err(_) => copy(&mut File::open(from)?, to),
    }
}

fn make_folder_of(to: &Path) -> io::Result<()> {
    to.parent().map_or(Ok(()), std::fs::create_dir_all)
}

/// Makes an empty folder in place of whatever an earlier run left there.
///
/// # Errors
/// The folder cannot be deleted or made.
pub fn empty(folder: &Path) -> Result<(), BuildError> {
    match std::fs::remove_dir_all(folder) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(BuildError::file("empty", folder, &e)),
        _ => std::fs::create_dir_all(folder).map_err(|e| BuildError::file("create the folder", folder, &e)),
    }
}

/// Extracts the named files from an archive, possibly with gzip. Each must exist in it as a regular file. A file
/// with bzip2 is no archive, but the one file that is named.
///
/// # Errors
/// The archive is damaged or lacks a file, or the folder cannot be written.
pub fn unpack(archive: &Path, take: &BTreeMap<String, RelPath>, into: &Path) -> io::Result<()> {
    let mut magic = Vec::new();
    File::open(archive)?.take(3).read_to_end(&mut magic)?;
    let (file, packed) = (File::open(archive)?, magic.starts_with(&[0x1f, 0x8b]));
    if let ([place], b"BZh") = (&Vec::from_iter(take.values())[..], &magic[..]) {
        return copy(&mut bzip2_rs::DecoderReader::new(file).take(BUNDLE_BYTES), &into.join(place.as_str()));
    }
    let reader: Box<dyn Read> = if packed { Box::new(GzDecoder::new(file)) } else { Box::new(file) };
    let mut left = take.clone();
    for entry in tar::Archive::new(reader).entries()? {
        let mut entry = entry?;
        let path = entry.path()?.to_string_lossy().trim_start_matches("./").to_owned();
        if entry.header().entry_type() == tar::EntryType::Regular
            && let Some(place) = left.remove(&path)
        {
            // Bounded, in case the archive expands without end.
            let mut bounded = (&mut entry).take(BUNDLE_BYTES);
            copy(&mut bounded, &into.join(place.as_str()))?;
        }
    }
    match left.keys().next() {
        None => Ok(()),
        Some(missing) => Err(io::Error::other(format!("the archive contains no file {missing}"))),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    #[test]
    fn a_file_with_bzip2_is_the_program_itself() {
        let packed = b"\x42\x5a\x68\x39\x31\x41\x59\x26\x53\x59\xee\x82\x7b\xc8\x00\x00\x00\x91\x80\x40\x00\x20\x82\xd0\x00\x20\x00\x22\x18\x02\x18\x00\xac\x45\xcb\x85\xdc\x91\x4e\x14\x24\x3b\xa0\x9e\xf2\x00";
        let (dir, take) =
            (tempfile::tempdir().unwrap(), [("restic".to_owned(), "bin/restic".parse().unwrap())].into());
        let unpack = |bytes: &[u8], into: &str| {
            std::fs::write(dir.path().join("download"), bytes).unwrap();
            super::unpack(&dir.path().join("download"), &take, &dir.path().join(into))
        };
        unpack(packed, "whole").unwrap();
        assert_eq!(std::fs::read(dir.path().join("whole/bin/restic")).unwrap(), b"a program");
        assert!(unpack(&packed[..20], "cut").is_err());
    }
}
