//! Keys, certificates and secrets.
//!
//! | part | what |
//! |---|---|
//! | `access/` | certificates and role bindings for administrators |
//! | `certificates/` | a control plane node renews its certificates |
//! | `rotation/` | replaces the certificate authorities of a cluster |
//! | `secrets/` | opens the secrets that orders carry; stores their keys and hands them to other members |
//! | `seal.rs` | secrets that only one node can open (HPKE) |
//! | `tls/` | certificates and HTTPS |
//! | `token.rs` | hands an administrator's join token to the agent |

pub(crate) mod access;
pub(crate) mod certificates;
pub(crate) mod rotation;
pub mod seal;
pub(crate) mod secrets;
pub(crate) mod tls;
pub mod token;
