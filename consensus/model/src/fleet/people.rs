//! A fleet's people, and who may append what. The code is in `judgement/trust`, whose rules for admins it shares.

pub use crate::fleet::entry::site_name;
pub use crate::judgement::trust::{Chain, Membership, People};
