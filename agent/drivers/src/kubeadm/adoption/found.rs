//! What a machine reports of the Kubernetes that runs on it. It holds no secret: of flags, only the names.

use qb_model::ids::Digest;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use crate::kube;
use crate::options::inherited;

/// kubeadm's folder of certificates.
pub const PKI: &str = "/etc/kubernetes/pki";
/// Where containerd listens unless it is told otherwise.
const USUAL_SOCKET: &str = "/run/containerd/containerd.sock";
/// The registries that kubeadm names by default.
const USUAL_REGISTRIES: [&str; 2] = ["registry.k8s.io", "k8s.gcr.io"];

/// A machine. This and the types below cross the mesh, so new fields go to their ends.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    /// Another distribution of Kubernetes that runs here, such as k3s.
    pub other: Option<String>,
    /// The running kubelet.
    pub kubelet: Option<Kubelet>,
    /// The name of its Node, from the kubelet's certificate.
    pub name: Option<String>,
    /// The cluster's certificate authority, by [`authority`].
    pub authority: Option<Digest>,
    /// The file in `/etc/cni/net.d` that counts.
    pub pod_network: Option<String>,
    /// The names of released clusters whose directories running containers may still need.
    pub released_as: Vec<String>,
    /// Its control plane, if it has an API server's manifest.
    pub control_plane: Option<ControlPlane>,
    /// The bytes that qb can write before the kubelet evicts pods; none if they use different disks.
    pub room: Option<u64>,
    /// Why a link on the way to its certificates is not followed, and the remedy.
    #[serde(default)]
    pub refused_link: Option<(String, String)>,
}

/// A running kubelet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kubelet {
    /// The paths of kubelet, kubeadm and kubectl, without links.
    pub programs: Vec<String>,
    /// What it does otherwise than kubeadm has it do, as words that follow "its kubelet".
    pub unusual: Option<String>,
    /// The path of its container runtime's socket.
    pub socket: String,
    /// The services that should be active and are not.
    pub inactive: Vec<String>,
    /// Whether dpkg has installed it, and apt may replace it.
    pub is_unheld: bool,
    /// The free bytes below which it evicts pods, if qb's directory is on one of its disks.
    pub evicts_below: u64,
    /// The folder in which it finds the cluster's `ca.crt`, unless that is kubeadm's.
    #[serde(default)]
    pub certificates: Option<String>,
}

/// The control plane on one machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlPlane {
    /// The files of kubeadm's that it lacks, below `/etc/kubernetes`.
    pub missing: Vec<String>,
    /// The tag of its API server's image, without the `v`.
    pub version: String,
    /// The address and port that its API server advertises.
    pub server: String,
    /// The host's directory of etcd's data; none without an etcd that listens where kubeadm has it listen.
    pub etcd_data: Option<String>,
    /// The cluster as its API server shows it, or why it does not.
    pub cluster: Result<Cluster, String>,
    /// Whether its API server encrypts what it stores, with keys that no backup holds.
    pub encrypts: bool,
}

/// The parts of kubeadm's `ClusterConfiguration` that matter here, and the Nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// `controlPlaneEndpoint`; empty for none, like the next two.
    pub endpoint: String,
    /// The pods' networks.
    pub pods: String,
    /// The Services' networks.
    pub services: String,
    /// The registry of the control plane's images, unless it is kubeadm's default.
    pub registry: Option<String>,
    /// The folder of certificates; [`PKI`] if that leads to it.
    pub certificates: String,
    /// Whether etcd runs outside of the cluster.
    pub has_external_etcd: bool,
    /// The components with `extraArgs`, and the names of these.
    pub flags: Vec<(String, Vec<String>)>,
    /// The Nodes.
    pub nodes: Vec<NodeSummary>,
}

/// The summary of a Node object.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSummary {
    /// Its name.
    pub name: String,
    /// Whether it has the label of control plane nodes.
    pub is_control_plane: bool,
    /// The version of its kubelet, without the `v`.
    pub kubelet: String,
    /// Its container runtime, such as `containerd://1.7.24`.
    pub runtime: String,
}

/// What tells clusters apart: a digest of the first certificate in the PEM file of their authority.
pub fn authority(pem: &str) -> Option<Digest> {
    let first = crate::kubeadm::rotation::blocks(pem).into_iter().next()?;
    Some(Digest(Sha256::digest(first.replace('\n', "")).into()))
}

