//! Orders for groups of nodes: what the members of a cluster get, chosen by the labels of their machines.

use super::labels::{Label, Taint, check_in_cluster, labels_text};
use crate::fleet::selector::Selector;
use crate::orders::registry::prelude::*;

/// Most groups of one cluster.
pub const MAX_GROUPS: usize = 32;
/// The key of the taint that a node of a group registers with. It is lifted once the node has all that its groups set.
pub const JOINING_TAINT: &str = "qb.io/joining";

orders! {
    /// Creates or replaces a group of nodes.
    "cluster.group.set" => ClusterGroupSet(new: NodeGroup)
    rights: OPERATOR.since(3),
    disrupts: [Operation::Groups],
    example: {
        "cluster": "blue", "labels": [{"key": "accelerator", "value": "a100"}], "name": "gpu", "priority": 10,
        "selector": "kind=gpu", "settings": [{"key": "kubelet.maxPods", "value": "60"}],
        "taints": [{"effect": "NoSchedule", "key": "gpu", "value": ""}]
    },
    sentence: |_| new.sentence(),
    validate: new.validate(),
    requires: |site| has_room(site, new),
    stores: Change::set(group_key(&new.cluster, &new.name), Standing::Group(new.clone())),
    undo: Action::ClusterGroupRemove { cluster: new.cluster.clone(), name: new.name.clone() },

    /// Removes a group of nodes. Its nodes get back what they had before.
    "cluster.group.remove" => ClusterGroupRemove {
        /// The cluster.
        cluster: Name,
        /// The group.
        name: Name,
    }
    rights: OPERATOR.since(3),
    disrupts: [Operation::Groups],
    example: {"cluster": "blue", "name": "gpu"},
    sentence: "remove group {name} of cluster {cluster}",
    stores: Change::remove(group_key(cluster, name), "qb cluster group list CLUSTER"),
}

payload! {
    /// Labels, taints and settings for the members of a cluster whose machines match a selector.
    pub struct NodeGroup {
        /// The cluster.
        cluster: Name,
        /// The group's name.
        name: Name,
        /// A selector over the labels of machines, in the syntax of Kubernetes; empty for all members.
        selector: String = range(0, 2_048),
        /// Where groups of one node disagree, the highest priority wins, and then the first name.
        priority: u16 = range(0, 1_000),
        /// Labels of the nodes in Kubernetes.
        labels: Vec<Label> = set(0, LABELS),
        /// Their taints, sorted by key and effect, each pair once.
        taints: Vec<Taint> = range(0, TAINTS),
        /// Settings of kubelet and container runtime: names and values of 1 to 100 bytes. The driver knows which exist.
        settings: Vec<Label> = set(0, 32),
    }
}

/// The key under which the site stores a group.
pub fn group_key(cluster: &Name, name: &Name) -> String {
    format!("group {name} of cluster {cluster}")
}

impl NodeGroup {
    /// Whether a machine with these labels belongs to it, once it is a member of the cluster.
    pub fn selects(&self, labels: &[Label]) -> bool {
        self.selector.parse::<Selector>().is_ok_and(|selector| selector.matches(labels))
    }

    fn validate(&self) -> Result<(), ValueError> {
        let is_selector = self.selector.parse::<Selector>().is_ok();
        ensure(is_selector, "selector", "must be like kind=gpu, kind!=gpu, kind, !kind or rack in (a,b)")?;
        check_in_cluster(&self.labels, &self.taints)?;
        let is_free = self.taints.iter().all(|taint| taint.key != JOINING_TAINT);
        ensure(is_free, "taints", format_args!("has the key {JOINING_TAINT}, which is reserved for qb"))?;
        self.settings.iter().try_for_each(|setting| {
            validate::text("settings", &setting.key, 1, 100)?;
            validate::text("settings", &setting.value, 1, 100)
        })
    }

    fn sentence(&self) -> String {
        let Self { cluster, name, selector, priority, labels, taints, settings } = self;
        let settings = Vec::from_iter(settings.iter().map(|one| format!("{}={}", one.key, one.value)));
        let mut parts = vec![labels_text(labels, taints), settings.join(", ")];
        parts.retain(|part| !part.is_empty());
        let gets = if parts.is_empty() { "nothing".to_owned() } else { parts.join(" and ") };
        let machines = match selector.as_str() {
            "" => "all machines".to_owned(),
            selector => format!("machines with {selector}"),
        };
        format!("give {machines} {gets} at priority {priority}, as group {name} of cluster {cluster}")
    }
}

fn has_room(site: &dyn SiteFacts, new: &NodeGroup) -> Result<(), Reason> {
    let is_other = |stored: &Standing| matches!(stored, Standing::Group(group) if group.cluster == new.cluster && group.name != new.name);
    if site.count(&is_other) < MAX_GROUPS {
        return Ok(());
    }
    let text = format!("{} has {MAX_GROUPS} groups already", new.cluster);
    refuse("too_many", text, format!("remove one: qb cluster group list {}", new.cluster))
}
