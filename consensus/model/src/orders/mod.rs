//! What people and nodes sign: intents with their actions, the charter, statements of nodes. Formats and
//! bounds only; who may sign what is judged in [`crate::judgement`].
//!
//! | file | what |
//! |---|---|
//! | `intent` | the signed request of an admin |
//! | `action` | the list of all orders; each file in `action/` declares a few of them |
//! | `registry` | what a declaration consists of: fields, bounds, rights |
//! | `operation` | the work that disrupts a machine, and what it takes away |
//! | `settings` | networks and endpoints that are chosen for a cluster |
//! | `standing` | how an order stores a setting |
//! | `fields` | changes of single fields of a setting: merging, comparing and undoing them |
//! | `charter` `enrolment` | the founding document, and the file that leads a machine to its site |
//! | `invitation` | the enrolment file and a join token, in one line to paste on a machine |
//! | `document` `statement` | other documents that admins sign, and what nodes sign |
//! | `shell` | what is signed, sent and audited in a shell session |
//! | `sso` | ID tokens of an OpenID provider, and the keys that they name |
//! | `outcome` | whether an intent was accepted, and the reasons why not |
//! | `queue` | intents that may wait while another order runs |
//! | `sentence` | what an action does, in words |
//! | `validate` | bounds that need no state |

#[macro_use]
pub mod registry;

pub mod action;
pub mod charter;
pub mod document;
pub mod enrolment;
pub mod fields;
pub mod intent;
pub mod invitation;
pub mod operation;
pub mod outcome;
pub mod question;
pub mod queue;
pub mod sentence;
pub mod settings;
pub mod shell;
pub mod sso;
pub mod standing;
pub mod statement;
pub mod validate;

pub use action::drain;

/// The path of these items in 0.2.0. New code uses [`action`].
pub mod care {
    pub use super::action::{
        ClusterOptions, HealingPolicy, MAX_MAINTENANCE, MAX_OPTIONS, Maintenance, MaintenancePolicy,
        RoleGrant, SITE_WINDOW, Task, scope,
    };
}
