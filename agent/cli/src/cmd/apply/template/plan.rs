//! From the description of a site and its signed report to the steps between them. A report decides which steps are needed;
//! the values that are signed come from the files.

use std::collections::{BTreeMap, BTreeSet};

use qb_model::action::{Action, Label};
use qb_model::basics::driver::capabilities;
use qb_model::fields::{Changes, ObjectId, Values};
use qb_model::fleet::report::{SiteReport, setting_values};
use qb_model::fleet::step::Step;
use qb_model::{Digest, HostName, Name, PublicKey, Version};
use qb_orders::site::{Addon, is_application};
use qb_orders::{ErrorKind, Order};
use serde_json::json;

use super::applications;
use super::site::{Plan, Secrets, Site, Software, Wanted};
use crate::args::values;
use crate::cmd::apply::compare::{Change, compare, differing, resolve};
use crate::cmd::apply::file::SiteFile;
use crate::cmd::bundle::fleet::plan_error;
use crate::cmd::cluster::addon::signable_lines;
use crate::cmd::work::Work;
use crate::error::{CliError, Exit};

/// Builds the plan of one site.
pub(super) struct Planner<'a> {
    pub site: &'a Site<'a>,
    pub software: &'a Software,
    pub plan: Plan,
    /// The steps so far, each with its [turn] and its lines.
    steps: Vec<(u8, Step, Vec<String>)>,
    /// The publishers that the site accepts after the steps so far.
    publishers: BTreeSet<PublicKey>,
}

/// A step without what differs between two runs: sealed secrets, the token of a new site, and the bundle of an
/// application.
pub(super) fn comparable(step: &Step) -> serde_json::Value {
    match step {
        Step::Authorize { hosts, .. } => json!({"authorize": {"hosts": hosts}}),
        Step::Reseal(action)
        | Step::Do(action @ (Action::BackupTargetSet(_) | Action::AlertChannelSet(_))) => {
            json!({"set": ObjectId::of(action).map(|object| object.to_string()), "values": setting_values(action)})
        }
        Step::Do(Action::ClusterAddonSet { cluster, addon, manifest }) => {
            match Addon::of_lines(manifest).values {
                values if is_application(&values) => {
                    json!({"application": {"cluster": cluster, "addon": addon, "values": values}})
                }
                _ => json!(step),
            }
        }
        other => json!(other),
    }
}

/// The labels that changes set, and the keys that they remove.
pub(super) fn split_labels(changes: &Changes) -> (Vec<Label>, Vec<String>) {
    let set =
        changes.iter().filter_map(|(key, value)| Some(Label { key: key.clone(), value: value.clone()? }));
    (set.collect(), changes.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| key.clone()).collect())
}

/// The described machines that are not members yet, or are on probation.
pub(super) fn missing<'a>(wanted: &'a SiteFile, report: Option<&SiteReport>) -> Vec<&'a str> {
    let is_member = |name: &str| {
        report.iter().flat_map(|it| &it.nodes).any(|it| it.name.as_str() == name && !it.probation)
    };
    wanted.machines.iter().map(String::as_str).filter(|name| !is_member(name)).collect()
}

/// Refuses what only a file for one site can have, takes out the applications, and checks the manifests.
fn check(wanted: &mut SiteFile) -> Result<Vec<Wanted>, CliError> {
    if wanted.policy.is_some() {
        return Err(
            CliError::failed("`policy` cannot be used with a template.").remedy("qb fleet policy --help")
        );
    }
    for (name, spec) in &wanted.clusters {
        let at = |error| wanted.origins.locate(&["clusters", name], error);
        if wanted.machines.is_empty() && !spec.selector.is_empty() {
            return Err(CliError::failed("With a template, `selector` chooses among `machines`: list them."));
        }
        if spec.adopted.is_some() {
            let text = "A template cannot adopt a cluster, since the machines of each site must be examined.";
            return Err(at(CliError::usage(text)
                .remedy("remove `adopted`, and run at each site: qb cluster adopt CLUSTER NODES")));
        }
        if !spec.volume_backups.is_empty() {
            let text = "A template cannot turn on backups of volumes, since sites of release 0.3 could not read that order.";
            return Err(at(CliError::usage(text).remedy(format!(
                "remove `volume_backups`, and run for each site: qb --site NAME backup volumes enable {name}"
            ))));
        }
        let is_bare = spec.options.is_empty() && spec.addons.is_empty() && spec.grants.is_empty();
        if let Some(driver) =
            spec.driver.as_ref().filter(|driver| !is_bare && !capabilities(driver).kubernetes)
        {
            return Err(at(CliError::failed(format!(
                "cluster {name}: driver {driver} takes no options, add-ons or grants."
            ))));
        }
    }
    let applications = applications::take(wanted)?;
    for (name, spec) in &mut wanted.clusters {
        for (addon, own) in spec.addons.iter_mut().filter(|(_, own)| !own.manifest.is_empty()) {
            let lines = signable_lines(&own.manifest, &format!("add-on {addon}"));
            own.manifest =
                lines.map_err(|error| wanted.origins.locate(&["clusters", name], error))?.join("\n") + "\n";
        }
    }
    Ok(applications)
}

