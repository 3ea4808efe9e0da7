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
        let is_deleted = matches!(action.inner(), Action::ClusterDelete { .. });
        let leaving = self.state.nodes().values().filter(leaves);
        leaving.filter_map(|member| self.volume_warning(member, is_deleted)).collect()
    }

    fn volume_warning(&self, member: &NodeRecord, is_deleted: bool) -> Option<String> {
        let (cluster, host) = (member.phase.cluster()?, &member.host);
        let reports = self.state.members(cluster).filter_map(|other| self.board.get(&other.node));
        let mut losses =
            reports.filter_map(|heard| heard.report.upkeep.as_ref()?.kubernetes.as_ref()?.losses.as_ref());
        let claims =
            losses.find_map(|losses| losses.claims_on(host.as_str()).filter(|all| !all.is_empty()))?;
        let enable = format!("they have no backup: first run `qb backup volumes enable {cluster}`");
        let take = format!("`qb cluster detach {cluster} {host} --move-volumes-to NODE` takes them along");
        let advice = match (self.state.volume_backups(cluster), is_deleted) {
            (Some(_), false) => take,
            (Some(_), true) => "check their backups with `qb backup volumes list`".to_owned(),
            (None, false) => format!("{enable}; then {take}"),
            (None, true) => enable,
        };
        // The claims alone are cut, so that the command stays whole.
        Some(format!("! {host}  has the only volumes of {}; {advice}", clean_line(&claims.join(", "))))
    }
}
