//! Add-ons of the catalogue: which version and bundle a cluster gets, whether its options fit, and the way to newer ones.

use qb_drivers::addon_sets::{Choice, Minors, Set, bundle_name};
use qb_drivers::options::endpoints::with_added;
use qb_model::action::Action;
use qb_model::basics::driver::capabilities;
use qb_model::fields::{Changes, Values};
use qb_model::fleet::step::Step;
use qb_model::{Digest, Name, Version};

use crate::error::{Error, suggestion};
use crate::order::Order;
use crate::request::{Request, SetAddon};
use crate::site::{Addon, Cluster, Site, changed, is_application};
use crate::software::{Catalogue, Software, missing};
use crate::version::{ReleaseVersion, minor};

/// The error for a name that is not among these of the catalogue.
pub fn unknown<'a>(names: impl IntoIterator<Item = &'a Name>, name: &Name) -> Error {
    let near = suggestion(name.as_str(), &Vec::from_iter(names.into_iter().map(Name::as_str)));
    Error::usage(format!("The catalogue has no add-on {name}.{near}")).remedy(
        "qb cluster addon catalogue; an application of your own is given with --chart, --kustomize or -f",
    )
}

fn kubernetes<'a>(site: &'a Site, name: &Name) -> Result<&'a Cluster, Error> {
    let cluster = site.cluster(name)?;
    if capabilities(cluster.driver.as_str()).kubernetes {
        return Ok(cluster);
    }
    Err(Error::refused(format!("{name} uses driver {}, which does not run Kubernetes.", cluster.driver))
        .remedy("create another cluster: qb cluster create NAME --driver kubeadm"))
}

/// The version that a request means, and its bundle if there is one: the one that runs, or else the preferred one.
///
/// # Errors
/// The cluster takes no such add-on, or no version fits it.
pub fn release(
    wanted: &SetAddon,
    site: &Site,
    software: Software<'_>,
) -> Result<(Version, Option<Digest>), Error> {
    let (name, cluster, own) =
        (&wanted.addon, kubernetes(site, &wanted.cluster)?, bundle_name(&wanted.addon));
    let now = cluster.addons.get(name);
    if now.is_some_and(|now| is_application(&now.values)) {
        let of = &wanted.cluster;
        return Err(Error::usage(format!(
            "{name} of {of} is an application of your own, not an add-on of the catalogue."
        ))
        .remedy(format!(
            "repeat its --chart, --kustomize or -f; or first: qb cluster addon remove {of} {name}"
        )));
    }
    if let Some(digest) = &wanted.bundle {
        let version = wanted.version.clone().map(ReleaseVersion::Exact);
        return software
            .named(digest, Some(&own), version.as_ref())
            .map(|it| (it.version.clone(), Some(it.digest)));
    }
    let given = wanted.version.as_ref().or(now.and_then(|now| now.version.as_ref()));
    let version = match (given, software.catalogue.get(name)) {
        (Some(version), _) => version,
        (None, Some(set)) => {
            // A site without a way to the publishers has been sent the version that it is to run.
            let mut fitting = set.releases.iter().filter(|release| release.kubernetes.hold(&cluster.version));
            let stored = fitting.find(|release| !software.builds(&own, &release.version).is_empty());
            let release = stored.or(set.newest(&cluster.version)).ok_or_else(|| {
                Error::refused(format!("The catalogue has no version of {name} for Kubernetes {}.", cluster.version))
                    .remedy(format!("qb cluster addon catalogue {name}; one of them can be forced with --version and --any-kubernetes"))
            })?;
            &release.version
        }
        (None, None) => {
            &software.newest(&own, None).map_err(|_| unknown(software.catalogue.keys(), name))?.version
        }
    };
    let runs = |digest: &Digest| now.is_some_and(|now| now.bundle == Some(*digest));
    let bundle = software.builds(&own, version).into_iter().map(|it| it.digest).max_by_key(runs);
    Ok((version.clone(), bundle))
}

/// An add-on that fits its cluster.
#[derive(Debug, Clone)]
pub struct Checked {
    /// The request, with its options in their signed form.
    pub request: SetAddon,
    /// The version.
    pub version: Version,
    /// Its bundle; none while the caller has yet to get it.
    pub bundle: Option<Digest>,
    /// The typed options together with those that stay.
    pub values: Values,
    /// The versions of Kubernetes to which the site will hold the cluster; none for any.
    pub kubernetes: Option<Minors>,
}