/// When a step runs. Those that wait for machines come after the others; a new site gets its voters before it seals secrets
/// to them; and grants follow their cluster.
fn turn(step: &Step) -> u8 {
    match step {
        Step::Authorize { .. } => 1,
        Step::LabelNode { .. } | Step::Attach { .. } => 2,
        Step::Reseal(_) | Step::Do(Action::ClusterGrant(_) | Action::ClusterRegistry(_)) => 3,
        _ => 0,
    }
}

/// The line about the version and bundle that an order installs; none if they stay.
fn release_line(action: &Action, site: &qb_orders::Site) -> Option<String> {
    let release = |version: &Version, bundle: &Digest| format!("{version} (bundle {})", bundle.short());
    match action.base() {
        Action::ClusterCreate { cluster, driver, version, bundle, .. } => {
            Some(format!("+ create cluster {cluster} ({driver} {version}, bundle {})", bundle.short()))
        }
        Action::ClusterUpgrade { cluster, version, bundle, .. } => {
            let running = &site.clusters.get(cluster)?.version;
            Some(format!("~ cluster {cluster} version: {running} -> {}", release(version, bundle)))
        }
        Action::ClusterAddonSet { cluster, addon, manifest } => {
            let of =
                |it: &Addon| Some(("version".to_owned(), release(it.version.as_ref()?, it.bundle.as_ref()?)));
            let old = Values::from_iter(site.clusters.get(cluster)?.addons.get(addon).and_then(of));
            let new = of(&Addon::of_lines(manifest)).map(|(field, value)| (field, Some(value)));
            differing(&format!("cluster {cluster} add-on {addon}"), &old, Changes::from_iter(new)).1.pop()
        }
        _ => None,
    }
}

/// Plans one site, except for its applications.
///
/// # Errors
/// The description is invalid, or names a bundle or a file that is missing.
pub(super) fn plan(site: &Site<'_>, software: &Software) -> Result<Plan, CliError> {
    let mut wanted = site.wanted.clone();
    let plan = Plan { applications: check(&mut wanted)?, ..Plan::default() };
    let publishers = site.report.iter().flat_map(|report| &report.publishers).copied().collect();
    let mut planner = Planner { site, software, plan, steps: Vec::new(), publishers };
    let (labels, lines) = differing("label", &site.labels, wanted.labels.clone());
    if !labels.is_empty() {
        let (set, remove) = split_labels(&labels);
        planner.steps.push((0, Step::Do(Action::FleetLabel { set, remove }), lines));
    }
    for (name, key) in &wanted.publishers {
        let key =
            values::public_key(key).map_err(|why| CliError::failed(format!("Publisher {name}: {why}.")))?;
        planner.accept(name.parse()?, key);
    }
    let trusted = software
        .bundles
        .iter()
        .filter(|(_, key)| planner.publishers.contains(key) || software.own_publishers.contains_key(key));
    let bundles = Vec::from_iter(trusted.map(|(bundle, _)| bundle.clone()));
    let stock = qb_orders::Software { catalogue: &software.catalogue, bundles: &bundles };
    let mut known =
        site.report.map(|report| qb_orders::Site::reported(report, stock.catalogue)).unwrap_or_default();
    // An upgrade that is under way ends before the steps of this plan.
    for cluster in known.clusters.values_mut() {
        if let Some(version) = cluster.upgrading_to.take() {
            cluster.version = version;
        }
    }
    planner.machines(&mut wanted)?;
    resolve(&mut wanted, &known, stock)?;
    let watched = BTreeSet::new();
    let mut comparison = compare(&wanted, &known, stock, &watched)?;
    let secrets = planner.add_settings(&mut comparison)?;
    planner.plan.conflicts.extend(comparison.conflicts.into_iter().map(|conflict| conflict.text));
    planner.plan.extra.extend(comparison.extra);
    planner.add_changes(comparison.changes, (&known, stock), &secrets)?;
    planner.finish()
}

