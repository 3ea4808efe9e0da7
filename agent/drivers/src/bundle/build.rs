//! Creates a manifest and its table from artifacts that are read once, whatever their size.

use std::io::{self, Read};

use qb_model::dsse::{Purpose, Signer};
use qb_model::envelope::Envelope;
use qb_model::ids::{Millis, Name, Version};

use super::error::BundleError;
use super::limits::CHUNK_BYTES;
use super::manifest::{Artifact, ArtifactKind, Chunks, FORMAT, Manifest};
use crate::hash::Hasher;

/// The description of a new bundle.
#[derive(Debug, Clone)]
pub struct Label {
    /// The bundle's name.
    pub name: Name,
    /// The driver that installs it.
    pub driver: Name,
    /// The version that it installs.
    pub version: Version,
    /// `stable`, for instance.
    pub channel: Name,
    /// `x86_64`, `aarch64` or [`ANY_ARCH`](super::ANY_ARCH).
    pub arch: String,
    /// When it was made.
    pub created_ms: Millis,
    /// The oldest agent that can install it.
    pub min_agent: Version,
}

/// Computes digests and sizes of artifacts.
#[derive(Debug, Default)]
pub struct Tally {
    artifacts: Vec<Artifact>,
    table: Vec<u8>,
    chunk: Hasher,
    in_chunk: usize,
}

/// The manifest, which a publisher signs, and the table that follows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unsigned {
    /// The manifest's bytes.
    pub manifest: Vec<u8>,
    /// The table's bytes.
    pub table: Vec<u8>,
}

impl Tally {
    /// Reads an artifact to its end. `unpacked` is the size of its files; none if it is not packed.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn add(
        &mut self,
        name: Name,
        kind: ArtifactKind,
        unpacked: Option<u64>,
        from: &mut dyn Read,
    ) -> io::Result<()> {
        let (mut hash, mut size) = (Hasher::default(), 0u64);
        let mut part = vec![0; 64 * 1024];
        loop {
            let read = match from.read(&mut part) {
                Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
                read => read?,
            };
            if read == 0 {
                break;
            }
            hash.update(&part[..read]);
            self.chunks(&part[..read]);
            size += read as u64;
        }
        let sha256 = hash.finish();
        self.artifacts.push(Artifact { name, kind, sha256, size, unpacked: unpacked.unwrap_or(size) });
        Ok(())
    }

    fn chunks(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let (now, later) = bytes.split_at(bytes.len().min(CHUNK_BYTES - self.in_chunk));
            self.chunk.update(now);
            self.in_chunk += now.len();
            if self.in_chunk == CHUNK_BYTES {
                self.end_chunk();
            }
            bytes = later;
        }
    }

    fn end_chunk(&mut self) {
        self.table.extend_from_slice(&std::mem::take(&mut self.chunk).finish().0);
        self.in_chunk = 0;
    }

    /// The manifest of all artifacts that were added.
    ///
    /// # Errors
    /// A [`BundleError`] if a rule would be broken.
    pub fn finish(mut self, label: Label) -> Result<Unsigned, BundleError> {
        if self.in_chunk > 0 {
            self.end_chunk();
        }
        let table = self.table;
        let chunks = Chunks { size: table.len() as u64, sha256: Hasher::digest(&table) };
        let Label { name, driver, version, channel, arch, created_ms, min_agent } = label;
        let artifacts = self.artifacts;
        let manifest = Manifest {
            v: FORMAT,
            name,
            driver,
            version,
            channel,
            arch,
            created_ms,
            min_agent,
            chunks,
            artifacts,
        };
        manifest.check()?;
        let manifest = serde_json::to_vec(&manifest)
            .map_err(|_| BundleError::Rule("its manifest cannot be serialized"))?;
        if manifest.len() > super::limits::MANIFEST_BYTES {
            return Err(BundleError::Rule("it is larger than 64 KiB"));
        }
        Ok(Unsigned { manifest, table })
    }
}

impl Unsigned {
    /// Signs the manifest and returns the beginning of the bundle's file. The artifacts follow it.
    pub fn sign(&self, signers: &[&dyn Signer]) -> Vec<u8> {
        self.head(&Envelope::sign(Purpose::Bundle, self.manifest.clone(), signers))
    }

    /// The beginning of the bundle's file with an existing envelope.
    pub fn head(&self, envelope: &Envelope) -> Vec<u8> {
        let head = envelope.to_bytes();
        let mut out = Vec::with_capacity(4 + head.len() + self.table.len());
        // An envelope is far smaller than 4 GiB. Every reader refuses a wrong length.
        out.extend_from_slice(&u32::try_from(head.len()).unwrap_or(u32::MAX).to_be_bytes());
        out.extend_from_slice(&head);
        out.extend_from_slice(&self.table);
        out
    }
}
