//! The driver `kubeadm`: real Kubernetes from a bundle that holds all of it. Container runtime and kubelet are units
//! of the host. The store runs on the control plane nodes. Every node reaches the API servers through its agent's
//! balancer on 127.0.0.1.
//!
//! ```text
//!  prepare      fit, record, unpack, validate, kernel, files, runtime, images, pod network
//!  initialize   kubeadm init, own API ready, manifests, authority published     the first
//!  join         open the secret, kubeadm join, node ready, secret dropped       everybody else
//!  upgrade      the new bundle aside, kubeadm upgrade, switched, node ready     one after the other
//!  restore      the control plane stopped, the store from a backup, started    who holds it
//!  leave        kubeadm reset, stop, clean, compare, remove                     after its release
//!  hand back    copy programs, options into kubeadm's hands, a script for the network   all at once
//!  adopt        check a node of plain kubeadm, then watch it; manage: allow its upgrades
//! ```
//!
//! Invariants: nothing is pulled. No secret is in a plan, an argument or a unit. Every stage ends with its files
//! flushed to the disk. Errors of kubeadm's preflight are ignored by name, and only those that an earlier run of the
//! same stage causes or that qb has checked itself. docs/reference/kubernetes.md says how the sequences were tested.

pub mod adoption;
mod config;
pub mod etcd_member;
mod files;
pub mod hand_back;
pub mod images;
mod join;
pub mod manual_edits;
pub mod own_services;
mod prepare;
mod probes;
mod release;
mod restore;
pub mod rotation;
pub mod shutdown;
mod upgrade;
pub mod upkeep;

use std::net::IpAddr;

use qb_model::action::NodeRole;
use qb_model::assignment::{Assignment, Member, Stage};
use qb_model::ids::Version;
use qb_model::preflight::{Port, Proto, Requirements};
use qb_model::settings::Cni;

use crate::bundle::{self, ArtifactKind};
use crate::host_step::{HostAction, HostUnit, Kubeadm as Run, KubeadmVerb};
use crate::step::{Step, StepAction};
use crate::{Driver, DriverError, Observed, Served};
pub(crate) use files::IMAGES_DELETED;
pub use files::{CONTAINERD_ROOT, CONTAINERD_SOCKET, CONTAINERD_STATE};
use release::Release;

/// TCP port of an API server.
pub const API_SERVER_PORT: u16 = 6443;
/// Where each node reaches an API server: its own balancer.
pub const BALANCER: &str = "127.0.0.1:6444";
/// The executor's directory of clusters on a host where qb was installed from a package.
pub const CLUSTERS: &str = "/var/lib/qb/exec/clusters";

/// Files that a bundle must hold, by their path in the tree. No node starts without them.
pub const PROGRAMS: [&str; 12] = [
    "bin/containerd",
    "bin/containerd-shim-runc-v2",
    "bin/ctr",
    "bin/etcdctl",
    "bin/kubeadm",
    "bin/kubectl",
    "bin/kubelet",
    "bin/runc",
    "cni/bridge",
    "cni/host-local",
    "cni/loopback",
    "cni/portmap",
];

const NAME: &str = qb_model::basics::driver::KUBEADM;
const TAKES: &str = "versions 1.x from 1.20 on";
/// kubeadm's configuration in the cluster's directory.
const CONFIG: &str = "config/kubeadm.yaml";
/// The folder of patches for the control plane's manifests, in the cluster's directory.
pub const PATCHES: &str = "config/patches";
/// The opened join secret, in the cluster's directory.
const SECRET: &str = "secret/join.secret";
/// The file by which a joining node finds the cluster.
const DISCOVERY: &str = "secret/discovery.conf";
/// kubeadm up to 1.30 uses this program to talk to the container runtime.
const CRICTL: &str = "bin/crictl";
/// The phase of kubeadm's `init` and `upgrade` that installs its DNS.
const DNS_PHASE: &str = "addon/coredns";
const MIB: u64 = 1 << 20;
/// Seconds for which a run may make no progress: several times what whole runs took on two slow cores.
const INIT_LIMIT_S: u16 = 300;
const JOIN_LIMIT_S: u16 = 300;
const UPGRADE_LIMIT_S: u16 = 600;
const READY_LIMIT_S: u16 = 180;

