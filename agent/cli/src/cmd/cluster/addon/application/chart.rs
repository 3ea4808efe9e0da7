//! Gets a chart as an archive, and has Helm render it.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use qb_drivers::yaml::{self, Dialect};
use qb_model::{Name, Version};
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use super::args::ApplicationArgs;
use super::capabilities;
use super::markers::{self, Calls};
use super::programs::{OUTPUT_BYTES, Output, helm, run_helm};
use super::values::Values;
use crate::args::mirror::MirrorArgs;
use crate::context::Ctx;
use crate::error::CliError;
use crate::local::{files, system};
use crate::rest;
use crate::text::clean;

/// The oldest Helm whose `template` can read a cluster.
const OLDEST_HELM: (u32, u32) = (3, 13);
/// The oldest Helm that can ignore a chart's schema.
const OLDEST_HELM_FOR_SERVER: (u32, u32) = (3, 16);
/// How deep archives of charts may lie in each other.
const DEPTH: u8 = 8;

/// What `Chart.yaml` says.
#[derive(Debug, Default, Deserialize)]
pub(super) struct Metadata {
    pub name: String,
    pub version: String,
}

/// A chart with its values.
pub(super) struct Chart {
    pub metadata: Metadata,
    /// Whether a template calls `lookup`.
    pub uses_lookup: bool,
    /// Whether a template asks for the cluster's APIs.
    asks_for_apis: bool,
    /// The SHA-256 of each of its files by path. That of the archive would depend on their times.
    files: BTreeMap<String, [u8; 32]>,
    pub values: Values,
    /// `--set` and `--set-string` as they were typed.
    flags: Vec<String>,
    helm_major: u32,
    archive: PathBuf,
    folder: tempfile::TempDir,
}

/// What a chart is rendered for.
#[derive(Clone, Copy)]
pub(super) struct Release<'a> {
    pub name: &'a Name,
    pub namespace: &'a str,
    pub kubernetes: &'a Version,
    pub api_versions: &'a BTreeSet<String>,
    pub is_upgrade: bool,
    /// Whether random functions return [markers], and which.
    pub markers: Option<Calls>,
}

async fn helm_major(kubeconfig: &Path) -> Result<u32, CliError> {
    let printed = run_helm(helm(kubeconfig).args(["version", "--template={{.Version}}"]), "").await?.stdout;
    let mut numbers = printed.trim().trim_start_matches('v').split('.').map(|number| number.parse().ok());
    let oldest = if rest::allowed_hosts().is_some() { OLDEST_HELM_FOR_SERVER } else { OLDEST_HELM };
    match numbers.next().flatten().zip(numbers.next().flatten()) {
        Some(version) if version >= oldest => Ok(version.0),
        _ => Err(CliError::failed(format!(
            "This computer's helm has version {:?}, which is too old.",
            clean(&printed)
        ))
        .remedy(format!("install Helm {}.{} or newer, or set HELM=/path/to/helm", oldest.0, oldest.1))),
    }
}

/// The host of a URL, without its port; none if the text is not a URL.
///
/// # Errors
/// It contains a login.
fn host_of(text: &str) -> Result<Option<&str>, CliError> {
    let Some(authority) = text.split_once("://").and_then(|(_, rest)| rest.split('/').next()) else {
        return Ok(None);
    };
    if authority.contains('@') {
        return Err(CliError::usage("The chart's URL contains credentials, which others could read.")
            .remedy("log in with `helm registry login`, or add the repository with `helm repo add` and give --chart REPO/NAME"));
    }
    let without_port = authority.rsplit_once(':').filter(|(_, port)| !port.ends_with(']'));
    Ok(Some(without_port.map_or(authority, |(host, _)| host).trim_matches(['[', ']'])))
}

/// Whether a reference means a file or folder, whether or not that exists.
pub(in crate::cmd) fn is_path(reference: &str) -> bool {
    !reference.contains("://")
        && (reference.starts_with('.') || Path::new(reference).is_absolute() || reference.ends_with(".tgz"))
}

/// Whether a template calls `lookup`. The descriptions in CRDs have that word, too.
fn calls_lookup(template: &str) -> bool {
    let mut after = template.split("lookup").skip(1).filter(|rest| rest.starts_with(char::is_whitespace));
    after.any(|rest| rest.trim_start().starts_with(['"', '`', '$', '.', '(']))
}

