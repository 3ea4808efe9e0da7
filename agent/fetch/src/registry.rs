//! Addresses in a registry, and the small documents there: indexes, manifests, signatures.

use reqwest::Url;

use crate::checksum::Checksum;
use crate::error::FetchError;
use crate::fetcher::Fetcher;
use crate::http::Request;
use crate::mirror::Mirrors;
use crate::progress::Meter;
use crate::reference::ImageName;

/// Bytes of an index or manifest: registries take 4 MiB at most.
const DOCUMENT_BYTES: usize = 4 << 20;

/// Where an image is.
pub(crate) struct Place {
    pub(crate) registry: Url,
    pub(crate) repository: String,
}

impl Place {
    /// The image's registry, or the mirror of it.
    pub(crate) fn of(name: &ImageName, mirrors: &Mirrors) -> Result<Self, FetchError> {
        mirrors.image(name).map(|(registry, repository)| Self { registry, repository })
    }

    /// The address of the image's index or manifest: by its digest if that is known, else by its tag.
    pub(crate) fn first_document(
        &self,
        name: &ImageName,
        pinned: Option<Checksum>,
    ) -> Result<Url, FetchError> {
        self.url("manifests", &pinned.map_or_else(|| name.tag.clone(), |digest| digest.to_string()))
    }

    pub(crate) fn url(&self, kind: &str, what: &str) -> Result<Url, FetchError> {
        let path = format!("/v2/{}/{kind}/{what}", self.repository);
        self.registry
            .join(&path)
            .map_err(|e| FetchError::usage(path, e.to_string(), "check the image's name"))
    }
}

/// An index or a manifest: from the store if its digest is known, and compared with that.
pub(crate) async fn document(
    fetcher: &Fetcher,
    place: &Place,
    url: &Url,
    pinned: Option<Checksum>,
    accept: &'static str,
    meter: &Meter<'_>,
) -> Result<Vec<u8>, FetchError> {
    if let Some(text) = pinned.and_then(|checksum| fetcher.store.read(&checksum)) {
        return Ok(text);
    }
    let request = Request { url, repository: &place.repository, accept, from: 0, tag: None };
    let _permit = fetcher.permit().await;
    let text = fetcher.http.document(&request, DOCUMENT_BYTES, meter).await?;
    let found = Checksum::of(&text);
    if let Some(pinned) = pinned.filter(|pinned| *pinned != found) {
        let reason = format!("its digest is {found}, not {pinned}");
        return Err(FetchError::mismatch(
            url,
            reason,
            "do not use this image; contact the operator of the registry or mirror",
        ));
    }
    fetcher.store.write(&text)?;
    Ok(text)
}
