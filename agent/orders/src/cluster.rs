//! Creates and upgrades clusters, and changes their options.

use qb_drivers::options::{self, CIS, CIS_NEEDS, ENCRYPT, KEY, OPTIONS, Published, WITHOUT_RESTART};
use qb_model::Name;
use qb_model::action::{Action, NodeRole, SAME_VERSION};
use qb_model::basics::driver::KUBEADM;
use qb_model::care::ClusterOptions;
use qb_model::fields::{self, Changes};
use qb_model::fleet::step::{Choice, Step};
use qb_model::intent::ObjectRef;

use crate::addon;
use crate::error::{Error, suggestion};
use crate::order::{Order, Plan};
use crate::request::{CreateCluster, Request, SetAddon, UpgradeCluster, ignored};
use crate::site::{Cluster, Site, Source, changed};
use crate::software::{Bundle, Software};
use crate::version::{ReleaseVersion, minor};

fn first_bundle<'a>(new: &CreateCluster, software: Software<'a>) -> Result<&'a Bundle, Error> {
    let driver = new.driver.as_ref().map(Name::as_str);
    match &new.bundle {
        Some(digest) => software.named(digest, driver, new.version.as_ref()),
        None => software.newest(driver.unwrap_or(KUBEADM), new.version.as_ref()),
    }
}

/// The creation, and then the pod network.
pub(crate) fn expand_creation(new: &CreateCluster, software: Software<'_>) -> Result<Vec<Request>, Error> {
    let bundle = Some(first_bundle(new, software)?.digest);
    let network = new.pod_network.as_ref().map(|addon| SetAddon::new(&new.cluster, addon, None));
    let plain = Request::CreateCluster(CreateCluster { bundle, pod_network: None, ..new.clone() });
    Ok([plain].into_iter().chain(network.map(Request::SetAddon)).collect())
}

pub(crate) fn create(new: &CreateCluster, software: Software<'_>) -> Result<Order, Error> {
    let Bundle { digest: bundle, name: driver, version } = first_bundle(new, software)?.clone();
    let (cluster, settings) = (new.cluster.clone(), new.settings.clone());
    Ok(Order::exactly(Action::ClusterCreate { cluster, driver, version, bundle, settings }))
}

/// Of several builds of one version, qb chooses only with `same_version`, which asks for the latest.
fn next_bundle<'a>(
    upgrade: &UpgradeCluster,
    cluster: &Cluster,
    software: Software<'a>,
) -> Result<&'a Bundle, Error> {
    let (driver, version) = (cluster.driver.as_str(), Some(&upgrade.version));
    if let Some(digest) = &upgrade.bundle {
        return software.named(digest, Some(driver), version);
    }
    let newest = software.newest(driver, version)?;
    match software.builds(driver, &newest.version).len() {
        count if count == 1 || upgrade.same_version => Ok(newest),
        count => Err(Error::usage(format!("There are {count} bundles of {driver} {}.", newest.version))
            .remedy("choose one with --bundle DIGEST: qb bundle list")),
    }
}

/// The add-ons that have to go first, and then the upgrade.
pub(crate) fn expand_upgrade(
    upgrade: &UpgradeCluster,
    site: &Site,
    software: Software<'_>,
) -> Result<Vec<Request>, Error> {
    let (name, cluster) = (&upgrade.cluster, site.cluster(&upgrade.cluster)?);
    let Bundle { digest, version, .. } = next_bundle(upgrade, cluster, software)?;
    if cluster.is_adopted
        && upgrade.same_version
        && *version == cluster.version
        && cluster.bundle != Some(*digest)
    {
        return Err(Error::refused(format!(
            "{name} is adopted, and keeps its own containerd, runc and CNI plugins."
        ))
        .remedy("update them with the packages of its machines"));
    }
    let mut all = addon::before_upgrade(name, version, site, software)?;
    let (bundle, version) = (Some(*digest), ReleaseVersion::Exact(version.clone()));
    all.push(Request::UpgradeCluster(UpgradeCluster { bundle, version, ..upgrade.clone() }));
    Ok(all)
}