/// Writes the archive of a chart into an empty folder.
async fn download(
    (reference, version): (&str, Option<&str>),
    args: &ApplicationArgs,
    from: &MirrorArgs,
    folder: &Path,
) -> Result<(), CliError> {
    let (path, mut command) = (Path::new(reference), helm(&folder.join("no-kubeconfig")));
    let (host, _) = (host_of(reference)?, args.repo.as_deref().map(host_of).transpose()?);
    if let Some(hosts) = rest::allowed_hosts() {
        return Box::pin(super::served::download(hosts, (reference, version), args.repo.as_deref(), folder))
            .await;
    }
    let is_local = args.repo.is_none() && (is_path(reference) || path.exists());
    if is_local && !path.is_dir() {
        return files::write(&folder.join("chart.tgz"), &files::read(path, OUTPUT_BYTES)?, 0o600, false);
    }
    command.arg(if is_local { "package" } else { "pull" }).arg("--destination").arg(folder);
    if !is_local {
        command.args(args.repo.iter().map(|url| format!("--repo={url}")));
        command.args(version.map(|version| format!("--version={version}")));
        let is_loopback = |host: &str| {
            host == "localhost" || host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback())
        };
        // A registry on this computer has no certificate, as for docker.
        command.args(
            (reference.starts_with("oci://") && host.is_some_and(is_loopback)).then_some("--plain-http"),
        );
        if !from.roots.is_empty() {
            let roots = from.roots.iter().map(|file| files::read_text(file, OUTPUT_BYTES));
            let (roots, file) = (roots.collect::<Result<Vec<_>, _>>()?.join("\n"), folder.join("roots.pem"));
            files::write(&file, roots.as_bytes(), 0o600, false)?;
            command.arg("--ca-file").arg(file);
        }
    }
    let output = run_helm(command.args(["--", reference]), "").await?;
    if output.has_succeeded {
        return Ok(());
    }
    // The query of a URL can hold a token.
    let (shown, query) = reference.split_once('?').unwrap_or((reference, ""));
    let why = if query.is_empty() { output.reason() } else { output.reason().replace(query, "***") };
    let remedy = match is_local {
        true if why.contains("missing in charts/") => format!("helm dependency build {shown}"),
        true => "give the folder that has the chart's Chart.yaml".to_owned(),
        false => "check --chart, --repo and --version; logins are those of `helm repo add` and `helm registry login`".to_owned(),
    };
    Err(CliError::failed(clean(&format!("helm cannot get the chart {shown}: {why}."))).remedy(clean(&remedy)))
}

impl Chart {
    /// Reads the values and gets the chart. `version` may be a range; without one, a repository gives its newest.
    ///
    /// # Errors
    /// Helm is missing, the chart cannot be had, or a file of values is wrong.
    pub(super) async fn load(
        ctx: &Ctx,
        (reference, version): (&str, Option<&str>),
        args: &ApplicationArgs,
        from: &MirrorArgs,
    ) -> Result<Self, CliError> {
        let (values, parent) = (Values::read(&args.values_files, &args.inline_values)?, ctx.paths.runtime());
        let folder = system::create_folder(&parent).and_then(|()| tempfile::tempdir_in(&parent));
        let folder = folder.map_err(|e| CliError::file("write", &parent, &e))?;
        let helm_major = helm_major(&folder.path().join("no-kubeconfig")).await?;
        download((reference, version), args, from, folder.path()).await?;
        let mut written =
            std::fs::read_dir(folder.path()).into_iter().flatten().flatten().map(|it| it.path());
        let archive = written.find(|path| !path.ends_with("roots.pem")).unwrap_or_default();
        let sets = args.set.iter().map(|value| format!("--set={value}"));
        let flags = sets.chain(args.set_string.iter().map(|value| format!("--set-string={value}"))).collect();
        let (metadata, files) = Default::default();
        let mut chart = Self {
            metadata,
            uses_lookup: false,
            asks_for_apis: false,
            files,
            values,
            flags,
            helm_major,
            archive,
            folder,
        };
        let read = std::fs::File::open(&chart.archive).and_then(|mut file| chart.scan(&mut file, "", DEPTH));
        if rest::allowed_hosts().is_some()
            && chart.files.keys().any(|path| path.ends_with("/values.schema.json"))
        {
            ctx.out.print_err(
                "The values are not checked against the chart's schema, which could name any host or file.",
            );
        }
        let why = match read {
            Ok(()) if !chart.metadata.name.is_empty() => return Ok(chart),
            Ok(()) => "it has no Chart.yaml".to_owned(),
            Err(e) => e.to_string(),
        };
        Err(CliError::usage(clean(&format!("{reference} is not the archive of a chart: {why}.")))
            .remedy("give the chart's folder, or a file from `helm package` or `helm pull`"))
    }

