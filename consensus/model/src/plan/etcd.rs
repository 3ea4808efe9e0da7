//! Whether a damaged etcd member can be replaced from the others, or the cluster needs a recovery, as far as reports
//! show. The executor asks etcd itself before it changes anything.

use super::removal::{etcd_answers, quorum};
use crate::basics::ids::Millis;
use crate::orders::action::EtcdMember;
use crate::orders::outcome::{Reason, refuse};
use crate::reports::board::{API_SERVER, Board};
use crate::site::state::{Cluster, NodeRecord, SiteState, is_control_plane};

/// Checks that a member can be replaced now. All others must answer, because etcd adds no member otherwise.
///
/// # Errors
/// Why it cannot, and what helps instead. The leader refuses the order, which leaves no trace.
pub fn check(state: &SiteState, board: &Board, member: &EtcdMember, now: Millis) -> Result<(), Reason> {
    let EtcdMember { cluster: name, node } = member;
    let cluster = state.cluster(name).ok_or_else(|| Reason::UnknownCluster { cluster: name.clone() })?;
    let (own, others): (Vec<_>, Vec<_>) =
        state.members(name).filter(|it| is_control_plane(it)).partition(|it| it.node == *node);
    let show = format!("qb cluster show {name}");
    let Some(host) = own.first().map(|own| &own.host) else {
        return refuse("not_control_plane", format!("that node is not in the control plane of {name}"), show);
    };
    if cluster.restores() {
        return refuse(
            "cluster_busy",
            format!("{name} is being restored, which replaces all etcd members"),
            show,
        );
    }
    let all = quorum(state, board, cluster, now);
    let healthy = all.answer.saturating_sub(usize::from(etcd_answers(board, node, now)));
    let (why, remedy) = if !all.holds() {
        let why = format!("etcd has no quorum, with {} of {} members answering", all.answer, all.members);
        (why, format!("qb cluster recover {name}"))
    } else if healthy * 2 <= all.members {
        ("it answers, and etcd has no quorum without it".to_owned(), show)
    } else if !board.answers(node, now) {
        (
            "its agent does not answer".to_owned(),
            format!("start that machine, or give it up: qb node revoke {host}"),
        )
    } else if let Some(NodeRecord { host: down, .. }) =
        others.iter().find(|it| !etcd_answers(board, &it.node, now))
    {
        (format!("that of {down} is down"), format!("bring {down} back, or: qb cluster detach {name} {down}"))
    } else {
        return Ok(());
    };
    refuse("etcd_quorum", format!("the etcd member of {host} cannot be replaced, because {why}"), remedy)
}

/// Whether only a restore gives etcd a quorum again, unless members come back.
///
/// Machines whose agents are silent may still run etcd, which a ready API server proves. That does not count once a
/// member is revoked: its removal waits for a majority of agents.
pub fn needs_recovery(state: &SiteState, board: &Board, cluster: &Cluster, now: Millis) -> bool {
    let serves = |node: &NodeRecord| {
        etcd_answers(board, &node.node, now)
            && board.get(&node.node).map(|received| &received.report).is_some_and(|report| {
                report.upkeep.is_some()
                    && report.units.iter().all(|unit| unit.well || unit.name != API_SERVER)
            })
    };
    let all = quorum(state, board, cluster, now);
    !all.holds() && (all.revoked(cluster).is_some() || !state.members(&cluster.name).any(serves))
}
