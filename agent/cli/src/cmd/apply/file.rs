//! The files that describe a site.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use qb_portal::utoipa::{self, ToSchema};
use serde::{Deserialize, Serialize};
use serde_saphyr::{Error, MessageFormatter as _, UserMessageFormatter};

use crate::cmd::cluster::addon::manifest_lines;
use crate::cmd::cluster::create::PodNetwork;
use crate::error::CliError;
use crate::local::files;
use crate::text::clean;

/// Longest file in bytes: 10,000 nodes with their labels.
const MAX: u64 = 8 << 20;

/// What a site should have. What is not named here stays as it is.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct SiteFile {
    /// The site's name. At any other site the file is refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// Machines by name or fingerprint.
    pub nodes: BTreeMap<String, NodeSpec>,
    /// Clusters by name.
    pub clusters: BTreeMap<String, ClusterSpec>,
    /// The rules that owners set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<PolicySpec>,
}

/// A machine of the site.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct NodeSpec {
    /// Its labels at the site; null removes one.
    pub labels: BTreeMap<String, Option<String>>,
}

/// A cluster. Driver and networks cannot change once it exists.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ClusterSpec {
    /// `kubeadm`, the default, or `rehearsal`.
    pub driver: Option<String>,
    /// Such as 1.35.2. The site must have its bundle.
    pub version: Option<String>,
    /// The network of pods, such as 10.244.0.0/16.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pods: Option<String>,
    /// The network of Services.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub services: Option<String>,
    /// `qb`, `calico`, `cilium`, `flannel` or `none`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cni: Option<String>,
    /// Your own load balancers in front of the API; the first may have a port.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub endpoints: Vec<String>,
    /// Its control plane nodes. Without any, the site chooses them among the others.
    pub control_plane: Vec<String>,
    /// Its other nodes.
    pub nodes: Vec<String>,
    /// Machines of the pool that have all these labels join, too.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub selector: BTreeMap<String, String>,
    /// What `qb cluster options` lists; null resets one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, Option<String>>,
    /// Add-ons by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub addons: BTreeMap<String, AddonSpec>,
}

/// An add-on: a manifest by one of the first two fields, or else the one of this name in the catalogue.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct AddonSpec {
    /// The file of its manifest, from the folder of this file on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// The manifest itself.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub manifest: String,
    /// Its version in the catalogue. Without one, the cluster keeps what it has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// What `qb cluster addon catalogue NAME` lists; null resets one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, Option<String>>,
}

/// The site's policy.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct PolicySpec {
    /// How many owners must sign what only owners may order.
    pub owners_needed: Option<u8>,
    /// Further actions that need as many.
    pub cosigned: Option<Vec<String>>,
    /// The actions that a browser's key may sign.
    pub browser_actions: Option<Vec<String>>,
}

/// The JSON Schema of such a file, for editors.
pub(super) fn schema() -> serde_json::Value {
    let mut parts = Vec::new();
    SiteFile::schemas(&mut parts);
    let mut schema = serde_json::json!(<SiteFile as utoipa::PartialSchema>::schema());
    schema["$schema"] = "https://json-schema.org/draft/2020-12/schema".into();
    schema["components"] = serde_json::json!({"schemas": BTreeMap::from_iter(parts)});
    schema
}

/// The file itself, or the YAML files directly in a folder.
fn files_of(path: &Path) -> Result<Vec<PathBuf>, CliError> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let listed = std::fs::read_dir(path).and_then(|all| all.map(|entry| Ok(entry?.path())).collect());
    let mut all: Vec<PathBuf> = listed.map_err(|e| CliError::file("read", path, &e))?;
    all.retain(|file| {
        let name = file.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        !name.starts_with('.') && [".yaml", ".yml"].iter().any(|end| name.ends_with(end))
    });
    all.sort();
    Ok(all)
}

/// Describes a parser error without the parser's option names and Rust types.
fn yaml_error(error: &Error) -> String {
    let text = match error.original_error() {
        Error::DuplicateMappingKey { key: Some(key), .. } => format!("key `{key}` appears twice"),
        Error::InvalidScalar { ty: "u8", .. } => "expected a number from 0 to 255".to_owned(),
        other => UserMessageFormatter.format_message(other).into_owned(),
    };
    error.location().map(|at| format!("{text} (line {})", at.line())).unwrap_or(text)
}

/// Reads files and folders as one description, with the manifests that they name.
///
/// # Errors
/// A file is wrong, two describe the same thing, or all of them describe nothing.
pub(super) fn read(paths: &[PathBuf]) -> Result<SiteFile, CliError> {
    let mut all = SiteFile::default();
    for path in paths.iter().map(|path| files_of(path)).collect::<Result<Vec<_>, _>>()?.concat() {
        let wrong = |why: String| {
            CliError::failed(format!("{}: {}.", path.display(), clean(&why)))
                .remedy("for an example: qb site export")
        };
        let parts: Vec<SiteFile> =
            serde_saphyr::from_multiple(&files::read_text(&path, MAX)?).map_err(|e| wrong(yaml_error(&e)))?;
        for mut part in parts {
            for (name, addon) in part.clusters.values_mut().flat_map(|cluster| &mut cluster.addons) {
                let is_of_catalogue = addon.version.is_some() || !addon.options.is_empty();
                match (addon.file.take(), addon.manifest.is_empty(), is_of_catalogue) {
                    (Some(file), true, false) => {
                        let file = path.with_file_name(file.replace('\\', "/"));
                        addon.manifest = files::read_text(&file, MAX)?;
                        manifest_lines(&addon.manifest, &file.display().to_string())?;
                    }
                    (None, false, false) => {
                        let source = format!("{}, manifest of add-on {}", path.display(), clean(name));
                        manifest_lines(&addon.manifest, &source)?;
                    }
                    (None, true, _) => {}
                    _ => {
                        return Err(wrong(format!(
                            "add-on {name} takes `file`, or `manifest`, or `version` and `options`"
                        )));
                    }
                }
            }
            part.clusters.values_mut().for_each(ClusterSpec::add_pod_network);
            all.add(part).map_err(|what| wrong(format!("{what} is described twice")))?;
        }
    }
    if all == SiteFile::default() {
        return Err(CliError::failed("The files describe nothing.").remedy("for an example: qb site export"));
    }
    Ok(all)
}

impl ClusterSpec {
    /// Writes a pod network of the catalogue as what it stands for: none of qb's, and that add-on.
    fn add_pod_network(&mut self) {
        let network = self.cni.as_deref().and_then(|text| text.parse::<PodNetwork>().ok());
        if let Some(PodNetwork { setting, addon: Some(addon) }) = network {
            self.cni = Some(setting.to_string());
            self.addons.entry(addon.to_string()).or_default();
        }
    }
}

impl SiteFile {
    /// Takes over another part. The error names what both describe.
    fn add(&mut self, part: Self) -> Result<(), String> {
        let node = part.nodes.keys().find(|name| self.nodes.contains_key(*name));
        if let Some(name) = node.or(part.clusters.keys().find(|name| self.clusters.contains_key(*name))) {
            return Err(name.clone());
        }
        if part.policy.is_some_and(|policy| self.policy.replace(policy).is_some()) {
            return Err("the policy".to_owned());
        }
        if part.site.is_some_and(|site| *self.site.get_or_insert(site.clone()) != site) {
            return Err("the site's name".to_owned());
        }
        self.nodes.extend(part.nodes);
        self.clusters.extend(part.clusters);
        Ok(())
    }
}
