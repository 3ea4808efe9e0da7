//! Reads which images a docker archive holds, as nodes do before they import it.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use serde::Deserialize;

/// Largest `manifest.json`, in bytes.
const TABLE_BYTES: u64 = 1 << 20;

/// An image in `manifest.json`.
#[derive(Deserialize)]
struct Entry {
    #[serde(rename = "RepoTags", default)]
    names: Option<Vec<String>>,
}

/// The names of the images in an archive. Layers are skipped, not read.
///
/// # Errors
/// The file cannot be read, or is not a docker archive.
pub(crate) fn image_names(archive: &Path) -> io::Result<Vec<String>> {
    let mut archive = tar::Archive::new(File::open(archive)?);
    for file in archive.entries_with_seek()? {
        let file = file?;
        if file.path_bytes().as_ref() == b"manifest.json" {
            let entries: Vec<Entry> = serde_json::from_reader(io::BufReader::new(file.take(TABLE_BYTES)))?;
            return Ok(entries.into_iter().flat_map(|entry| entry.names.unwrap_or_default()).collect());
        }
    }
    Err(io::Error::other("it has no manifest.json"))
}
