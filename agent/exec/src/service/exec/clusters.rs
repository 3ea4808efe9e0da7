//! The clusters on this machine: their directories, units and nodes.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use hyper::Method;
use qb_drivers::config::NodeServiceConfig;
use qb_drivers::host_step::HostUnit;
use qb_drivers::{PathError, RelPath, StandIn};
use qb_model::action::NodeRole;
use qb_model::board::SERVICE_STOPPED;
use qb_model::ids::{Name, NodeId};
use serde::{Deserialize, Serialize};

use crate::host::cluster_dir::{NETWORK_FILE, cluster_dir, clusters_below};
use crate::host::dir::Dir;
use crate::host::supervisor::{UnitHealth, UnitKey, read_record};
use crate::kubernetes::services;
use crate::lifecycle::standin::wire::{NodeLine, NodeList};
use crate::security::tls::Client;
use crate::service::exec::inner::RecordedUnit;
use crate::service::exec::{Exec, Inner};
use crate::service::progress::StepError;

/// The kubelet's credential, which exists while this machine is a node of Kubernetes.
const JOINED: &str = "/etc/kubernetes/kubelet.conf";
/// How long an API server may take to list its nodes.
const LIST_LIMIT: Duration = Duration::from_secs(2);
/// Bytes of a configuration or a certificate.
const FILE_BYTES: u64 = 1 << 20;

/// A node that a cluster's API server knows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterNode {
    /// The node.
    pub node: NodeId,
    /// Its host name.
    pub host: String,
    /// Its role.
    pub role: NodeRole,
    /// Whether a heartbeat of it came lately.
    pub ready: bool,
}

impl Exec {
    /// The clusters that have a directory on this machine.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub fn clusters(&self) -> io::Result<Vec<Name>> {
        clusters_below(self.0.root.path())
    }

    /// The state of a cluster's units on this node.
    pub async fn health(&self, cluster: &Name) -> Vec<UnitHealth> {
        if self.is_kubernetes(cluster)
            && let Some(systemd) = self.0.supervisor.systemd()
        {
            let mut units = vec![
                crate::lifecycle::adoption::record::runtime_unit(&self.runtime_socket(cluster)),
                HostUnit::Kubelet.name(),
            ];
            // A node that an older release attached gets these a little later.
            let dir = cluster_dir(cluster).ok().and_then(|at| self.0.root.sub(&at).ok());
            let has = |unit: &HostUnit| {
                dir.as_ref().is_some_and(|dir| services::was_started(dir, *unit).unwrap_or(true))
            };
            units.extend([HostUnit::Balancer, HostUnit::Network].into_iter().filter(has).map(HostUnit::name));
            let mut all = match systemd.health(&units).await {
                Ok(all) => all,
                Err(error) => {
                    tracing::debug!(%cluster, "cannot read the state of units: {error}");
                    return Vec::new();
                }
            };
            // Before kubeadm has written it, nothing has to run yet.
            if Path::new(JOINED).exists() {
                let labels = units.iter().map(|name| name.trim_end_matches(".service"));
                let stopped = labels.filter(|label| all.iter().all(|unit| unit.name != *label));
                let stopped: Vec<_> =
                    stopped.map(|label| UnitHealth::unhealthy(label, SERVICE_STOPPED)).collect();
                all.extend(stopped);
            }
            // Before what is silent: on a host that has lost its address, the API server is.
            all.extend(self.undone_settings(cluster));
            self.add_probes(cluster, &mut all);
            // First, since it is why the kubelet does not run.
            all.splice(0..0, self.renewal_trouble(cluster));
            all.splice(0..0, self.unfinished_address_change(cluster));
            all.extend(self.pod_network_trouble(cluster));
            return all;
        }
        let units = self.0.supervisor.units_of(cluster).await.unwrap_or_else(|error| {
            tracing::debug!(%cluster, "cannot read the state of units: {}", error.text);
            Vec::new()
        });
        units.into_iter().map(|(health, _)| health).collect()
    }

    /// The socket of a cluster's containerd; empty if that is not known, so that it is reported as silent.
    pub(crate) fn runtime_socket(&self, cluster: &Name) -> String {
        self.0
            .dir_of(cluster)
            .and_then(|dir| crate::lifecycle::adoption::record::runtime_socket(&dir).ok())
            .unwrap_or_default()
    }

    /// Whether a cluster on this machine is Kubernetes (driver `kubeadm`) and has its pod network.
    pub(crate) fn is_kubernetes(&self, cluster: &Name) -> bool {
        let at = cluster_dir(cluster).and_then(|dir| dir.join(NETWORK_FILE));
        at.is_ok_and(|at| matches!(self.0.root.mode(&at), Ok(Some(_))))
    }

    /// The nodes that joined a rehearsal cluster, from its API server.
    ///
    /// # Errors
    /// Why the API server does not answer, as text for the member's own state.
    pub async fn nodes(&self, cluster: &Name) -> Result<Vec<ClusterNode>, String> {
        if self.is_kubernetes(cluster) {
            // It knows its nodes by name only, and this process has no credential for it.
            return Err(format!(
                "Kubernetes lists the nodes of {cluster} itself: qb kubectl {cluster} -- get nodes"
            ));
        }
        let client = self.client(cluster).map_err(|e| format!("{cluster}: {e}"))?;
        let answer = client.call(Method::GET, "/nodes", Vec::new(), LIST_LIMIT).await;
        let (status, body) = answer.map_err(|e| e.to_string())?;
        if !status.is_success() {
            return Err(format!("the API server of {cluster} answers {status}"));
        }
        let list: NodeList = serde_json::from_slice(&body).map_err(|e| e.to_string())?;
        let node = |n: NodeLine| ClusterNode { node: n.node, host: n.host, role: n.role, ready: n.ready };
        Ok(list.nodes.into_iter().map(node).collect())
    }

    fn client(&self, cluster: &Name) -> io::Result<Client> {
        let dir = self.0.root.sub(&cluster_dir(cluster).map_err(io::Error::other)?)?;
        let read = |at: &RelPath| dir.read(at, FILE_BYTES)?.ok_or(io::Error::from(io::ErrorKind::NotFound));
        let at = "config/node-service.json".parse().map_err(|e: PathError| io::Error::other(e))?;
        let config: NodeServiceConfig = serde_json::from_slice(&read(&at)?)?;
        let server: SocketAddr = config.server.parse().map_err(io::Error::other)?;
        Client::new(server, &read(&config.authority)?).map_err(io::Error::other)
    }
}

impl Inner {
    /// Fails if a cluster has no directory on this machine.
    pub(crate) fn check_has_cluster(&self, cluster: &Name) -> Result<(), StepError> {
        if cluster_dir(cluster).is_ok_and(|at| self.root.has_dir(&at)) {
            return Ok(());
        }
        Err(StepError::new(
            format!("this machine is not a member of cluster {cluster}"),
            "`qb cluster list` shows the control plane nodes: one of them must do this",
        ))
    }
}

/// The units that are recorded in the directories of clusters.
pub(super) fn recorded_units(root: &Dir) -> io::Result<Vec<RecordedUnit>> {
    let mut all = Vec::new();
    for cluster in clusters_below(root.path())? {
        let dir = Arc::new(root.sub(&cluster_dir(&cluster).map_err(io::Error::other)?)?);
        for stand_in in [StandIn::ApiServer, StandIn::NodeService] {
            if let Some(record) = read_record(&dir, stand_in)? {
                all.push((UnitKey { cluster: cluster.clone(), stand_in }, Arc::clone(&dir), record));
            }
        }
    }
    Ok(all)
}
