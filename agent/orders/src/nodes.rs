//! Requests that name nodes. An intent names their keys; a fleet's step names the machines, which may join later.

use std::collections::BTreeSet;

use qb_model::action::{Action, Label, MAX_HOLDERS, NodeRole, PlacedNode, Placement};
use qb_model::fields::Changes;
use qb_model::fleet::step::{Choice, Step};
use qb_model::intent::ObjectRef;
use qb_model::{HostName, Name, NodeId};

use crate::error::Error;
use crate::order::Order;
use crate::request::{Attach, ignored};
use crate::site::{Site, Source};

/// The name of the node that `text` means, and its key if it is a known member.
fn find(site: &Site, text: &str) -> Result<(HostName, Option<NodeId>), Error> {
    let found = Vec::from_iter(site.nodes.iter().filter(|it| it.name == text || it.id.to_string() == text));
    let (name, id) = match (site.source, &found[..]) {
        (_, [node]) => (node.name.as_str(), Some(node.id)),
        (Source::Report, _) => (text, None),
        (Source::Log, []) => {
            return Err(Error::refused(format!("{text} is not a member of the site.")).remedy("qb node list"));
        }
        (Source::Log, _) => {
            return Err(Error::usage(format!("{} machines are called {text}.", found.len()))
                .remedy("name it by its key: qb node list -o json"));
        }
    };
    Ok((name.parse().map_err(Error::invalid)?, id))
}

/// The sorted keys of those of these nodes that are known.
pub(crate) fn keys(site: &Site, texts: &[String]) -> Result<Vec<NodeId>, Error> {
    let known = find_all(site, texts, &[])?.into_iter().filter_map(|(_, id)| id);
    Ok(Vec::from_iter(BTreeSet::from_iter(known)))
}

impl Site {
    /// The machines that get the secret of a backup target or an alert channel, sorted: the named ones, or else the voters.
    /// In a fleet, each site takes the names that exactly one of its members has.
    ///
    /// # Errors
    /// A name is invalid, or the site's log has no single member for it.
    pub fn holders(&self, names: &[String]) -> Result<Vec<NodeId>, Error> {
        let voters = self.nodes.iter().map(|node| node.id).filter(|id| self.voters.contains(id));
        if names.is_empty() { Ok(Vec::from_iter(BTreeSet::from_iter(voters))) } else { keys(self, names) }
    }

    /// The nodes that get the secrets of a cluster, sorted: its control plane.
    pub fn control_plane(&self, cluster: &Name) -> Vec<NodeId> {
        let all = self.members(cluster).filter(|node| node.role == Some(NodeRole::ControlPlane));
        BTreeSet::from_iter(all.map(|node| node.id)).into_iter().take(MAX_HOLDERS).collect()
    }
}

fn for_node(node: &str, site: &Site, step: impl FnOnce(HostName) -> Step) -> Result<Order, Error> {
    let (host, id) = find(site, node)?;
    let order = Order::new(step(host), Choice { nodes: Vec::from_iter(id), ..Choice::default() });
    order.step.check().map_err(Error::invalid)?;
    Ok(order)
}

pub(crate) fn label(node: &str, labels: &Changes, site: &Site) -> Result<Order, Error> {
    let set =
        labels.iter().filter_map(|(key, value)| Some(Label { key: key.clone(), value: value.clone()? }));
    let remove = labels.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| key.clone());
    for_node(node, site, |host| Step::LabelNode { host, set: set.collect(), remove: remove.collect() })
}

pub(crate) fn set_ntp(node: &str, typed: &[String], site: &Site) -> Result<Order, Error> {
    let mut servers = Vec::new();
    for server in typed.iter().map(|word| word.trim().trim_end_matches('.').to_ascii_lowercase()) {
        if !servers.contains(&server) {
            servers.push(server);
        }
    }
    for_node(node, site, |host| Step::SetNtp { host, servers })
}

/// The nodes that `texts` mean, each once and none of `besides`, in the given sequence.
fn find_all(
    site: &Site,
    texts: &[String],
    besides: &[(HostName, Option<NodeId>)],
) -> Result<Vec<(HostName, Option<NodeId>)>, Error> {
    let mut all = Vec::new();
    for text in texts {
        let node = find(site, text)?;
        if !all.contains(&node) && !besides.contains(&node) {
            all.push(node);
        }
    }
    Ok(all)
}

/// Where no control plane node is named, one site proposes the roles. A fleet cannot ask its sites: there the first three
/// nodes of a cluster that is known to be empty, or the first of fewer, run the control plane, and all others are workers.
pub(crate) fn attach(wanted: &Attach, site: &Site) -> Result<Order, Error> {
    let (cluster, ignore) = (wanted.cluster.clone(), ignored(&wanted.ignore));
    let (object, size) = (ObjectRef::Cluster(cluster.clone()), wanted.control_planes.unwrap_or(0));
    let mut control = find_all(site, &wanted.control_plane, &[])?;
    let mut workers = find_all(site, &wanted.nodes, &control)?;
    let has_no_roles = control.is_empty() && wanted.control_planes != Some(0);
    let open = match wanted.count {
        Some(count) => Some(Placement::Auto { count, control_plane: size }),
        None if has_no_roles && site.source == Source::Log => {
            let nodes = BTreeSet::from_iter(workers.iter().filter_map(|(_, id)| *id));
            Some(Placement::Named { nodes: Vec::from_iter(nodes), control_plane: size })
        }
        None => None,
    };
    if let Some(placement) = open {
        return Ok(Order::exactly(Action::ClusterAttach { cluster, placement, ignore }).expecting(object));
    }
    if has_no_roles && site.clusters.contains_key(&cluster) && site.members(&cluster).next().is_none() {
        control = workers.drain(..workers.len().min(if workers.len() < 3 { 1 } else { 3 })).collect();
    }
    let roles = [(&control, NodeRole::ControlPlane), (&workers, NodeRole::Worker)].into_iter();
    let mut placed = Vec::from_iter(roles.flat_map(|(nodes, role)| {
        nodes.iter().filter_map(move |(_, id)| Some(PlacedNode { node: (*id)?, role }))
    }));
    placed.sort_by_key(|one| one.node);
    let [control_plane, workers] =
        [control, workers].map(|all| all.into_iter().map(|(host, _)| host).collect());
    let step = Step::Attach { cluster, control_plane, workers, ignore: ignore.unwrap_or_default() };
    Ok(Order::new(step, Choice { placed, ..Choice::default() }).expecting(object))
}
