//! Who may do what: the trust state, and the log that it is derived from. What each action needs is in
//! `orders/action/rights.rs`.
//!
//! | file | what |
//! |---|---|
//! | `authority.rs` | whether these signers may order this action |
//! | `state.rs` | admins, keys, policy, publishers, relays, the log and its head |
//! | `change.rs` | what each action does to them, and the rules after the change |
//! | `recovery.rs` | recovery keys: owners replace them with a delay, they replace the owners at once |
//! | `portal.rs` | whether owners' passkeys may sign every order |
//! | `revocation.rs` | which orders take rights away, and how long they stay valid |
//! | `people.rs` | a fleet's people, and who may append what to its log |
//! | `membership.rs` | the site's fleet, and the admins that follow from it |
//! | `sso.rs` | the OpenID provider, and the people who follow from it |
//! | `log.rs` | an entry, its hash, and the replay of a whole log from the charter |
//! | `former_publishers.rs` | the publishers that are no longer trusted |
//!
//! Invariants: every change is an entry with its envelope; the head commits to all entries; a key
//! has one owner and one use, now and in the past; an owner with a lasting key is always left.

mod authority;
mod change;
mod former_publishers;
mod log;
mod membership;
mod people;
mod portal;
mod recovery;
pub mod revocation;
mod sso;
mod state;

pub use crate::orders::action::{ACTIONS, ActionClass, KeyRule, KeyUse, required, required_by_name};
pub use authority::{Authority, Shortfall, Signatory, authority, takes_many};
pub(crate) use authority::{counts, is_own};
pub use log::{TrustEntry, TrustError, TrustFault, may_turn_time, next_trust_head, replay_log, step};
pub use membership::Membership;
pub use people::{Chain, People};
pub use recovery::{RecoverError, Recovered};
pub use sso::Sso;
pub use state::{Admin, AdminKey, EpochRoot, NextRecovery, Publisher, Relay, TrustState};
