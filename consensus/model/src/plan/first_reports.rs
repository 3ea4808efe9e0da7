//! Decisions that wait for reports that are still under way.
//!
//! Reports are kept in memory, and voters get them less often than the leader. A new leader therefore has none or old ones,
//! and must not conclude from that that a member is absent.

use super::effects::Effect;
use super::level::FIRST_REPORT_MS;
use crate::basics::ids::{HostName, Millis, Name};
use crate::orders::action::Action;
use crate::reports::board::Board;
use crate::site::assignment::Stage;
use crate::site::command::{Assign, Command};
use crate::site::permit::PermitCommand;
use crate::site::state::{NodePhase, SiteState};

/// What a leader knows about the members.
#[derive(Debug, Clone, Copy)]
pub struct LeaderView<'a> {
    /// The site.
    pub state: &'a SiteState,
    /// The reports that the leader has.
    pub board: &'a Board,
    /// For how long it has led.
    pub led: Millis,
    /// The site's time.
    pub now: Millis,
}

impl LeaderView<'_> {
    /// Whether an effect of the planner has to wait. Restores and upgrades go on without absent members, so a restore
    /// could start beside a running etcd, and an upgrade before all nodes have their images.
    pub fn postpones(&self, effect: &Effect) -> bool {
        let nodes = match effect {
            Effect::Propose(Command::Assign(Assign {
                node, stage: Stage::Restore | Stage::Upgrade, ..
            })) => vec![*node],
            // A holder without a report would seem to be lost.
            Effect::Propose(Command::Permit(PermitCommand::Grant { requests, .. })) => {
                requests.iter().map(|(node, _)| *node).collect()
            }
            _ => return false,
        };
        let mut clusters = nodes.iter().filter_map(|node| self.state.node(node)?.phase.cluster());
        clusters.any(|cluster| !self.unreported(cluster).is_empty())
    }

    /// The members whose reports the check of an action still needs. Without them a release would pass unchecked, and a
    /// rotation or a detach would be refused for nodes that are well.
    pub fn awaited_for(&self, action: &Action) -> Vec<HostName> {
        match action.base() {
            Action::ClusterRelease { cluster } | Action::ClusterRotateCa { cluster, .. } => {
                self.unreported(cluster)
            }
            Action::ClusterEtcdReplace(member) => self.unreported(&member.cluster),
            Action::ClusterDetach { cluster, nodes }
                if super::removal::detaches(self.state, self.board, cluster, nodes, self.now).is_err() =>
            {
                self.unreported(cluster)
            }
            _ => Vec::new(),
        }
    }

    /// The members that are known neither to answer nor to be gone. None after [`FIRST_REPORT_MS`] as the leader.
    fn unreported(&self, cluster: &Name) -> Vec<HostName> {
        if self.led.0 >= FIRST_REPORT_MS {
            return Vec::new();
        }
        self.state
            .members(cluster)
            .filter(|member| {
                !self.board.answers(&member.node, self.now) && self.board.gone(&member.node).is_none()
            })
            .map(|member| member.host.clone())
            .collect()
    }
}

/// Whether a machine entered the pool less than [`FIRST_REPORT_MS`] ago, and its address or its report is still missing.
pub fn has_unreported_newcomer(state: &SiteState, board: &Board, now: Millis) -> bool {
    state
        .nodes()
        .values()
        .filter(|record| record.phase == NodePhase::Pool && now.since(record.since) < FIRST_REPORT_MS)
        .any(|record| !record.present() || board.get(&record.node).is_none())
}
