//! Plans the admission of a site's machines, their labels, and their places in clusters.

use std::collections::BTreeMap;

use qb_model::HostName;
use qb_model::action::NodeRole;
use qb_model::fleet::report::{ReportedNode, SiteReport};
use qb_model::fleet::step::Step;

use super::plan::{Planner, split_labels};
use crate::cmd::apply::file::{ClusterSpec, SiteFile};
use crate::cmd::cluster::attach::ignored;
use crate::cmd::setting;
use crate::error::CliError;

pub(super) fn hosts<'a>(names: impl IntoIterator<Item = &'a String>) -> Result<Vec<HostName>, CliError> {
    Ok(names.into_iter().map(|name| name.parse()).collect::<Result<_, qb_model::IdError>>()?)
}

fn find<'a>(report: Option<&'a SiteReport>, name: &str) -> Option<&'a ReportedNode> {
    report?.nodes.iter().find(|node| node.name.as_str() == name)
}

/// The described machines that are not members yet, or are on probation.
pub(super) fn missing<'a>(wanted: &'a SiteFile, report: Option<&SiteReport>) -> Vec<&'a str> {
    let names = wanted.machines.iter().map(String::as_str);
    names.filter(|name| find(report, name).is_none_or(|node| node.probation)).collect()
}

impl Planner<'_> {
    pub(super) fn machines(&mut self) -> Result<(), CliError> {
        let (wanted, report) = (self.site.wanted, self.site.report);
        if wanted.machines.is_empty() {
            if wanted.clusters.values().any(|cluster| !cluster.selector.is_empty()) {
                return Err(CliError::failed(
                    "With a template, `selector` chooses among `machines`: list them.",
                ));
            }
            return Ok(());
        }
        if report.is_some_and(|report| report.node_count as usize > report.nodes.len()) {
            self.plan
                .conflicts
                .push("its report cannot list so many machines; place them without a template".to_owned());
            return Ok(());
        }
        let extra = report
            .iter()
            .flat_map(|it| &it.nodes)
            .filter(|node| !wanted.machines.contains(&node.name.to_string()));
        self.plan.extra.extend(extra.map(|node| format!("machine {}", node.name)));
        match (missing(wanted, report).join(", "), self.site.keys) {
            (names, _) if names.is_empty() => {}
            (_, Some(keys)) => {
                self.add(Step::Authorize { token: keys.token, hosts: hosts(&wanted.machines)? });
            }
            (names, None) => self.plan.conflicts.push(format!("an owner has yet to authorize {names}")),
        }
        let mut members: BTreeMap<&String, Vec<&String>> = BTreeMap::new();
        for name in &wanted.machines {
            let old = find(report, name).map(|node| node.labels.clone()).unwrap_or_default();
            let labels = wanted.nodes.get(name).map(|node| node.labels.clone()).unwrap_or_default();
            let changes = self.compare(&format!("machine {name} label"), &old, labels);
            if !changes.is_empty() {
                let (set, remove) = split_labels(&changes);
                self.plan.steps.push(Step::LabelNode { host: name.parse()?, set, remove });
            }
            if let Some(cluster) = cluster_of(wanted, name, &setting::apply(old, &changes))? {
                members.entry(cluster).or_default().push(name);
            }
        }
        members
            .into_iter()
            .try_for_each(|(cluster, names)| self.attach(cluster, &wanted.clusters[cluster], &names))
    }

    fn attach(&mut self, cluster: &str, spec: &ClusterSpec, names: &[&String]) -> Result<(), CliError> {
        let (report, mut new) = (self.site.report, Vec::new());
        for name in names {
            match find(report, name).and_then(|node| node.cluster.as_ref().zip(node.role)) {
                None => new.push(*name),
                Some((other, _)) if other.as_str() != cluster => {
                    self.plan
                        .conflicts
                        .push(format!("{name} is in cluster {other}; detach it to move it to {cluster}"));
                }
                Some((_, NodeRole::Worker)) if spec.control_plane.contains(name) => {
                    self.plan
                        .conflicts
                        .push(format!("{name} is a worker; detach it to make it a control plane node"));
                }
                Some(_) => {}
            }
        }
        let mut reported = report.iter().flat_map(|it| &it.nodes).filter_map(|node| node.cluster.as_ref());
        let (control, workers): (Vec<&String>, Vec<&String>) = match new.len() {
            0 => return Ok(()),
            count if spec.control_plane.is_empty() && !reported.any(|name| name.as_str() == cluster) => {
                let workers = new.split_off(if count < 3 { 1 } else { 3 });
                (new, workers)
            }
            _ => new.into_iter().partition(|name| spec.control_plane.contains(name)),
        };
        let (control_plane, workers) = (hosts(control)?, hosts(workers)?);
        self.add(Step::Attach {
            cluster: cluster.parse()?,
            control_plane,
            workers,
            ignore: ignored(&spec.ignore).unwrap_or_default(),
        });
        Ok(())
    }
}

/// The cluster that names a machine, else the one whose selector matches its labels.
fn cluster_of<'a>(
    wanted: &'a SiteFile,
    name: &String,
    labels: &BTreeMap<String, String>,
) -> Result<Option<&'a String>, CliError> {
    let names = |spec: &ClusterSpec| spec.control_plane.contains(name) || spec.nodes.contains(name);
    let selects = |spec: &ClusterSpec| {
        !spec.selector.is_empty() && spec.selector.iter().all(|(key, value)| labels.get(key) == Some(value))
    };
    let is_named = wanted.clusters.values().any(names);
    let mut found =
        wanted.clusters.iter().filter(|(_, spec)| if is_named { names(spec) } else { selects(spec) });
    match (found.next(), found.next()) {
        (Some((one, _)), Some((other, _))) => {
            Err(CliError::failed(format!("{name} would belong to {one} and to {other}.")))
        }
        (first, _) => Ok(first.map(|(cluster, _)| cluster)),
    }
}
