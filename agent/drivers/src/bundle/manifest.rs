//! The manifest, which a publisher signs: its rules, and how it is read from the beginning of a bundle.

use std::collections::BTreeSet;

use qb_model::dsse::{self, Purpose};
use qb_model::envelope::Envelope;
use qb_model::ids::{Digest, Millis, Name, PublicKey, Version};
use qb_model::strict::{self, Rules};
use serde::{Deserialize, Serialize};

use super::error::BundleError;
use super::limits::{
    ARTIFACTS, BACKUP_BYTES, BACKUP_DRIVER, BUNDLE_BYTES, CHUNK_BYTES, ENVELOPE_BYTES, LINE_BYTES,
    MANIFEST_BYTES, RATIO, UNPACKED_BYTES,
};
use crate::RelPath;

/// The value of `arch` for bundles that fit every machine.
pub const ANY_ARCH: &str = "any";
/// The value of `arch` for bundles that have artifacts for each of [`super::ARCHITECTURES`].
pub const BOTH_ARCHES: &str = "x86_64+aarch64";
/// The `v` of a manifest.
pub const FORMAT: u16 = 2;

/// The description of a bundle and its artifacts. The publisher signs it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    /// [`FORMAT`].
    pub v: u16,
    /// The bundle's name.
    pub name: Name,
    /// The driver that installs it.
    pub driver: Name,
    /// The version that it installs.
    pub version: Version,
    /// `stable`, for instance.
    pub channel: Name,
    /// `x86_64`, `aarch64`, [`BOTH_ARCHES`] or [`ANY_ARCH`].
    pub arch: String,
    /// When it was made.
    pub created_ms: Millis,
    /// The oldest agent that can install it.
    pub min_agent: Version,
    /// The table of chunks, which follows the manifest.
    pub chunks: Chunks,
    /// 1 to 256 artifacts, in the order in which they follow the table.
    pub artifacts: Vec<Artifact>,
}

/// The table of chunks: a SHA-256 for each [`CHUNK_BYTES`] of the concatenated artifacts. The last chunk may be
/// shorter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Chunks {
    /// Its size in bytes.
    pub size: u64,
    /// SHA-256 of its bytes.
    pub sha256: Digest,
}

/// One artifact.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Artifact {
    /// Its name, unique in the bundle.
    pub name: Name,
    /// Its kind.
    pub kind: ArtifactKind,
    /// SHA-256 of its bytes.
    pub sha256: Digest,
    /// Its size in bytes.
    pub size: u64,
    /// Size of all its files when unpacked, in bytes. Unpacking stops with an error beyond this.
    pub unpacked: u64,
}

/// The kind of an artifact.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ArtifactKind {
    /// A tar archive. Archives are unpacked into one common tree.
    Tar,
    /// One executable, packed with gzip. Only bundles of the agent have these.
    Program,
    /// One plain file.
    File(Place),
}

/// Where a plain file is in the tree of its bundle.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Place {
    /// Its path.
    pub path: RelPath,
    /// Whether it is a program: mode 0755, else 0644.
    pub executable: bool,
}

impl Place {
    /// The mode of the file.
    pub fn mode(&self) -> u32 {
        if self.executable { 0o755 } else { 0o644 }
    }
}

impl Manifest {
    /// Bytes of all artifacts.
    pub fn size(&self) -> u64 {
        // Saturation gives a value above every limit, and sizes are checked when the manifest is parsed.
        self.artifacts.iter().fold(0, |sum, a| sum.saturating_add(a.size))
    }

    /// Checks all rules of a manifest.
    ///
    /// # Errors
    /// [`BundleError::Rule`] or [`BundleError::TooLarge`] with the first broken rule.
    pub(super) fn check(&self) -> Result<(), BundleError> {
        if self.v != FORMAT {
            return Err(BundleError::Rule("its version is not 2"));
        }
        if !matches!(self.arch.as_str(), ANY_ARCH | BOTH_ARCHES | "x86_64" | "aarch64") {
            return Err(BundleError::Rule("arch is not any, x86_64 or aarch64"));
        }
        if !(1..=ARTIFACTS).contains(&self.artifacts.len()) {
            return Err(BundleError::Rule("it does not have 1 to 256 artifacts"));
        }
        let names: BTreeSet<&Name> = self.artifacts.iter().map(|a| &a.name).collect();
        if names.len() != self.artifacts.len() {
            return Err(BundleError::Rule("two artifacts have the same name"));
        }
        let (most, most_unpacked) = match self.driver.as_str() {
            BACKUP_DRIVER => (BACKUP_BYTES, BACKUP_BYTES),
            _ => (BUNDLE_BYTES, UNPACKED_BYTES),
        };
        let size = self.size();
        if size > most {
            return Err(BundleError::TooLarge { have: size, most });
        }
        if self.chunks.size != size.div_ceil(CHUNK_BYTES as u64) * LINE_BYTES as u64 {
            return Err(BundleError::Rule(
                "the length of its table of chunks does not match the size of its artifacts",
            ));
        }
        self.check_unpacked(most_unpacked)?;
        let counts: Vec<usize> = self.architectures().map(|arch| self.artifacts_for(arch).count()).collect();
        if counts.contains(&0) || counts.iter().sum::<usize>() != self.artifacts.len() {
            return Err(BundleError::Rule("its artifacts are not divided between its architectures"));
        }
        self.architectures().try_for_each(|arch| self.check_places(arch))
    }

