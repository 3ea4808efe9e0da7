//! Downloads the chart of a request to `qb serve`, from the allowed hosts only. Helm would follow any redirect, any address in
//! an index and any registry's token server, so it only chooses the version, without a network.

use std::collections::BTreeMap;
use std::path::Path;

use qb_drivers::yaml::{self, Dialect};
use qb_fetch::reqwest::Url;
use qb_fetch::{FetchError, Fetcher, HostPattern, ImageName, Options};
use serde::Deserialize;
use serde_json::json;

use super::programs::{helm, run_helm};
use crate::error::CliError;
use crate::local::files;
use crate::text::clean;

/// The most bytes of a repository's index, and of a chart's archive.
const INDEX_BYTES: usize = 64 << 20;
const ARCHIVE_BYTES: usize = 32 << 20;

#[derive(Deserialize)]
struct Index {
    entries: BTreeMap<String, Option<Vec<Entry>>>,
}

#[derive(Deserialize)]
struct Entry {
    #[serde(default)]
    version: String,
    #[serde(default)]
    urls: Vec<String>,
}

fn failed(error: FetchError) -> CliError {
    let error = CliError::from(qb_release::BuildError::from(error));
    CliError { text: clean(&format!("Cannot download the chart. {}", error.text)), ..error }
}

fn invalid(text: &str) -> CliError {
    CliError::failed(clean(text)).remedy("check the chart, its repository and its version")
}

/// One download, with a private folder for its files.
struct Download<'a> {
    fetcher: Fetcher,
    folder: &'a Path,
}

impl Download<'_> {
    /// The version among `all` that Helm takes for `wanted`, which may be a range; without one, the newest release.
    async fn choose(&self, chart: &str, all: &[String], wanted: Option<&str>) -> Result<String, CliError> {
        if let Some(exact) = wanted.filter(|wanted| all.iter().any(|version| version == wanted)) {
            return Ok(exact.to_owned());
        }
        let entry =
            |version| json!({"apiVersion": "v2", "name": "chart", "version": version, "urls": ["chart.tgz"]});
        let index = json!({"apiVersion": "v1", "entries": {"chart": Vec::from_iter(all.iter().map(entry))}});
        let config = self.folder.join("repositories.yaml");
        files::write(&self.folder.join("own-index.yaml"), index.to_string().as_bytes(), 0o600, false)?;
        files::write(&config, b"repositories: [{name: own}]", 0o600, false)?;
        let mut command = helm(&self.folder.join("no-kubeconfig"));
        command.args(["search", "repo", "--output=json", "--repository-config"]).arg(config);
        command.arg("--repository-cache").arg(self.folder);
        let output = run_helm(command.args(wanted.map(|range| format!("--version={range}"))), "").await?;
        let found: Vec<Entry> = serde_json::from_str(&output.stdout).unwrap_or_default();
        found.into_iter().next().map(|entry| entry.version).ok_or_else(|| {
            match (output.has_succeeded, wanted) {
                (false, _) => {
                    invalid(&format!("helm cannot choose a version of {chart}: {}.", output.reason()))
                }
                (true, Some(wanted)) => invalid(&format!("The chart {chart} has no version {wanted}.")),
                (true, None) => invalid(&format!("The chart {chart} has no released version.")),
            }
        })
    }

    /// The address of a chart's archive, by the index of its repository.
    async fn locate(&self, repo: &str, chart: &str, wanted: Option<&str>) -> Result<String, CliError> {
        let address = format!("{}/index.yaml", repo.trim_end_matches('/'));
        let bytes = self.fetcher.document(&address, INDEX_BYTES).await.map_err(failed)?;
        let index = yaml::documents::<Index>(&String::from_utf8_lossy(&bytes), Dialect::Kubernetes).ok();
        let index = index.and_then(|all| all.into_iter().next());
        let mut index =
            index.ok_or_else(|| invalid(&format!("{address} is not the index of a repository.")))?;
        let entries = index.entries.remove(chart).flatten();
        let entries =
            entries.ok_or_else(|| invalid(&format!("The repository {repo} has no chart {chart}.")))?;
        let versions = Vec::from_iter(entries.iter().map(|entry| entry.version.clone()));
        let version = self.choose(chart, &versions, wanted).await?;
        let url = entries.iter().find(|entry| entry.version == version).and_then(|entry| entry.urls.first());
        let url = url.and_then(|url| Url::parse(&address).ok()?.join(url).ok());
        url.map(String::from).ok_or_else(|| invalid(&format!("{address} has no URL for {chart} {version}.")))
    }

    /// The archive of `HOST/PATH`, which may end with a tag or a digest.
    async fn pull(&self, reference: &str, wanted: Option<&str>) -> Result<Vec<u8>, CliError> {
        let (host, path) = reference.split_once('/').unwrap_or((reference, ""));
        // In the name of an image, a host without a dot would be a user of Docker Hub.
        let port = if host.contains(['.', ':']) || host == "localhost" { "" } else { ":443" };
        let (path, digest) = path.split_at(path.find('@').unwrap_or(path.len()));
        let (path, tag) = path.split_once(':').map_or((path, None), |(path, tag)| (path, Some(tag)));
        // Tags have `_` in the place of a version's `+`.
        let name = |version: &str| {
            format!("{host}{port}/{path}:{}{digest}", version.replace('+', "_"))
                .parse::<ImageName>()
                .map_err(failed)
        };
        let version = match tag {
            Some(tag) => tag.to_owned(),
            None if !digest.is_empty() => "latest".to_owned(),
            None => {
                let tags = self.fetcher.tags(&name("latest")?).await.map_err(failed)?;
                self.choose(reference, &Vec::from_iter(tags.iter().map(|tag| tag.replace('_', "+"))), wanted)
                    .await?
            }
        };
        self.fetcher.chart(&name(&version)?, ARCHIVE_BYTES).await.map_err(failed)
    }
}

/// Writes the archive of a chart into an empty folder. `reference` is a URL, or a name in `repo`.
///
/// # Errors
/// A host on the way is not among `hosts`, or the chart cannot be had.
pub(super) async fn download(
    hosts: Vec<HostPattern>,
    (reference, version): (&str, Option<&str>),
    repo: Option<&str>,
    folder: &Path,
) -> Result<(), CliError> {
    let scratch = tempfile::tempdir_in(folder).map_err(|e| CliError::file("write", folder, &e))?;
    let mut options = Options { hosts: Some(hosts), ..Options::new(scratch.path().join("store")) };
    // The file of `helm registry login` has the format of docker's.
    let logins =
        run_helm(helm(&folder.join("no-kubeconfig")).args(["env", "HELM_REGISTRY_CONFIG"]), "").await?.stdout;
    let logins = Some(logins.trim().to_owned()).filter(|path| Path::new(path).is_file());
    options.env = Box::new(move |name| {
        logins.clone().filter(|_| name == "REGISTRY_AUTH_FILE").or_else(|| std::env::var(name).ok())
    });
    let download = Download { fetcher: Fetcher::new(options).map_err(failed)?, folder: scratch.path() };
    let address = match repo {
        Some(repo) if repo.starts_with("oci://") => format!("{}/{reference}", repo.trim_end_matches('/')),
        Some(repo) => download.locate(repo, reference, version).await?,
        None => reference.to_owned(),
    };
    let archive = match address.strip_prefix("oci://") {
        Some(reference) => download.pull(reference, version).await?,
        None => download.fetcher.document(&address, ARCHIVE_BYTES).await.map_err(failed)?,
    };
    files::write(&folder.join("chart.tgz"), &archive, 0o600, false)
}
