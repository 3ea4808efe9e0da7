//! Steps: the closed set of actions on a host. Each can be checked, applied and verified. Each can be applied again
//! after a crash at any point.

use qb_model::ids::Digest;
use serde::{Deserialize, Serialize};

use crate::host_step::HostAction;
use crate::path::RelPath;

/// One idempotent action on a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[display("{:>3}  {:<9}  {}", self.id, self.action.word(), self.title)]
pub struct Step {
    /// Its number in the stage, from 1.
    pub id: u16,
    /// What it does, for people.
    pub title: String,
    /// What it does, for the executor.
    pub action: StepAction,
}

/// A program of the rehearsal that replaces a part of Kubernetes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StandIn {
    /// Replaces the API server and its store.
    ApiServer,
    /// Replaces the kubelet and the pod network.
    NodeService,
}

impl StandIn {
    /// Its name: of the unit, of its files, and the argument that starts it.
    pub fn name(self) -> &'static str {
        match self {
            Self::ApiServer => "api-server",
            Self::NodeService => "node-service",
        }
    }
}

/// A file to write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileSpec {
    /// Its path.
    pub path: RelPath,
    /// Its whole content.
    pub content: String,
    /// Permission bits.
    pub mode: u32,
}

/// A rendered file and the schema in the bundle that it must match.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigCheck {
    /// The rendered file.
    pub file: RelPath,
    /// Path of the schema inside the unpacked bundle.
    pub schema: RelPath,
}

/// A TLS key and its certificate, PEM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TlsFiles {
    /// The private key, written with mode 0600.
    pub key: RelPath,
    /// The certificate.
    pub certificate: RelPath,
}

/// Where the parts of a join secret are written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SecretFiles {
    /// The bootstrap credential.
    pub credential: RelPath,
    /// The authority's certificate.
    pub authority: RelPath,
    /// The serving certificate; none for workers.
    pub serving: Option<TlsFiles>,
    /// The node service's own credential. If it exists and works, the node has joined already.
    pub identity: RelPath,
}

/// What a step does. Paths are relative to the cluster's directory on the node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "kebab-case", deny_unknown_fields)]
pub enum StepAction {
    /// Makes directories of mode 0700.
    Directories {
        /// Their paths.
        paths: Vec<RelPath>,
    },
    /// Unpacks the bundle into `into`/`sha256-<hex>`.
    Unpack {
        /// Digest of its manifest.
        bundle: Digest,
        /// The directory of unpacked bundles.
        into: RelPath,
    },
    /// Writes files. Each is replaced atomically.
    Files {
        /// The files.
        files: Vec<FileSpec>,
    },
    /// Compares rendered files with the bundle's schemas.
    CheckConfig {
        /// The unpacked bundle.
        bundle: RelPath,
        /// The files.
        files: Vec<ConfigCheck>,
    },
    /// Creates the cluster's certificate authority. Its key never leaves the node.
    MakeAuthority {
        /// Common name.
        name: String,
        /// The files to write.
        authority: TlsFiles,
    },
    /// Issues a serving certificate for an address.
    IssueServing {
        /// The authority that issues it.
        authority: TlsFiles,
        /// The files to write.
        serving: TlsFiles,
        /// The IP address that the certificate is valid for.
        address: String,
    },
    /// Gives the node that creates the cluster a credential of its own.
    OwnCredential {
        /// The directory in which the API server looks for offered credentials.
        offers: RelPath,
        /// The file in which the node service looks for its credential.
        into: RelPath,
        /// The API server's certificate authority.
        authority: RelPath,
        /// The node service's own credential. If it exists, there is nothing to do.
        identity: RelPath,
    },
    /// Opens the join secret that was sealed for this node, and writes its parts.
    OpenSecret(SecretFiles),
    /// Records a unit and keeps it running, also across restarts of the agent.
    Unit {
        /// The program.
        stand_in: StandIn,
        /// Its configuration.
        config: RelPath,
        /// Its defaults in the unpacked bundle: times for restart and stop.
        defaults: RelPath,
    },
    /// Waits until an HTTPS request returns status 200. Only the given authority is trusted.
    AwaitReady {
        /// IP address and port.
        server: String,
        /// Path of the URL.
        path: String,
        /// The only trusted authority.
        authority: RelPath,
        /// Longest wait in seconds.
        limit_s: u16,
    },
    /// Waits until the node service reports that it joined.
    AwaitJoined {
        /// The status file of the node service.
        status: RelPath,
        /// Longest wait in seconds.
        limit_s: u16,
    },
    /// Deletes one file.
    Remove {
        /// Its path.
        path: RelPath,
    },
    /// Publishes a file to the other members, as the stage's result. It must hold no secret.
    Publish {
        /// Its path.
        path: RelPath,
    },
    /// Stops a unit and deletes its record.
    StopUnit {
        /// The program.
        stand_in: StandIn,
    },
    /// Removes the node from the API server's registry, if the server answers.
    Deregister {
        /// Its configuration: server, authority and credential.
        config: RelPath,
        /// Longest wait in seconds. After that the node leaves without an answer.
        limit_s: u16,
    },
    /// Deletes the cluster's directory with all its content.
    RemoveTree,
    /// Opens the join secret of a real cluster and stores it for a later step, with mode 0600. Check: it is stored, or
    /// this node has joined.
    OpenKubeSecret {
        /// Where it is stored.
        into: RelPath,
    },
    /// An action on the host itself, done by the executor's helper.
    Host {
        /// The action.
        host: HostAction,
    },
}

impl StepAction {
    /// One word for the list of steps.
    pub fn word(&self) -> &'static str {
        match self {
            Self::Directories { .. } => "directory",
            Self::Unpack { .. } => "bundle",
            Self::Files { .. } => "files",
            Self::CheckConfig { .. } => "check",
            Self::MakeAuthority { .. } | Self::IssueServing { .. } => "pki",
            Self::OwnCredential { .. } | Self::OpenSecret(_) | Self::OpenKubeSecret { .. } => "secret",
            Self::Host { host } => host.word(),
            Self::Unit { .. } => "unit",
            Self::AwaitReady { .. } | Self::AwaitJoined { .. } => "wait",
            Self::Publish { .. } => "publish",
            Self::StopUnit { .. } => "stop",
            Self::Deregister { .. } => "leave",
            Self::Remove { .. } | Self::RemoveTree => "remove",
        }
    }
}
