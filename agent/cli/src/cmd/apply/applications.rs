//! Add-ons of a file that are applications: charts, kustomize folders, and manifests that need a bundle. They are read
//! once, so each step signs the inputs that were planned.

use std::collections::BTreeMap;

use qb_model::Version;

use super::file::{AddonSpec, SiteFile};
use super::step::Step;
use crate::args::values;
use crate::cmd::bundle::release;
use crate::cmd::cluster::ClusterCommand;
use crate::cmd::cluster::addon::AddonCommand;
use crate::cmd::cluster::addon::application::{self, Input, is_application, manifests};
use crate::cmd::cluster::addon::set::AddonSetArgs;
use crate::cmd::work::Work;
use crate::cmd::{Command, help};
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::clean;

impl AddonSpec {
    /// Whether it has a field that only applications take.
    pub(super) fn is_application(&self) -> bool {
        let (file, manifest) = (self.file.clone(), self.manifest.clone());
        let (version, options) = (self.version.clone(), self.options.clone());
        *self != Self { file, manifest, version, options, filled: self.filled.clone(), ..Self::default() }
    }

    /// Whether it describes a signed application, whose inputs the site does not know.
    pub(super) fn is_signed_application(&self) -> bool {
        is_application(&self.signed_values())
    }

    fn signed_values(&self) -> BTreeMap<String, String> {
        self.options.iter().filter_map(|(name, value)| Some((name.clone(), value.clone()?))).collect()
    }

    /// Checks an application, and makes its paths relative to the working directory with `beside`.
    ///
    /// # Errors
    /// Which fields it may have.
    pub(super) fn resolve_application(
        &mut self,
        beside: impl Fn(&str) -> std::path::PathBuf,
    ) -> Result<(), &'static str> {
        self.files.splice(..0, self.file.take());
        let sources = [self.chart.is_some(), self.kustomize.is_some(), !self.files.is_empty()];
        if sources.iter().filter(|is_given| **is_given).count() != 1
            || !self.manifest.is_empty()
            || !self.options.is_empty()
        {
            return Err(
                "takes one of `chart`, `kustomize` and `files`, and neither `manifest` nor `options`",
            );
        }
        if self.chart.is_none() && !self.values.is_empty() {
            return Err("takes `values` only with a `chart`");
        }
        let is_local = |chart: &&mut String| {
            self.repo.is_none() && (application::is_path(chart) || beside(chart).exists())
        };
        let chart = self.chart.as_mut().filter(is_local);
        for path in
            self.files.iter_mut().chain(&mut self.values_files).chain(&mut self.kustomize).chain(chart)
        {
            *path = beside(path).display().to_string();
        }
        Ok(())
    }

    /// The words of the command that sets it, and what they mean.
    ///
    /// # Errors
    /// A name or a field is invalid.
    pub(super) fn command(
        &self,
        cluster: &str,
        addon: &str,
    ) -> Result<(Vec<String>, Box<AddonSetArgs>), CliError> {
        let command = ["cluster", "addon", "set", cluster, addon].map(str::to_owned);
        let arguments = Vec::from_iter(command.into_iter().chain(self.flags()));
        let invalid = |why: &str| {
            CliError::failed(clean(&format!("Add-on {addon}: {why}."))).remedy("correct the file")
        };
        let parsed = help::parse(std::iter::once("qb").chain(arguments.iter().map(String::as_str))).map_err(
            |error| {
                let text = error.to_string();
                let first = text.split("\n\n").next().unwrap_or_default().trim_start_matches("error: ");
                invalid(&Vec::from_iter(first.split_whitespace()).join(" "))
            },
        )?;
        let Some(Command::Cluster(ClusterCommand::Addon(AddonCommand::Set(mut args)))) = parsed.command
        else {
            return Err(invalid("its name or that of its cluster is not valid"));
        };
        args.application.inline_values = self.values.clone();
        Ok((arguments, args))
    }

    /// The flags of `qb cluster addon set` for it. Inline values have none: they may be secret.
    fn flags(&self) -> Vec<String> {
        let lists = [
            ("chart", self.chart.as_slice()),
            ("repo", self.repo.as_slice()),
            ("version", self.version.as_slice()),
            ("kustomize", self.kustomize.as_slice()),
            ("file", &self.files),
            ("namespace", self.namespace.as_slice()),
            ("values", &self.values_files),
            ("image", &self.images),
            ("skip-image", &self.skip_images),
            ("arch", &self.arch),
            ("api-version", &self.api_versions),
            ("timeout", self.timeout.as_slice()),
        ];
        let switches =
            [("--offline", self.offline), ("--allow-unverified-images", self.allow_unverified_images)];
        let given = lists
            .into_iter()
            .flat_map(|(flag, all)| all.iter().map(move |value| format!("--{flag}={value}")));
        given
            .chain(switches.into_iter().filter(|(_, is_on)| *is_on).map(|(flag, _)| flag.to_owned()))
            .collect()
    }
}

/// The applications of one site, each after its cluster and its name.
#[derive(Default)]
pub(super) struct Applications(Vec<(String, String, AddonSpec)>);

impl Applications {
    /// Takes them out of a site's description.
    pub(super) fn take(site: &mut SiteFile) -> Self {
        let mut all = Self::default();
        for (cluster, spec) in &mut site.clusters {
            let (own, others): (BTreeMap<_, _>, _) =
                std::mem::take(&mut spec.addons).into_iter().partition(|(_, addon)| addon.is_application());
            spec.addons = others;
            all.0.extend(own.into_iter().map(|(addon, spec)| (cluster.clone(), addon, spec)));
        }
        all
    }

    /// Renders those that differ from the signed ones, and adds their steps behind the last one about a cluster: Secrets are
    /// sealed to its nodes, and charts read its API.
    ///
    /// # Errors
    /// A field is wrong, or an application cannot be read or rendered.
    pub(super) async fn plan(
        self,
        session: &mut Session<'_>,
        (is, wanted): (&SiteFile, &SiteFile),
        steps: &mut Vec<Step>,
    ) -> Result<(), CliError> {
        for (cluster, addon, spec) in self.0 {
            let (arguments, args) = spec.command(&cluster, &addon)?;
            let now = is
                .clusters
                .get(&cluster)
                .and_then(|now| now.addons.get(&addon))
                .map(AddonSpec::signed_values);
            let input = Input::load(session.ctx, &args, &manifests::read(&args.files)?, now.as_ref()).await?;
            let Some((fingerprint, lines)) =
                input.preview(session, &kubernetes(&cluster, is, wanted)?).await?
            else {
                continue;
            };
            let is_of_cluster = |step: &Step| step.arguments.first().is_some_and(|noun| noun == "cluster");
            let at = steps.iter().rposition(is_of_cluster).map_or(0, |last| last + 1);
            // The fingerprint makes the plan's digest depend on the files.
            let (manifest, work) =
                (vec![format!("inputs: {fingerprint}")], Work::Application(Box::new(input)));
            steps.insert(at, Step { arguments, manifest, work, details: lines });
        }
        Ok(())
    }
}

/// The version that a cluster has after the other steps; for a new one without a version, the catalogue's default.
fn kubernetes(cluster: &str, is: &SiteFile, wanted: &SiteFile) -> Result<Version, CliError> {
    match [wanted, is].into_iter().find_map(|site| site.clusters.get(cluster)?.version.as_deref()) {
        Some(version) => Ok(values::version(version)?),
        None => Ok(release::find(&release::catalogue(None)?, None)?.version.clone()),
    }
}
