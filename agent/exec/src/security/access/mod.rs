//! Access of the site's administrators to a cluster: client certificates for single grants, and role bindings in the
//! cluster. Both follow from the trust log alone, which this part verifies.
//!
//! | file | what |
//! |---|---|
//! | `credentials.rs` | in the executor: verifies trust logs; signs client certificates |
//! | `subject.rs` | in the executor: writes the user and the groups into a certificate |
//! | `cited.rs` | in the executor: verifies the intents that a request cites |
//! | `standing.rs` | in the executor: records the standing orders, revocations and members that the agent passes on |
//! | `bindings.rs` | in the executor: has a helper update the role bindings |
//! | `grants.rs` | in the executor: the bindings of groups, and of roles that owners granted |
//! | `on_host.rs` | in the helper: compares the role bindings with the administrators, and changes them |

mod bindings;
mod cited;
mod credentials;
mod grants;
pub(crate) mod on_host;
#[cfg(test)]
mod sso_tests;
mod standing;
mod subject;

pub use bindings::{BindingsRequest, VerifiedBindings};
pub use cited::CitedIntent;
#[cfg(test)]
pub(crate) use credentials::tests;
pub use credentials::{AccessError, Credential, CredentialRequest, TrustGrounds};
pub use standing::StandingUpdate;
