//! Compares a cluster with its options, groups and add-ons.

use qb_drivers::addons::manifest::signable;
use qb_drivers::options;
use qb_model::action::Action;
use qb_model::basics::driver::{KUBEADM, capabilities};
use qb_model::fields::{Changes, Values};
use qb_model::fleet::report::manifest_digest;
use qb_model::settings::Settings;
use qb_model::{Name, Version};
use qb_orders::request::{Attach, CreateCluster, SetAddon, UpgradeCluster};
use qb_orders::site::{Addon, Cluster, changed};
use qb_orders::{ReleaseVersion, Request, addon, minor};

use super::{Change, Comparison, differing};
use crate::args::values;
use crate::cmd::apply::file::{AddonSpec, ClusterSpec, SiteFile};
use crate::cmd::apply::settings::parse_flags;
use crate::cmd::cluster::create::CreateArgs;
use crate::cmd::work::Work;
use crate::error::CliError;
use crate::text::clean;

/// What is chosen once for a cluster's life: each field with its value, if the description names it.
fn fixed(spec: &ClusterSpec, driver: &Name, settings: &Settings) -> Changes {
    let endpoints = Vec::from_iter(settings.endpoints.iter().map(ToString::to_string)).join(", ");
    let all = [
        ("driver", spec.driver.is_some(), driver.to_string()),
        ("pods", spec.pods.is_some(), settings.pods.to_string()),
        ("services", spec.services.is_some(), settings.services.to_string()),
        ("cni", spec.cni.is_some(), settings.cni.to_string()),
        ("endpoints", !spec.endpoints.is_empty(), format!("[{endpoints}]:{}", settings.port)),
    ];
    all.into_iter().map(|(field, is_named, value)| (field.to_owned(), is_named.then_some(value))).collect()
}

/// The request that would create the cluster. Its fields are read as the flags of `qb cluster create`.
fn creation(
    name: &Name,
    spec: &ClusterSpec,
    now: Option<&Cluster>,
) -> Result<(Name, CreateCluster), CliError> {
    let driver = spec.driver.as_deref().or(now.map(|now| now.driver.as_str())).unwrap_or(KUBEADM);
    // Networks are checked together, so one that is not named must be the cluster's own.
    let own = now
        .filter(|now| capabilities(driver).networks && now.driver.as_str() == driver)
        .map(|now| &now.settings);
    let pods = spec.pods.clone().or(own.map(|it| it.pods.to_string()));
    let services = spec.services.clone().or(own.map(|it| it.services.to_string()));
    let given = [("version", &spec.version), ("pods", &pods), ("services", &services), ("cni", &spec.cni)];
    let flags = given.into_iter().filter_map(|(flag, value)| Some((flag, value.as_deref()?)));
    let flags =
        flags.chain([("driver", driver)]).chain(spec.endpoints.iter().map(|one| ("endpoint", one.as_str())));
    let flags = Vec::from_iter(flags.map(|(flag, value)| (flag, value.trim().to_lowercase())));
    let flags = flags.iter().map(|(flag, value)| (*flag, value));
    let args: CreateArgs = parse_flags(&format!("cluster {name}"), flags, &[name.as_str()])?;
    Ok((driver.trim().to_lowercase().parse()?, args.request()?))
}

/// Reads the codes that a change ignores as `--ignore` does.
fn read_ignored(change: &mut Change) -> Result<(), CliError> {
    if let Work::Request(request) = &mut change.work
        && let Request::Attach(Attach { ignore, .. }) | Request::UpgradeCluster(UpgradeCluster { ignore, .. }) =
            &mut **request
    {
        let read = |code| {
            values::finding_code(code)
                .map_err(|why| CliError::failed(clean(&format!("Cannot ignore {code}: {why}."))))
        };
        *ignore = ignore.iter().flat_map(|list| list.split(',')).map(read).collect::<Result<_, _>>()?;
    }
    Ok(())
}

