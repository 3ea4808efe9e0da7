//! Values of a cluster whose meaning depends on what the site has: a minor version, and endpoints.

use qb_drivers::options::endpoints::{self, EXTRA_ENDPOINTS, host};
use qb_model::basics::driver::{KUBEADM, capabilities};
use qb_model::limits::ENDPOINTS;
use qb_model::{Name, Version};
use qb_orders::site::{Cluster, Source};
use qb_orders::{Site, Software};

use crate::args::values::{self, ReleaseVersion};
use crate::cmd::apply::file::{ClusterSpec, SiteFile};
use crate::error::CliError;
use crate::text::clean;

impl ClusterSpec {
    /// The minor version, if `version` names no patch: 35 for 1.35.
    fn minor_version(&self) -> Option<u32> {
        match values::release_version(self.version.as_deref()?) {
            Ok(ReleaseVersion::Newest { minor }) => Some(minor),
            _ => None,
        }
    }

    /// Replaces a minor version with its newest patch among `versions`: those of the bundles, and the one that runs. `push`
    /// is the command that adds a bundle.
    ///
    /// # Errors
    /// There is none.
    pub(in crate::cmd::apply) fn choose_patch<'a>(
        &mut self,
        driver: &str,
        versions: impl Iterator<Item = &'a Version>,
        push: &str,
    ) -> Result<(), CliError> {
        let Some(minor) = self.minor_version() else { return Ok(()) };
        let newest = ReleaseVersion::Newest { minor }.newest(versions).ok_or_else(|| {
            let version = if driver == KUBEADM { format!("1.{minor}") } else { format!("1.{minor}.0") };
            CliError::failed(clean(&format!("There is no bundle of {driver} 1.{minor}."))).remedy(clean(
                &format!("qb bundle build --driver {driver} --version {version} -o FILE, then: {push} FILE"),
            ))
        })?;
        self.version = Some(newest.to_string());
        Ok(())
    }

    /// Moves the endpoints that the cluster was not created with into the option `extra-endpoints`, whose other entries
    /// stay. `created` is none for a new cluster, and `added` is the option's present value.
    ///
    /// # Errors
    /// An endpoint is invalid, or has another port than at the cluster's creation.
    pub(in crate::cmd::apply) fn move_endpoints(
        &mut self,
        created: Option<&[String]>,
        added: Option<&str>,
    ) -> Result<(), CliError> {
        let invalid = |why: String| CliError::failed(clean(&format!("Cannot use the endpoint: {why}.")));
        let mut extra = Vec::new();
        for (at, text) in std::mem::take(&mut self.endpoints).into_iter().enumerate() {
            let typed = text.trim().trim_end_matches(":6443").to_lowercase();
            match created.map(|all| all.iter().find(|own| host(own) == host(&typed))) {
                // `qb cluster create` takes this many, and a port only for the first.
                None if at == 0 || (self.endpoints.len() < ENDPOINTS && !typed.contains(':')) => {
                    self.endpoints.push(typed);
                }
                Some(Some(own)) if *own == typed || !text.contains(':') => {}
                Some(Some(own)) => {
                    return Err(invalid(format!(
                        "the cluster was created with {own}, which cannot change to {text}"
                    )));
                }
                None | Some(None) => extra.push(endpoints::parse(&text).map_err(invalid)?),
            }
        }
        if extra.is_empty() {
            return Ok(());
        }
        let named = self.options.get(EXTRA_ENDPOINTS).map(Option::as_deref);
        let words =
            named.unwrap_or(added).unwrap_or_default().split([',', ';', ' ']).filter(|word| !word.is_empty());
        let mut all = words.map(endpoints::parse).collect::<Result<Vec<_>, _>>().map_err(invalid)?;
        for endpoint in extra {
            match all.iter_mut().find(|own| host(own) == host(&endpoint)) {
                Some(own) => *own = endpoint,
                None => all.push(endpoint),
            }
        }
        self.options.insert(EXTRA_ENDPOINTS.to_owned(), Some(all.join(",")));
        Ok(())
    }
}

/// Gives the clusters of a description exact versions and their final endpoints.
///
/// # Errors
/// See [`ClusterSpec::choose_patch`] and [`ClusterSpec::move_endpoints`]. The error names file and line.
pub(in crate::cmd::apply) fn resolve(
    wanted: &mut SiteFile,
    site: &Site,
    software: Software<'_>,
) -> Result<(), CliError> {
    let push = if site.source == Source::Log { "qb bundle push" } else { "qb fleet bundle push" };
    for (name, spec) in &mut wanted.clusters {
        let now = name.parse::<Name>().ok().and_then(|name| site.clusters.get(&name));
        let locate = |field: &str, error| wanted.origins.locate(&["clusters", name, field], error);
        let driver = spec.driver.as_deref().or(now.map(|now| now.driver.as_str()));
        let driver = driver.unwrap_or(KUBEADM).trim().to_lowercase();
        let stored = software.bundles.iter().filter(|bundle| bundle.name.as_str() == driver);
        let running = now.map(|now| now.upgrading_to.as_ref().unwrap_or(&now.version));
        let versions = stored.map(|bundle| &bundle.version).chain(running);
        spec.choose_patch(&driver, versions, push).map_err(|error| locate("version", error))?;
        // Any other cluster takes no endpoints, which the comparison of its fixed values says.
        if capabilities(&driver).networks && !now.is_some_and(|now| now.is_adopted) {
            let created = now.map(|Cluster { settings, .. }| {
                let others = settings.endpoints.iter().skip(1).map(ToString::to_string);
                let first = settings.first_endpoint().map(|first| first.trim_end_matches(":6443").to_owned());
                Vec::from_iter(first.into_iter().chain(others))
            });
            let added = now.and_then(|now| now.options.get(EXTRA_ENDPOINTS)).map(String::as_str);
            spec.move_endpoints(created.as_deref(), added).map_err(|error| locate("endpoints", error))?;
        }
    }
    Ok(())
}
