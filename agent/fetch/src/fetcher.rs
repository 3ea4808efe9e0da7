//! The fetcher, which holds what all downloads share, and what it is asked for and returns.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use reqwest::Url;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::auth::Auth;
use crate::checksum::Checksum;
use crate::credentials::read_files;
use crate::error::{FetchError, printable};
use crate::hosts::HostPattern;
use crate::http::{Http, Pause, Request};
use crate::manifest::architecture;
use crate::mirror::Mirrors;
use crate::outbound;
use crate::progress::Meter;
use crate::proxy::Proxies;
use crate::reference::ImageName;
use crate::store::Store;

/// Downloads side by side: enough to fill a line whose single connections are throttled, few enough for a
/// registry's patience.
const SIDE_BY_SIDE: usize = 6;
/// Bytes of one file: as a whole bundle may have.
const LIMIT: u64 = 2 << 30;

/// Looks up a variable of the environment.
pub type Environment = Box<dyn Fn(&str) -> Option<String> + Send>;

/// How artifacts are fetched.
pub struct Options {
    /// Where downloads lie by their digest. What is there is not downloaded again.
    pub store: PathBuf,
    /// What is asked in place of the publishers.
    pub mirrors: Mirrors,
    /// The only hosts that are asked, also after a redirect and for a token; none for all.
    pub hosts: Option<Vec<HostPattern>>,
    /// Files with certificates of issuers that are trusted besides those of this computer.
    pub roots: Vec<PathBuf>,
    /// The proxy, in place of those of the environment.
    pub proxy: Option<Arc<outbound::Proxy>>,
    /// The environment: proxies, and where logins are. `SSL_CERT_FILE` is always read from that of the process.
    pub env: Environment,
    /// Waits between two tries.
    pub pause: Pause,
}

impl Options {
    /// With the proxy and the environment of this process, and without mirrors.
    pub fn new(store: impl Into<PathBuf>) -> Self {
        Self {
            store: store.into(),
            mirrors: Mirrors::default(),
            hosts: None,
            roots: Vec::new(),
            proxy: outbound::configured_proxy(),
            env: Box::new(|name| std::env::var(name).ok()),
            pause: Arc::new(|pause| Box::pin(tokio::time::sleep(pause))),
        }
    }
}

/// Something to fetch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Artifact {
    /// A file by its address.
    File {
        /// `https://...`
        url: Url,
        /// The digest that it must have.
        digest: Checksum,
    },
    /// An image by its name.
    Image {
        /// As in a pod.
        name: ImageName,
        /// The digest of its index or manifest, if it is known.
        digest: Option<Checksum>,
        /// For which machines: `amd64`.
        arch: String,
        /// The name in its archive, by which nodes find it.
        archived_as: ImageName,
    },
}

/// The address of a file.
fn address(url: &str) -> Result<Url, FetchError> {
    let remedy = "use an https:// URL without credentials; store those with `docker login HOST`";
    // The text may hold a password: it is not repeated.
    let error = |reason: &str| FetchError::usage("the download URL", reason, remedy);
    let url = Url::parse(url).map_err(|e| error(&e.to_string()))?;
    if !matches!(url.scheme(), "https" | "http") || !url.username().is_empty() || url.password().is_some() {
        return Err(error("it does not use https, or contains credentials"));
    }
    Ok(url)
}

impl Artifact {
    /// A file.
    ///
    /// # Errors
    /// The address or the digest is none.
    pub fn file(url: &str, digest: &str) -> Result<Self, FetchError> {
        let url = address(url)?;
        let digest = digest.parse().map_err(|e: crate::ChecksumError| {
            FetchError::usage(
                printable(&url),
                e.to_string(),
                "take it from the publisher's list of checksums",
            )
        })?;
        Ok(Self::File { url, digest })
    }