impl Comparison<'_> {
    /// What runs on the present version of Kubernetes is changed before an upgrade, since an old add-on can hold the cluster
    /// to that version. The rest follows it. Nodes join last, since they wait for a pod network, which an add-on may bring.
    pub(super) fn cluster(
        &mut self,
        key: &str,
        wanted: &SiteFile,
        members: &[&String],
    ) -> Result<(), CliError> {
        let at = |keys: &[&str], error| wanted.origins.locate(&[&["clusters", key], keys].concat(), error);
        let (name, spec) =
            (key.parse::<Name>().map_err(|error| at(&[], error.into()))?, &wanted.clusters[key]);
        let (now, mut new) = (self.site.clusters.get(&name), self.newcomers(&name, spec, members));
        let start = self.changes.len();
        let is_adopted = spec.adopted.is_some() || now.is_some_and(|now| now.is_adopted);
        if is_adopted {
            self.adopt(&name, spec, std::mem::take(&mut new)).map_err(|error| at(&[], error))?;
        }
        let next = match now {
            None if is_adopted => None,
            _ => self.create_or_check(&name, spec, now).map_err(|error| at(&[], error))?,
        };
        let other_driver = |now: &Cluster| {
            spec.driver.as_ref().is_some_and(|it| !it.trim().eq_ignore_ascii_case(now.driver.as_str()))
        };
        if now.is_some_and(other_driver) {
            return Ok(());
        }
        let (first, mut later) = (self.changes.len(), Vec::new());
        let options_fit = self.options(&name, spec, now).map_err(|error| at(&["options"], error))?;
        if !options_fit {
            later.extend(self.changes.drain(first..));
        }
        for (group, own) in &spec.groups {
            self.setting(Action::ClusterGroupSet(
                own.group(key, group).map_err(|e| at(&["groups", group], e))?,
            ));
        }
        let others =
            now.iter().flat_map(|now| now.addons.keys()).filter(|it| !spec.addons.contains_key(it.as_str()));
        self.extra.extend(others.map(|addon| format!("cluster {name} add-on {addon}")));
        for (addon, own) in &spec.addons {
            let first = self.changes.len();
            let fits = self
                .addon((&name, addon), own, next.as_ref(), options_fit)
                .map_err(|error| at(&["addons", addon], error))?;
            if !fits {
                later.extend(self.changes.drain(first..));
            }
        }
        if let Some((now, version)) = now.zip(next) {
            // An empty cluster cannot be upgraded.
            if self.site.members(&name).next().is_none() {
                self.attach(&name, spec, std::mem::take(&mut new));
            }
            self.upgrade(&name, spec, now, version);
            if self.site.has_old_agents && !later.is_empty() {
                let text = format!(
                    "cluster {name} has changes that need the new version; apply again after its upgrade"
                );
                self.conflict(&name, text, "upgrade the agents");
                later.clear();
            }
        }
        self.changes.extend(later);
        self.attach(&name, spec, new);
        self.changes[start..].iter_mut().try_for_each(read_ignored).map_err(|error| at(&["ignore"], error))
    }

    /// Creates the cluster, or checks what cannot change. Returns the version to upgrade to.
    fn create_or_check(
        &mut self,
        name: &Name,
        spec: &ClusterSpec,
        now: Option<&Cluster>,
    ) -> Result<Option<Version>, CliError> {
        let ((driver, new), subject) = (creation(name, spec, now)?, format!("cluster {name}"));
        let settings = Settings::of(new.settings.as_ref())
            .map_err(|why| CliError::failed(format!("{subject}: {why}.")))?;
        let mut wanted = fixed(spec, &driver, &settings);
        let Some(now) = now else {
            wanted.remove("driver");
            self.push(Request::CreateCluster(new), differing(&subject, &Values::new(), wanted));
            return Ok(None);
        };
        for ((field, old), new) in
            fixed(spec, &now.driver, &now.settings).into_iter().zip(wanted.into_values())
        {
            if let Some((old, new)) = old.zip(new).filter(|(old, new)| old != new) {
                let text = format!("{subject} {field}: {old} cannot change to {new}");
                self.conflict(name, text, "correct the file, or describe a cluster of another name");
            }
        }
        let running = now.upgrading_to.as_ref().unwrap_or(&now.version);
        let version = new.version.as_ref().and_then(ReleaseVersion::exact);
        let Some(version) = version.filter(|version| *version != running && now.driver == driver) else {
            return Ok(None);
        };
        if version.precedence(running).is_lt() || minor(version) > minor(running).saturating_add(1) {
            let why = "upgrades go forward, one minor version at a time";
            self.conflict(
                name,
                format!("{subject} version: {running} cannot change to {version}; {why}"),
                "correct the file",
            );
            return Ok(None);
        }
        Ok(Some(version.clone()))
    }

    /// A file cannot name a bundle, so of several it takes the preferred one.
    fn upgrade(&mut self, name: &Name, spec: &ClusterSpec, now: &Cluster, version: Version) {
        let builds = self.software.builds(now.driver.as_str(), &version);
        let upgrade = UpgradeCluster {
            cluster: name.clone(),
            version: ReleaseVersion::Exact(version),
            bundle: builds.last().filter(|_| builds.len() > 1).map(|bundle| bundle.digest),
            same_version: false,
            batch: 1,
            ignore: spec.ignore.clone(),
            drain: Default::default(),
        };
        self.push(Request::UpgradeCluster(upgrade), Default::default());
    }

    /// Returns whether the present version of Kubernetes takes the options.
    fn options(&mut self, name: &Name, spec: &ClusterSpec, now: Option<&Cluster>) -> Result<bool, CliError> {
        let (wanted, subject) =
            (qb_orders::read_options(name, &spec.options)?, format!("cluster {name} option"));
        let old = now.map(|now| now.options.clone()).unwrap_or_default();
        self.note_extra(&subject, &old, &wanted);
        let (options, lines) = differing(&subject, &old, wanted);
        if options.is_empty() {
            return Ok(true);
        }
        let fits = now.is_none_or(|now| options::check(&changed(old, &options), minor(&now.version)).is_ok());
        let request =
            Request::SetOptions { cluster: name.clone(), options: options.clone(), rotate_key: false };
        self.push(request, (options, lines));
        Ok(fits)
    }

    /// Returns whether the add-on is set before the upgrade to `next`. `options_fit` says that about the cluster's options.
    fn addon(
        &mut self,
        (cluster, name): (&Name, &str),
        spec: &AddonSpec,
        next: Option<&Version>,
        options_fit: bool,
    ) -> Result<bool, CliError> {
        let (name, known) = (name.parse::<Name>()?, self.site.clusters.get(cluster));
        let (subject, now) =
            (format!("cluster {cluster} add-on {name}"), known.and_then(|it| it.addons.get(&name)));
        if !spec.manifest.is_empty() {
            self.manifest(cluster, name, spec, now);
            // It may use an API of the new version.
            return Ok(next.is_none() || self.site.has_old_agents);
        }
        let (catalogue, running) = (self.software.catalogue, now.and_then(|now| now.version.as_ref()));
        let (version, set) =
            (spec.version.as_deref().map(values::version).transpose()?, catalogue.get(&name));
        // An add-on that this program does not know may be at the site, if the file names its version.
        if set.is_none() && version.is_none() && now.is_none() {
            let error = CliError::from(addon::unknown(catalogue.keys(), &name));
            return Err(error.remedy("correct its name, or give it a `version` or a `file`"));
        }
        let minors =
            set.zip(version.as_ref()).and_then(|(set, version)| Some(set.release(version)?.kubernetes));
        if let Some((from, to)) = running.zip(version.as_ref())
            && set.is_some_and(|set| !set.allows_step(from, to))
        {
            let text = format!("{subject} version: {from} cannot change to {to} in one step");
            self.conflict(cluster, text, format!("qb cluster addon upgrade {cluster} {name}"));
            return Ok(true);
        }
        // The upgrade would take it on to another version at once.
        if let Some((to, next)) = version.as_ref().zip(next)
            && minors.is_some_and(|minors| !minors.hold(next))
            && running != Some(to)
        {
            return Err(CliError::failed(format!("{subject}: {to} does not support Kubernetes {next}."))
                .remedy(format!(
                    "name a newer version; for its versions: qb cluster addon catalogue {name}"
                )));
        }
        let version = version.filter(|version| Some(version) != running);
        let mut request =
            SetAddon { options: spec.options.clone(), ..SetAddon::new(cluster, &name, version) };
        let (wanted, old) = (
            addon::read_options(&request, now, catalogue)?,
            now.map(|now| now.values.clone()).unwrap_or_default(),
        );
        self.note_extra(&subject, &old, &wanted);
        let difference = differing(&subject, &old, wanted);
        // A new add-on without a version gets one for the new Kubernetes.
        let fits = match (&request.version, running) {
            (None, running) => running.is_some(),
            (Some(_), _) => minors.zip(known).is_none_or(|(minors, known)| minors.hold(&known.version)),
        };
        let lacks_option = set.zip(known).is_some_and(|(set, known)| {
            set.complete(&changed(old.clone(), &difference.0))
                .is_ok_and(|all| set.lacks(&all, &known.options).is_some())
        });
        if running.is_none() || request.version.is_some() || !difference.0.is_empty() {
            request.options = difference.0.clone();
            self.push(Request::SetAddon(request), difference);
        }
        Ok((fits || next.is_none()) && (options_fit || !lacks_option))
    }

    fn manifest(&mut self, cluster: &Name, addon: Name, spec: &AddonSpec, now: Option<&Addon>) {
        // It was checked when its file was read.
        let manifest = signable(&Vec::from_iter(spec.manifest.lines().map(str::to_owned)));
        if now.is_some_and(|now| now.has_lines(&manifest)) {
            return;
        }
        let old = Values::from_iter(now.map(|now| ("manifest".to_owned(), now.digest.clone())));
        let new = Changes::from([("manifest".to_owned(), Some(manifest_digest(&manifest)))]);
        let mut difference = differing(&format!("cluster {cluster} add-on {addon}"), &old, new);
        if let Some(line) = difference.1.last_mut() {
            line.extend(spec.filled.iter().map(|value| format!("\n    {value}")));
        }
        self.push(
            Request::Do(Action::ClusterAddonSet { cluster: cluster.clone(), addon, manifest }),
            difference,
        );
    }
}