pub(crate) fn upgrade(upgrade: &UpgradeCluster, site: &Site, software: Software<'_>) -> Result<Plan, Error> {
    let cluster = site.cluster(&upgrade.cluster)?;
    let Bundle { digest: bundle, name: driver, version } = next_bundle(upgrade, cluster, software)?.clone();
    let keeps_runtime = version == cluster.version
        && !(upgrade.same_version || cluster.is_adopted)
        && ![cluster.bundle, cluster.upgrade_bundle].contains(&Some(bundle));
    let codes = upgrade.ignore.iter().cloned().chain(upgrade.same_version.then(|| SAME_VERSION.to_owned()));
    let action = Action::ClusterUpgrade {
        cluster: upgrade.cluster.clone(),
        driver,
        version,
        bundle,
        batch: upgrade.batch,
        settings: None,
        ignore: ignored(&Vec::from_iter(codes)),
    };
    let choice = Choice { settings: cluster.settings.chosen(), ..Choice::default() };
    let order = Order::new(Step::UpgradeCluster(action.with_drain(upgrade.drain)), choice);
    let note = "To take the containerd, runc and CNI plugins of this bundle, add --same-version.";
    Ok(Plan {
        orders: vec![order.expecting(ObjectRef::Cluster(upgrade.cluster.clone()))],
        notes: Vec::from_iter(keeps_runtime.then(|| note.to_owned())),
    })
}

/// Typed options of a cluster in their signed form, with those that they imply.
///
/// # Errors
/// An option does not exist, or does not take its value.
pub fn read_options(cluster: &Name, typed: &Changes) -> Result<Changes, Error> {
    let mut all = Changes::new();
    for (name, value) in typed {
        let (name, value) = options::read(name, value.as_deref()).map_err(|why| {
            let near = suggestion(name, &OPTIONS.map(|row| row.name));
            Error::usage(format!("Cannot set that: {why}.{near}"))
                .remedy(format!("qb cluster options {cluster}"))
        })?;
        all.insert(name.to_owned(), value);
    }
    if all.get(CIS).is_some_and(|value| value.as_deref() == Some("on")) {
        for (name, value) in CIS_NEEDS {
            all.entry(name.to_owned()).or_insert_with(|| Some(value.to_owned()));
        }
    }
    Ok(all)
}

/// Options are checked together if the cluster is known. A site of a fleet numbers its next key itself.
pub(crate) fn set_options(
    name: &Name,
    typed: &Changes,
    rotate_key: bool,
    site: &Site,
) -> Result<Plan, Error> {
    let (mut changes, mut plan, mut key) = (read_options(name, typed)?, Plan::default(), 0);
    let known = match site.source {
        Source::Log => Some(site.cluster(name)?),
        Source::Report => site.clusters.get(name),
    };
    if let Some(cluster) = known {
        let wanted = changed(cluster.options.clone(), &changes);
        key = Published::wanted_key(&wanted);
        if rotate_key && key == 0 {
            return Err(Error::usage("Secrets are not encrypted, so there is no key.")
                .remedy(format!("qb cluster set {name} {ENCRYPT}=on")));
        }
        options::check(&wanted, minor(&cluster.version)).map_err(|why| {
            Error::usage(format!("Cannot set that: {why}.")).remedy(format!("qb cluster options {name}"))
        })?;
    }
    let key = key.saturating_add(1);
    if rotate_key && site.source == Source::Log {
        changes.insert(KEY.to_owned(), Some(key.to_string()));
    }
    if !changes.is_empty() || !rotate_key {
        let like = Action::ClusterConfigure(ClusterOptions { cluster: name.clone(), options: Vec::new() });
        plan.orders.push(Order::exactly(fields::set(&like, &changes).map_err(Error::invalid)?));
    }
    if rotate_key && site.source == Source::Report {
        plan.orders
            .push(Order::new(Step::RotateKey { cluster: name.clone() }, Choice { key, ..Choice::default() }));
    }
    let planes = site.members(name).filter(|node| node.role == Some(NodeRole::ControlPlane)).count();
    let restarts = changes.keys().any(|option| !WITHOUT_RESTART.contains(&option.as_str()));
    if restarts && (planes == 1 || site.members(name).count() == 1) {
        let note = "With one control plane node, the API is unavailable while its server restarts. Pods keep running.";
        plan.notes.push(note.to_owned());
    }
    Ok(plan)
}
