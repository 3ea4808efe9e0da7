//! Actions on the host itself, outside of the cluster's directory. Real Kubernetes needs them. The executor starts a
//! helper for each, which accepts only this closed set.
//!
//! A place is a variant and a clean relative path, so that no text from outside can name a file of the host. Each
//! action documents its check. Applying an action makes its check succeed; it can be interrupted at any point and
//! applied again.

mod adoption;
mod hand_back;
mod kubeadm;
mod place;
mod unit;

use qb_model::ids::{Digest, Generation, HostName, Version};
use qb_model::settings::Subnet;
use serde::{Deserialize, Serialize};

use crate::path::RelPath;

pub use adoption::{Adoption, Expected};
pub use hand_back::HandBack;
pub use kubeadm::{Kubeadm, KubeadmVerb};
pub use place::{HostFile, HostPlace};
pub use unit::{HostUnit, OwnService};

/// A kernel setting below `/proc/sys`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sysctl {
    /// Dotted, as `sysctl` takes it.
    pub key: String,
    /// Its value.
    pub value: String,
}

/// A member in the pod network.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NetworkMember {
    /// Its host name, for messages.
    pub host: HostName,
    /// Its IP address.
    pub address: String,
    /// Its slot. Its pods have the /24 of this number in the pods' network.
    pub slot: u16,
}

/// The desired pod network on this host. Later changes of other members reach the executor separately, and it updates
/// its stored copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PodNetwork {
    /// This node.
    pub own: NetworkMember,
    /// All others, sorted by slot.
    pub peers: Vec<NetworkMember>,
    /// The network of all pods of the cluster.
    pub pods: Subnet,
    /// The network of the hosts' own addresses in the pod network.
    pub overlay: Subnet,
    /// The network of the cluster's Services. Plans of 0.1.0 do not name it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub services: Option<Subnet>,
    /// Whether an add-on sets the network up. Then only the list of members is stored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub external: bool,
}

/// A part of a control plane node: one of its static pods.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Part {
    /// The store.
    Etcd,
    /// The API server.
    ApiServer,
    /// The controller manager.
    ControllerManager,
    /// The scheduler.
    Scheduler,
}

impl Part {
    /// All of them. Each follows the parts that it depends on.
    pub const ALL: [Self; 4] = [Self::Etcd, Self::ApiServer, Self::ControllerManager, Self::Scheduler];

    /// Its name: of its container and its manifest.
    pub fn name(self) -> &'static str {
        match self {
            Self::Etcd => "etcd",
            Self::ApiServer => "kube-apiserver",
            Self::ControllerManager => "kube-controller-manager",
            Self::Scheduler => "kube-scheduler",
        }
    }
}

