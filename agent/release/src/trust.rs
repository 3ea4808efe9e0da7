//! Which downloaded images may go into a bundle. The publisher's signature on the bundle vouches for everything in it,
//! so each image needs a digest that was known beforehand or a valid signature, unless the publisher waives that.

use qb_drivers::bundle::{ArtifactKind, Manifest};
use qb_fetch::{Artifact, Fetched, Signature};

use crate::error::{BuildError, ErrorKind};

/// The file in a bundle that lists its unverified images, one a line. A bundle without such images lacks it, which
/// a publisher can see from the manifest alone.
pub const UNVERIFIED: &str = "unverified-images";

/// Whether a bundle has a file at this path, such as [`UNVERIFIED`].
pub fn has_file(manifest: &Manifest, path: &str) -> bool {
    let is_it = |kind: &ArtifactKind| matches!(kind, ArtifactKind::File(file) if file.path.as_str() == path);
    manifest.artifacts.iter().any(|artifact| is_it(&artifact.kind))
}

/// The images that are unverified whatever the registry sends, each with the reason. Known before any download.
pub fn unverifiable(artifacts: &[Artifact]) -> Vec<String> {
    let describe = |artifact: &Artifact| match artifact {
        Artifact::Image { name, digest: None, .. } if !name.has_known_signer() => {
            Some(format!("{name} (only signatures of registry.k8s.io can be verified)"))
        }
        _ => None,
    };
    artifacts.iter().filter_map(describe).collect()
}

/// The downloaded images that have neither a pinned digest nor a valid signature, each with the reason.
pub fn unverified(fetched: &[Fetched]) -> Vec<String> {
    let describe = |image: &Fetched| match &image.signature {
        Signature::Unverified { reason } if !image.pinned => Some(format!("{} ({reason})", image.origin)),
        _ => None,
    };
    fetched.iter().filter_map(describe).collect()
}

/// Refuses the images that [`unverifiable`] or [`unverified`] found.
///
/// # Errors
/// There is one.
pub fn refuse_unverified(images: &[String]) -> Result<(), BuildError> {
    if images.is_empty() {
        return Ok(());
    }
    let text =
        format!("These images have neither a pinned digest nor a valid signature: {}", images.join(", "));
    Err(BuildError::new(ErrorKind::Refused, text).remedy(
        "pin them as NAME:TAG@sha256:DIGEST, in --image or in a catalogue of your own (--catalogue); or accept \
         whatever the registry sends with --allow-unverified-images",
    ))
}
