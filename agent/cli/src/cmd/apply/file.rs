//! The format of the files that describe a site. `input` reads them, and `merge` joins them.

use std::collections::BTreeMap;

use qb_portal::utoipa::{self, ToSchema};
use serde::{Deserialize, Serialize};

use super::origins::Origins;
use crate::cmd::cluster::addon::application::ChartValues;
use crate::cmd::cluster::create::PodNetwork;

/// What a site should have. What is not named here stays as it is.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct SiteFile {
    /// The name of the site that the file is applied to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// Machines by name or fingerprint.
    pub nodes: BTreeMap<String, NodeSpec>,
    /// Clusters by name.
    pub clusters: BTreeMap<String, ClusterSpec>,
    /// The rules that owners set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<PolicySpec>,
    /// Schedule and targets of backups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backups: Option<BackupsSpec>,
    /// Channels and thresholds of alerts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alerts: Option<AlertsSpec>,
    /// The flags of `qb node policy`, such as `window`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub maintenance: BTreeMap<String, String>,
    /// The flags of `qb node drain-policy`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub drains: BTreeMap<String, String>,
    /// The flags of `qb heal set`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub healing: BTreeMap<String, String>,
    /// Makes this file a template of this name for the sites of a fleet. The fields below need one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub template: Option<String>,
    /// What `$(NAME)` stands for. The template's values are defaults.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub values: BTreeMap<String, String>,
    /// The site's labels in the fleet; null removes one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, Option<String>>,
    /// The host names of its machines. The first one founds a new site.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub machines: Vec<String>,
    /// Addresses at which new machines find each other, above all the first machine's. Without any they use mDNS.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<String>,
    /// The public keys whose bundles the site accepts, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub publishers: BTreeMap<String, String>,
    /// Where its keys stand in the files.
    #[serde(skip)]
    pub origins: Origins,
}

/// The backups of a site.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct BackupsSpec {
    /// The flags of `qb backup schedule`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub schedule: BTreeMap<String, String>,
    /// By name: `address`, and the flags of `qb backup target add`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub targets: BTreeMap<String, BTreeMap<String, String>>,
}

/// The alerts of a site.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct AlertsSpec {
    /// By name: `kind`, and the flags of `qb alert channel add`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub channels: BTreeMap<String, BTreeMap<String, String>>,
    /// By rule: `warning` and `critical`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub thresholds: BTreeMap<String, BTreeMap<String, String>>,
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
    /// Such as 1.35.2, or 1.35 for its newest patch. The site must have its bundle.
    pub version: Option<String>,
    /// For a cluster that plain kubeadm made: its machines are adopted, and `watched` or `managed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub adopted: Option<qb_portal::view::AdoptionState>,
    /// The network of pods, such as 10.244.0.0/16.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pods: Option<String>,
    /// The network of Services.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub services: Option<String>,
    /// `qb`, `calico`, `cilium`, `flannel` or `none`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cni: Option<String>,
    /// Your own load balancers in front of the API, as `HOST[:PORT]`. Those that the cluster lacks are added.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub endpoints: Vec<String>,
    /// Its control plane nodes. Without any, the site chooses them among the others.
    pub control_plane: Vec<String>,
    /// Its other nodes.
    pub nodes: Vec<String>,
    /// Machines of the pool that have all these labels join, too.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub selector: BTreeMap<String, String>,
    /// Codes of preflight errors that do not stop an attach or an upgrade.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ignore: Vec<String>,
    /// What `qb cluster options` lists; null resets one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, Option<String>>,
    /// Roles in the cluster, by `ADMIN`, `group-NAME`, or one of these with `/NAMESPACE`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub grants: BTreeMap<String, Option<String>>,
    /// The flags of `qb backup volumes enable`. Any of them turns backups of its volumes on.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub volume_backups: BTreeMap<String, String>,
    /// Groups of nodes by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub groups: BTreeMap<String, GroupSpec>,
    /// Registries, mirrors and the proxy by host; null removes one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = BTreeMap<String, RegistrySpec>)]
    pub registries: BTreeMap<String, Option<RegistrySpec>>,
    /// Add-ons by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub addons: BTreeMap<String, AddonSpec>,
}