/// One action on the host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
pub enum HostAction {
    /// Refuses a host that is used otherwise: missing system programs, foreign units, or an `/etc/kubernetes` or
    /// running kubelet of somebody else. Check: nothing of this is found.
    Fit,
    /// Records the state of the host once, before anything of the cluster is installed. Check: the record exists.
    Record,
    /// Refuses a bundle whose kubeadm does not accept the configuration. Check: it accepts it.
    Validate {
        /// The bundle's tree, in the cluster's directory.
        tree: RelPath,
        /// kubeadm's documents for a new cluster and for a join. They hold no secret.
        configuration: String,
    },
    /// Points the link `current` at the unpacked bundle. Check: it points there.
    Select {
        /// The tree, in the cluster's directory.
        tree: RelPath,
    },
    /// Writes files. Each is replaced atomically. Check: content and mode match.
    Files {
        /// The files.
        files: Vec<HostFile>,
    },
    /// Deletes files. Check: none exists.
    Remove {
        /// The files.
        places: Vec<HostPlace>,
    },
    /// Loads kernel modules and changes kernel settings. Check: the settings have these values.
    Settings {
        /// Kernel modules; those that are built into the kernel are skipped.
        modules: Vec<String>,
        /// Kernel settings.
        sysctls: Vec<Sysctl>,
    },
    /// Copies the CNI plugins of the selected tree to `/opt/cni/bin`. Check: their digests match.
    Plugins,
    /// Enables a unit without starting it; kubeadm starts it later. Check: it is enabled, and systemd has loaded the
    /// current version of its file.
    Enable {
        /// The unit.
        unit: HostUnit,
    },
    /// Enables and starts a unit. Restarts it if its files changed. Check: it is enabled and active, and runs with the
    /// current files.
    Start {
        /// The unit.
        unit: HostUnit,
    },
    /// Installs and starts a service. Check: it runs, with a copy of the present program.
    Install {
        /// The service.
        service: OwnService,
    },
    /// Stops and disables a unit. Check: it is neither active nor enabled.
    Stop {
        /// The unit.
        unit: HostUnit,
    },
    /// Imports images of a tree into qb's container runtime. Check: the runtime has them.
    Images {
        /// The tree; none means the selected one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        tree: Option<RelPath>,
        /// Files below `images/` of the tree that are skipped.
        without: Vec<String>,
        /// The pause image that must exist afterwards.
        pause: String,
    },
    /// Sets the pod network up, and restores it after restarts. Check: links, addresses, routes and rules match.
    Network(PodNetwork),
    /// Writes the opened join secret to the files that kubeadm reads. Check: the files exist.
    PlaceSecret {
        /// The opened secret, in the cluster's directory.
        secret: RelPath,
        /// Path of the discovery file.
        discovery: RelPath,
    },
    /// Deletes the secrets that only a join needs. Check: none exists.
    DropSecret {
        /// Their files in the cluster's directory.
        paths: Vec<RelPath>,
    },
    /// Runs kubeadm. [`KubeadmVerb`] describes the checks.
    Kubeadm(Kubeadm),
    /// Saves the state of the node before an upgrade: which tree is selected, and the files that an upgrade changes.
    /// Check: there is a saved state for this upgrade.
    Keep {
        /// The new tree of the upgrade.
        tree: RelPath,
    },
    /// Rolls an upgrade back if there is a saved state for it: restores the files, the selected tree and both units.
    /// Then waits until the old versions run. Check: there is no saved state for this upgrade.
    GoBack {
        /// The new tree of the upgrade.
        tree: RelPath,
        /// The node's name in Kubernetes.
        name: HostName,
        /// IP address and port of its own API server, if it has one.
        server: Option<String>,
        /// Longest wait in seconds, for the API server and for the node each.
        limit_s: u16,
    },
    /// Refuses while another control plane node is unhealthy: a member of the store that does not answer or has not
    /// started, or an API server that is not ready. Check: all are healthy.
    #[serde(rename = "others-well")]
    OthersHealthy,
    /// Restarts a part of this node with its renewed certificates. Refuses like [`HostAction::OthersHealthy`]. Check: it
    /// was restarted after the last renewal.
    RestartPart {
        /// The part.
        part: Part,
        /// Longest wait in seconds until it runs again.
        limit_s: u16,
    },
    /// Checks that this node has the backup with this snapshot, and reads all of it. Check: this was done in this run.
    CheckBackup {
        /// SHA-256 of the snapshot.
        backup: Digest,
    },
    /// Stops the control plane: moves its manifests away from the kubelet and waits until its containers have ended.
    /// Check: it is stopped, or this order has restored the store already.
    Park {
        /// Generation of the order.
        order: Generation,
        /// Longest wait in seconds.
        limit_s: u16,
    },
    /// Restores a snapshot as a store with a single member. The previous data is moved aside. Check: this order has
    /// done it.
    RestoreStore {
        /// SHA-256 of the snapshot.
        backup: Digest,
        /// Generation of the order.
        order: Generation,
        /// Name of the store's member, which is the node's name.
        name: HostName,
        /// Its IP address.
        address: String,
    },
    /// Starts the control plane again: moves back the manifests that [`HostAction::Park`] moved away. Check: none is
    /// left there.
    Unpark,
    /// Deletes the node objects of all other control plane nodes, which are not members of the restored store. Check:
    /// no other exists.
    OnlyControlPlane {
        /// This node's name in Kubernetes.
        name: HostName,
        /// The version of Kubernetes.
        version: Version,
    },
    /// Deletes the node objects of machines that have left since the backup. Check: none is left, and this node has one.
    OnlyMembers {
        /// This node's name in Kubernetes.
        name: HostName,
        /// The names of all members.
        members: Vec<HostName>,
    },
    /// If a restored store is of the version before an upgrade, write into it what that upgrade wrote.
    CatchUp {
        /// The version that the cluster runs.
        version: Version,
        /// kubeadm's configuration for it, in the cluster's directory.
        config: RelPath,
    },
    /// Puts the identity and the store of an adopted backup in place, before kubeadm makes the control plane. The store
    /// has a single member. Check: this order has done it.
    Adopt {
        /// SHA-256 of the snapshot.
        snapshot: Digest,
        /// Generation of the order.
        order: Generation,
        /// Name of the store's member, which is the node's name.
        name: HostName,
        /// Its IP address.
        address: String,
    },
    /// Deletes the node objects of all other nodes: machines of the cluster that the backup was taken of. Check: no other
    /// exists.
    OnlyNode {
        /// This node's name in Kubernetes.
        name: HostName,
        /// The version of Kubernetes.
        version: Version,
    },
    /// Restarts kube-proxy with this cluster's endpoint, and deletes the adopted backup, which holds all secrets of the
    /// cluster. Check: it does not exist.
    DropAdopted,
    /// Waits until this node's own API server reports that it is ready. Check: it does.
    AwaitApi {
        /// IP address and port.
        server: String,
        /// The version that it must have; none accepts any version.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        version: Option<Version>,
        /// Longest wait in seconds.
        limit_s: u16,
    },
    /// Waits until Kubernetes reports the node as ready. Check: it does.
    AwaitNode {
        /// The node's name in Kubernetes.
        name: HostName,
        /// The version that its kubelet must have.
        version: Version,
        /// Longest wait in seconds.
        limit_s: u16,
        /// Whether a node also counts as ready if it lacks nothing but a pod network.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        external_network: bool,
    },
    /// Applies the manifests of the selected tree through the API. Check: applying them would change nothing.
    Manifests,
    /// Flushes all written files to the disk. Check: this was done in this run.
    Sync,
    /// Publishes the cluster's certificate authority to the other members, as the stage's result.
    PublishAuthority,
    /// Removes what `kubeadm reset` leaves on the host: containers, mounts, links, rules, slices, files and settings.
    /// Check: nothing of it is found.
    Clean {
        /// Whether an add-on set the pod network up. Then the files that it added to the CNI directories are deleted,
        /// too.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        external_network: bool,
    },
    /// Compares the host with the recorded state. Check: nothing of the cluster is left.
    Compare,
    /// Does one step of handing the node back as plain kubeadm. It has no separate check.
    HandBack {
        /// The step.
        step: HandBack,
    },
    /// Does one step on a node of an adopted cluster. It has no separate check.
    Adoption {
        /// The step.
        step: Adoption,
    },
}

