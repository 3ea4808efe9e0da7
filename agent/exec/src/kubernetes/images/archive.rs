//! Reads which images an archive holds.

use std::io::{self, Read as _, Seek as _};

use qb_drivers::RelPath;
use serde::Deserialize;
use serde_json::Value;

use super::TABLE_BYTES;
use crate::host::dir::Dir;

/// Most entries that are searched for a document.
const ENTRIES: usize = 10_000;

/// An image in a docker archive's `manifest.json`.
#[derive(Deserialize)]
struct Line {
    #[serde(rename = "RepoTags", default)]
    tags: Option<Vec<String>>,
}

fn document(folder: &Dir, name: &RelPath, wanted: &str) -> io::Result<Option<Vec<u8>>> {
    let mut file = folder.file(name)?.ok_or(io::ErrorKind::NotFound)?;
    file.rewind()?;
    let mut archive = tar::Archive::new(file);
    for entry in archive.entries_with_seek()?.take(ENTRIES) {
        let entry = entry?;
        if entry.path_bytes().as_ref() == wanted.as_bytes() {
            let mut bytes = Vec::new();
            entry.take(TABLE_BYTES).read_to_end(&mut bytes)?;
            return Ok(Some(bytes));
        }
    }
    Ok(None)
}

/// The image names in a docker archive's `manifest.json`.
pub(super) fn tags(folder: &Dir, name: &RelPath) -> io::Result<Vec<String>> {
    let bytes = document(folder, name, "manifest.json")?;
    let bytes =
        bytes.ok_or_else(|| io::Error::other("it is not a docker archive: it has no manifest.json"))?;
    let lines: Vec<Line> = serde_json::from_slice(&bytes)?;
    Ok(lines.into_iter().flat_map(|line| line.tags.unwrap_or_default()).collect())
}

/// Name and digest of each image as containerd lists it after an import. Every archive that qb downloads has this index.
pub(super) fn digests(folder: &Dir, name: &RelPath) -> io::Result<Vec<(String, String)>> {
    let Some(bytes) = document(folder, name, "index.json")? else { return Ok(Vec::new()) };
    let index: Value = serde_json::from_slice(&bytes)?;
    let named = |manifest: &Value| {
        let name = manifest["annotations"]["io.containerd.image.name"].as_str()?;
        Some((name.to_owned(), manifest["digest"].as_str()?.to_owned()))
    };
    Ok(index["manifests"].as_array().into_iter().flatten().filter_map(named).collect())
}
