//! Signatures of images: which are expected, and where registries keep them.

use std::io::Write as _;

use serde::Deserialize;

use crate::checksum::Checksum;
use crate::error::{ErrorKind, FetchError};
use crate::fetcher::{Fetcher, Signature};
use crate::manifest::ACCEPT;
use crate::progress::Meter;
use crate::reference::ImageName;
use crate::registry::{Place, document};
use verify::{Annotations, Signer, is_verifiable, verify};

mod file;
mod verify;

/// Signatures that are looked at. Images of Kubernetes have those of their builds, too, and one for each promotion.
const SIGNATURES: usize = 32;

/// Kubernetes' release managers, as kubernetes.io says in "Verify Signed Kubernetes Artifacts".
const KUBERNETES: Signer = Signer {
    name: "Kubernetes",
    identity: "krel-trust@k8s-releng-prod.iam.gserviceaccount.com",
    issuer: "https://accounts.google.com",
};

/// A list of signatures, in the form of an image.
#[derive(Deserialize)]
struct List {
    layers: Vec<Layer>,
}

#[derive(Deserialize)]
struct Layer {
    digest: String,
    #[serde(default)]
    annotations: serde_json::Value,
}

impl ImageName {
    /// Whether it is known who signs this image, so that a signature can vouch for it.
    pub fn has_known_signer(&self) -> bool {
        signer(self).is_some()
    }
}

/// Who signs an image, where that is known.
fn signer(image: &ImageName) -> Option<&'static Signer> {
    (image.registry == "registry.k8s.io").then_some(&KUBERNETES)
}

/// Looks for a valid signature of an image. That none can be found or verified is a result, which says why.
///
/// # Errors
/// The image has no valid signature, and one in its signer's name is invalid.
pub(crate) async fn check(
    fetcher: &Fetcher,
    place: &Place,
    image: &ImageName,
    digest: &Checksum,
    meter: &Meter<'_>,
) -> Result<Signature, FetchError> {
    let Some(signer) = signer(image) else {
        return Ok(Signature::unverified("no signer is known for its registry"));
    };
    match find(fetcher, place, image, digest, signer, meter).await {
        // Mirrors often lack signatures, and the registry itself has lost some for days.
        Err(error) if error.kind != ErrorKind::Mismatch => {
            Ok(Signature::Unverified { reason: format!("its signature cannot be downloaded: {error}") })
        }
        found => found,
    }
}

async fn find(
    fetcher: &Fetcher,
    place: &Place,
    image: &ImageName,
    digest: &Checksum,
    signer: &Signer,
    meter: &Meter<'_>,
) -> Result<Signature, FetchError> {
    // What was valid once is valid always, and is stored.
    let path = fetcher.store.signatures(digest);
    // A damaged list, as after a power cut, is fetched again.
    let stored = std::fs::read(&path).ok().filter(|list| serde_json::from_slice::<List>(list).is_ok());
    let is_new = stored.is_none();
    let list = match stored {
        Some(list) => list,
        None => {
            let url = place.url("manifests", &format!("sha256-{}.sig", digest.hex()))?;
            document(fetcher, place, &url, None, ACCEPT, meter).await?
        }
    };
    let Ok(List { layers }) = serde_json::from_slice(&list) else {
        return Ok(Signature::unverified("its signatures cannot be read"));
    };
    let (mut reason, mut invalid) = ("it has no signature".to_owned(), None);
    for layer in layers.into_iter().take(SIGNATURES) {
        let (Ok(checksum), Ok(annotations)) =
            (layer.digest.parse::<Checksum>(), serde_json::from_value::<Annotations>(layer.annotations))
        else {
            "its signature has an unknown format".clone_into(&mut reason);
            continue;
        };
        if let Err(why) = is_verifiable(&annotations, signer) {
            reason = why;
            continue;
        }
        let url = place.url("blobs", &layer.digest)?;
        let payload = document(fetcher, place, &url, Some(checksum), "", meter).await?;
        match verify(&payload, &annotations, digest, &image.repository, signer) {
            Ok(()) => {
                if is_new {
                    fetcher.store.put(&path, |file| file.write_all(&list))?;
                }
                return Ok(Signature::Verified { by: signer.name });
            }
            Err(why) => invalid = Some(why),
        }
    }
    match invalid {
        None => Ok(Signature::Unverified { reason }),
        Some(why) => Err(FetchError::new(
            ErrorKind::Mismatch,
            image.to_string(),
            format!("its signature is invalid: {why}"),
            "do not use this image; contact the operator of the registry or mirror",
        )),
    }
}