/// The free bytes below which a kubelet with this configuration evicts pods, on a disk of `size` bytes.
pub fn evicts_below(config: &str, size: u64) -> u64 {
    let (config, usual) = (yaml(config), size / 100 * 15);
    let Some(thresholds) = config["evictionHard"].as_object() else { return usual };
    let bytes = |text: &str| {
        let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
        let unit = match unit {
            "%" => size / 100,
            "" => 1,
            "Mi" => 1 << 20,
            "Gi" => 1 << 30,
            "M" => 1_000_000,
            "G" => 1_000_000_000,
            _ => return None,
        };
        // For the kubelet, 100% switches a threshold off.
        Some(if text == "100%" { 0 } else { number.parse::<u64>().ok()?.saturating_mul(unit) })
    };
    let set = ["nodefs.available", "imagefs.available"].into_iter().filter_map(|name| thresholds.get(name));
    set.map(|value| value.as_str().and_then(bytes).unwrap_or(usual)).max().unwrap_or(usual)
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn yaml(text: &str) -> Value {
    crate::yaml::single(text).unwrap_or_default()
}

/// The last value of a flag, written as `--name=value` or as two words.
fn flag<'a>(words: &[&'a str], name: &str) -> Option<&'a str> {
    words.iter().enumerate().rev().find_map(|(at, word)| match word.strip_prefix(name)? {
        "" => words.get(at + 1).copied(),
        rest => rest.strip_prefix('='),
    })
}

impl Kubelet {
    /// The path of the configuration in a kubelet's arguments.
    pub fn config_path(arguments: &[String]) -> Option<&str> {
        flag(&Vec::from_iter(arguments.iter().map(String::as_str)), "--config")
    }

    /// Reads a kubelet's arguments, and the text of that configuration.
    pub fn parse(arguments: &[String], config: &str) -> Self {
        let (words, config) = (Vec::from_iter(arguments.iter().map(String::as_str)), yaml(config));
        let configured = config["containerRuntimeEndpoint"].as_str().filter(|text| !text.is_empty());
        let endpoint = flag(&words, "--container-runtime-endpoint").or(configured).unwrap_or(USUAL_SOCKET);
        let port = flag(&words, "--healthz-port").and_then(|port| port.parse().ok());
        let unusual = if !config.is_object() {
            Some("has no readable file as its --config")
        } else if flag(&words, "--kubeconfig") != Some("/etc/kubernetes/kubelet.conf") {
            Some("does not read /etc/kubernetes/kubelet.conf")
        } else if port.or(config["healthzPort"].as_u64()).is_some_and(|port| port != 10_248) {
            Some("does not report its health at port 10248")
        } else {
            None
        };
        let authority =
            flag(&words, "--client-ca-file").or(config["authentication"]["x509"]["clientCAFile"].as_str());
        let certificates = authority.and_then(|file| file.strip_suffix("/ca.crt"));
        Self {
            certificates: certificates.filter(|folder| *folder != PKI).map(str::to_owned),
            unusual: unusual.map(str::to_owned),
            socket: endpoint.trim_start_matches("unix://").to_owned(),
            ..Self::default()
        }
    }
}

impl ControlPlane {
    /// Reads the manifests of API server and etcd. What they lack stays empty.
    pub fn parse(api_server: &str, etcd: &str) -> Self {
        let (server, etcd) = (yaml(api_server), yaml(etcd));
        let (server_flags, etcd_flags) = (command(&server), command(&etcd));
        let image = text(&server["spec"]["containers"][0]["image"]);
        let listens = |name: &str, port: &str| {
            let mut urls = flag(&etcd_flags, name).unwrap_or_default().split(',');
            urls.any(|url| {
                ["127.0.0.1", "0.0.0.0"].iter().any(|host| url.ends_with(&format!("//{host}:{port}")))
            })
        };
        let mut volumes = etcd["spec"]["volumes"].as_array().into_iter().flatten();
        let data = volumes.find(|volume| volume["name"] == "etcd-data");
        Self {
            missing: Vec::new(),
            version: image.rsplit_once(":v").map(|(_, tag)| tag.to_owned()).unwrap_or_default(),
            server: format!(
                "{}:{}",
                flag(&server_flags, "--advertise-address").unwrap_or_default(),
                flag(&server_flags, "--secure-port").unwrap_or("6443")
            ),
            etcd_data: data.map(|volume| text(&volume["hostPath"]["path"])).filter(|_| {
                listens("--listen-client-urls", "2379") && listens("--listen-metrics-urls", "2381")
            }),
            cluster: Err("it was not asked".to_owned()),
            encrypts: flag(&server_flags, "--encryption-provider-config").is_some(),
        }
    }
}

