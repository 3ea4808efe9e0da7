//! Certificates and TLS for clusters.
//!
//! | file | what |
//! |---|---|
//! | `pki.rs` | makes and checks certificates; TLS configurations that trust one authority only |
//! | `client.rs` | a small HTTPS client for API servers |
//! | `files.rs` | keys and certificates as files in a cluster's directory |

pub(crate) mod client;
pub(crate) mod files;
pub(crate) mod pki;

pub(crate) use client::Client;
pub use pki::PkiError;
