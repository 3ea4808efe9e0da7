//! What an application is made from, and whether a signed add-on was made from the same.

use std::collections::BTreeSet;

use qb_drivers::addon_sets::Values;
use qb_model::action::SecretScope;
use qb_model::{Name, Version};
use qb_orders::site::is_application;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::args::ApplicationArgs;
use super::chart::Chart;
use super::kinds::minor;
use super::manifests::{self, Manifest};
use crate::args::mirror::MirrorArgs;
use crate::cmd::cluster::addon::set::AddonSetArgs;
use crate::cmd::cluster_secret;
use crate::context::Ctx;
use crate::error::CliError;
use crate::local::keyfile::derive_key;

/// The names of the signed values that describe an application.
const INPUTS: &str = "inputs";
const CHART: &str = "chart";
const CHART_VERSION: &str = "chart-version";
const NAMESPACE: &str = "namespace";

/// Memory in KiB, passes and lanes of Argon2id for a fingerprint.
const COST: (u32, u32, u32) = (19 * 1024, 2, 1);
/// Bytes of a fingerprint.
const FINGERPRINT_BYTES: usize = 12;
/// Digits of it in the version of a bundle.
const VERSION_DIGITS: usize = 8;

pub(super) enum Source {
    Chart(Box<Chart>),
    Objects(Vec<Value>),
}

/// An application before it is rendered. Its files have been read.
pub(in crate::cmd) struct Input {
    pub(super) cluster: Name,
    pub(super) addon: Name,
    pub(super) source: Source,
    pub(super) namespace: String,
    pub(super) args: ApplicationArgs,
    pub(super) mirror: MirrorArgs,
}

impl Input {
    /// Gets the chart or builds the kustomize folder that `args` name, or else takes `files`. Namespace and version stay
    /// as in the signed values `now` unless they are given.
    ///
    /// # Errors
    /// A file or the chart is wrong or cannot be had, or a program is missing.
    pub(in crate::cmd) async fn load(
        ctx: &Ctx,
        args: &AddonSetArgs,
        files: &[Manifest],
        now: Option<&Values>,
    ) -> Result<Self, CliError> {
        let (own, now) = (&args.application, now.filter(|now| is_application(now)));
        let signed = |name: &str| now.and_then(|now| now.get(name)).map(String::as_str);
        own.arches.iter().try_for_each(|arch| qb_release::architecture(arch).map(drop))?;
        let source = match (&own.chart, &own.kustomize) {
            (Some(reference), _) => {
                let running = signed(CHART_VERSION).filter(|_| signed(CHART) == reference.rsplit('/').next());
                let wanted = (reference.as_str(), args.version.as_deref().or(running));
                Source::Chart(Box::new(Chart::load(ctx, wanted, own, &args.mirror).await?))
            }
            (None, Some(folder)) => Source::Objects(manifests::kustomize(folder).await?),
            (None, None) => {
                let parsed = files.iter().map(|file| manifests::parse(&file.text, &file.source, false));
                Source::Objects(parsed.collect::<Result<Vec<_>, _>>()?.into_iter().flatten().collect())
            }
        };
        Ok(Self {
            cluster: args.cluster.clone(),
            addon: args.addon.clone(),
            source,
            namespace: own.namespace.as_deref().or(signed(NAMESPACE)).unwrap_or("default").to_owned(),
            args: own.clone(),
            mirror: args.mirror.clone(),
        })
    }

    /// A hash of all inputs, for the site's log. Values can be secret and easy to guess, so the hash `is_keyed` for an
    /// application with Secrets, and slow for others, where every admin can compute it.
    ///
    /// # Errors
    /// This computer's key for checks cannot be read.
    pub(in crate::cmd) fn fingerprint(
        &self,
        ctx: &Ctx,
        kubernetes: &Version,
        is_keyed: bool,
    ) -> Result<String, CliError> {
        let source = match &self.source {
            Source::Chart(chart) => json!([chart.inputs(), minor(kubernetes)]),
            Source::Objects(objects) => json!(objects),
        };
        let ApplicationArgs { images, skip_images, arches, api_versions, timeout, .. } = &self.args;
        let lists = [images, skip_images, arches, api_versions].map(BTreeSet::from_iter);
        let all = json!([source, self.namespace, lists, timeout.map(|time| time.as_secs())]);
        let digest = Sha256::digest(all.to_string());
        let hash = match is_keyed {
            true => cluster_secret::check(ctx, &SecretScope::addon(&self.cluster, &self.addon), &digest)?.0,
            false => {
                let salt = format!("qb/application/{}/{}", self.cluster, self.addon);
                *derive_key(&hex(&digest), salt.as_bytes(), COST)?
            }
        };
        Ok(hex(&hash[..FINGERPRINT_BYTES]))
    }

    /// Whether an add-on with these signed values was made from the same inputs, and no flag asks for a new version.
    ///
    /// # Errors
    /// As for [`Self::fingerprint`].
    pub(in crate::cmd) fn is_signed(
        &self,
        ctx: &Ctx,
        kubernetes: &Version,
        now: &Values,
    ) -> Result<bool, CliError> {
        let Some(signed) = now.get(INPUTS).filter(|_| !self.args.refresh && !self.args.regenerate) else {
            return Ok(false);
        };
        Ok(*signed == self.fingerprint(ctx, kubernetes, false)?
            || *signed == self.fingerprint(ctx, kubernetes, true)?)
    }

    /// Whether an add-on with these signed values was made from the same inputs, and had Secrets.
    ///
    /// # Errors
    /// As for [`Self::fingerprint`].
    pub(super) fn had_secrets(
        &self,
        ctx: &Ctx,
        kubernetes: &Version,
        now: &Values,
    ) -> Result<bool, CliError> {
        Ok(now.get(INPUTS) == Some(&self.fingerprint(ctx, kubernetes, true)?))
    }

    /// The values that are signed.
    pub(super) fn describe(&self, fingerprint: &str) -> Values {
        let mut all = vec![(INPUTS, fingerprint), (NAMESPACE, self.namespace.as_str())];
        if let Source::Chart(chart) = &self.source {
            all.extend([
                (CHART, chart.metadata.name.as_str()),
                (CHART_VERSION, chart.metadata.version.as_str()),
            ]);
        }
        all.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    /// The version of its bundle: the chart's numbers and the fingerprint, so that it is never one of the catalogue.
    ///
    /// # Errors
    /// The fingerprint is not hexadecimal.
    pub(super) fn version(&self, fingerprint: &str) -> Result<Version, CliError> {
        let with = |numbers: &str| format!("{numbers}-app.{fingerprint:.VERSION_DIGITS$}").parse::<Version>();
        let numbers = match &self.source {
            Source::Chart(chart) => chart.metadata.version.trim_start_matches('v').split(['-', '+']).next(),
            Source::Objects(_) => None,
        };
        Ok(numbers.and_then(|numbers| with(numbers).ok()).map_or_else(|| with("0.0.0"), Ok)?)
    }

    /// The add-on and its chart, for messages.
    pub(super) fn title(&self) -> String {
        match &self.source {
            Source::Chart(chart) => crate::text::clean(&format!(
                "{} (chart {} {})",
                self.addon, chart.metadata.name, chart.metadata.version
            )),
            Source::Objects(_) => self.addon.to_string(),
        }
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
