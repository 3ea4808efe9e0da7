//! What the loss of each node of a cluster would take down.

use serde::{Deserialize, Serialize};

/// Most effects in a report, of all nodes together. So it is also the most nodes.
const MAX_EFFECTS: usize = 48;
/// Most bytes of each text.
const TEXT_BYTES: usize = 200;

/// The nodes whose loss would take something down. Without any, the cluster survives the loss of one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Losses {
    /// The most harmful first.
    pub nodes: Vec<NodeLoss>,
    /// How many more such nodes there are.
    pub more: u32,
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

impl Losses {
    /// `NAMESPACE/NAME` of the reported claims that have their volume only on this node. None if it may be among the nodes
    /// that were left out.
    pub fn claims_on(&self, node: &str) -> Option<Vec<&str>> {
        let Some(loss) = self.nodes.iter().find(|loss| loss.node == node) else {
            return (self.more == 0).then(Vec::new);
        };
        let volumes = loss.effects.iter().filter(|effect| effect.kind == "local-volume");
        Some(volumes.filter_map(|effect| effect.about.strip_prefix("pvc ")).collect())
    }

    /// Cuts lists and texts to what a report may have, and counts what is left out. Each node gets an equal share.
    pub fn bound(&mut self) {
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
            let mut losses = Losses { nodes: vec![node; nodes], more: 0 };
            losses.bound();
            losses.bound();
            let first = &losses.nodes[0];
            assert_eq!((losses.nodes.len(), losses.more, first.effects.len(), first.more), expected);
            assert_eq!(first.effects[0].about, "€".repeat(66));
        }
    }
}
