//! Helm charts in registries. Helm has a client of its own, but that cannot be limited to some hosts.

use reqwest::Url;
use reqwest::header::LINK;
use serde::Deserialize;

use crate::answer::{connection_error, redirect};
use crate::auth::read;
use crate::error::FetchError;
use crate::fetcher::Fetcher;
use crate::http::Request;
use crate::manifest::{self, Document};
use crate::progress::Meter;
use crate::reference::ImageName;
use crate::registry::{self, Place};
use crate::retry::Tries;

/// The types of the layer that is a chart's archive: the present one, and that of Helm before 3.7.
const ARCHIVE: [&str; 2] = ["application/vnd.cncf.helm.chart.content.v1.tar+gzip", "application/tar+gzip"];
/// Bytes of one page of tags, and the most pages.
const PAGE_BYTES: usize = 4 << 20;
const PAGES: usize = 200;

#[derive(Deserialize)]
struct Page {
    tags: Option<Vec<String>>,
}

impl Fetcher {
    /// All tags of a repository. The tag in `name` is ignored.
    ///
    /// # Errors
    /// The registry does not list them.
    pub async fn tags(&self, name: &ImageName) -> Result<Vec<String>, FetchError> {
        let (place, meter, mut all) = (Place::of(name, &self.mirrors)?, Meter::new(0, &|_| ()), Vec::new());
        let mut url = place.url("tags", "list")?;
        let wrong =
            |url: &Url| FetchError::mismatch(url, "its list of tags cannot be read", "give an exact version");
        for _ in 0..PAGES {
            let request =
                Request { url: &url, repository: &place.repository, accept: "", from: 0, tag: None };
            let mut tries = Tries::default();
            let (next, bytes) = loop {
                let failure = match self.http.get(&request).await {
                    Ok(answer) => {
                        let link = answer.headers().get(LINK).and_then(|link| link.to_str().ok());
                        let next =
                            link.and_then(|link| Some(link.strip_prefix('<')?.split_once('>')?.0.to_owned()));
                        match read(answer, PAGE_BYTES).await {
                            Ok(bytes) => break (next, bytes.unwrap_or_default()),
                            Err(error) => connection_error(&url, &error),
                        }
                    }
                    Err(failure) => failure,
                };
                self.http.wait(&mut tries, failure, false, &meter).await?;
            };
            all.extend(
                serde_json::from_slice::<Page>(&bytes).map_err(|_| wrong(&url))?.tags.unwrap_or_default(),
            );
            let Some(next) = next else { return Ok(all) };
            url = redirect(&url, Some(&next))?;
        }
        Err(wrong(&url))
    }

    /// The archive of a chart in a registry, of at most `limit` bytes. It is compared with its manifest.
    ///
    /// # Errors
    /// The registry does not give it, or it is no chart.
    pub async fn chart(&self, name: &ImageName, limit: usize) -> Result<Vec<u8>, FetchError> {
        let (place, meter) = (Place::of(name, &self.mirrors)?, Meter::new(0, &|_| ()));
        let url = place.first_document(name, name.digest)?;
        let wrong = |reason: String| FetchError::mismatch(&url, reason, "check the chart's name and version");
        let text = registry::document(self, &place, &url, name.digest, manifest::ACCEPT, &meter).await?;
        let layers = match manifest::parse(&text).map_err(wrong)? {
            Document::Image(manifest) => manifest.layers,
            Document::Index(_) => Vec::new(),
        };
        let layer = layers.iter().find(|layer| ARCHIVE.contains(&layer.media_type.as_str()));
        let checksum =
            layer.ok_or_else(|| wrong("it is not a Helm chart".to_owned()))?.checksum().map_err(wrong)?;
        let blob = place.url("blobs", &checksum.to_string())?;
        let request = Request { url: &blob, repository: &place.repository, accept: "", from: 0, tag: None };
        let archive = self.http.document(&request, limit, &meter).await?;
        if crate::Checksum::of(&archive) != checksum {
            return Err(wrong("its archive has another digest than its manifest says".to_owned()));
        }
        Ok(archive)
    }
}
