//! A connection to a fleet, and its orders, as commands use them.

mod wrapper;

use std::collections::BTreeMap;

use qb_model::fleet::selector::Selector;
use qb_model::fleet::step::Step;
use qb_model::{Name, SiteId};

pub use qb_client::fleet::{Appended, refused, reports, sites};
pub use wrapper::{FleetSession, relay_client};

use crate::change::confirm::Confirm;

/// An order before it has waves and an expiry.
#[derive(Debug, Clone)]
pub struct OrderDraft {
    /// The sites that are meant.
    pub selector: Selector,
    /// The steps of all of them.
    pub steps: Vec<Step>,
    /// Steps of single sites. If there are any, only these sites are meant.
    pub parts: BTreeMap<SiteId, Vec<Step>>,
    /// At each site, the order replaces unfinished orders of this series.
    pub series: Option<Name>,
    /// How the user confirms it.
    pub confirm: Confirm,
    /// Lines for its plan about what the sites have reported. They are not part of the plan's digest.
    pub notes: Vec<String>,
}

impl OrderDraft {
    /// An order without parts that the user confirms with y.
    pub fn new(selector: Selector, steps: Vec<Step>) -> Self {
        Self {
            selector,
            steps,
            parts: BTreeMap::new(),
            series: None,
            confirm: Confirm::YesNo,
            notes: Vec::new(),
        }
    }
}
