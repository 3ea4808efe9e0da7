//! What the loss of a machine would take down.

use qb_model::board::{LossEffect, Losses, NodeLoss};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The nodes of a cluster whose loss would take something down.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LossesView {
    /// These nodes, the most harmful first; empty if there is none.
    pub nodes: Vec<NodeLossView>,
    /// Number of further such nodes.
    pub more: u32,
    /// Whether the cluster is so large that little more than its local claims was checked.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub partial: bool,
}

/// What the loss of one node would take down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeLossView {
    /// The node's name in Kubernetes.
    pub node: String,
    /// What depends on it, the most harmful first.
    pub effects: Vec<LossEffectView>,
    /// Number of further effects.
    pub more: u32,
}

/// Something that depends on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LossEffectView {
    /// `control-plane`, `local-volume`, `sole-replica` or `no-room`. Later releases may add others.
    pub kind: String,
    /// What it is, such as `deployment shop/cart`.
    pub about: String,
    /// The rest of the sentence, such as `has no ready pod on another node`.
    pub text: String,
}

impl LossesView {
    /// The view of a node's report. `clean` makes its texts safe to show. None for a partial report that lists nothing,
    /// since clients take an empty list to mean that the cluster survives the loss of any node.
    pub fn of(losses: &Losses, clean: fn(&str) -> String) -> Option<Self> {
        if losses.is_partial && losses.nodes.is_empty() {
            return None;
        }
        let effect = |one: &LossEffect| LossEffectView {
            kind: clean(&one.kind),
            about: clean(&one.about),
            text: clean(&one.text),
        };
        let node = |one: &NodeLoss| NodeLossView {
            node: clean(&one.node),
            effects: one.effects.iter().map(effect).collect(),
            more: one.more,
        };
        Some(Self {
            nodes: losses.nodes.iter().map(node).collect(),
            more: losses.more,
            partial: losses.is_partial,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{Losses, LossesView};

    #[test]
    fn an_empty_list_is_shown_only_if_everything_was_checked() {
        let view = |is_partial| LossesView::of(&Losses { is_partial, ..Losses::default() }, str::to_owned);
        assert_eq!([view(false), view(true)], [Some(LossesView::default()), None]);
    }
}
