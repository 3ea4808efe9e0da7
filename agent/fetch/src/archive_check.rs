//! Whether an archive still holds the image that its publisher published: every digest once more, from the one of the
//! index down to the layers. It needs no network, so that a bundle can be verified anywhere.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};

use ring::digest::{Context, SHA256};
use serde::Deserialize;

use crate::archive::NAME;
use crate::checksum::Checksum;
use crate::manifest::{self, Descriptor, Document};

/// Bytes of a document in an archive.
const DOCUMENT_BYTES: u64 = 4 << 20;
/// Files in an archive: images have some dozens of layers.
const FILES: usize = 1000;

/// The files besides blobs.
const TABLES: [&str; 3] = ["index.json", "manifest.json", "oci-layout"];

/// A line of docker's table of contents.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Line {
    config: String,
    repo_tags: Vec<String>,
    layers: Vec<String>,
}

/// The archive's own index.
#[derive(Deserialize)]
struct Index {
    manifests: Vec<Top>,
}

/// The image's own manifest, and the name by which containerd imports it.
#[derive(Deserialize)]
struct Top {
    digest: String,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

/// The files of an archive: of blobs their digests, of small ones the text, too.
#[derive(Default)]
struct Contents {
    documents: BTreeMap<String, Vec<u8>>,
    blobs: BTreeMap<String, u64>,
}

/// Verifies an archive that this crate wrote, against the digest of [`Fetched`](crate::Fetched); the image's name.
///
/// # Errors
/// Why it is not that image, as a sentence without its full stop.
pub fn verify_archive(archive: impl Read, digest: &Checksum) -> Result<String, String> {
    let contents = Contents::read(archive).map_err(|e| format!("it is not an image archive: {e}"))?;
    let Index { manifests } = contents.document("index.json")?;
    let [top] = manifests.as_slice() else { return Err("it does not hold exactly one image".to_owned()) };
    let published = match contents.manifest(&digest.to_string())? {
        Document::Image(_) => top.digest == digest.to_string(),
        Document::Index(entries) => entries.iter().any(|entry| entry.digest == top.digest),
    };
    if !published {
        return Err(format!("its image does not match {digest}"));
    }
    let Document::Image(image) = contents.manifest(&top.digest)? else {
        return Err("nested image indexes are not supported".to_owned());
    };
    let parts: Vec<String> = std::iter::once(&image.config).chain(&image.layers).map(path).collect();
    if let Some(missing) = parts.iter().find(|part| !contents.blobs.contains_key(*part)) {
        return Err(format!("it lacks {missing}"));
    }
    // Executors and docker read this table instead.
    let lines: Vec<Line> = contents.document("manifest.json")?;
    match <[Line; 1]>::try_from(lines) {
        Ok([Line { config, mut repo_tags, layers }])
            if parts[0] == config
                && parts[1..] == layers
                && repo_tags.len() == 1
                && top.annotations.get(NAME) == repo_tags.first() =>
        {
            Ok(repo_tags.remove(0))
        }
        _ => Err("its index.json and manifest.json do not match".to_owned()),
    }
}

fn path(descriptor: &Descriptor) -> String {
    format!("blobs/{}", descriptor.digest.replace(':', "/"))
}

impl Contents {
    /// Reads everything, and compares each blob with its name.
    fn read(archive: impl Read) -> io::Result<Self> {
        let (mut contents, mut paths) = (Self::default(), BTreeSet::new());
        for (number, entry) in tar::Archive::new(archive).entries()?.enumerate() {
            let mut entry = entry?;
            let path = entry.path()?.to_string_lossy().into_owned();
            // Runtimes take the last of two files with the same path, which would not be the one that is verified.
            let known = TABLES.contains(&&*path) || path.starts_with("blobs/sha256/");
            if !known || !paths.insert(path.clone()) {
                let shown = crate::error::escaped(&path);
                return Err(io::Error::other(format!("the entry {shown} is unexpected or appears twice")));
            }
            if number >= FILES || entry.header().entry_type() != tar::EntryType::Regular {
                return Err(io::Error::other("it contains entries that are not part of the image"));
            }
            let (size, mut hasher, mut text) = (entry.size(), Context::new(&SHA256), Vec::new());
            if size <= DOCUMENT_BYTES {
                entry.read_to_end(&mut text)?;
                hasher.update(&text);
            } else {
                io::copy(&mut entry, &mut Hasher(&mut hasher))?;
            }
            if let Some(hex) = path.strip_prefix("blobs/sha256/") {
                if Checksum::finish(hasher).hex() != hex {
                    return Err(io::Error::other(format!("{} is damaged", crate::error::escaped(&path))));
                }
                contents.blobs.insert(path.clone(), size);
            }
            // Layers are not documents.
            if text.starts_with(b"{") || text.starts_with(b"[") {
                contents.documents.insert(path, text);
            }
        }
        Ok(contents)
    }

    fn text(&self, path: &str) -> Result<&[u8], String> {
        self.documents
            .get(path)
            .map(Vec::as_slice)
            .ok_or_else(|| format!("it lacks {}", crate::error::escaped(path)))
    }

    fn document<T: for<'a> Deserialize<'a>>(&self, path: &str) -> Result<T, String> {
        serde_json::from_slice(self.text(path)?).map_err(|_| format!("its {path} cannot be read"))
    }

    /// A document of the registry, by its digest.
    fn manifest(&self, digest: &str) -> Result<Document, String> {
        manifest::parse(self.text(&format!("blobs/{}", digest.replace(':', "/")))?)
    }
}

/// Hashes what is written.
struct Hasher<'a>(&'a mut Context);

impl io::Write for Hasher<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
