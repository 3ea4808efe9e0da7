//! The bundles and add-ons that a plan chooses from.

use std::collections::BTreeMap;

use qb_drivers::addon_sets::{CATALOGUE, Set};
use qb_model::{Digest, Name, Version};
use serde::{Deserialize, Serialize};

use crate::error::{Error, Missing};
use crate::version::{ReleaseVersion, preference};

/// The add-ons that can be set by name.
pub type Catalogue = BTreeMap<Name, Set>;

/// The catalogue that this release of qb comes with.
pub fn built_in_catalogue() -> Catalogue {
    CATALOGUE.iter().filter_map(|(name, text)| Some((name.parse().ok()?, Set::parse(text).ok()?))).collect()
}

/// A bundle as its signed manifest describes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bundle {
    /// The digest of its manifest.
    pub digest: Digest,
    /// The driver, or the bundle name of an add-on.
    pub name: Name,
    /// Its version.
    pub version: Version,
}

/// What a plan chooses from.
#[derive(Debug, Clone, Copy)]
pub struct Software<'a> {
    /// The add-ons.
    pub catalogue: &'a Catalogue,
    /// Bundles whose publishers are trusted. Of several with one name and version, the last is preferred.
    pub bundles: &'a [Bundle],
}

impl<'a> Software<'a> {
    /// The bundles of one name and version, the preferred one last.
    pub fn builds(self, name: &str, version: &Version) -> Vec<&'a Bundle> {
        self.bundles.iter().filter(|it| it.name.as_str() == name && it.version == *version).collect()
    }

    /// The preferred bundle of the newest version that matches.
    ///
    /// # Errors
    /// There is none.
    pub fn newest(self, name: &str, version: Option<&ReleaseVersion>) -> Result<&'a Bundle, Error> {
        let fits =
            |it: &&Bundle| it.name.as_str() == name && version.is_none_or(|own| own.matches(&it.version));
        let found = self.bundles.iter().filter(fits).max_by(|a, b| preference(&a.version, &b.version));
        found.ok_or_else(|| missing(name, version))
    }

    /// The bundle that a request names. It must be of `name` and `version`, where these are given.
    pub(crate) fn named(
        self,
        digest: &Digest,
        name: Option<&str>,
        version: Option<&ReleaseVersion>,
    ) -> Result<&'a Bundle, Error> {
        let wrong = |text: String| Error::usage(text).remedy("qb bundle list");
        let bundle = self.bundles.iter().find(|bundle| bundle.digest == *digest);
        let bundle = bundle.ok_or_else(|| wrong(format!("There is no bundle {}.", digest.short())))?;
        if let Some(name) = name.filter(|name| *name != bundle.name.as_str()) {
            return Err(wrong(format!("That is a bundle of {}, not of {name}.", bundle.name)));
        }
        match version.filter(|version| !version.matches(&bundle.version)) {
            None => Ok(bundle),
            Some(requested) => {
                let have = &bundle.version;
                Err(Error::usage(format!("The bundle has version {have}, not {requested}.")).remedy(format!(
                    "use --version {have}, or choose a bundle of {requested}: qb bundle list"
                )))
            }
        }
    }
}

/// The error for a bundle that is not there.
pub(crate) fn missing(name: &str, version: Option<&ReleaseVersion>) -> Error {
    let wanted = version.map(|version| format!(" {version}")).unwrap_or_default();
    let error = Error::usage(format!("The site has no bundle of {name}{wanted}."))
        .remedy("send one: qb bundle push FILE, or --bundle FILE");
    Error { missing: Some(Box::new(Missing { name: name.to_owned(), version: version.cloned() })), ..error }
}
