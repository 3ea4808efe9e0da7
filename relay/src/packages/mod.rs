//! Agent packages: the vendor's, and those of sites, which are made during the download.
//!
//! ```text
//!  directory ── Vendor::open, once ──┬──> GET /packages/qb-agent.deb          the vendor's own bytes
//!  enrolment file of the site ───────┴──> GET /packages/{site}/qb-agent.deb   head, vendor's files, tail
//! ```
//!
//! A site's package contains the same file as `/enroll/{site}`: charter, relays and addresses. It never contains a join
//! token or a key. Therefore everybody who knows the site's id may download it without a session.

mod vendor;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use qb_model::SiteId;
use qb_model::words::words;
use qb_package::{SitePackage, digest};
use qb_portal::install::{self, Line};
use qb_portal::view::{PackageView, PackagesView, Problem};
use qb_portal::{Answer, paths};
use tokio::sync::Semaphore;

use crate::limits::HASHING;
use crate::site::LiveSite;
use crate::site::enrolment::enrolment;

pub(crate) use vendor::{KINDS, Kind, VendorPackage, VendorPackages};

/// The agent packages that the relay offers.
pub(crate) struct Packages {
    pub(crate) vendor: VendorPackages,
    hashing: Semaphore,
    /// Digests of the sites' packages.
    digests: Mutex<Digests>,
}

/// By site and index of the kind: SHA-256 of the enrolment file and of the package, in hex.
type Digests = BTreeMap<(SiteId, usize), (String, Arc<str>)>;

impl Packages {
    pub(crate) fn new(vendor: VendorPackages) -> Self {
        Self { vendor, hashing: Semaphore::new(HASHING), digests: Mutex::default() }
    }

    /// Forgets the digests of a site that was removed.
    pub(crate) fn forget(&self, site: SiteId) {
        self.digests.lock().retain(|(of, _), _| *of != site);
    }

    /// The packages of a site as the API shows them.
    pub(crate) async fn view(&self, site: &LiveSite, relay: &str) -> Answer<PackagesView> {
        site.load_views().await;
        let file = enrolment(site)?;
        let id = site.id().to_string();
        let mut packages = Vec::new();
        for (at, kind, kept) in self.vendor.all() {
            let (package, sha256) = self.of_site(site, (at, kept), &file).await?;
            packages.push(PackageView {
                format: kind.format().to_owned(),
                arch: kind.arch().to_owned(),
                version: kept.vendor.version().to_owned(),
                path: paths::package(&id, kind.route),
                file: file_name(kind, kept, site),
                size: package.len() as u64,
                sha256: sha256.to_string(),
            });
        }
        let of = |route: &str| {
            let path = paths::package(&id, route);
            packages.iter().find(|p| p.path == path).map(|p| p.sha256.as_str())
        };
        let line = match (of(KINDS[0].route), of(KINDS[1].route)) {
            (Some(deb), Some(rpm)) => {
                let words = words(&site.id().0.0).join(" ");
                let arm = of(KINDS[2].route).zip(of(KINDS[3].route));
                let line = Line { relay, site: &id, words: &words, deb, rpm, arm, cacert: None };
                install::line(&line).ok()
            }
            _ => None,
        };
        let url = (!packages.is_empty()).then(|| relay.to_owned());
        Ok(PackagesView { v: 1, url, packages, line })
    }

    /// A site's package and its digest, which is calculated once for each enrolment file.
    pub(crate) async fn of_site(
        &self,
        site: &LiveSite,
        (at, kept): (usize, &Arc<VendorPackage>),
        file: &str,
    ) -> Answer<(SitePackage, Arc<str>)> {
        let failed = || Problem::internal("Making the package");
        let package = kept.vendor.with_site(file.as_bytes()).map_err(|_| failed())?;
        let key = (site.id(), at);
        let made_with = digest(file.as_bytes());
        if let Some((with, sha256)) = self.digests.lock().get(&key)
            && *with == made_with
        {
            return Ok((package, Arc::clone(sha256)));
        }
        // Never closed; without a turn it is a fault of this program.
        let turn = self.hashing.acquire().await.map_err(|_| failed())?;
        let hashed = package.clone();
        let sha256 = tokio::task::spawn_blocking(move || hashed.digest()).await.map_err(|_| failed())?;
        drop(turn);
        let sha256: Arc<str> = sha256.into();
        self.digests.lock().insert(key, (made_with, Arc::clone(&sha256)));
        Ok((package, sha256))
    }
}

/// The file name of a site's package.
pub(crate) fn file_name(kind: &Kind, kept: &VendorPackage, site: &LiveSite) -> String {
    install::file_name(kind.format(), kept.vendor.version(), &site.name, kind.arch())
}
