//! The archive of an image, as `ctr images export` and `docker save` write it: an OCI layout, with docker's own
//! table of contents beside it. containerd and docker import it, and qb's executor reads the table.
//!
//! ```text
//!   manifest.json          docker's table of contents: names, configuration, layers
//!   oci-layout, index.json the same for OCI: name and digest of the manifest
//!   blobs/sha256/...       index and manifest as the registry sent them, configuration, layers as they are packed
//! ```
//!
//! Nothing is packed anew. So every digest of the publisher can be compared again in the archive, and the same
//! image always gives the same bytes.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufWriter, Read, Write as _};
use std::path::{Path, PathBuf};

use ring::digest::{Context, SHA256};
use serde_json::json;

use crate::checksum::Checksum;
use crate::error::FetchError;
use crate::manifest::Manifest;
use crate::reference::ImageName;
use crate::store::Store;

/// The annotation with the name by which containerd imports an image.
pub(crate) const NAME: &str = "io.containerd.image.name";

/// An image whose parts are all in the store.
#[derive(Debug, Clone)]
pub(crate) struct Image {
    pub(crate) name: ImageName,
    /// What the registry sent first, if that was an index.
    pub(crate) index: Option<Vec<u8>>,
    /// The image's own manifest, as text and read.
    pub(crate) text: Vec<u8>,
    pub(crate) manifest: Manifest,
    /// Configuration and layers, in the manifest's order.
    pub(crate) parts: Vec<(Checksum, u64, PathBuf)>,
}

impl Image {
    /// Writes the archive into the store; its path and its size.
    pub(crate) fn write(&self, store: &Store) -> Result<(PathBuf, u64), FetchError> {
        let top = Checksum::of(self.index.as_ref().unwrap_or(&self.text));
        let name = Checksum::of(format!("{} {top} {}", self.name, Checksum::of(&self.text)).as_bytes());
        let path = store.root().join(format!("image-{}.tar", name.hex()));
        store.put(&path, |file| self.write_to(file))?;
        let size = std::fs::metadata(&path).map_err(|e| FetchError::disk(&path, &e))?.len();
        Ok((path, size))
    }

    fn write_to(&self, file: &mut File) -> io::Result<()> {
        let mut archive = tar::Builder::new(BufWriter::with_capacity(1 << 20, file));
        for (name, document) in self.tables() {
            add(&mut archive, Path::new(name), document.len() as u64, document.as_bytes())?;
        }
        let mut written = BTreeSet::new();
        for text in self.index.iter().chain([&self.text]) {
            let checksum = Checksum::of(text);
            if written.insert(checksum) {
                add(&mut archive, Path::new(&blob(&checksum)), text.len() as u64, text.as_slice())?;
            }
        }
        for (checksum, size, path) in &self.parts {
            // Empty layers are there several times.
            if written.insert(*checksum) {
                let mut part = Hashed { file: File::open(path)?, hasher: Context::new(&SHA256) };
                add(&mut archive, Path::new(&blob(checksum)), *size, &mut part)?;
                if Checksum::finish(part.hasher) != *checksum {
                    return Err(io::Error::other(format!("{} was changed meanwhile", path.display())));
                }
            }
        }
        archive.into_inner()?.flush()
    }

    /// The documents that say what else is in the archive.
    fn tables(&self) -> [(&'static str, String); 3] {
        let name = self.name.to_string();
        let mut parts = self.parts.iter().map(|(checksum, _, _)| blob(checksum));
        let config = parts.next();
        let docker = json!([{ "Config": config, "RepoTags": [name], "Layers": parts.collect::<Vec<_>>() }]);
        let index = json!({
            "schemaVersion": 2,
            "mediaType": "application/vnd.oci.image.index.v1+json",
            "manifests": [{
                "mediaType": self.manifest.media_type,
                "digest": Checksum::of(&self.text).to_string(),
                "size": self.text.len(),
                "annotations": {
                    NAME: name,
                    "org.opencontainers.image.ref.name": self.name.tag,
                },
            }],
        });
        [
            ("manifest.json", docker.to_string()),
            ("oci-layout", json!({ "imageLayoutVersion": "1.0.0" }).to_string()),
            ("index.json", index.to_string()),
        ]
    }
}

fn blob(checksum: &Checksum) -> String {
    format!("blobs/sha256/{}", checksum.hex())
}

fn add<W: io::Write>(
    archive: &mut tar::Builder<W>,
    path: &Path,
    size: u64,
    from: impl Read,
) -> io::Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::Regular);
    header.set_mode(0o644);
    header.set_size(size);
    header.set_mtime(0);
    archive.append_data(&mut header, path, from)
}

/// Hashes what is read.
struct Hashed {
    file: File,
    hasher: Context,
}

impl Read for Hashed {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read(to)?;
        self.hasher.update(&to[..read]);
        Ok(read)
    }
}
