//! A bundle that a relay stores for a fleet.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_drivers::addon_sets::application::OBJECTS;
use qb_drivers::bundle::{ArtifactKind, BundleError, Manifest, claimed_keys, peek, signed_by};
use qb_model::fleet::report::ReportedCluster;
use qb_model::{Digest, Name, PublicKey, Version};
use qb_portal::fleet_bundles::FleetBundleView;
use serde::Serialize;

use crate::error::{CliError, sentence};

/// A bundle as its signed manifest describes it.
#[derive(Debug, Clone, Serialize)]
pub struct FleetBundle {
    /// The digest of its manifest.
    pub digest: Digest,
    /// The driver, or the bundle name of an add-on.
    pub name: Name,
    /// Its version.
    pub version: Version,
    /// The size of its artifacts in bytes.
    pub size: u64,
    /// The key that signed it. Each site decides whether it accepts that key.
    pub publisher: PublicKey,
    /// The whole manifest.
    #[serde(skip)]
    pub manifest: Manifest,
}

impl FleetBundle {
    /// Reads the beginning of a file, and verifies the signature.
    pub(super) fn of_head(head: &[u8]) -> Result<Self, CliError> {
        let invalid = |error: BundleError| CliError::usage(sentence(&error.to_string()));
        let publisher = claimed_keys(head).and_then(|keys| signed_by(head, &keys)).map_err(invalid)?;
        let (digest, manifest) = peek(head).map_err(invalid)?;
        let (name, version) = (manifest.name.clone(), manifest.version.clone());
        Ok(Self { digest, name, version, size: manifest.size(), publisher, manifest })
    }

    /// None unless the relay's entry has the signed manifest of its digest.
    pub(super) fn of_view(view: &FleetBundleView) -> Option<Self> {
        Self::of_head(&STANDARD.decode(&view.head).ok()?).ok().filter(|bundle| bundle.digest == view.digest)
    }

    /// Whether a cluster runs it. One that reports no bundle, as before 0.4.0, may run any of its version.
    pub(super) fn is_run_by(&self, cluster: &ReportedCluster) -> bool {
        let has_version = (&cluster.driver, &cluster.version) == (&self.name, &self.version);
        cluster.bundle.map_or(has_version, |bundle| bundle == self.digest)
    }

    /// Whether `qb` built it for an application, and would build it again.
    pub(super) fn is_application(&self) -> bool {
        let first = self.manifest.artifacts.first().map(|artifact| &artifact.kind);
        matches!(first, Some(ArtifactKind::File(place)) if place.path.as_str() == OBJECTS)
    }
}
