//! What a site agrees on: nouns, signed intents, the state machine, the planner, preflight.
//!
//! ```text
//!  admin                       voter (every replica)                       node
//!  Intent ─sign─> Envelope ──> judge ──> SiteState::apply ──> plan::next   assignment::verify
//!                              │ trust, replay, chain          │               │
//!                              └ Refused | Rejected | Pass     └ Command       └ VerifiedAssignment
//! ```
//!
//! | folder | what |
//! |---|---|
//! | `basics` | identifiers, limits, encodings |
//! | `signing` | signatures, keys, envelopes, strict JSON |
//! | `orders` | what is signed: intents, charter, statements; outcomes and sentences |
//! | `judgement` | who may do what: trust, replay protection, audit chain, join tokens |
//! | `preflight` | checks of machines and networks before an attach |
//! | `site` | the state machine, its log entries, the orders to nodes |
//! | `proofs` | attested states and backups |
//! | `reports` | what nodes report, and who is gone |
//! | `plan` | what the leader orders next, and why something waits |
//! | `alerts` | what is wrong at a site |
//! | `fleet` | the people, orders and reports of many sites |
//!
//! A folder imports from those above it only. `fleet` has files at several heights.
//!
//! Invariants: no IO, clock, randomness, threads or environment; the same bytes give the same state
//! on every replica (ordered maps only); nothing unsigned changes what is desired; whatever comes
//! from outside is bounded before it is decoded; no input makes it panic.

// First, so that the other modules see its macros.
#[macro_use]
pub mod orders;

pub mod alerts;
pub mod basics;
pub mod fleet;
pub mod judgement;
#[cfg(mutant)]
pub mod mutant;
pub mod plan;
pub mod preflight;
pub mod proofs;
pub mod reports;
pub mod signing;
pub mod site;

// Until 0.1.0 these modules were at the root. Programs outside this repository sign and verify documents with
// them, as in `qb_model::envelope::Envelope`, so that every old path stays.
pub use basics::{ids, limits, text_file, units, wire, words};
pub use judgement::{audit, chain, grant, judge, replay, token, trust};
pub use orders::{
    action, care, charter, document, drain, enrolment, fields, intent, invitation, outcome, question,
    sentence, settings, sso, standing, statement, validate,
};
pub use plan::waiting;
pub use preflight::facts;
pub use proofs::{attest, backup};
pub use reports::{board, history, inspection, liveness};
pub use signing::{dsse, envelope, key, strict};
pub use site::{agent_order, assignment, audit_log, command, release, removal, state, ticks};

pub use basics::ids::*;
