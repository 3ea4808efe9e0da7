//! The plan of an upgrade of agents.

use std::collections::BTreeSet;

use qb_model::plan::upgrade::{UpgradeInput, waves};
use qb_model::{NodeId, Version};

use super::Planner;

/// The plan of an upgrade of agents: one line for each group of nodes that is upgraded together.
pub(super) fn planned(planner: &Planner<'_>, version: &Version, first: &[NodeId], batch: u16) -> Vec<String> {
    let state = planner.state;
    let voters: BTreeSet<NodeId> = planner.raft.voters.values().copied().collect();
    let input = UpgradeInput {
        state,
        board: planner.board,
        leader: planner.raft.leader,
        voters: &voters,
        changing: planner.raft.joint,
        watching: state.log_time(),
        now: state.log_time(),
    };
    let runs = |node: &NodeId| planner.board.get(node).map(|h| h.report.facts.agent.clone());
    let host = |node: &NodeId| {
        let name = state.node(node).map(|n| n.host.to_string()).unwrap_or_default();
        match runs(node) {
            Some(runs) => format!("{name} ({runs})"),
            None => format!("{name} (offline: upgraded when it returns)"),
        }
    };
    let waves = waves(&input, first, batch);
    let mut lines =
        vec![format!("~ agents  > {version}, {} nodes in {} waves", state.nodes().len(), waves.len())];
    lines.extend(waves.iter().enumerate().map(|(at, wave)| {
        let nodes = wave.nodes.iter().map(host).collect::<Vec<_>>().join(", ");
        let how = match (wave.votes, wave.leads) {
            (_, true) => "  leader: transfers leadership first",
            (true, false) => "  voter: upgraded alone",
            _ => "",
        };
        format!("~ wave {}  {nodes}{how}", at + 1)
    }));
    lines
}
