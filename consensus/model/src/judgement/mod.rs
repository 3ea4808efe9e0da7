//! Who may do what, and the proof of what was done. Every replica and every verifier judges with this code.
//!
//! | file | what |
//! |---|---|
//! | `trust` | admins, keys and policy of a site, and the signed log that they are derived from |
//! | `judge` | the judgement of a signed intent, before the state is asked |
//! | `proposals` | orders that an admin asks others to sign |
//! | `replay` `past_revocations` | intents that were seen, so that none counts twice |
//! | `chain` `audit` | the hash chain of all outcomes, and its verification |
//! | `cited` | intents that orders rest on, verified under the trust of their time |
//! | `token` `grant` | join tokens; short-lived access to a cluster |
//! | `shell` | who may open and keep a shell on a machine |
//! | `download` | a publisher's request that a node downloads a release |

pub mod audit;
pub mod chain;
pub mod cited;
pub mod download;
pub mod grant;
pub mod judge;
pub(crate) mod past_revocations;
pub mod proposals;
pub mod replay;
pub mod shell;
pub mod token;
pub mod trust;