impl Checked {
    /// Its order.
    ///
    /// # Errors
    /// The bundle is missing.
    pub fn order(&self) -> Result<Order, Error> {
        let SetAddon { cluster, addon, options, if_installed, .. } = self.request.clone();
        let exact = ReleaseVersion::Exact(self.version.clone());
        let bundle = self.bundle.ok_or_else(|| missing(&bundle_name(&addon), Some(&exact)))?;
        let lines = |values| {
            let (version, kubernetes) = (self.version.clone(), self.kubernetes);
            Choice { version, bundle, kubernetes, application: None, values }.lines()
        };
        let manifest = lines(self.values.clone());
        let action = Action::ClusterAddonSet { cluster: cluster.clone(), addon: addon.clone(), manifest };
        let manifest = lines(changed(Values::new(), &options));
        let reset = options.into_iter().filter(|(_, value)| value.is_none()).map(|(name, _)| name).collect();
        let step = Step::UpdateAddon { cluster, addon, manifest, reset, if_installed };
        Ok(Order { step, action, expect: Vec::new() })
    }
}

fn invalid(addon: &Name, why: &str) -> Error {
    Error::usage(format!("Cannot set {addon}: {why}.")).remedy(format!("qb cluster addon catalogue {addon}"))
}

/// The typed options in their signed form. Those of an add-on that the catalogue lacks stay as they are.
///
/// # Errors
/// An option does not exist, or does not take its value.
pub fn read_options(wanted: &SetAddon, now: Option<&Addon>, catalogue: &Catalogue) -> Result<Changes, Error> {
    let read = |(option, value): (&String, &Option<String>)| match catalogue.get(&wanted.addon) {
        // An option that a new version lacks can be reset, too.
        Some(set) if value.is_some() || !now.is_some_and(|now| now.values.contains_key(option)) => {
            set.read(option, value.as_deref()).map_err(|why| invalid(&wanted.addon, &why))
        }
        _ => Ok((option.clone(), value.clone())),
    };
    wanted.options.iter().map(read).collect()
}

/// Checks all that can be checked before a bundle is downloaded. If the catalogue lacks the add-on or its version, but there
/// is a bundle, only the site checks what the catalogue would have said.
///
/// # Errors
/// There is no such add-on, or it does not go with the cluster.
pub fn check(wanted: &SetAddon, site: &Site, software: Software<'_>) -> Result<Checked, Error> {
    let (version, bundle) = release(wanted, site, software)?;
    let (name, cluster) = (&wanted.addon, site.cluster(&wanted.cluster)?);
    let (now, set) = (cluster.addons.get(name), software.catalogue.get(name));
    let minors = set.and_then(|set| set.release(&version)).map(|release| release.kubernetes);
    let show = format!("qb cluster addon catalogue {name}");
    match (set, minors, bundle) {
        (None, _, None) => return Err(unknown(software.catalogue.keys(), name)),
        (_, None, None) => {
            return Err(
                Error::usage(format!("The catalogue has no version {version} of {name}.")).remedy(show)
            );
        }
        _ => {}
    }
    let options = read_options(wanted, now, software.catalogue)?;
    let before = now.map(|now| now.values.clone()).unwrap_or_default();
    if now.is_some_and(|now| now.needs_review)
        && let Some(option) = before.keys().find(|option| !options.contains_key(*option))
    {
        return Err(Error::refused(format!("A compromised key signed the option {option} of {name}."))
            .remedy("give or reset each of its options, or finish the review first: qb admin review"));
    }
    let values = changed(before, &options);
    if let Some(set) = set {
        check_set(wanted, (set, &version, &values), cluster, software.catalogue)?;
    }
    let stays_free = now.is_some_and(|now| {
        now.version.as_ref() == Some(&version) && now.kubernetes.is_none() && !now.needs_review
    });
    let kubernetes = minors.filter(|_| !wanted.any_kubernetes && !stays_free);
    if let Some(minors) = kubernetes.filter(|minors| !minors.hold(&cluster.version)) {
        return Err(Error::refused(format!(
            "{name} {version} is for Kubernetes {minors}, not {}.",
            cluster.version
        ))
        .remedy(format!("{show}; or add --any-kubernetes")));
    }
    Ok(Checked { request: SetAddon { options, ..wanted.clone() }, version, bundle, values, kubernetes })
}

