//! The version of this build. Each program sets it when it starts: a constant of this library would have all crates compiled
//! again for a build with another number.

use std::sync::OnceLock;

static VERSION: OnceLock<&str> = OnceLock::new();

/// Sets the version of this program: a vendor's `QB_VERSION`, if it was built with one. Call it once, first of all.
///
/// ```
/// qb_exec::set_version(option_env!("QB_VERSION"));
/// ```
pub fn set_version(vendors: Option<&'static str>) {
    if let Some(version) = vendors {
        // A second call changes nothing.
        let _ = VERSION.set(version);
    }
}

/// The version of this build: the one that was set, else the one of the source.
pub fn version() -> &'static str {
    VERSION.get().copied().unwrap_or(env!("CARGO_PKG_VERSION"))
}
