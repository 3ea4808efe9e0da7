//! What the loss of each node of a cluster would take down.

use serde::{Deserialize, Serialize};

/// Most effects in a report, of all nodes together. So it is also the most nodes.
const MAX_EFFECTS: usize = 48;
/// Most nodes that a report names as having no local claim.
const MAX_WITHOUT_CLAIMS: usize = 256;
/// Most bytes of each text.
const TEXT_BYTES: usize = 200;

/// The nodes whose loss would take something down. Without any, the cluster survives the loss of one, unless the result is
/// partial.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Losses {
    /// The most harmful first.
    pub nodes: Vec<NodeLoss>,
    /// How many more such nodes there are.
    pub more: u32,
    /// Whether one of those has the only volume of a claim.
    #[serde(default)]
    pub more_have_claims: bool,
    /// Whether the cluster is so large that little more than its local claims was checked.
    #[serde(default)]
    pub is_partial: bool,
    /// With `more_have_claims`, the nodes that are not ready or cordoned and have no local claim. Healing may replace these.
    #[serde(default)]
    pub without_claims: Vec<String>,
}

/// What the loss of one node would take down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeLoss {
    /// Its name in Kubernetes.
    pub node: String,
    /// The most harmful first.
    pub effects: Vec<LossEffect>,
    /// How many more effects there are.
    pub more: u32,
}

/// Something that depends on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LossEffect {
    /// `control-plane`, `local-volume`, `sole-replica` or `no-room`. It is a text, so that later releases can add others.
    pub kind: String,
    /// What it is: `deployment shop/cart`.
    pub about: String,
    /// The rest of the sentence: `has no ready pod on another node`.
    pub text: String,
}

fn truncate<T>(list: &mut Vec<T>, most: usize, more: &mut u32) {
    *more = more.saturating_add(u32::try_from(list.len().saturating_sub(most)).unwrap_or(u32::MAX));
    list.truncate(most);
    list.shrink_to_fit();
}

impl NodeLoss {
    /// `NAMESPACE/NAME` of the listed claims that have their volume only here.
    fn claims(&self) -> impl Iterator<Item = &str> {
        let volumes = self.effects.iter().filter(|effect| effect.kind == "local-volume");
        volumes.filter_map(|effect| effect.about.strip_prefix("pvc "))
    }

    fn has_claims(&self) -> bool {
        self.claims().next().is_some()
    }
}

impl Losses {
    /// `NAMESPACE/NAME` of the reported claims that have their volume only on this node. None if it may be among the nodes
    /// with claims that were left out.
    pub fn claims_on(&self, node: &str) -> Option<Vec<&str>> {
        match self.nodes.iter().find(|loss| loss.node == node) {
            Some(loss) => Some(loss.claims().collect()),
            None if self.without_claims.iter().any(|name| name == node) => Some(Vec::new()),
            None => (!self.more_have_claims).then(Vec::new),
        }
    }

    /// Cuts lists and texts to what a report may have, and counts what is left out. Each node gets an equal share.
    /// Nodes with claims are left out last, since healing and plans name those claims.
    pub fn bound(&mut self) {
        if self.nodes.len() > MAX_EFFECTS {
            self.nodes.sort_by_key(|loss| {
                !(loss.has_claims() || loss.effects.iter().any(|effect| effect.kind == "control-plane"))
            });
            self.more_have_claims |= self.nodes.iter().skip(MAX_EFFECTS).any(NodeLoss::has_claims);
        }
        self.without_claims.truncate(MAX_WITHOUT_CLAIMS);
        self.without_claims.retain(|node| node.len() <= TEXT_BYTES);
        truncate(&mut self.nodes, MAX_EFFECTS, &mut self.more);
        let share = MAX_EFFECTS / self.nodes.len().max(1);
        for NodeLoss { node, effects, more } in &mut self.nodes {
            truncate(effects, share, more);
            let texts = effects.iter_mut().flat_map(|one| [&mut one.kind, &mut one.about, &mut one.text]);
            for text in texts.chain([node]) {
                let end = (0..=TEXT_BYTES).rev().find(|at| text.is_char_boundary(*at));
                text.truncate(end.unwrap_or_default());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_left_out_is_counted_once() {
        for (nodes, expected) in [(3, (3, 0, 16, 4)), (250, (48, 202, 1, 19))] {
            let effect = LossEffect { kind: "no-room".into(), about: "€".repeat(99), text: String::new() };
            let node = NodeLoss { node: "a".into(), effects: vec![effect; 20], more: 0 };
            let mut losses = Losses { nodes: vec![node; nodes], ..Losses::default() };
            losses.bound();
            losses.bound();
            let first = &losses.nodes[0];
            assert_eq!((losses.nodes.len(), losses.more, first.effects.len(), first.more), expected);
            assert_eq!(first.effects[0].about, "€".repeat(66));
        }
    }

    #[test]
    fn a_node_with_a_claim_never_seems_to_have_none() {
        for with_claims in [0, 1, 48, 49, 100] {
            let first = 100 - with_claims;
            let node = |n: usize| {
                let kind = if n < first { "sole-replica" } else { "local-volume" };
                let effect = LossEffect { kind: kind.into(), about: "pvc a/db".into(), text: String::new() };
                NodeLoss { node: n.to_string(), effects: vec![effect], more: 0 }
            };
            let mut losses = Losses { nodes: (0..100).map(node).collect(), ..Losses::default() };
            losses.bound();
            losses.bound();
            for n in 0..100 {
                let is_known = with_claims <= MAX_EFFECTS || (first..first + MAX_EFFECTS).contains(&n);
                let found = losses.claims_on(&n.to_string()).map(|claims| claims.len());
                assert_eq!(found, is_known.then_some(usize::from(n >= first)), "{n} of {with_claims}");
            }
        }
    }
}