fn check_set(
    SetAddon { cluster: of, addon: name, .. }: &SetAddon,
    (set, version, values): (&Set, &Version, &Values),
    cluster: &Cluster,
    catalogue: &Catalogue,
) -> Result<(), Error> {
    let complete = set.complete(values).map_err(|why| invalid(name, &why))?;
    let settings = with_added(cluster.settings.clone(), &cluster.options);
    set.check(&complete, &settings).map_err(|why| invalid(name, &why))?;
    if let Some((needed, by)) = set.lacks(&complete, &cluster.options) {
        let instead = by.map(|by| format!("; or add {by}=off here")).unwrap_or_default();
        return Err(Error::refused(format!("{name} needs the option {needed} of {of}."))
            .remedy(format!("qb cluster set {of} {needed}=on{instead}")));
    }
    let running = cluster.addons.get(name).and_then(|now| now.version.as_ref());
    if let Some(from) = running.filter(|from| !set.allows_step(from, version)) {
        return Err(Error::refused(format!(
            "{name} cannot change from {from} to {version}: it can only be upgraded, one minor version at a time."
        ))
        .remedy(format!("qb cluster addon upgrade {of} {name}")));
    }
    let is_network = |other: &&Name| *other != name && catalogue.get(*other).is_some_and(|it| it.pod_network);
    match cluster.addons.keys().find(is_network).filter(|_| set.pod_network) {
        None => Ok(()),
        Some(other) => Err(Error::refused(format!("{of} has the pod network {other} already."))
            .remedy("create another cluster with --cni")),
    }
}

/// The versions through which an add-on goes from `from` to the newest that runs on all these versions of Kubernetes, of
/// which the cluster has the first. None if there is no newer one, or no way to it.
pub fn way(set: &Set, from: &Version, kubernetes: &[&Version]) -> Option<Vec<Version>> {
    let newer = set.releases.iter().filter(|release| release.version.precedence(from).is_gt());
    let mut fitting =
        newer.filter(|release| kubernetes.iter().all(|version| release.kubernetes.hold(version)));
    let way = fitting.find_map(|to| set.way(from, to, kubernetes.first()?))?;
    Some(way.into_iter().map(|release| release.version.clone()).collect())
}

fn way_of(
    name: &Name,
    addon: &Addon,
    kubernetes: &[&Version],
    catalogue: &Catalogue,
) -> Option<Vec<Version>> {
    way(catalogue.get(name).filter(|_| addon.is_of_catalogue())?, addon.version.as_ref()?, kubernetes)
}

fn requests(cluster: &Name, addon: &Name, way: Vec<Version>) -> Vec<Request> {
    let request =
        |to| Request::SetAddon(SetAddon { if_installed: true, ..SetAddon::new(cluster, addon, Some(to)) });
    way.into_iter().map(request).collect()
}

/// The requests that bring these add-ons, or all, to the newest versions for their cluster.
pub(crate) fn upgrades(
    name: &Name,
    addons: &[Name],
    site: &Site,
    software: Software<'_>,
) -> Result<Vec<Request>, Error> {
    let (cluster, mut all) = (site.cluster(name)?, Vec::new());
    if let Some(other) = addons.iter().find(|it| !cluster.addons.get(*it).is_some_and(Addon::is_of_catalogue))
    {
        return Err(Error::usage(format!("{name} has no add-on {other} of the catalogue."))
            .remedy(format!("qb cluster addon list {name}")));
    }
    for (own, addon) in cluster.addons.iter().filter(|(own, _)| addons.is_empty() || addons.contains(own)) {
        let mut way = way_of(own, addon, &[&cluster.version], software.catalogue).unwrap_or_default();
        if site.has_old_agents {
            way.truncate(1);
        }
        all.extend(requests(name, own, way));
    }
    Ok(all)
}

/// The requests after which all add-ons run on the cluster's Kubernetes and on the `next`. Those that do already stay.
pub(crate) fn before_upgrade(
    name: &Name,
    next: &Version,
    site: &Site,
    software: Software<'_>,
) -> Result<Vec<Request>, Error> {
    let (cluster, mut all) = (site.cluster(name)?, Vec::new());
    let now = cluster.upgrading_to.as_ref().unwrap_or(&cluster.version);
    // The site refuses such an upgrade, unless earlier orders bring it closer, with their own add-ons.
    if minor(next) != minor(now).saturating_add(1) {
        return Ok(all);
    }
    for (own, addon) in &cluster.addons {
        let Some(minors) = addon.kubernetes.filter(|minors| !minors.hold(next)) else { continue };
        let way = way_of(own, addon, &[now, next], software.catalogue).ok_or_else(|| {
            Error::refused(format!("Add-on {own} is for Kubernetes {minors}, and the catalogue has no version for both {now} and {next}."))
                .remedy(format!("use a newer catalogue; or keep it anyway: qb cluster addon set {name} {own} --any-kubernetes"))
        })?;
        if site.has_old_agents && way.len() > 1 {
            let text = format!(
                "{own} has to go through {} versions, and agents of 0.3 would not wait for each.",
                way.len()
            );
            return Err(Error::refused(text).remedy(format!(
                "upgrade the agents first; or: qb cluster addon upgrade {name} {own} --site NAME"
            )));
        }
        all.extend(requests(name, own, way));
    }
    Ok(all)
}
