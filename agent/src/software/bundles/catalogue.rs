//! The catalogue from which this node downloads releases of Kubernetes.

use std::path::Path;

use qb_drivers::catalogue::{Catalogue, Entry, FILES, Release};
use qb_portal::Answer;
use qb_portal::view::{DownloadableView, Problem};
use qb_release::BuildError;

use crate::context::config::Config;
use crate::context::files;

/// Largest file of a catalogue, in bytes.
const CATALOGUE_BYTES: u64 = 4 * 1024 * 1024;

fn read_folder(folder: &Path) -> Result<Catalogue, BuildError> {
    let read = |name: &str| {
        let path = folder.join(name);
        let text = files::read_text(&path, CATALOGUE_BYTES).map_err(BuildError::local)?;
        text.ok_or_else(|| BuildError::local(format!("{} is missing.", path.display())))
    };
    let [releases, places, digests] = FILES;
    Ok(Catalogue::parse(&read(releases)?, &read(places)?, &read(digests)?)?)
}

/// The configured catalogue, else that of this program.
fn own(config: &Config) -> Result<Catalogue, BuildError> {
    config.release_catalogue.as_deref().map_or_else(|| Ok(Catalogue::read()?), read_folder)
}

/// The catalogue for a publisher's request. Its entry is added only to that of this program.
pub(super) fn for_request(config: &Config, entry: Option<&str>) -> Result<Catalogue, BuildError> {
    let mut catalogue = own(config)?;
    if config.release_catalogue.is_some() {
        return Ok(catalogue);
    }
    let Some(entry) = entry else { return Ok(catalogue.for_qb_0_3()) };
    let entry = serde_json::from_str::<Entry>(entry).ok();
    entry.and_then(|entry| catalogue.insert(&entry)).ok_or_else(|| {
        BuildError::local("This node cannot read the release in the request").remedy("upgrade its agent")
    })?;
    Ok(catalogue)
}

/// The default release, and the newest of each minor version up to the last that qb was tested with.
///
/// # Errors
/// The configured catalogue cannot be read.
pub(crate) fn downloadable(config: &Config) -> Answer<Vec<DownloadableView>> {
    let remedy = "correct release_catalogue in /etc/qb/agent.toml on this node";
    let catalogue = own(config).map_err(|error| Problem::refused("download", error.text, remedy))?;
    let (newest, default) = (catalogue.newest(), catalogue.default_release());
    let is_offered = |release: &&Release| {
        let is_tested = catalogue.newest_tested().is_none_or(|minor| release.minor() <= minor);
        Some(*release) == default || (is_tested && newest.contains(release))
    };
    let view = |release: &Release| {
        let entry = serde_json::to_string(&catalogue.entry(release));
        Ok(DownloadableView {
            version: release.version.clone(),
            end_of_support: release.end_of_support.clone(),
            default: Some(release) == default,
            architectures: catalogue.archs(release).into_iter().map(str::to_owned).collect(),
            entry: entry.map_err(|_| Problem::internal("Listing the releases"))?,
        })
    };
    catalogue.releases().iter().filter(is_offered).map(view).collect()
}
