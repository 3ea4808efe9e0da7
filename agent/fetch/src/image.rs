//! One image, from a registry into an archive: the index, the manifest for the node's architecture, its layers.

use futures::future::{join, try_join_all};
use serde::Deserialize;

use crate::archive::Image;
use crate::checksum::Checksum;
use crate::download::{Wanted, download};
use crate::error::{ErrorKind, FetchError, escaped};
use crate::fetcher::{Fetched, Fetcher};
use crate::manifest::{self, Descriptor, Document, Manifest};
use crate::progress::Meter;
use crate::reference::ImageName;
use crate::registry::{Place, document};
use crate::signature;

#[derive(Deserialize)]
struct Config {
    #[serde(default)]
    architecture: String,
}

/// Fetches an image; see the module.
pub(crate) async fn fetch(
    fetcher: &Fetcher,
    name: &ImageName,
    archived_as: &ImageName,
    pinned: Option<Checksum>,
    arch: &str,
    meter: &Meter<'_>,
) -> Result<Fetched, FetchError> {
    let place = Place::of(name, &fetcher.mirrors)?;
    let url = place.first_document(name, pinned)?;
    let wrong = |reason: String| {
        FetchError::mismatch(
            &url,
            reason,
            "check the image's name and for which architectures it is published",
        )
    };
    let first = document(fetcher, &place, &url, pinned, manifest::ACCEPT, meter).await?;
    let digest = Checksum::of(&first);
    let (index, text, manifest) = match manifest::parse(&first).map_err(wrong)? {
        Document::Image(manifest) => (None, first, manifest),
        Document::Index(entries) => {
            let entry = manifest::choose(&entries, arch).map_err(wrong)?;
            let checksum = entry.checksum().map_err(wrong)?;
            let url = place.url("manifests", &checksum.to_string())?;
            let text = document(fetcher, &place, &url, Some(checksum), manifest::ACCEPT, meter).await?;
            match manifest::parse(&text).map_err(wrong)? {
                Document::Image(manifest) => (Some(first), text, manifest),
                Document::Index(_) => return Err(wrong("nested image indexes are not supported".to_owned())),
            }
        }
    };
    let (parts, signature) = join(
        parts(fetcher, &place, &manifest, meter),
        signature::check(fetcher, &place, name, &digest, meter),
    )
    .await;
    let (signature, parts) = (signature?, parts?);
    if let Some((_, _, config)) = parts.first() {
        let config = crate::small_file::read(config).map_err(|e| FetchError::disk(config, &e))?;
        match serde_json::from_slice::<Config>(&config) {
            Ok(config) if config.architecture == arch => {}
            Ok(config) => {
                return Err(wrong(format!("the image is for {}, not {arch}", escaped(&config.architecture))));
            }
            Err(_) => return Err(wrong("it is not a container image".to_owned())),
        }
    }
    let image = Image { name: archived_as.clone(), index, text, manifest, parts };
    let store = fetcher.store.clone();
    let written = tokio::task::spawn_blocking(move || image.write(&store)).await;
    let (path, size) = written
        .map_err(|e| FetchError::new(ErrorKind::Disk, name.to_string(), e.to_string(), "run it again"))??;
    Ok(Fetched {
        path,
        size,
        origin: format!("{name}@{digest}"),
        digest,
        pinned: pinned.is_some(),
        signature,
    })
}

/// Configuration and layers, side by side.
async fn parts(
    fetcher: &Fetcher,
    place: &Place,
    manifest: &Manifest,
    meter: &Meter<'_>,
) -> Result<Vec<(Checksum, u64, std::path::PathBuf)>, FetchError> {
    let all: Vec<&Descriptor> = std::iter::once(&manifest.config).chain(&manifest.layers).collect();
    let mut once = all.clone();
    once.sort_by(|a, b| a.digest.cmp(&b.digest));
    once.dedup_by(|a, b| a.digest == b.digest);
    meter.expect(once.iter().fold(0, |total, part| total.saturating_add(part.size)));
    let fetched = try_join_all(once.into_iter().map(async |part: &Descriptor| {
        let url = place.url("blobs", &part.digest)?;
        let wrong = |reason| FetchError::mismatch(&url, reason, "use another image");
        let wanted = Wanted {
            url: &url,
            repository: &place.repository,
            checksum: part.checksum().map_err(wrong)?,
            size: Some(part.size),
            limit: fetcher.limit,
        };
        let _permit = fetcher.permit().await;
        let (path, size) = download(&fetcher.http, &fetcher.store, &wanted, meter).await?;
        Ok::<_, FetchError>((part.digest.clone(), (wanted.checksum, size, path)))
    }))
    .await?;
    let fetched: std::collections::BTreeMap<_, _> = fetched.into_iter().collect();
    Ok(all.iter().filter_map(|part| fetched.get(&part.digest).cloned()).collect())
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;
    use crate::fetcher::{Options, Signature};

    const LIST: &str = include_str!("../tests/data/pause-3.10.sig.json");
    const PAYLOAD: &[u8] = include_bytes!("../tests/data/pause-3.10.payload.json");
    const DIGEST: &str = "sha256:ee6521f290b2168b6e0935a181d4cff9be1ac3f505666ef0e3c98fae8199917a";

    /// Checks the signatures of the real `pause:3.10`, which lie in the store, so that no registry is asked.
    async fn check(
        layers: impl Fn(serde_json::Value) -> Vec<serde_json::Value>,
    ) -> Result<Signature, FetchError> {
        let (folder, digest) = (tempfile::tempdir().unwrap(), DIGEST.parse().unwrap());
        let fetcher =
            Fetcher::new(Options { env: Box::new(|_| None), ..Options::new(folder.path()) }).unwrap();
        let real: serde_json::Value = serde_json::from_str(LIST).unwrap();
        let list = serde_json::json!({ "layers": layers(real["layers"][0].clone()) }).to_string();
        fetcher
            .store
            .put(&fetcher.store.signatures(&digest), |file| file.write_all(list.as_bytes()))
            .unwrap();
        fetcher.store.write(PAYLOAD).unwrap();
        let place = Place { registry: "http://127.0.0.1:1".parse().unwrap(), repository: "pause".to_owned() };
        let name = "registry.k8s.io/pause:3.10".parse().unwrap();
        signature::check(&fetcher, &place, &name, &digest, &Meter::new(0, &|_| {})).await
    }

    fn changed(layer: &serde_json::Value, from: &str, to: &str) -> serde_json::Value {
        assert!(layer.to_string().contains(from));
        serde_json::from_str(&layer.to_string().replace(from, to)).unwrap()
    }

    #[tokio::test]
    async fn one_valid_signature_is_enough() {
        let found = check(|real| vec![changed(&real, "MEUCIQDnykdU", "MEUCIQDnykdV"), real]).await;
        assert_eq!(found, Ok(Signature::Verified { by: "Kubernetes" }));
    }

    #[tokio::test]
    async fn an_invalid_signature_is_an_error_whatever_follows_it() {
        let layers = |real| {
            vec![changed(&real, "MEUCIQDnykdU", "MEUCIQDnykdV"), changed(&real, "c0d23d6ad4", "0000000000")]
        };
        assert_eq!(check(layers).await.unwrap_err().kind, ErrorKind::Mismatch);
    }

    #[tokio::test]
    async fn a_signature_in_an_unknown_log_proves_nothing() {
        let found = check(|real| vec![changed(&real, "c0d23d6ad4", "0000000000")]).await.unwrap();
        assert!(matches!(&found, Signature::Unverified { reason } if reason.contains("log")), "{found:?}");
    }
}
