//! Orders about the automatic repair of unhealthy nodes.

use crate::orders::registry::prelude::*;

orders! {
    /// Replaces the site's policy for healing.
    "heal.set" => HealSet(new: HealingPolicy)
    rights: OWNERS.since(2),
    disrupts: [Operation::Detach],
    example: {"budget": 2, "cordon_after_s": 300, "replace_after_s": 1800},
    sentence: |_| sentence(new),
    stores: Change::set("policy for healing", Standing::Healing(*new)),
    undo: Action::HealSet(HealingPolicy { budget: 0, replace_after_s: None, ..*new }),

    /// Pauses or resumes healing.
    "heal.pause" => HealPause {
        /// Whether it is paused from now on.
        paused: bool,
    }
    rights: OPERATOR.browser_like_labels().removal().since(2),
    example: {"paused": true},
    sentence: "pause healing",
    if_empty(paused): "resume healing",
    stores: Change::new("pause of healing", paused.then_some(Standing::HealingPaused), "qb heal status"),
    undo: Action::HealPause { paused: false },
}

payload! {
    /// What the site does by itself about unhealthy nodes of clusters.
    #[derive(Copy)]
    pub struct HealingPolicy {
        /// How many nodes may be cordoned or in replacement at a time; 0 turns healing off.
        budget: u16,
        /// Seconds for which a node must be unhealthy before it is cordoned.
        cordon_after_s: u32 = at_least(5),
        /// Seconds after its cordon at which a worker that is still unhealthy is replaced from the pool; null for never.
        #[serde(deserialize_with = "required_nullable")]
        replace_after_s: Option<u32>,
    }
}

impl HealingPolicy {
    /// Whether it allows to detach a worker and to attach another one.
    pub fn replaces(&self) -> bool {
        self.budget > 0 && self.replace_after_s.is_some()
    }
}

fn sentence(policy: &HealingPolicy) -> String {
    if policy.budget == 0 {
        return "turn healing off".to_owned();
    }
    let replace = policy
        .replace_after_s
        .map(|s| format!("; {s} s later, erase unhealthy workers and replace them from the pool"));
    format!(
        "cordon nodes that are unhealthy for {} s, {} at a time{}",
        policy.cordon_after_s,
        policy.budget,
        replace.unwrap_or_default()
    )
}
