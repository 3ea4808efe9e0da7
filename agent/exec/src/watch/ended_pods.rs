//! Finds pods that ended because their machine shut down, and that others replace.
//!
//! The kubelet marks such pods as failed, and a ReplicaSet makes new ones. The old ones would stay in all lists until
//! Kubernetes has 12,500 ended pods, and look like a fault.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

use super::judge::PodName;
use crate::kube_api::{Api, ApiError, Collection, Resource};

/// Pods of a page: a pod has some KiB.
const PAGE: usize = 50;
/// Most pods of a namespace that are requested one by one. For more, all its failed pods are listed.
const MOST_BY_NAME: usize = 16;
/// What kubelets give as the reason: the pod ran when the shutdown began, or came while it went on. 1.21 says `Shutdown` for both.
const REASONS: [&str; 3] = ["Terminated", "NodeShutdown", "Shutdown"];
/// Selects the pods that have failed.
const FAILED: &str = "status.phase=Failed";
/// Controllers that leave failed pods as they are. Those of a Job are its history.
const OWNER: &str = "ReplicaSet";

#[derive(Debug, Deserialize)]
struct Pod {
    metadata: Meta,
    #[serde(default)]
    status: Status,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Meta {
    name: String,
    namespace: String,
    #[serde(default)]
    owner_references: Vec<Owner>,
}

#[derive(Debug, Deserialize)]
struct Owner {
    kind: String,
}

#[derive(Debug, Default, Deserialize)]
struct Status {
    #[serde(default)]
    phase: String,
    #[serde(default)]
    reason: String,
}

impl Pod {
    /// Whether a shutdown ended it, and its controller has made another one.
    fn is_replaced(&self) -> bool {
        self.status.phase == "Failed"
            && REASONS.contains(&self.status.reason.as_str())
            && self.metadata.owner_references.iter().any(|owner| owner.kind == OWNER)
    }
}

/// The pods of the whole cluster that a shutdown ended and that others replace.
pub(crate) async fn list(api: &mut Api) -> Result<BTreeSet<PodName>, ApiError> {
    ended_among(api, Resource::Pods.all().fields(FAILED)).await
}

async fn ended_among(api: &mut Api, pods: Collection) -> Result<BTreeSet<PodName>, ApiError> {
    let mut ended = BTreeSet::new();
    let take =
        |pod: Pod| ended.extend(pod.is_replaced().then_some((pod.metadata.namespace, pod.metadata.name)));
    api.for_each(pods, PAGE, take).await?;
    Ok(ended)
}

/// Those of the named pods of a namespace that a shutdown ended, and possibly more of that namespace.
async fn ended_of(api: &mut Api, namespace: &str, names: &[&str]) -> Result<BTreeSet<PodName>, ApiError> {
    let pods = || Resource::Pods.within(namespace);
    if names.len() > MOST_BY_NAME {
        return ended_among(api, pods().fields(FAILED)).await;
    }
    let mut ended = BTreeSet::new();
    for name in names {
        ended.extend(ended_among(api, pods().fields(&format!("metadata.name={name}"))).await?);
    }
    Ok(ended)
}

/// Whether a shutdown ended it, for each pod that failed at the last reading. Jobs leave thousands of failed pods, so each
/// is read whole only once.
#[derive(Default)]
pub(super) struct Known(BTreeMap<PodName, bool>);

impl Known {
    /// Those of the `failed` pods that a shutdown ended and that others replace.
    ///
    /// If the API server refuses a request, its pods count as not ended until the next call: they are reported as any failed pod.
    ///
    /// # Errors
    ///
    /// If the connection fails.
    pub(super) async fn ended(
        &mut self,
        api: &mut Api,
        failed: &BTreeSet<PodName>,
    ) -> Result<BTreeSet<PodName>, ApiError> {
        self.0.retain(|pod, _| failed.contains(pod));
        let mut new = BTreeMap::<&str, Vec<&str>>::new();
        for (namespace, name) in failed.iter().filter(|pod| !self.0.contains_key(*pod)) {
            new.entry(namespace).or_default().push(name);
        }
        for (namespace, names) in new {
            match ended_of(api, namespace, &names).await {
                Ok(ended) => self.0.extend(names.into_iter().map(|name| {
                    let pod = (namespace.to_owned(), name.to_owned());
                    let is_ended = ended.contains(&pod);
                    (pod, is_ended)
                })),
                Err(error) if error.is_refusal() => {
                    tracing::debug!(namespace, "cannot read why pods failed: {error}");
                }
                Err(error) => return Err(error),
            }
        }
        Ok(self.0.iter().filter(|(_, is_ended)| **is_ended).map(|(pod, _)| pod.clone()).collect())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
    use std::time::Duration;

    use hyper::StatusCode;
    use serde_json::json;

    use super::*;
    use crate::tls::client::Connection;

    #[tokio::test]
    async fn a_failed_pod_is_read_once_and_again_only_after_a_refusal() {
        let (requests, is_busy) = (Arc::new(AtomicU32::new(0)), Arc::new(AtomicBool::new(true)));
        let (counted, busy) = (Arc::clone(&requests), Arc::clone(&is_busy));
        let router = axum::Router::new().fallback(move || async move {
            counted.fetch_add(1, Ordering::SeqCst);
            let pod = json!({
                "metadata": { "name": "0", "namespace": "shop", "ownerReferences": [{ "kind": OWNER }] },
                "status": { "phase": "Failed", "reason": "Terminated" },
            });
            let is_busy = busy.load(Ordering::SeqCst);
            let status = if is_busy { StatusCode::TOO_MANY_REQUESTS } else { StatusCode::OK };
            (status, json!({ "items": [pod] }).to_string())
        });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move { axum::serve(listener, router).await });
        let mut api = Api::new(Connection::open_plain(address, Duration::from_secs(30)).await.unwrap());
        let pods = |numbers: std::ops::Range<u32>| -> BTreeSet<PodName> {
            numbers.map(|n| ("shop".to_owned(), n.to_string())).collect()
        };
        let mut known = Known::default();
        for (what, refuses, failed, ended, made) in [
            ("refused", true, 0..100, 0..0, 1),
            ("many are listed", false, 0..100, 0..1, 1),
            ("all are known", false, 0..100, 0..1, 0),
            ("few are requested by name", false, 0..103, 0..1, 3),
            ("deleted", false, 1..103, 0..0, 0),
        ] {
            is_busy.store(refuses, Ordering::SeqCst);
            assert_eq!(known.ended(&mut api, &pods(failed)).await.unwrap(), pods(ended), "{what}");
            assert_eq!(requests.swap(0, Ordering::SeqCst), made, "{what}");
        }
    }

    #[test]
    fn only_pods_that_a_shutdown_ended_and_others_replace_are_deleted() {
        for (phase, reason, owner, replaced) in [
            ("Failed", "Terminated", "ReplicaSet", true),
            ("Failed", "NodeShutdown", "ReplicaSet", true),
            ("Failed", "Shutdown", "ReplicaSet", true),
            ("Failed", "Evicted", "ReplicaSet", false),
            ("Failed", "Terminated", "Job", false),
            ("Failed", "Terminated", "Node", false),
            ("Running", "Terminated", "ReplicaSet", false),
        ] {
            let pod = json!({
                "metadata": { "name": "a", "namespace": "b", "ownerReferences": [{ "kind": owner }] },
                "status": { "phase": phase, "reason": reason },
            });
            let pod: Pod = serde_json::from_value(pod).unwrap();
            assert_eq!(pod.is_replaced(), replaced, "{phase} {reason} {owner}");
        }
        let alone = json!({ "metadata": { "name": "a", "namespace": "b" }, "status": { "phase": "Failed", "reason": "Terminated" } });
        assert!(!serde_json::from_value::<Pod>(alone).unwrap().is_replaced(), "nobody replaces it");
    }
}
