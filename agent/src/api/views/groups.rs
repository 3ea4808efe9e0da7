//! Groups of nodes as the API shows them (`qb cluster group list`).

use std::collections::BTreeMap;

use qb_drivers::groups::rollout::Rollout;
use qb_drivers::groups::{marks_of, pairs, typed};
use qb_model::board::GroupStep;
use qb_model::fields::Values;
use qb_model::site::permit::Operation;
use qb_model::state::Cluster;
use qb_portal::view::{GroupNodeView, GroupsView, NodeGroupView};

use super::SiteData;
use super::queue::Blockers;
use crate::context::text::clean_line;

fn words(values: &Values) -> Vec<String> {
    values.iter().map(|(field, value)| typed(field, value)).collect()
}

impl SiteData<'_> {
    /// None if the cluster has no groups, and no node has anything left of one.
    pub(super) fn groups(&self, cluster: &Cluster, blockers: &Blockers<'_>) -> Option<GroupsView> {
        let groups = self.state.groups(&cluster.name).into_iter().map(|(group, _)| NodeGroupView {
            name: group.name.to_string(),
            selector: group.selector.clone(),
            priority: group.priority,
            labels: words(&pairs(&group.labels)),
            taints: words(&marks_of(&[], &group.taints)),
            settings: words(&pairs(&group.settings)),
        });
        let rollout = Rollout::of(self.state, self.board, cluster, self.now);
        let queued = BTreeMap::from_iter(
            self.state
                .members(&cluster.name)
                .filter_map(|member| Some((&member.host, blockers.words(&member.node, Operation::Groups)?))),
        );
        let nodes = rollout.statuses().into_iter().map(|(member, step, text)| GroupNodeView {
            host: member.listed.host.to_string(),
            groups: member.effective.groups.iter().map(ToString::to_string).collect(),
            state: match step {
                GroupStep::Waiting => "waiting",
                GroupStep::Applying => "applying",
                GroupStep::Applied => "applied",
                GroupStep::Failed => "failed",
            }
            .to_owned(),
            detail: match queued.get(&member.listed.host) {
                Some(cause) if matches!(step, GroupStep::Waiting | GroupStep::Applying) => {
                    format!("waits {cause}")
                }
                _ => clean_line(&text),
            },
            conflicts: member.effective.conflicts.clone(),
        });
        let view = GroupsView { groups: groups.collect(), nodes: nodes.collect() };
        (!view.groups.is_empty() || !view.nodes.is_empty()).then_some(view)
    }
}