impl Planner<'_> {
    /// Adds the steps of changes. What a running cluster refuses is a conflict, which ends the changes of that cluster.
    fn add_changes(
        &mut self,
        changes: Vec<Change>,
        (known, stock): (&qb_orders::Site, qb_orders::Software<'_>),
        secrets: &Secrets,
    ) -> Result<(), CliError> {
        let (mut after, mut turns, mut refusing) = (known.clone(), BTreeMap::new(), BTreeSet::new());
        for Change { work, cluster, mut lines, .. } in changes {
            let Work::Request(request) = work else { continue };
            if cluster.as_ref().is_some_and(|name| refusing.contains(name)) {
                continue;
            }
            let running = cluster.clone().filter(|name| known.clusters.contains_key(name));
            let orders = match (qb_orders::plan(&request, &after, stock), running) {
                (Ok(plan), Some(name)) if known.has_old_agents && self.sets_an_addon_again(&plan.orders) => {
                    self.plan.conflicts.push(format!(
                        "cluster {name} can be upgraded once its add-ons are set; apply again then"
                    ));
                    refusing.insert(name);
                    continue;
                }
                (Ok(plan), _) => plan.orders,
                (Err(error), Some(name)) if error.kind == ErrorKind::Refused => {
                    self.plan.conflicts.push(format!("cluster {name}: {}", error.text.trim_end_matches('.')));
                    refusing.insert(name);
                    continue;
                }
                (Err(error), _) => {
                    let error = CliError { exit: Exit::Failed, ..plan_error(error) };
                    let Some(name) = cluster else { return Err(error) };
                    return Err(self.site.wanted.origins.locate(&["clusters", name.as_str()], error));
                }
            };
            let count = orders.len();
            for (at, Order { step, action, .. }) in orders.into_iter().enumerate() {
                let mut shown = Vec::from_iter(release_line(&action, &after));
                if at + 1 == count {
                    shown.append(&mut lines);
                }
                let is_installed = |cluster, addon| {
                    after
                        .clusters
                        .get(cluster)
                        .and_then(|it| it.addons.get(addon))
                        .is_some_and(|it| it.version.is_some())
                };
                let step = match &step {
                    // A new add-on gets nothing but the described options.
                    Step::UpdateAddon { cluster, addon, .. } if !is_installed(cluster, addon) => {
                        Step::Do(action.clone())
                    }
                    _ => self.sealed(step, secrets)?,
                };
                after.assume(&action);
                self.accept_publisher_of(&step);
                // The steps of one cluster keep their sequence.
                let mut own = turn(&step);
                if let Some(last) = cluster.clone().map(|name| turns.entry(name).or_insert(0)) {
                    own = own.max(*last);
                    *last = own;
                }
                self.steps.push((own, step, shown));
            }
        }
        self.plan.after = after;
        Ok(())
    }

    /// Whether one of these orders sets an add-on that an earlier step sets. Agents of 0.3 would take that for a reversal.
    fn sets_an_addon_again(&self, orders: &[Order]) -> bool {
        let addon = |action: &Action| ObjectId::of(action).filter(|id| matches!(id, ObjectId::Addon(..)));
        let mut new = orders.iter().filter_map(|order| addon(&order.action));
        new.any(|id| self.steps.iter().any(|(_, step, _)| addon(&step.sample()).as_ref() == Some(&id)))
    }

    /// Adds a step that its own sentence describes.
    fn add(&mut self, step: Step) {
        self.steps.push((turn(&step), step, Vec::new()));
    }

    fn accept(&mut self, publisher: Name, key: PublicKey) {
        if self.publishers.insert(key) {
            self.add(Step::Do(Action::PublisherAdd { publisher, key }));
        }
    }

    /// Has the site accept the publisher of a step's bundle, if that is a key of this computer.
    fn accept_publisher_of(&mut self, step: &Step) {
        let Software { bundles, own_publishers, .. } = self.software;
        let found = step.bundle().and_then(|digest| {
            bundles.iter().find(|(it, key)| it.digest == digest && own_publishers.contains_key(key))
        });
        if let Some((key, name)) = found.and_then(|(_, key)| own_publishers.get_key_value(key)) {
            self.accept(name.clone(), *key);
        }
    }

    /// Plans the admission of the machines. If the report is too short for them, it takes them out of the description.
    fn machines(&mut self, wanted: &mut SiteFile) -> Result<(), CliError> {
        let report = self.site.report;
        if wanted.machines.is_empty() {
            return Ok(());
        }
        if report.is_some_and(|report| report.node_count as usize > report.nodes.len()) {
            self.plan
                .conflicts
                .push("its report cannot list so many machines; place them without a template".to_owned());
            (wanted.nodes, wanted.machines) = Default::default();
            for spec in wanted.clusters.values_mut() {
                (spec.control_plane, spec.nodes, spec.selector) = Default::default();
            }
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
        Ok(())
    }

    fn finish(mut self) -> Result<Plan, CliError> {
        self.steps.sort_by_key(|(turn, ..)| *turn);
        for (_, step, lines) in self.steps {
            step.check().map_err(|why| CliError::failed(format!("Cannot {}: {why}.", step.sentence())))?;
            self.plan
                .changes
                .extend(lines.is_empty().then(|| format!("+ {}", step.sentence())).into_iter().chain(lines));
            self.plan.steps.push(step);
        }
        self.plan.publishers.extend(self.publishers);
        Ok(self.plan)
    }
}

pub(super) fn hosts(names: &[String]) -> Result<Vec<HostName>, CliError> {
    Ok(names.iter().map(|name| name.parse()).collect::<Result<_, qb_model::IdError>>()?)
}
