//! A site together with its org. Every query of the database names both.

use qb_model::{Name, SiteId};

/// A site and its org. It is created when a site is loaded or registered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Scope {
    org: Name,
    site: SiteId,
}

impl Scope {
    pub(crate) fn new(org: Name, site: SiteId) -> Self {
        Self { org, site }
    }

    pub(crate) fn org(&self) -> &Name {
        &self.org
    }

    pub(crate) fn site(&self) -> SiteId {
        self.site
    }

    /// Org and site as the database stores them.
    pub(crate) fn parts(&self) -> (Name, SiteId) {
        (self.org.clone(), self.site)
    }
}