/// The kernel settings, by key, that every host of a cluster needs for as long as it is a node.
pub fn kernel_settings() -> [(&'static str, &'static str); 3] {
    files::SYSCTLS
}

/// Whether agents before 0.4.0 refuse this version of Kubernetes, and later ones take it.
pub fn needs_agent_0_4(version: &Version) -> bool {
    Release::of(version).is_some_and(Release::needs_agent_0_4)
}

/// The driver for real Kubernetes.
#[derive(Debug, Clone, Copy, Default)]
pub struct Kubeadm;

impl Driver for Kubeadm {
    fn name(&self) -> &'static str {
        NAME
    }

    fn label(&self) -> Option<&'static str> {
        None
    }

    fn served(&self, port: &Port) -> Served {
        match port.proto {
            Proto::Tcp => Served::Accepts,
            Proto::Udp => Served::Nothing,
        }
    }

    fn requirements(&self, role: NodeRole) -> Requirements {
        let control_plane = role == NodeRole::ControlPlane;
        let port = |proto, port, service: &str| Port { proto, port, service: service.to_owned() };
        let mut ports = vec![port(Proto::Tcp, 10250, "kubelet"), port(Proto::Udp, 8472, "pod network")];
        if control_plane {
            ports.extend([
                port(Proto::Tcp, API_SERVER_PORT, "API server"),
                port(Proto::Tcp, 2379, "etcd"),
                port(Proto::Tcp, 2380, "etcd peers"),
            ]);
        }
        Requirements {
            cores: if control_plane { 2 } else { 1 },
            // 2 GiB and 1 GiB minus what the kernel reserves. kubeadm requires the same of a control plane node.
            memory_bytes: if control_plane { 1_700 * MIB } else { 800 * MIB },
            // Space for two bundles, the unpacked images, and what runs.
            disk_free_bytes: 5 * 1_024 * MIB,
            ports,
            real: true,
        }
    }

    fn supports(&self, version: &Version) -> Result<(), DriverError> {
        release(version).map(drop)
    }

    fn rollback(&self, order: &Assignment) -> Result<Option<HostAction>, DriverError> {
        if order.stage != Stage::Upgrade {
            return Ok(None);
        }
        Compiler::new(order, &Observed::default())?.rollback().map(Some)
    }

    fn ahead(&self, order: &Assignment, observed: &Observed) -> Result<Vec<Step>, DriverError> {
        let compiler = Compiler::new(order, observed)?;
        crate::check_bundle(order, observed)?;
        Ok(numbered(vec![compiler.unpack()?, compiler.images(Some(compiler.tree()?))]))
    }

    fn compile(&self, order: &Assignment, observed: &Observed) -> Result<Vec<Step>, DriverError> {
        if order.driver.as_str() != NAME {
            return Err(DriverError::OtherDriver { driver: NAME, wanted: order.driver.clone() });
        }
        let compiler = Compiler::new(order, observed)?;
        if !matches!(order.stage, Stage::Leave | Stage::Restore | Stage::HandBack) {
            crate::check_bundle(order, observed)?;
            compiler.check_programs()?;
        }
        let actions = match order.stage {
            _ if compiler.is_adopted() => compiler.of_adopted()?,
            Stage::Prepare => compiler.prepare()?,
            Stage::Initialize => compiler.initialize()?,
            Stage::Join => compiler.join()?,
            Stage::Upgrade => compiler.upgrade()?,
            Stage::Leave => compiler.leave()?,
            Stage::Restore => compiler.restore()?,
            Stage::HandBack => compiler.hand_back()?,
            Stage::Adopt | Stage::Manage => compiler.of_adopted()?,
        };
        Ok(numbered(actions))
    }
}