    /// Reads the files of an archive that lies at `prefix` in the chart.
    fn scan(&mut self, archive: &mut dyn Read, prefix: &str, depth: u8) -> io::Result<()> {
        for entry in tar::Archive::new(GzDecoder::new(archive).take(OUTPUT_BYTES)).entries()? {
            let (mut entry, mut bytes) = (entry?, Vec::new());
            let path = format!("{prefix}{}", String::from_utf8_lossy(&entry.path_bytes()));
            entry.read_to_end(&mut bytes)?;
            if path.contains("/charts/") && path.ends_with(".tgz") && depth > 0 {
                self.scan(&mut bytes.as_slice(), &format!("{path}/"), depth - 1)?;
                continue;
            }
            let text = || files::decode(&bytes).unwrap_or_default();
            self.uses_lookup |= path.contains("/templates/") && calls_lookup(&text());
            self.asks_for_apis |= path.contains("/templates/") && text().contains(capabilities::HAS);
            if path.split_once('/').is_some_and(|(_, name)| name == "Chart.yaml") {
                self.metadata = yaml::documents(&text(), Dialect::Kubernetes)
                    .ok()
                    .and_then(|all| all.into_iter().next())
                    .ok_or_else(|| io::Error::other("its Chart.yaml has no name or no version"))?;
            }
            self.files.insert(path, Sha256::digest(&bytes).into());
        }
        Ok(())
    }

    /// Everything that was given, for comparing two runs. It holds the values.
    pub(super) fn inputs(&self) -> serde_json::Value {
        serde_json::json!([self.files, self.values, self.flags])
    }

    /// The archive from which Helm renders a release.
    fn archive_for(&self, release: &Release<'_>) -> Result<PathBuf, CliError> {
        if !self.asks_for_apis && release.markers.is_none() {
            return Ok(self.archive.clone());
        }
        let filter = capabilities::filter(release.api_versions);
        let rewrite = |template: &[u8]| {
            let filtered = capabilities::filtered(template, &filter);
            release.markers.map(|calls| markers::marked(&filtered, calls)).unwrap_or(filtered)
        };
        let copy = std::fs::File::open(&self.archive)
            .and_then(|mut file| capabilities::rewritten_archive(&mut file, &rewrite, DEPTH))
            .map_err(|e| CliError::file("read", &self.archive, &e))?;
        let path = self.archive.with_extension("filtered.tgz");
        std::fs::write(&path, copy).map_err(|e| CliError::file("write", &path, &e))?;
        Ok(path)
    }

    /// Runs `helm template`. With a `kubeconfig`, `lookup` reads that cluster.
    ///
    /// # Errors
    /// The chart or its values are wrong.
    pub(super) async fn render(
        &self,
        release: &Release<'_>,
        kubeconfig: Option<&Path>,
    ) -> Result<Output, CliError> {
        let mut command = helm(kubeconfig.unwrap_or(&self.folder.path().join("no-kubeconfig")));
        command.args(["template", release.name.as_str()]).arg(self.archive_for(release)?);
        command.args(["--include-crds", "--skip-tests", "--values=-"]).args(&self.flags);
        // Helm follows a schema's references to any host or file.
        command.args(rest::allowed_hosts().map(|_| "--skip-schema-validation"));
        command.arg(format!("--namespace={}", release.namespace));
        command
            .args(release.is_upgrade.then_some("--is-upgrade"))
            .args(kubeconfig.map(|_| "--dry-run=server"));
        if kubeconfig.is_some() && self.helm_major >= 4 {
            // Helm 4 then asks the cluster for its version and APIs, and checks the objects as if it installed them.
            command.args(["--take-ownership", "--disable-openapi-validation"]);
        } else {
            command.arg(format!("--kube-version={}", release.kubernetes));
            command.args(release.api_versions.iter().map(|api| format!("--api-versions={api}")));
        }
        let mut output = run_helm(&mut command, &self.values.to_json()).await?;
        output.messages.iter_mut().for_each(|line| *line = self.values.hide_in(std::mem::take(line)));
        if output.has_succeeded {
            return Ok(output);
        }
        let Metadata { name, version } = &self.metadata;
        Err(CliError::failed(clean(&format!("helm cannot render {name} {version}: {}.", output.reason())))
            .remedy("correct the values or the chart; nothing was sent"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_call_of_lookup_counts_not_the_word_in_a_text() {
        assert!(
            calls_lookup(r#"{{- $s := (lookup "v1" "Secret" .ns .name) }}"#)
                && calls_lookup("{{ lookup\n $api }}")
        );
        assert!(!calls_lookup("The keys are used to lookup values. {{ .Values.lookup.on }}"));
    }

    #[test]
    fn urls_have_a_host_and_no_login() {
        let hosts =
            ["oci://127.0.0.1:5000/a@sha256:1", "oci://[::1]/a", "repo/a"].map(|url| host_of(url).unwrap());
        assert_eq!(hosts, [Some("127.0.0.1"), Some("::1"), None]);
        assert!(!host_of("https://me:invented@a.example/a").unwrap_err().text.contains("invented"));
    }
}
