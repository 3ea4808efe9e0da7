//! Orders about a site's membership in a fleet. `judgement/trust/membership.rs` applies them.

use super::admins::Role;
use super::labels::{Label, check_label};
use crate::orders::registry::prelude::*;
use crate::orders::registry::rights::required_by_name;
use crate::orders::sentence::role_word;

orders! {
    /// Joins a fleet: its people become admins, and its later orders apply. Joining again continues from another head.
    "fleet.join" => FleetJoin {
        /// The fleet: the digest of its first entry.
        fleet: Digest,
        /// Its name.
        name: Name,
        /// The head of its log. Orders up to it do not apply.
        head: FleetHead,
        /// The last entry up to that head that changed its people. Nobody counts until the site has it.
        people: Digest,
        /// The site's labels.
        labels: Vec<Label> = set(0, LABELS),
        /// What the fleet may do here.
        limits: FleetLimits,
    }
    rights: TRUST.since(3),
    example: {
        "fleet": example_digest(40), "head": {"digest": example_digest(41), "seq": 7},
        "labels": [{"key": "region", "value": "south"}], "limits": {"refused": [], "role": "owner"}, "name": "shops",
        "people": example_digest(42)
    },
    sentence: |_| format!("join fleet {name} ({}) with {}; {}", fleet.short(), listed(labels), limits.clause()),
    validate: check_site_labels(labels).and_then(|()| limits.check()),
    trust: |_, _| Ok(None),

    /// Changes the labels by which the fleet's roles and orders select this site.
    "fleet.label" => FleetLabel {
        /// The labels to set.
        set: Vec<Label> = sorted(),
        /// The keys to remove.
        remove: Vec<String> = sorted().each(1, 317),
    }
    rights: TRUST.since(3),
    example: {"remove": ["canary"], "set": [{"key": "region", "value": "north"}]},
    sentence: |_| labelling(set, remove),
    validate: check_site_labels(set),
    trust: |_, _| Ok(None),

    /// Replaces the limits on what the fleet may do here.
    "fleet.limit" => FleetLimit {
        /// The new limits.
        limits: FleetLimits,
    }
    rights: TRUST.since(3),
    example: {"limits": {"refused": ["cluster.delete"], "role": "operator"}},
    sentence: |_| format!("set the limits of the fleet: {}", limits.clause()),
    validate: limits.check(),
    trust: |_, _| Ok(None),

    /// Leaves the fleet. What it has set stays. The site needs an owner of its own.
    "fleet.leave" => FleetLeave {
        /// The fleet.
        fleet: Digest,
    }
    rights: TRUST.since(3).removal().urgent(),
    example: {"fleet": example_digest(40)},
    sentence: "leave the fleet, whose people lose their access",
    trust: |_, _| Ok(None),
}

payload! {
    /// An entry of a fleet's log, as the head after it.
    #[derive(Copy)]
    pub struct FleetHead {
        /// Its sequence number.
        seq: u64,
        /// Its digest.
        digest: Digest,
    }

    /// What a fleet may do at a site. A fleet with any limit cannot change the limits, the admins or the policy.
    pub struct FleetLimits {
        /// The highest role of its people.
        role: Role,
        /// The orders that they may not sign.
        refused: Vec<String> = set(0, ACTION_NAMES).each(1, 64),
    }
}

impl Default for FleetLimits {
    fn default() -> Self {
        Self { role: Role::Owner, refused: Vec::new() }
    }
}

impl FleetLimits {
    /// Whether the fleet may do all that the site's own owners may.
    pub fn is_unlimited(&self) -> bool {
        *self == Self::default()
    }

    /// Whether the fleet's people may sign an action, if their role allows it.
    pub fn allows(&self, action: &Action) -> bool {
        let name = action.name();
        // Each of these could lift the limits, or give the fleet a local owner who can, or an operator without them.
        let is_reserved = ["admin.", "key.", "policy.", "portal.", "recovery.", "sso."]
            .iter()
            .any(|noun| name.starts_with(*noun))
            || ["fleet.join", "fleet.limit", "site.recover", "site.restore"].contains(&name);
        #[cfg(mutant)]
        let is_reserved = is_reserved && !crate::mutant::planted("fleet-lifts-limits");
        self.is_unlimited() || !(is_reserved || self.refused.iter().any(|refused| refused == name))
    }

    fn check(&self) -> Result<(), ValueError> {
        self.refused.iter().try_for_each(|name| {
            let rule = format!("names {:?}, which is not the name of an action", validate::cut(name));
            ensure(required_by_name(name).is_some(), "refused", rule)
        })
    }

    fn clause(&self) -> String {
        let role = format!("its people have at most the role {}", role_word(self.role));
        if self.refused.is_empty() {
            role
        } else {
            format!("{role} and may not sign {}", self.refused.join(", "))
        }
    }
}

/// The bounds of `fleet.label`, whose field `set` hides the function of that name.
fn sorted() -> Bounds {
    set(0, LABELS)
}

pub(crate) fn check_site_labels(labels: &[Label]) -> Result<(), ValueError> {
    validate::count("labels", labels.len(), 0, LABELS)?;
    ensure(labels.is_sorted_by(|a, b| a.key < b.key), "labels", validate::UNSORTED)?;
    labels.iter().try_for_each(check_label)
}

fn listed(labels: &[Label]) -> String {
    let pairs = Vec::from_iter(labels.iter().map(|label| format!("{}={}", label.key, label.value)));
    if pairs.is_empty() { "no labels".to_owned() } else { pairs.join(", ") }
}

fn labelling(labels: &[Label], remove: &[String]) -> String {
    let removed =
        if remove.is_empty() { String::new() } else { format!(", and remove {}", remove.join(", ")) };
    format!("set {} on the site{removed}", listed(labels))
}