fn numbered(actions: Vec<Action>) -> Vec<Step> {
    (1..).zip(actions).map(|(id, (title, action))| Step { id, title, action }).collect()
}

fn release(version: &Version) -> Result<Release, DriverError> {
    Release::of(version).ok_or_else(|| DriverError::Version {
        driver: NAME,
        version: version.clone(),
        takes: TAKES,
    })
}

type Action = (String, StepAction);

/// An order with the values that are derived from it.
struct Compiler<'a> {
    order: &'a Assignment,
    observed: &'a Observed,
    me: &'a Member,
    release: Release,
    /// The cluster's directory.
    home: String,
}

fn host(title: impl Into<String>, host: HostAction) -> Action {
    (title.into(), StepAction::Host { host })
}

impl<'a> Compiler<'a> {
    fn new(order: &'a Assignment, observed: &'a Observed) -> Result<Self, DriverError> {
        let me = order.member().ok_or_else(|| DriverError::NotAMember {
            cluster: order.cluster.clone(),
            who: order.node.to_string(),
        })?;
        // Leaving must work even if the other members are gone.
        for member in order.members.iter().filter(|m| order.stage != Stage::Leave || m.node == order.node) {
            member.address.parse::<IpAddr>().map_err(|_| DriverError::Address {
                host: member.host.to_string(),
                address: member.address.clone(),
            })?;
        }
        let release = release(&order.version)?;
        Ok(Self { order, observed, me, release, home: format!("{CLUSTERS}/{}", order.cluster) })
    }

    fn is_control_plane(&self) -> bool {
        self.order.role == NodeRole::ControlPlane
    }

    fn refuse(&self, why: &'static str) -> DriverError {
        DriverError::Stage {
            host: self.me.host.to_string(),
            stage: self.order.stage.word(),
            why,
            cluster: self.order.cluster.clone(),
        }
    }

    /// kubeadm up to 1.30 lists images with `crictl`. Control plane nodes need it even if the preflight error is
    /// ignored.
    fn check_programs(&self) -> Result<(), DriverError> {
        if self.release.uses_cri_directly() || !self.is_control_plane() || !self.lacks(CRICTL) {
            return Ok(());
        }
        let version = self.order.version.clone();
        Err(DriverError::Lacks { driver: NAME, version, program: CRICTL })
    }

    fn has_external_network(&self) -> bool {
        self.order.settings.cni == Cni::None
    }

    fn patches_store(&self) -> bool {
        self.is_control_plane() && self.release.store_requests_disk()
    }

    /// Each stage waits for this at the end. If the node has an API server, it must have the new version.
    fn wait_until_ready(&self, version: Option<&Version>) -> Vec<Action> {
        let mut actions = Vec::new();
        if self.is_control_plane() {
            actions.push(self.api_is_ready("wait for this node's API server", version));
        }
        actions.push(self.node_is_ready());
        actions
    }

    fn node_is_ready(&self) -> Action {
        let (name, version) = (self.me.host.clone(), self.order.version.clone());
        let external_network = self.has_external_network();
        host(
            "wait until the node is ready",
            HostAction::AwaitNode { name, version, limit_s: READY_LIMIT_S, external_network },
        )
    }

    fn server(&self) -> String {
        format!("{}:{API_SERVER_PORT}", self.me.address)
    }

    fn api_is_ready(&self, title: &str, version: Option<&Version>) -> Action {
        let (server, version) = (self.server(), version.cloned());
        host(title, HostAction::AwaitApi { server, version, limit_s: READY_LIMIT_S })
    }

    fn leave(&self) -> Result<Vec<Action>, DriverError> {
        let external_network = self.has_external_network();
        Ok(vec![
            // Not `kubeadm reset`: it unmounts before processes have ended, and waits for servers that are gone.
            host("stop the kubelet", HostAction::Stop { unit: HostUnit::Kubelet }),
            host("stop the API server load balancer", HostAction::Stop { unit: HostUnit::Balancer }),
            host("stop the standby for the pod network", HostAction::Stop { unit: HostUnit::Network }),
            host(
                "remove the cluster's files and settings from the host",
                HostAction::Clean { external_network },
            ),
            host("stop the container runtime", HostAction::Stop { unit: HostUnit::Containerd }),
            host("compare the host with its recorded state", HostAction::Compare),
            (format!("remove all files of {}", self.order.cluster), StepAction::RemoveTree),
        ])
    }