/// The host's path of the file with the keys for Secrets, from an API server's manifest; none if it encrypts nothing.
pub fn encryption_file(api_server: &str) -> Option<String> {
    let pod = yaml(api_server);
    let inside = flag(&command(&pod), &format!("--{}", inherited::FLAG)).filter(|path| !path.is_empty())?;
    let mounts = pod["spec"]["containers"][0]["volumeMounts"].as_array().into_iter().flatten();
    let on_host = mounts.filter_map(|mount| {
        let rest = inside.strip_prefix(mount["mountPath"].as_str()?.trim_end_matches('/'))?;
        let volume = pod["spec"]["volumes"].as_array()?.iter().find(|one| one["name"] == mount["name"])?;
        let source = volume["hostPath"]["path"].as_str()?.trim_end_matches('/');
        let part = mount["subPath"].as_str().map(|part| format!("/{part}")).unwrap_or_default();
        (rest.is_empty() || rest.starts_with('/')).then(|| (rest.len(), format!("{source}{part}{rest}")))
    });
    // The deepest mount counts.
    Some(on_host.min().map_or_else(|| inside.to_owned(), |(_, path)| path))
}

fn command(pod: &Value) -> Vec<&str> {
    let container = &pod["spec"]["containers"][0];
    let words = ["command", "args"].into_iter().filter_map(|key| container[key].as_array());
    words.flatten().filter_map(Value::as_str).collect()
}

impl Cluster {
    /// Reads the ConfigMap `kubeadm-config`.
    ///
    /// # Errors
    /// It holds no `ClusterConfiguration`.
    pub fn parse(map: &kube::ConfigMap, nodes: Vec<NodeSummary>) -> Result<Self, String> {
        let config = yaml(map.text("ClusterConfiguration"));
        if config["kind"] != "ClusterConfiguration" {
            return Err("the ConfigMap kube-system/kubeadm-config is missing or damaged".to_owned());
        }
        let components = [
            ("kube-apiserver", &config["apiServer"]),
            ("kube-controller-manager", &config["controllerManager"]),
            ("kube-scheduler", &config["scheduler"]),
            ("etcd", &config["etcd"]["local"]),
        ];
        let flags = components.into_iter().filter_map(|(name, component)| {
            // A map up to v1beta3, then a list.
            let names = match &component["extraArgs"] {
                Value::Object(map) => Vec::from_iter(map.keys().cloned()),
                Value::Array(list) => Vec::from_iter(list.iter().map(|one| text(&one["name"]))),
                _ => Vec::new(),
            };
            (!names.is_empty()).then(|| (name.to_owned(), names))
        });
        let registries =
            [&config, &config["etcd"]["local"], &config["dns"]].map(|of| text(&of["imageRepository"]));
        let is_own = |name: &String| !name.is_empty() && !USUAL_REGISTRIES.contains(&name.as_str());
        Ok(Self {
            endpoint: text(&config["controlPlaneEndpoint"]),
            pods: text(&config["networking"]["podSubnet"]),
            services: text(&config["networking"]["serviceSubnet"]),
            registry: registries.into_iter().find(is_own),
            certificates: text(&config["certificatesDir"]),
            has_external_etcd: config["etcd"]["external"].is_object(),
            flags: flags.collect(),
            nodes,
        })
    }
}

impl NodeSummary {
    /// Reads a Node object.
    pub fn parse(node: &kube::Node) -> Self {
        Self {
            name: node.metadata.name.clone(),
            is_control_plane: node.is_control_plane(),
            kubelet: node.kubelet_version().to_owned(),
            runtime: node.status.node_info.container_runtime_version.clone(),
        }
    }
}
