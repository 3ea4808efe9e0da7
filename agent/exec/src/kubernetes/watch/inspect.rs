//! What is read of a cluster only on request: its warnings, and the last lines of containers that fail.

use std::time::Duration;

use qb_drivers::kube::Pod;
use qb_model::board::Subject;
use qb_model::ids::Name;
use qb_model::inspection::{Warning, Workloads};
use tokio::time::timeout;

use super::objects::{Event, failing_container};
use super::{PAGE_LIMIT, connect};
use crate::host::redact::last_lines;
use crate::kubernetes::client::{Api, ApiError, Resource};
use crate::kubernetes::control_plane::ControlPlane;
use crate::service::exec::Exec;

/// Most warnings that are reported.
const WARNINGS: usize = 100;
/// Most pods whose lines are read.
const LOGS: usize = 10;
/// How long all of these may take: a kubelet may be frozen.
const LOGS_LIMIT: Duration = Duration::from_secs(2);

impl Exec {
    /// The last reading of a cluster at length. Logs are those of failing pods only: the agent cannot choose any.
    pub(crate) async fn workloads(&self, cluster: &Name, with_logs: bool) -> Result<Workloads, String> {
        let node = ControlPlane::find(&self.0, cluster).ok_or("this machine is not a control plane node")?;
        let read = self.0.watched.lock().get(cluster).map(|observed| observed.workloads.clone());
        let mut workloads =
            read.filter(|read| read.read.0 > 0).ok_or("the cluster's API was not read yet")?;
        let mut api = connect(&node).await.map_err(|e| e.to_string())?.with_timeout(PAGE_LIMIT);
        workloads.warnings = warnings(&mut api).await.map_err(|e| e.to_string())?;
        let pods = workloads.troubles.iter_mut().filter_map(|(trouble, lines)| {
            let Subject::Pod(namespace, pod) = trouble.subject() else { return None };
            Some(((namespace, pod), lines))
        });
        let pods: Vec<_> = pods.take(if with_logs { LOGS } else { 0 }).collect();
        let read_logs = async {
            for ((namespace, pod), lines) in pods {
                *lines = log(&mut api, namespace, pod).await.unwrap_or_default();
            }
        };
        if timeout(LOGS_LIMIT, read_logs).await.is_err() {
            tracing::debug!(%cluster, "some kubelets did not send the logs of their pods in time");
        }
        Ok(workloads)
    }
}

/// The newest warning events of all namespaces.
pub(super) async fn warnings(api: &mut Api) -> Result<Vec<Warning>, ApiError> {
    let mut newest: Vec<Warning> = Vec::new();
    api.for_each(Resource::Events.all().fields("type=Warning"), 200, |event: Event| {
        let warning = Warning::from(event);
        newest.insert(newest.partition_point(|other| other.last > warning.last), warning);
        newest.truncate(WARNINGS);
    })
    .await?;
    Ok(newest)
}

/// The last lines of a pod's failing container; none if it never ran.
async fn log(api: &mut Api, namespace: &str, pod: &str) -> Option<Vec<String>> {
    let object = Resource::Pods.within(namespace).named(pod);
    let pod: Pod = api.find(&object).await.ok()??;
    Some(last_lines(&api.log(&object, failing_container(&pod)?).await.ok()?))
}
