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
//! | `entry.rs` | an entry, its head, and placeholders for dropped entries |
//! | `log.rs` | the replay of a log from the charter |
//! | `room.rs` | how much the log holds |
//! | `rotation.rs` | new keys of the provider, and how old ones are dropped |
//! | `compaction.rs` | how owners drop old changes |
//! | `droppable.rs` | which changes they drop |
//! | `outdated.rs` | those of them that wait for a year |
//! | `shortening.rs` | how a fleet's owners have its old changes of people shortened |
//! | `history.rs` | the trust of earlier times, and whether one log continues another |
//! | `former_publishers.rs` | the publishers that are no longer trusted |
//! | `apart.rs` | a state without its log or its fleet's people |
//!
//! Invariants: every change is an entry, with its envelope until a compaction drops that; the head commits to all changes; a key
//! has one owner and one use, now and in the past; an owner with a lasting key is always left.

mod apart;
mod authority;
mod change;
mod compaction;
mod droppable;
mod entry;
mod former_publishers;
mod history;
mod log;
mod membership;
mod outdated;
mod people;
mod portal;
mod recovery;
pub mod revocation;
mod room;
mod rotation;
mod shortening;
mod sso;
mod state;

pub use crate::orders::action::{ACTIONS, ActionClass, KeyRule, KeyUse, required, required_by_name};
pub use authority::{Authority, Shortfall, Signatory, authority, takes_many};
pub(crate) use authority::{counts, is_own};
pub(crate) use droppable::InUse;
pub(crate) use entry::signing_keys;
pub use entry::{TrustEntry, has_head, next_trust_head, reaches};
pub use history::Past;
pub(crate) use log::replay_log_with;
pub use log::{
    TrustError, TrustFault, may_turn_time, replay_log, replay_log_after, retrace, retrace_log, step,
};
pub use membership::Membership;
pub(crate) use people::short::{Compaction, Held};
pub use people::{Chain, People};
pub use recovery::{RecoverError, Recovered};
pub use sso::Sso;
pub use state::{Admin, AdminKey, EpochRoot, NextRecovery, Publisher, Relay, TrustState};