    /// An image for machines of an architecture, as publishers or the system name it. A digest that stands in the
    /// name counts like one that is given beside it.
    ///
    /// # Errors
    /// The name or the digest is none, or the two digests differ.
    pub fn image(name: &str, digest: Option<&str>, arch: &str) -> Result<Self, FetchError> {
        let name: ImageName = name.parse()?;
        let error =
            |reason: String| FetchError::usage(name.to_string(), reason, "name one digest of the image");
        let digest = digest.map(str::parse::<Checksum>).transpose().map_err(|e| error(e.to_string()))?;
        if let (Some(given), Some(own)) = (digest, name.digest)
            && given != own
        {
            return Err(error(format!("it is pinned to {own} and to {given}")));
        }
        let digest = digest.or(name.digest);
        Ok(Self::Image { archived_as: name.clone(), name, digest, arch: architecture(arch).to_owned() })
    }

    /// The same image under another name in its archive. A file stays as it is.
    #[must_use]
    pub fn archived_as(mut self, name: ImageName) -> Self {
        if let Self::Image { archived_as, .. } = &mut self {
            *archived_as = name;
        }
        self
    }
}

/// What was fetched.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fetched {
    /// The file, or the image's archive.
    pub path: PathBuf,
    /// Its bytes.
    pub size: u64,
    /// The publisher's address, or the image's name with its digest; never a mirror's.
    pub origin: String,
    /// The digest that the publisher prints: of the file, or of the image's index or manifest.
    pub digest: Checksum,
    /// Whether this digest was known beforehand. Else it is only what the registry sent for the tag.
    pub pinned: bool,
    /// Whether its publisher's signature was verified.
    pub signature: Signature,
}

/// What is known of a publisher's signature.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Signature {
    /// It is valid: this signer published this digest, for an image under this name. Signatures name no version, so a
    /// registry or mirror could send an older version that is signed as well, unless the digest is pinned.
    Verified {
        /// Who signed.
        by: &'static str,
    },
    /// There is none that this program can verify. For an image, one that is invalid is an error instead.
    Unverified {
        /// Why not, as a sentence without its full stop.
        reason: String,
    },
}

impl Signature {
    pub(crate) fn unverified(reason: &str) -> Self {
        Self::Unverified { reason: reason.to_owned() }
    }
}

/// Fetches artifacts; see the crate.
pub struct Fetcher {
    pub(crate) http: Http,
    pub(crate) store: Store,
    pub(crate) mirrors: Mirrors,
    pub(crate) limit: u64,
    permits: Semaphore,
}

impl Fetcher {
    /// Reads proxies, logins and certificates. Nothing is sent.
    ///
    /// # Errors
    /// One of them cannot be read, or the store's folder cannot be made.
    pub fn new(options: Options) -> Result<Self, FetchError> {
        let Options { store, mirrors, hosts, roots, proxy, env, pause } = options;
        let auth = Auth::new(read_files(&env)?, env("PATH"));
        let http = Http::new(auth, &Proxies::choose(proxy, &env)?, hosts, &roots, pause)?;
        let permits = Semaphore::new(SIDE_BY_SIDE);
        Ok(Self { http, store: Store::open(&store)?, mirrors, limit: LIMIT, permits })
    }

    /// Reads a file of at most `limit` bytes that has no known digest, such as a list of digests. Nothing but the
    /// connection vouches for it, and it is not stored.
    ///
    /// # Errors
    /// The address is none, the server does not give the file, or it is longer.
    pub async fn document(&self, url: &str, limit: usize) -> Result<Vec<u8>, FetchError> {
        let url = self.mirrors.file(&address(url)?);
        let request = Request { url: &url, repository: "", accept: "", from: 0, tag: None };
        self.http.document(&request, limit, &Meter::new(0, &|_| ())).await
    }

    /// Waits for its turn. None is never returned while the semaphore is open, and it stays open.
    pub(crate) async fn permit(&self) -> Option<SemaphorePermit<'_>> {
        self.permits.acquire().await.ok()
    }

    /// The folder of downloads.
    pub fn store(&self) -> &Path {
        self.store.root()
    }
}
