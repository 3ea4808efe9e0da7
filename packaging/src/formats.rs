//! Detects whether a package is a deb or an rpm, and builds either.

use crate::error::SpecError;
use crate::spec::{Format, PackageSpec};
use crate::{ar, deb, rpm};

impl Format {
    /// The format of bytes by how they begin, if it is one of the two.
    pub fn of(bytes: &[u8]) -> Option<Format> {
        if bytes.starts_with(ar::MAGIC) {
            Some(Format::Deb)
        } else if bytes.starts_with(&rpm::LEAD_MAGIC) {
            Some(Format::Rpm)
        } else {
            None
        }
    }
}

impl PackageSpec {
    /// Builds the package of a format.
    ///
    /// # Errors
    /// The first thing of the description that is not allowed.
    pub fn build(&self, format: Format) -> Result<Vec<u8>, SpecError> {
        self.check(format)?;
        match format {
            Format::Deb => Ok(deb::write(self)),
            Format::Rpm => rpm::write(self),
        }
    }
}
