//! Compares the labels of machines, and their places in clusters.

use qb_model::Name;
use qb_model::action::{Action, NodeRole};
use qb_orders::request::Attach;
use qb_orders::site::{Node, changed};
use qb_orders::{Request, Site};
use qb_portal::view::AdoptionState;

use super::{Change, Comparison, differing};
use crate::cmd::apply::file::{ClusterSpec, SiteFile};
use crate::cmd::work::Work;
use crate::error::CliError;
use crate::text::clean;

fn find<'a>(site: &'a Site, name: &str) -> Option<&'a Node> {
    site.nodes.iter().find(|node| node.name == name)
}

/// The machines that the description puts into a cluster, each with it: those that a cluster names, and those of the pool that
/// a selector matches. They are its `machines`, or else the site's members.
///
/// # Errors
/// A machine would get two clusters.
pub(super) fn places<'a>(
    wanted: &'a SiteFile,
    site: &'a Site,
) -> Result<Vec<(&'a String, &'a String)>, CliError> {
    let members = site.nodes.iter().map(|node| &node.name).filter(|_| wanted.machines.is_empty());
    let mut all = Vec::new();
    for name in wanted.machines.iter().chain(members) {
        let node = find(site, name);
        let old = node.map(|node| node.labels.clone()).unwrap_or_default();
        let labels = changed(old, &wanted.nodes.get(name).map(|own| own.labels.clone()).unwrap_or_default());
        let names = |spec: &ClusterSpec| spec.control_plane.contains(name) || spec.nodes.contains(name);
        let selects = |spec: &ClusterSpec| {
            node.is_none_or(|node| node.cluster.is_none())
                && !spec.selector.is_empty()
                && spec.selector.iter().all(|(key, value)| labels.get(key) == Some(value))
        };
        let is_named = wanted.clusters.values().any(names);
        let mut found =
            wanted.clusters.iter().filter(|(_, spec)| if is_named { names(spec) } else { selects(spec) });
        match (found.next(), found.next()) {
            (Some((one, _)), Some((other, _))) => {
                return Err(CliError::failed(clean(&format!(
                    "{name} would belong to {one} and to {other}."
                )))
                .remedy("correct the file"));
            }
            (first, _) => all.extend(first.map(|(cluster, _)| (name, cluster))),
        }
    }
    Ok(all)
}

impl Comparison<'_> {
    pub(super) fn labels(&mut self, wanted: &SiteFile) {
        for (name, spec) in &wanted.nodes {
            let old = find(self.site, name).map(|node| node.labels.clone()).unwrap_or_default();
            let (labels, lines) = differing(&format!("machine {name} label"), &old, spec.labels.clone());
            if !labels.is_empty() {
                self.push(Request::LabelNode { node: name.clone(), labels: labels.clone() }, (labels, lines));
            }
        }
    }

    /// Those of a cluster's `members` that are in no cluster yet. A file never detaches a node.
    pub(super) fn newcomers(
        &mut self,
        cluster: &Name,
        spec: &ClusterSpec,
        members: &[&String],
    ) -> Vec<String> {
        let mut new = Vec::new();
        for &name in members {
            let Some((of, role)) =
                find(self.site, name).and_then(|node| Some((node.cluster.as_ref()?, node.role)))
            else {
                new.push(name.clone());
                continue;
            };
            let text = match role {
                _ if of != cluster => format!("{name} is in cluster {of}; detach it to move it to {cluster}"),
                Some(NodeRole::Worker) if spec.control_plane.contains(name) => {
                    format!("{name} is a worker; detach it to make it a control plane node")
                }
                _ => continue,
            };
            self.conflict(cluster, text, format!("qb cluster detach {of} {name}"));
        }
        new
    }

    pub(super) fn attach(&mut self, cluster: &Name, spec: &ClusterSpec, new: Vec<String>) {
        if new.is_empty() {
            return;
        }
        let (control_plane, nodes): (Vec<_>, Vec<_>) =
            new.into_iter().partition(|name| spec.control_plane.contains(name));
        let have =
            self.site.members(cluster).filter(|node| node.role == Some(NodeRole::ControlPlane)).count();
        // The file names the control plane, so it must not grow: the largest of 1, 3 and 5 that is there.
        let stays = control_plane.is_empty() && !spec.control_plane.is_empty();
        let control_planes = stays.then_some([1, 1, 1, 3, 3, 5][have.min(5)]);
        let (cluster, ignore) = (cluster.clone(), spec.ignore.clone());
        let request = Attach { cluster, control_plane, nodes, count: None, control_planes, ignore };
        self.push(Request::Attach(request), Default::default());
    }

    /// Adopts the `new` machines, and has them managed if the file says so. Nothing goes back from managed to watched.
    ///
    /// # Errors
    /// The site has made a cluster of this name, or the file names no machine of a new one.
    pub(super) fn adopt(
        &mut self,
        cluster: &Name,
        spec: &ClusterSpec,
        new: Vec<String>,
    ) -> Result<(), CliError> {
        match self.site.clusters.get(cluster) {
            Some(now) if !now.is_adopted => {
                return Err(CliError::failed(format!("This site made {cluster}, so it cannot be adopted."))
                    .remedy("remove `adopted` from the file"));
            }
            None if new.is_empty() => {
                return Err(CliError::failed(format!("The file names no machine of {cluster} to adopt."))
                    .remedy("list them in `control_plane` and `nodes`"));
            }
            _ => {}
        }
        let is_watched = !new.is_empty() || self.watched.contains(cluster.as_str());
        let manage = (is_watched && spec.adopted == Some(AdoptionState::Managed))
            .then(|| Action::ClusterManage { cluster: cluster.clone(), nodes: None }.into());
        let all = (!new.is_empty()).then(|| Work::Adopt(cluster.clone(), new)).into_iter().chain(manage);
        let change = |work| Change {
            work,
            cluster: Some(cluster.clone()),
            fields: Default::default(),
            lines: Vec::new(),
        };
        self.changes.extend(all.map(change));
        Ok(())
    }
}
