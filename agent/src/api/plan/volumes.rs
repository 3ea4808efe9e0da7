//! Warns of the local volumes on machines that an order takes out of their cluster. They are known from reports, so they
//! are not in the plan's digest.

use qb_model::action::Action;
use qb_model::state::NodeRecord;

use super::Planner;
use crate::context::text::clean_line;

impl Planner<'_> {
    /// A line for each machine that leaves with volumes.
    pub(super) fn volume_warnings(&self, action: &Action) -> Vec<String> {
        let leaves = |member: &&NodeRecord| match action.inner() {
            Action::ClusterDetach { nodes, .. } => nodes.contains(&member.node),
            Action::NodeRevoke { node, .. } => *node == member.node,
            Action::ClusterDelete { cluster } => member.phase.cluster() == Some(cluster),
            _ => false,
        };
        self.state.nodes().values().filter(leaves).filter_map(|member| self.volume_warning(member)).collect()
    }

    fn volume_warning(&self, member: &NodeRecord) -> Option<String> {
        let (cluster, host) = (member.phase.cluster()?, &member.host);
        let reports = self.state.members(cluster).filter_map(|other| self.board.get(&other.node));
        let mut losses =
            reports.filter_map(|heard| heard.report.upkeep.as_ref()?.kubernetes.as_ref()?.losses.as_ref());
        let loss = losses.find_map(|losses| losses.nodes.iter().find(|loss| loss.node == host.as_str()))?;
        let claims = loss.effects.iter().filter(|effect| effect.kind == "local-volume");
        let claims = Vec::from_iter(claims.filter_map(|effect| effect.about.strip_prefix("pvc "))).join(", ");
        let advice = match self.state.volume_backups(cluster) {
            Some(_) => "check their backups with `qb backup volumes list`, and restore them on another node"
                .to_owned(),
            None => format!("they have no backup: first run `qb backup volumes enable {cluster}`"),
        };
        (!claims.is_empty())
            .then(|| clean_line(&format!("! {host}  has the only volumes of {claims}; {advice}")))
    }
}