/// An add-on: a manifest by one of the first two fields, an application by `chart`, `kustomize` or `files`, or else the
/// one of this name in the catalogue.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct AddonSpec {
    /// The file of its manifest, from the folder of this file on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// The manifest itself.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub manifest: String,
    /// For a plan: the values of the manifest that a template has filled in, one line each.
    #[serde(skip)]
    pub filled: Vec<String>,
    /// Its version in the catalogue. Without one, the cluster keeps what it has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// What `qb cluster addon catalogue NAME` lists; null resets one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, Option<String>>,
    /// A Helm chart, as for `qb cluster addon set --chart`; `version` is then the chart's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub chart: Option<String>,
    /// The URL of the chart's repository.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repo: Option<String>,
    /// Files with values for the chart.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub values_files: Vec<String>,
    /// Values for the chart, which win over those of the files.
    #[serde(skip_serializing_if = "ChartValues::is_empty")]
    #[schema(value_type = Object)]
    pub values: ChartValues,
    /// Further APIs for `.Capabilities` of the chart.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub api_versions: Vec<String>,
    /// Whether the chart is rendered without reading the cluster.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub offline: bool,
    /// A folder with a kustomization.yaml.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kustomize: Option<String>,
    /// Files and folders with manifests of any size, which go into a bundle.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<String>,
    /// The namespace of objects that name none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// Further images for the bundle, or digests for those that are found.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub images: Vec<String>,
    /// Patterns of images that nodes pull themselves.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub skip_images: Vec<String>,
    /// Whether images without a digest or a signature are accepted.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub allow_unverified_images: bool,
    /// The architectures of the images.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub arch: Vec<String>,
    /// How long a version may take to become ready, such as 15m.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout: Option<String>,
}

/// The site's policy.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct PolicySpec {
    /// How many owners must sign what only owners may order.
    #[serde(deserialize_with = "number::<_, _, 255>")]
    pub owners_needed: Option<u8>,
    /// Further actions that need as many.
    pub cosigned: Option<Vec<String>>,
    /// The actions that a browser's key may sign.
    pub browser_actions: Option<Vec<String>>,
}

/// A group of nodes, as for `qb cluster group set`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct GroupSpec {
    /// The machines, by their labels, such as `kind=gpu`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// Selects all members instead.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub all: bool,
    /// Where the groups of a node disagree, the highest priority wins, and then the first name.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "number::<_, _, 65535>")]
    pub priority: Option<u16>,
    /// Labels of the nodes in Kubernetes.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Their taints, each as `KEY=VALUE:EFFECT` or `KEY:EFFECT`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub taints: Vec<String>,
    /// What `qb cluster group settings` lists.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,
}

/// A registry, a mirror or the proxy, with the flags of `qb cluster registry set`. If it has any of the first four fields,
/// they replace the host's settings. If it has any of the others, they replace its login.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RegistrySpec {
    /// The URLs that are asked first, in this order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub mirrors: Vec<String>,
    /// Whether the registry itself is never asked.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub mirrors_only: bool,
    /// The host's certificate authority: a PEM file, or its text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// Whether its certificate is accepted without verification.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub insecure: bool,
    /// The user of the login.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The file with the password.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password_file: Option<String>,
    /// The environment variable with the password.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password_env: Option<String>,
    /// The file with an identity token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token_file: Option<String>,
    /// The PEM file with a client certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_cert: Option<String>,
    /// The PEM file with its key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_key: Option<String>,
}

/// Reads a number of at most `MAX`, with or without quotes: programs that write YAML often add them.
fn number<'de, D: serde::Deserializer<'de>, T: std::str::FromStr, const MAX: u16>(
    from: D,
) -> Result<Option<T>, D::Error> {
    let read = |value: serde_json::Value| {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        text.trim()
            .parse()
            .map_err(|_| serde::de::Error::custom(format!("expected a number from 0 to {MAX}")))
    };
    Option::deserialize(from)?.map(read).transpose()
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

impl ClusterSpec {
    /// Writes a pod network of the catalogue as what it stands for: none of qb's, and that add-on.
    pub(super) fn add_pod_network(&mut self) {
        let network = self.cni.as_deref().and_then(|text| text.parse::<PodNetwork>().ok());
        if let Some(PodNetwork { setting, addon: Some(addon) }) = network {
            self.cni = Some(setting.to_string());
            self.addons.entry(addon.to_string()).or_default();
        }
    }
}

impl SiteFile {
    /// The site's name in lower case.
    pub(super) fn name(&self) -> Option<String> {
        self.site.as_ref().map(|name| name.trim().to_lowercase())
    }
}
