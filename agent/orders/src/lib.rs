//! From a typed request to the orders that are signed. Commands, `qb apply`, templates, fleets and the pages plan here,
//! so a request means the same through each.
//!
//! ```text
//!  Request ──┐                       ┌─ action ── Signing::intent ──> an intent for one site
//!  Site ─────┼─ plan ──> [Order] ────┤
//!  Software ─┘                       └─ step ──── plan_many ────────> an order in a fleet's log
//! ```
//!
//! | file | what |
//! |---|---|
//! | `request.rs` | what can be asked for |
//! | `site.rs`, `software.rs`, `version.rs` | what is known: from a verified log or a signed report; bundles and the catalogue |
//! | `reports.rs` | which reports of a fleet's sites a plan relies on |
//! | `order.rs` | an order in its two forms, and a plan |
//! | `plan.rs`, `many.rs` | the plan for one site, and for many |
//! | `cluster.rs`, `addon.rs`, `nodes.rs`, `maintenance.rs`, `upgrades.rs`, `alerts.rs` | the rules for each kind of request, and who gets a secret |
//! | `intent.rs` | anchor, expectations and lifetime of an intent |
//!
//! Rules:
//! - It is pure. Callers download, seal, ask, sign, send and wait. A bundle that they have to get is named in [`Error::missing`].
//! - Without the feature `all-requests`, requests that the pages do not make are refused.
//! - Every value in an order was typed, or comes from a signed document.

pub mod addon;
pub mod alerts;
mod cluster;
mod error;
mod intent;
mod maintenance;
mod many;
mod nodes;
mod order;
mod plan;
pub mod reports;
pub mod request;
pub mod site;
mod software;
mod upgrades;
mod version;

pub use cluster::read_options;
pub use error::{Error, ErrorKind, Missing, nearest};
pub use intent::{Author, Signing, label_guard, leave_time_for_owners, plain_intent};
pub use many::{FleetPlan, plan_many};
pub use order::{Order, Plan};
pub use plan::{expand, plan};
pub use request::Request;
pub use site::Site;
pub use software::{Bundle, Catalogue, Software, built_in_catalogue};
pub use version::{ReleaseVersion, minor};