    fn check_unpacked(&self, most: u64) -> Result<(), BundleError> {
        let mut all = 0u64;
        for artifact in &self.artifacts {
            let plain = matches!(artifact.kind, ArtifactKind::File(_));
            if plain && artifact.unpacked != artifact.size {
                return Err(BundleError::Rule("the packed and unpacked sizes of a plain file differ"));
            }
            if artifact.unpacked > artifact.size.saturating_mul(RATIO) {
                return Err(BundleError::Rule("an artifact unpacks to more than 100 times its size"));
            }
            all = all.saturating_add(artifact.unpacked);
        }
        if all > most {
            return Err(BundleError::TooLarge { have: all, most });
        }
        Ok(())
    }

    /// No two files may have the same path, also on a disk that ignores case, and no file may be the folder of
    /// another.
    fn check_places(&self, arch: &str) -> Result<(), BundleError> {
        let places = self.artifacts_for(arch).filter_map(|(_, a)| match &a.kind {
            ArtifactKind::File(place) => Some(place.path.as_str().to_ascii_lowercase()),
            _ => None,
        });
        let mut paths = BTreeSet::new();
        for place in places {
            if !paths.insert(place) {
                return Err(BundleError::Rule("two files have the same path"));
            }
        }
        let above = |path: &str| path.match_indices('/').any(|(at, _)| paths.contains(&path[..at]));
        if paths.iter().any(|path| above(path)) {
            return Err(BundleError::Rule("a path is both a file and a directory"));
        }
        Ok(())
    }
}

/// The digest by which intents name the bundle with this manifest.
pub fn manifest_digest(manifest: &[u8]) -> Digest {
    dsse::digest_of(Purpose::Bundle.media_type(), manifest)
}

/// Length of the envelope, which is in the four bytes before it; none while these are incomplete.
pub(super) fn envelope_end(beginning: &[u8]) -> Option<Result<usize, BundleError>> {
    let length = u32::from_be_bytes(*beginning.first_chunk::<4>()?) as usize;
    if length > ENVELOPE_BYTES {
        return Some(Err(BundleError::NotABundle));
    }
    Some(Ok(4 + length))
}

/// Splits the beginning of a bundle into its envelope and the rest.
pub(super) fn split(bytes: &[u8]) -> Result<(Envelope, &[u8]), BundleError> {
    let end = envelope_end(bytes).unwrap_or(Err(BundleError::Damaged("it has no length")))?;
    let (head, rest) =
        bytes.split_at_checked(end).ok_or(BundleError::Damaged("its manifest is truncated"))?;
    let envelope = Envelope::parse(&head[4..])?;
    if envelope.purpose() != Purpose::Bundle {
        return Err(BundleError::Damaged("it does not begin with a manifest"));
    }
    Ok((envelope, rest))
}

/// The first allowed publisher with a valid signature. Key ids are ignored, since nobody has verified them.
pub(super) fn signer(envelope: &Envelope, publishers: &[PublicKey]) -> Result<PublicKey, BundleError> {
    for line in envelope.signatures() {
        let Ok(sig) = <[u8; 64]>::try_from(line.sig.as_slice()) else {
            continue;
        };
        let by = |key: &&PublicKey| dsse::verify(Purpose::Bundle, envelope.payload(), key, &sig);
        if let Some(key) = publishers.iter().find(by) {
            return Ok(*key);
        }
    }
    Err(BundleError::Unsigned { tried: publishers.len() })
}

/// Parses a manifest and checks its rules.
///
/// # Errors
/// It is not a manifest, or breaks a rule.
pub fn parse_manifest(payload: &[u8]) -> Result<Manifest, BundleError> {
    let rules = Rules { max_bytes: MANIFEST_BYTES, null: false };
    let manifest: Manifest = strict::parse(payload, rules, "a manifest")?;
    manifest.check()?;
    Ok(manifest)
}
