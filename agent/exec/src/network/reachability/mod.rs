//! Whether the pod network of this node works, as seen from inside one of its pods: does the cluster's DNS answer a name,
//! does the API's Service accept a connection, and, on control plane nodes, do pods on other nodes answer? Then
//! the same ways are tried by TCP and with full packets, from the pod and from the host.
//!
//! ```text
//!   each run of the helper of guard/:  network namespace of a pod > DNS, API, other pods > Answers
//!   Answers of several probes > trouble of the unit "pod network", and the nodes that do not answer
//! ```
//! Between those runs, a worker's executor asks the DNS and the API from the host, and starts the helper if one fails.
//!
//! Only networks that qb sets up are asked: in others, a policy may refuse what is asked here. In qb's own, pods that a
//! policy restricts are left out.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | in the executor: keeps what is known, for reports |
//! | `answers.rs` | what answered in one probe, and what follows from several. Pure |
//! | `on_host.rs` | in the helper: enters a pod's network namespace and asks |
//! | `paths.rs` | in the helper: tries TCP and full packets, and concludes what is in their way |
//! | `pings.rs` | in the helper: pings many addresses at once |
//! | `packets.rs` | questions and answers of DNS and ping. Pure |

pub(crate) mod answers;
pub(crate) mod on_host;
mod packets;
mod paths;
mod pings;

use std::collections::BTreeMap;
use std::time::Duration;

use qb_model::board::POD_NETWORK;
use qb_model::ids::Name;
use tokio::time::Instant;

use crate::host::supervisor::UnitHealth;
use crate::service::exec::Exec;
use answers::{Answers, OtherPod};

/// Time limit of the API's Service, of all pings together, and of each question to the DNS.
const LIMIT: Duration = Duration::from_secs(1);

impl Exec {
    /// The pods on other nodes that this one asks.
    pub(crate) fn asked_pods(&self, cluster: &Name) -> Vec<OtherPod> {
        let mut others =
            self.0.pod_networks.lock().get(cluster).map(|network| network.others.clone()).unwrap_or_default();
        let enforced = self.0.watched.lock().get(cluster).and_then(|observed| observed.enforced.clone());
        if let Some(objects) = enforced.filter(|_| !others.is_empty()) {
            let isolated = objects.isolated(&others.iter().map(|pod| pod.address).collect());
            others.retain(|pod| !isolated.contains(&pod.address));
        }
        others
    }

    /// Takes over which pods on other nodes are asked from now on.
    pub(crate) fn ask_pods(&self, cluster: &Name, others: Vec<OtherPod>) {
        self.0.pod_networks.lock().entry(cluster.clone()).or_default().others = others;
    }

    /// Records the result of a probe.
    pub(crate) fn record_pod_network_probe(&self, cluster: &Name, answers: &Answers) {
        self.0.pod_networks.lock().entry(cluster.clone()).or_default().add(answers, Instant::now());
    }

    /// What pods of this node do not reach, as if the pod network were a service.
    pub(crate) fn pod_network_trouble(&self, cluster: &Name) -> Option<UnitHealth> {
        let networks = self.0.pod_networks.lock();
        let trouble = networks.get(cluster)?.trouble(Instant::now())?;
        Some(UnitHealth::unhealthy(POD_NETWORK, trouble))
    }

    /// The nodes whose pods this one reaches only in part, each with the state of its fault.
    pub(crate) fn blocked_nodes(&self, cluster: &Name) -> BTreeMap<String, String> {
        self.0.pod_networks.lock().get(cluster).map(|n| n.blocked_nodes(Instant::now())).unwrap_or_default()
    }

    /// The nodes whose pods do not answer those of this one.
    pub(crate) fn unreached_nodes(&self, cluster: &Name) -> Vec<String> {
        self.0.pod_networks.lock().get(cluster).map(|n| n.silent_nodes(Instant::now())).unwrap_or_default()
    }
}
