//! The task that sets a Helm chart as an add-on, and what its form starts with.

use std::path::Path;

use qb_model::Name;
use serde::Deserialize;
use serde_json::Value;

use super::line::Line;
use crate::change::confirm::Confirm;
use crate::context::Ctx;
use crate::error::CliError;
use crate::portal::Portal;
use crate::text::clean_whole;

/// The flags of `qb cluster addon set --chart` that a page may give.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ChartRequest {
    cluster: Name,
    addon: Name,
    chart: String,
    repo: Option<String>,
    version: Option<String>,
    namespace: Option<String>,
    /// The number of an upload.
    pub(super) values: Option<u64>,
    allow_unverified_images: bool,
}

impl ChartRequest {
    /// Its command, where `file` is the upload. The terminal asks first, even for a plan: a chart can read the cluster with
    /// the user's rights, and the page sees what it renders.
    ///
    /// # Errors
    /// The chart is a path on this computer, or the user declines.
    pub(super) fn line(&self, portal: &Portal, file: &Path) -> Result<Line, CliError> {
        let (cluster, address) = (&self.cluster, self.repo.as_ref().unwrap_or(&self.chart));
        if !["oci://", "https://", "http://"].iter().any(|scheme| address.starts_with(scheme)) {
            return Err(CliError::usage("The portal takes only charts that have a URL.")
                .remedy("give oci://HOST/PATH or a repository; for a folder: qb cluster addon set --help"));
        }
        let source =
            self.repo.as_ref().map_or(self.chart.clone(), |repo| format!("{} of {repo}", self.chart));
        let question = format!(
            "The web portal names a chart, which can read cluster {cluster} with your rights.\nDownload and render {}",
            clean_whole(&source)
        );
        if !(portal.ask)(&question, &Confirm::YesNo)? {
            return Err(CliError::failed("You declined. Nothing was downloaded."));
        }
        let line = Line::of("cluster addon set").with(cluster).with(&self.addon).flag("chart", [&self.chart]);
        let line =
            line.flag("repo", &self.repo).flag("version", &self.version).flag("namespace", &self.namespace);
        Ok(line
            .flag("values", self.values.map(|_| file.display()))
            .switch("allow-unverified-images", self.allow_unverified_images))
    }
}

/// The source and the values, without secrets, of the chart whose order has this fingerprint. Null if this computer has
/// not rendered it, or its cache is lost.
pub(super) fn remembered(ctx: &Ctx, fingerprint: &str) -> Value {
    if !fingerprint.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Value::Null;
    }
    let bytes = std::fs::read(ctx.paths.chart(fingerprint)).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}