    fn run(&self, verb: KubeadmVerb) -> Result<Run, DriverError> {
        let makes_store = matches!(verb, KubeadmVerb::Init | KubeadmVerb::JoinControlPlane);
        let patches = makes_store && self.patches_store();
        Ok(Run {
            verb,
            version: self.order.version.clone(),
            tree: None,
            config: Some(CONFIG.parse()?),
            patches: patches.then(|| PATCHES.parse()).transpose()?,
            ignore: self.ignored(),
            skip_phases: Vec::new(),
            limit_s: JOIN_LIMIT_S,
        })
    }

    /// Errors of kubeadm's preflight to ignore: those that an earlier run of the same stage causes, and those that qb
    /// checks itself. Images come from the bundle, swap is allowed if it is configured, and qb's preflight has checked
    /// the kernel, its options and its control groups.
    fn ignored(&self) -> Vec<String> {
        let mut all: Vec<String> = [
            "DirAvailable--etc-kubernetes-manifests",
            "DirAvailable--var-lib-etcd",
            "FileAvailable--etc-kubernetes-bootstrap-kubelet.conf",
            "FileAvailable--etc-kubernetes-kubelet.conf",
            "FileAvailable--etc-kubernetes-manifests-etcd.yaml",
            "FileAvailable--etc-kubernetes-manifests-kube-apiserver.yaml",
            "FileAvailable--etc-kubernetes-manifests-kube-controller-manager.yaml",
            "FileAvailable--etc-kubernetes-manifests-kube-scheduler.yaml",
            "FileAvailable--etc-kubernetes-pki-ca.crt",
            "ImagePull",
            "Port-10250",
            "Port-10257",
            "Port-10259",
            "Port-2379",
            "Port-2380",
            "Port-6443",
            "Swap",
        ]
        .map(str::to_owned)
        .to_vec();
        if !self.release.uses_cri_directly() && !self.holds(CRICTL) {
            all.push("FileExisting-crictl".to_owned());
        }
        if self.release.refuses_working_hosts() {
            all.push("SystemVerification".to_owned());
        }
        all.sort();
        all
    }

    /// The pause image: the one that the bundle names, else the usual one of this version.
    fn pause(&self) -> String {
        let mut artifacts = self.observed.bundle.iter().flat_map(|bundle| &bundle.artifacts);
        let tag = artifacts.find_map(|artifact| match &artifact.kind {
            ArtifactKind::File(place) => place.path.as_str().strip_prefix(images::PAUSE_FOLDER),
            ArtifactKind::Tar | ArtifactKind::Program => None,
        });
        tag.map_or_else(|| self.release.pause(), |tag| format!("{}/pause:{tag}", self.release.registry()))
    }

    fn has_dns(&self) -> bool {
        self.holds("images/coredns")
    }

    /// Whether the bundle certainly lacks this file. The content of archives is not known.
    fn lacks(&self, path: &str) -> bool {
        let lists_files =
            |b: &bundle::Manifest| b.artifacts.iter().all(|a| matches!(a.kind, ArtifactKind::File(_)));
        self.observed.bundle.as_ref().is_some_and(lists_files) && !self.holds(path)
    }

    /// Whether the bundle has a file whose path starts with this text.
    fn holds(&self, path: &str) -> bool {
        let of = |kind: &ArtifactKind| match kind {
            ArtifactKind::File(place) => place.path.as_str().starts_with(path),
            ArtifactKind::Tar | ArtifactKind::Program => false,
        };
        self.observed.bundle.as_ref().is_some_and(|b| b.artifacts.iter().any(|a| of(&a.kind)))
    }
}
