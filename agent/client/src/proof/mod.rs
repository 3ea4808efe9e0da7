//! Verifies on this computer what agents and relays say about a site.

pub mod attestation;
pub mod audit;
pub mod compaction;
pub mod history;
pub mod receipt;
pub mod snapshot;
pub mod source;
pub mod verified;
