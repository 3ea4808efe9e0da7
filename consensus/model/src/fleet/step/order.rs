//! An order to many sites, and the part of it that differs by site.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Step;
use crate::basics::ids::{Digest, Millis, Name};
use crate::basics::words::count;
use crate::fleet::rollout::{Rollout, WaveMember};
use crate::fleet::selector::Selector;
use crate::orders::validate::{self, ValueError, ensure};

/// The most steps of an order, and of a part.
pub const MAX_STEPS: usize = 128;
/// The most steps of single sites that the sentence of an order has.
const NAMED_STEPS: usize = 3;

/// An order in the fleet log. A site runs the steps of its part first, then the common ones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Order {
    /// The sites that are meant.
    pub selector: Selector,
    /// No site starts a step after this time.
    pub expires_ms: Millis,
    /// The steps that all sites have in common.
    pub steps: Vec<Step>,
    /// The Merkle root of the parts. With it, only sites that have a part are meant.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parts: Option<Digest>,
    /// The waves. Each site's part says which one it is in.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollout: Option<Rollout>,
    /// At each site, the order replaces unfinished orders of the same series, such as those of one template.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub series: Option<Name>,
    /// The limit for each site's downloads of bundles, in kbit/s.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bandwidth_kbit: Option<u32>,
}

impl Order {
    /// An order without parts and waves.
    pub fn new(selector: Selector, expires_ms: Millis, steps: Vec<Step>) -> Self {
        Self { selector, expires_ms, steps, parts: None, rollout: None, series: None, bandwidth_kbit: None }
    }

    /// Checks every bound that needs no state.
    ///
    /// # Errors
    /// The first value that is out of bounds.
    pub fn check(&self) -> Result<(), ValueError> {
        validate::count("steps", self.steps.len(), usize::from(self.parts.is_none()), MAX_STEPS)?;
        ensure(self.rollout.is_none() || self.parts.is_some(), "rollout", "needs parts")?;
        ensure(self.bandwidth_kbit != Some(0), "bandwidth_kbit", "is 0: leave it out")?;
        self.rollout.iter().try_for_each(Rollout::check)?;
        self.steps.iter().try_for_each(Step::check)
    }

    /// What it orders and where, without a capital and a full stop. The steps in parts are not known to it.
    pub fn sentence(&self) -> String {
        self.sentence_with(&[])
    }

    /// The same, but an order without common steps is named by the steps of its verified `parts`.
    pub fn sentence_with(&self, parts: &[Part]) -> String {
        let common = Vec::from_iter(self.steps.iter().map(Step::sentence));
        let steps = if common.is_empty() { own_steps(parts).join("; ") } else { common.join("; ") };
        let what = if steps.is_empty() { "apply each site's own steps" } else { steps.as_str() };
        let sites = match (self.selector.is_all(), self.parts) {
            (true, None) => "all sites".to_owned(),
            (true, Some(_)) => "the listed sites".to_owned(),
            (false, _) => format!("sites with {}", self.selector),
        };
        let waves =
            self.rollout.as_ref().map(|rollout| format!(", in {}", count(rollout.waves.len(), "wave")));
        format!("{what}, at {sites}{}", waves.unwrap_or_default())
    }

    /// The steps of a site with this part, in the sequence in which it runs and numbers them.
    pub fn steps_with<'a>(&'a self, part: Option<&'a Part>) -> impl Iterator<Item = &'a Step> {
        part.into_iter().flat_map(|part| &part.steps).chain(&self.steps)
    }
}

/// The sentences of the steps that most parts have, and then the number of the others.
fn own_steps(parts: &[Part]) -> Vec<String> {
    let mut uses: BTreeMap<String, (usize, usize)> = BTreeMap::new();
    for (at, step) in parts.iter().flat_map(|part| &part.steps).enumerate() {
        uses.entry(step.sentence()).or_insert((0, at)).0 += 1;
    }
    let mut all = Vec::from_iter(uses);
    all.sort_by_key(|(_, (sites, first))| (Reverse(*sites), *first));
    let more = all.len().saturating_sub(NAMED_STEPS);
    let named = all.into_iter().take(NAMED_STEPS).map(|(sentence, _)| sentence);
    named.chain((more > 0).then(|| format!("and {more} more"))).collect()
}

/// What an order holds for one site only.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Part {
    /// The site's own steps.
    pub steps: Vec<Step>,
    /// Its place in the rollout.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wave: Option<WaveMember>,
}

impl Part {
    /// Checks every bound that needs no state.
    ///
    /// # Errors
    /// The first value that is out of bounds.
    pub fn check(&self) -> Result<(), ValueError> {
        validate::count("steps", self.steps.len(), 0, MAX_STEPS)?;
        self.steps.iter().try_for_each(Step::check)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(clusters: &[&str]) -> Part {
        let steps = clusters.iter().map(|name| Step::RotateKey { cluster: name.parse().unwrap() });
        Part { steps: steps.collect(), wave: None }
    }

    #[test]
    fn an_order_without_common_steps_is_named_by_those_that_most_sites_have() {
        let order = Order::new(Selector::all(), Millis(0), Vec::new());
        let named = part(&["b", "d", "c"]).steps.iter().map(Step::sentence).collect::<Vec<_>>().join("; ");
        let sentence = order.sentence_with(&[part(&["d", "b"]), part(&["b", "c", "a"])]);
        assert_eq!(sentence, format!("{named}; and 1 more, at all sites"));
        assert_eq!(order.sentence(), "apply each site's own steps, at all sites");
    }
}
