//! Bundles, and qb's own programs.
//!
//! | part | what |
//! |---|---|
//! | `bundle/` | verifies and unpacks bundles |
//! | `version.rs` | the version of this program |
//! | `versions/` | other versions of qb's own programs: installed, tried out, used or given up |
//! | `removal/` | whether the package may be removed, and what is removed with it |

pub(crate) mod bundle;
pub mod removal;
pub(crate) mod version;
pub mod versions;
