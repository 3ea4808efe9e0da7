//! What this node has seen of one cluster. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use qb_model::board::{KubernetesHealth, Measure};
use qb_model::ids::Millis;
use qb_model::inspection::Workloads;

use super::member::{StoreFigures, StoreHealth};
use crate::nodes::membership::Membership;

/// A service that was started lately, or is started anew by an upgrade, fails one probe.
const FAILED_PROBES: u32 = 2;

/// The latest results of all probes and readings.
#[derive(Debug, Default)]
pub(crate) struct Observed {
    /// What the cluster's API said last, on control plane nodes.
    pub(crate) health: Option<KubernetesHealth>,
    /// The same at length.
    pub(super) workloads: Workloads,
    /// The cluster's last change that the agent reported.
    pub(super) changed: Millis,
    /// The cluster's members, once the agent has sent them.
    pub(crate) members: Option<Membership>,
    /// Whether the API is to be read often until the cluster is healthy, as after a change.
    pub(super) is_recovering: bool,
    /// Until when services of this node may be down because this executor restarts them.
    pub(super) restarts_until: Option<Instant>,
    /// When such work failed, unless it has succeeded since.
    pub(super) restart_failed: Option<Instant>,
    /// How this node's member of the store is.
    pub(super) store: StoreHealth,
    /// Whether a check has found its data damaged, since it was last well.
    pub(crate) is_store_damaged: bool,
    /// What that member measures.
    pub(super) figures: StoreFigures,
    /// What the helper measured on the host.
    pub(crate) of_host: Vec<Measure>,
    /// Why network policies are not followed.
    pub(crate) of_policies: Option<Measure>,
    /// Why the cluster's options are not applied.
    pub(crate) of_options: Option<Measure>,
    /// Why the registries cannot be applied.
    pub(crate) of_registries: Option<Measure>,
    /// The options in the cluster's store that nobody signed in this site.
    pub(crate) unsigned_options: Option<Measure>,
    /// What is remembered of the groups of nodes.
    pub(crate) groups: crate::config::groups::memory::Memory,
    /// The objects from which this node's rules for network policies were made; none without policies.
    pub(crate) enforced: Option<Arc<crate::network::policies::rules::Cluster>>,
    /// Services that fail their probe: how often in a row, and how.
    failing: BTreeMap<&'static str, (u32, String)>,
}

impl Observed {
    /// Whether the store has reached its quota, and refuses writes.
    pub(crate) fn store_is_full(&self) -> bool {
        self.store.trouble().is_some_and(|trouble| trouble.contains("NOSPACE"))
    }

    /// Whether this node's etcd member does not answer, or reports an alarm.
    pub(crate) fn store_is_unwell(&self) -> bool {
        self.store.trouble().is_some()
    }

    /// Whether this node's etcd member does not answer.
    pub(crate) fn store_is_silent(&self) -> bool {
        self.store.trouble() == Some(qb_model::board::STORE_SILENT)
    }

    /// Records a probe of a service.
    pub(super) fn probed(&mut self, service: &'static str, result: Result<(), String>) {
        let before = self.failing.remove(service).map_or(0, |(count, _)| count);
        self.failing.extend(result.err().map(|how| (service, (before.saturating_add(1), how))));
    }

    /// What is wrong with a service whose process exists.
    pub(crate) fn trouble(&self, service: &str) -> Option<&str> {
        self.failing.get(service).filter(|(count, _)| *count >= FAILED_PROBES).map(|(_, how)| how.as_str())
    }
}
