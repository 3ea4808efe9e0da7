//! Reads the cluster for a plan.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Cluster, DrainPreview, lines};
use crate::kubernetes::client::{Api, ApiError, Resource};
use crate::kubernetes::watch::{PAGE_LIMIT, connect_balanced};
use crate::nodes::drain::blockers::Options;
use crate::service::exec::Exec;

/// Time limit of reading the cluster. The agent waits a little longer.
const LIMIT: Duration = Duration::from_secs(20);
/// Objects in a page of a list.
const PAGE: usize = 50;

impl Cluster {
    async fn read(api: Api, drained: BTreeSet<&str>) -> Result<Self, ApiError> {
        let mut api = api.with_timeout(PAGE_LIMIT);
        let pods =
            Resource::Pods.all().fields("spec.nodeName!=,status.phase!=Succeeded,status.phase!=Failed");
        let mut cluster = Self::default();
        api.for_each(Resource::Nodes.all(), PAGE, |node| cluster.nodes.push(node)).await?;
        api.for_each(pods, PAGE, |pod| cluster.add_pod(pod, &drained)).await?;
        api.for_each(Resource::PersistentVolumes.all(), PAGE, |volume| cluster.volumes.push(volume)).await?;
        let budgets = api.discover(Resource::PodDisruptionBudgets).await?;
        api.for_each(budgets, PAGE, |budget| cluster.budgets.push(budget)).await?;
        // These are removed when they would hold a drain.
        cluster.budgets.retain(|budget| !crate::nodes::spread::own_budget::is_own(budget));
        Ok(cluster)
    }
}

impl Exec {
    /// The lines of a plan about these drains.
    ///
    /// # Errors
    /// This machine runs no control plane of the cluster, or its API cannot be read in time.
    pub(crate) async fn plan_drain(&self, request: DrainPreview) -> Result<Vec<String>, String> {
        let DrainPreview { cluster: name, waves, options } = request;
        let drained = waves.iter().flatten().map(String::as_str).collect();
        let read = async { Cluster::read(connect_balanced(&self.0, &name).await?, drained).await };
        let cluster = tokio::time::timeout(LIMIT, read)
            .await
            .map_err(|_| format!("the API did not list all pods within {} s", LIMIT.as_secs()))?
            .map_err(|e| format!("the API cannot be read: {e}"))?;
        // Comparing each pod with each node takes long in a large cluster, and would block other tasks.
        tokio::task::spawn_blocking(move || {
            lines::of(&cluster, name.as_str(), &waves, &Options::from(options))
        })
        .await
        .map_err(|e| e.to_string())
    }
}
