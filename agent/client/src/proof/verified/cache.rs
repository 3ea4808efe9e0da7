//! The verified site between two runs of `qb`. The file holds only what a checkpoint of the voters covers, so no door
//! can put anything false into it. It is replaced atomically: of two runs at once, either result is valid.

use std::collections::BTreeSet;
use std::path::Path;

use qb_model::NodeId;
use qb_model::attest::Verifier;
use qb_model::charter::Charter;
use qb_model::proofs::verified::VerifiedSite;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::error::Error;
use crate::local::files;
use crate::proof::source::Source;

/// Part of the checksum, so that each release reads only its own files. Raise the number when the fold changes.
const FORMAT: &str = concat!("qb/verified/2/", env!("CARGO_PKG_VERSION"));

/// The site at a checkpoint.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Cache {
    pub(super) site: VerifiedSite,
    /// Epoch and log index of the checkpoint.
    pub(super) checkpoint: (u64, u64),
}

impl Cache {
    pub(super) fn empty(charter: &Charter) -> Self {
        Self { site: VerifiedSite::new(charter), checkpoint: (0, 0) }
    }

    /// None if the file is missing, damaged, or of another site or release. The log is then verified from its start.
    pub(super) fn load(path: &Path, charter: &Charter) -> Option<Self> {
        let bytes = files::read(path, qb_model::backup::MAX_BYTES as u64).ok()?;
        let (_, body) = bytes.split_first_chunk::<32>().filter(|(sum, body)| **sum == checksum(body))?;
        postcard::from_bytes::<Self>(body).ok().filter(|cache| cache.site.trust.site() == charter.site_id())
    }

    pub(super) fn save(&self, path: &Path) -> Result<(), Error> {
        let body = postcard::to_vec(self)
            .map_err(|e| Error::failed(format!("Cannot encode {}: {e}.", path.display())))?;
        files::write(path, &[checksum(&body).as_slice(), body.as_slice()].concat(), 0o600, false)
    }
}

impl Source<'_> {
    /// The site's nodes when this computer last verified it; none if it never has.
    pub fn cached_nodes(&self) -> Option<BTreeSet<NodeId>> {
        self.cached().map(|cache| cache.site.nodes.into_keys().collect())
    }

    /// A verifier that starts from the trust log that this computer has verified.
    pub fn verifier(&self) -> Verifier {
        let known = self.cached().map(|cache| Verifier::knowing(cache.site.trust));
        known.unwrap_or_else(|| Verifier::new(self.site.config.id))
    }

    fn cached(&self) -> Option<Cache> {
        Cache::load(&self.ctx.paths.verified(&self.site.name), &self.ctx.charter(self.site).ok()?)
    }
}

fn checksum(body: &[u8]) -> [u8; 32] {
    Sha256::new().chain_update(FORMAT).chain_update(body).finalize().into()
}
