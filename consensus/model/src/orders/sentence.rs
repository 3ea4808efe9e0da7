//! What an action does, in one sentence: "attach lyon-1, lyon-2 to clus100".
//!
//! The same sentence asks for a signature in `qb`, and stands in events, lists and the audit. It is made
//! from the signed action only, and names what an action destroys.
//!
//! The pages find the cluster of an order in its sentence: `attach … to NAME`, `detach … from NAME`, else
//! the last `cluster NAME`.

use std::collections::BTreeMap;

use crate::basics::ids::{HostName, Millis, NodeId};
use crate::basics::words::{fingerprint, listed};
use crate::orders::action::{Action, Role};

/// Names that a list shows before "and 4 more".
const SHOWN: usize = 3;

/// Knows the host names of nodes.
pub trait NodeNames {
    /// The host name of a node, if it is known.
    fn host_name(&self, node: &NodeId) -> Option<HostName>;
}

impl NodeNames for BTreeMap<NodeId, HostName> {
    fn host_name(&self, node: &NodeId) -> Option<HostName> {
        self.get(node).cloned()
    }
}

/// The sentence of an action, without a capital and a full stop. A node without a known name is shown by
/// the fingerprint of its key.
pub fn of(action: &Action, names: &impl NodeNames) -> String {
    (action.order().sentence)(action, Names(names))
}

/// Fills in the template of an action's order. Braces in values are not expanded.
pub(super) fn from_template(action: &Action, names: Names<'_>) -> String {
    let order = action.order();
    let fields = (order.fields)(action);
    let text = |name: &str| String::from_iter(fields.iter().find(|f| f.0 == name).map(|f| f.1.text(names)));
    let if_empty = order.if_empty.filter(|(field, _)| text(field).is_empty()).map(|(_, template)| template);
    let parts = if_empty.or(order.template).unwrap_or_default().split(['{', '}']).enumerate();
    parts.map(|(at, part)| if at % 2 == 0 { part.to_owned() } else { text(part) }).collect()
}

/// Names nodes in sentences.
#[derive(Clone, Copy)]
pub(crate) struct Names<'a>(pub(super) &'a dyn NodeNames);

impl Names<'_> {
    pub(crate) fn host(self, node: &NodeId) -> String {
        self.0.host_name(node).map_or_else(|| fingerprint(&node.0), |host| host.to_string())
    }

    pub(crate) fn hosts<'n>(self, nodes: impl IntoIterator<Item = &'n NodeId>) -> String {
        sorted(nodes.into_iter().map(|node| self.host(node)).collect())
    }
}

/// A role's word.
pub fn role_word(role: Role) -> &'static str {
    match role {
        Role::Viewer => "viewer",
        Role::Operator => "operator",
        Role::Owner => "owner",
    }
}

pub(crate) fn plural(n: usize) -> &'static str {
    if n == 1 { "" } else { "s" }
}

pub(crate) fn sorted(mut names: Vec<String>) -> String {
    names.sort_unstable();
    shortened(names)
}

/// At most three names, then how many more.
pub(crate) fn shortened(names: Vec<String>) -> String {
    listed(names, SHOWN)
}

/// A moment as `2026-03-03 17:20 UTC`.
pub(crate) fn utc(at: Millis) -> String {
    let minutes = at.0 / 60_000;
    let (days, minute) = (minutes / 1_440, minutes % 1_440);
    // The civil calendar counted from March, so that the leap day ends a year: H. Hinnant, `civil_from_days`.
    let days = days + 719_468;
    let (era, day_of_era) = (days / 146_097, days % 146_097);
    let year_of_era = (day_of_era - day_of_era / 1_460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let from_march = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * from_march + 2) / 5 + 1;
    let month = if from_march < 10 { from_march + 3 } else { from_march - 9 };
    let year = year_of_era + era * 400 + u64::from(month <= 2);
    format!("{year:04}-{month:02}-{day:02} {:02}:{:02} UTC", minute / 60, minute % 60)
}
