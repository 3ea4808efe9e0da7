//! Connects to a site or a fleet, verifies it, and signs, sends and follows the orders that `qb-orders` plans. It has no
//! terminal: `qb` and other programs use it alike.
//!
//! ```text
//!  Context ─ session ─> Session ─ verified ─> qb_orders::plan ─> prepare > sign > send > follow_cluster
//!     └───── fleet ───> FleetSession ─ targets ─> qb_orders::plan_many ─> prepare_order > append_order > follow_order
//! ```
//!
//! `tests/tests/site/fleet/library.rs` is a complete example.
//!
//! | folder | content |
//! |---|---|
//! | `context` | configuration, keys and the caller's choices; finds a door that answers, and logs in |
//! | `change` | the path of every change of a site, from the signer to the outcome |
//! | `follow` | waits until an accepted change is finished, also while an agent restarts |
//! | `fleet` | a fleet's verified log, orders for many sites, their signed reports |
//! | `proof` | verifies what agents and relays say: the log, signed states, receipts |
//! | `signer` | signs with a key file, a key in ssh-agent, or a login |
//! | `client` | HTTP over a unix socket or TLS, and the requests of the API |
//! | `local` | the files on this computer: configuration, keys, enrolment files, encrypted backups |
//!
//! In the main folder: `observer` (notices and progress), `error` (errors and their kinds), `door` (addresses), `random`
//! (random bytes), `openssh` (its key formats), `released` (errors of released agents), `sentence` (describes what is
//! signed), `waiting` (describes a wait), `text` (numbers, times, escaping).
//!
//! Rules:
//! - It prints nothing, asks nothing and handles no signal. It reports through [`Observer`]; callers ask between its steps.
//! - An intent is built from the verified site, never from what a door says. [`Session::sign`] takes only a [`Draft`].
//! - Through a relay, an intent has an outcome only by a receipt that a member has signed.
//! - Everything from outside has a maximum size. Secrets are never in messages.

pub mod change;
pub mod client;
pub mod context;
pub mod door;
pub mod error;
pub mod fleet;
pub mod follow;
pub mod local;
mod observer;
pub mod openssh;
pub mod proof;
pub mod random;
pub mod released;
pub mod sentence;
pub mod signer;
pub mod text;
pub mod waiting;

pub use change::{Change, Draft, Signed};
pub use context::Context;
pub use context::session::Session;
pub use error::{Error, Exit};
pub use fleet::FleetSession;
pub use observer::{Observer, Progress, Silent};
