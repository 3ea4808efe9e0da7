//! Fetches many files and images side by side.

use futures::future::try_join_all;
use reqwest::Url;

use crate::checksum::Checksum;
use crate::download::{Wanted, download};
use crate::error::{FetchError, printable};
use crate::fetcher::{Artifact, Fetched, Fetcher, Signature};
use crate::image;
use crate::progress::{Change, Listener, Meter};

impl Fetcher {
    /// Fetches all artifacts; the results are in their order. It can be dropped at any time: the next run goes on
    /// with what is there.
    ///
    /// # Errors
    /// The first that cannot be had.
    pub async fn fetch(
        &self,
        artifacts: &[Artifact],
        listener: Listener<'_>,
    ) -> Result<Vec<Fetched>, FetchError> {
        let one = async |(number, artifact): (usize, &Artifact)| {
            let meter = Meter::new(number, listener);
            let fetched = match artifact {
                Artifact::File { url, digest } => self.file(url, *digest, &meter).await?,
                Artifact::Image { name, digest, arch, archived_as } => {
                    image::fetch(self, name, archived_as, *digest, arch, &meter).await?
                }
            };
            meter.notify(Change::Finished);
            Ok(fetched)
        };
        try_join_all(artifacts.iter().enumerate().map(one)).await
    }

    async fn file(&self, url: &Url, digest: Checksum, meter: &Meter<'_>) -> Result<Fetched, FetchError> {
        let from = self.mirrors.file(url);
        let wanted = Wanted { url: &from, repository: "", checksum: digest, size: None, limit: self.limit };
        let _permit = self.permit().await;
        let (path, size) = download(&self.http, &self.store, &wanted, meter).await?;
        let signature = Signature::unverified("signatures of files are not verified, only their digests");
        Ok(Fetched { path, size, origin: printable(url), digest, pinned: true, signature })
    }
}
