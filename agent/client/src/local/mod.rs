//! The files of `qb` on this computer: configuration, keys, enrolment files, encrypted backups, and what `qb`
//! remembers about each site.

pub mod catalogue;
pub mod cleanup;
pub mod config;
pub mod enrolment;
pub mod external;
pub mod files;
pub mod fleet_archive;
pub mod fleet_log;
pub mod fleets;
pub mod keyfile;
pub mod logins;
pub mod memory;
pub mod paper;
pub mod sealed;
pub mod sso;
pub mod system;

pub mod unlocked;