impl HostAction {
    /// One word for the list of steps.
    pub fn word(&self) -> &'static str {
        match self {
            Self::Fit | Self::Validate { .. } | Self::Compare | Self::OthersHealthy => "check",
            Self::Record | Self::Keep { .. } => "record",
            Self::Select { .. } | Self::Plugins => "bundle",
            Self::Files { .. } => "files",
            Self::Settings { .. } => "kernel",
            Self::Enable { .. } | Self::Start { .. } | Self::Install { .. } => "unit",
            Self::Stop { .. } => "stop",
            Self::Images { .. } => "images",
            Self::Network(_) => "network",
            Self::PlaceSecret { .. } | Self::DropSecret { .. } => "secret",
            Self::Kubeadm(_) => "kubeadm",
            Self::AwaitApi { .. } | Self::AwaitNode { .. } => "wait",
            Self::Manifests => "apply",
            Self::Sync => "sync",
            Self::PublishAuthority => "publish",
            Self::CheckBackup { .. } => "check",
            Self::Park { .. } => "stop",
            Self::RestoreStore { .. } => "restore",
            Self::Unpark => "start",
            Self::Adopt { .. } => "restore",
            Self::CatchUp { .. } => "run",
            Self::OnlyControlPlane { .. } | Self::OnlyNode { .. } | Self::DropAdopted => "remove",
            Self::Clean { .. } => "clean",
            Self::Remove { .. } | Self::OnlyMembers { .. } => "remove",
            Self::GoBack { .. } => "return",
            Self::HandBack { .. } => "release",
            Self::Adoption { .. } => "adopted",
            Self::RestartPart { .. } => "restart",
        }
    }
}
