//! Finds pods that ended because their machine shut down, and that others replace.
//!
//! The kubelet marks such pods as failed, and a ReplicaSet makes new ones. The old ones would stay in all lists until
//! Kubernetes has 12,500 ended pods, and look like a fault.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use qb_drivers::kube::Pod;
use tokio::time::Instant;

use super::judge::{PodName, REASONS};
use crate::kubernetes::client::{Api, ApiError, Collection, Resource};

/// Pods of a page: a pod has some KiB.
const PAGE: usize = 50;
/// Most pods of a namespace that are requested one by one. For more, all its failed pods are listed.
const MOST_BY_NAME: usize = 16;
/// How long after a reading a pod that has not ended is read again: its machine may have shut down meanwhile.
const READ_AGAIN: Duration = Duration::from_secs(120);
/// Selects the pods that have failed.
const FAILED: &str = "status.phase=Failed";
/// Controllers that leave failed pods as they are. Those of a Job are its history.
const OWNER: &str = "ReplicaSet";

/// Whether a shutdown ended the pod, and its controller has made another one.
fn is_replaced(pod: &Pod) -> bool {
    pod.status.phase == "Failed"
        && REASONS.contains(&pod.status.reason.as_str())
        && pod.metadata.owner_references.iter().any(|owner| owner.kind == OWNER)
}

/// The pods of the whole cluster that a shutdown ended and that others replace.
pub(crate) async fn list(api: &mut Api) -> Result<BTreeSet<PodName>, ApiError> {
    Ok(replaced(&read(api, Resource::Pods.all().fields(FAILED)).await?))
}

/// What a reading showed of a pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Seen {
    /// A shutdown ended it, and another pod replaces it.
    Replaced,
    /// It has ended for another reason, or nothing replaces it.
    Failed,
    /// It had not ended at this time, like a pod that crashes and restarts.
    Alive(Instant),
}

fn replaced(pods: &BTreeMap<PodName, Seen>) -> BTreeSet<PodName> {
    pods.iter().filter(|(_, seen)| **seen == Seen::Replaced).map(|(pod, _)| pod.clone()).collect()
}

/// Reads a collection of pods in the phase `Failed`.
async fn read(api: &mut Api, failed: Collection) -> Result<BTreeMap<PodName, Seen>, ApiError> {
    let mut pods = BTreeMap::new();
    let take = |pod: Pod| {
        let seen = if is_replaced(&pod) { Seen::Replaced } else { Seen::Failed };
        pods.insert((pod.metadata.namespace, pod.metadata.name), seen);
    };
    api.for_each(failed, PAGE, take).await?;
    Ok(pods)
}

/// Those of the named pods of a namespace that are in the phase `Failed`, and possibly more of that namespace.
async fn read_named(
    api: &mut Api,
    namespace: &str,
    names: &[&str],
) -> Result<BTreeMap<PodName, Seen>, ApiError> {
    let pods = || Resource::Pods.within(namespace);
    if names.len() > MOST_BY_NAME {
        return read(api, pods().fields(FAILED)).await;
    }
    let mut failed = BTreeMap::new();
    for name in names {
        failed.extend(read(api, pods().fields(&format!("metadata.name={name},{FAILED}"))).await?);
    }
    Ok(failed)
}

/// What was read of the pods that seemed to have failed at the last reading. Jobs leave thousands of failed pods, so one
/// that has ended is remembered. It is read again only with its namespace, if that has more than [`MOST_BY_NAME`] pods to read.
#[derive(Default)]
pub(super) struct Known(BTreeMap<PodName, Seen>);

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
        now: Instant,
    ) -> Result<BTreeSet<PodName>, ApiError> {
        let is_stale = |seen: &Seen| matches!(seen, Seen::Alive(at) if now.duration_since(*at) >= READ_AGAIN);
        self.0.retain(|pod, seen| failed.contains(pod) && !is_stale(seen));
        let mut new = BTreeMap::<&str, Vec<&str>>::new();
        for (namespace, name) in failed.iter().filter(|pod| !self.0.contains_key(*pod)) {
            new.entry(namespace).or_default().push(name);
        }
        for (namespace, names) in new {
            match read_named(api, namespace, &names).await {
                Ok(found) => self.0.extend(names.into_iter().map(|name| {
                    let pod = (namespace.to_owned(), name.to_owned());
                    let seen = found.get(&pod).copied().unwrap_or(Seen::Alive(now));
                    (pod, seen)
                })),
                Err(error) if error.is_refusal() => {
                    tracing::debug!(namespace, "cannot read why pods failed: {error}");
                }
                Err(error) => return Err(error),
            }
        }
        Ok(replaced(&self.0))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::ops::Range;
    use std::sync::{Arc, Mutex};

    use axum::extract::Query;
    use hyper::StatusCode;
    use serde_json::json;
    use tokio::net::TcpListener;

    use super::*;
    use crate::security::tls::client::Connection;

    /// An API server with the pods `0` to `102`: a shutdown ended those below `ended`, and those below `alive` have not ended.
    #[derive(Default)]
    struct Server {
        ended: u32,
        alive: u32,
        is_busy: bool,
        requests: u32,
    }

    impl Server {
        fn list(&mut self, selector: &str) -> (StatusCode, String) {
            self.requests += 1;
            let pod = |number: u32| {
                let phase = if (self.ended..self.alive).contains(&number) { "Running" } else { "Failed" };
                let reason = if number < self.ended { "Terminated" } else { "" };
                let fields = [format!("metadata.name={number}"), format!("status.phase={phase}")];
                let owners = json!([{ "kind": OWNER }]);
                selector.split(',').all(|term| fields.iter().any(|field| field == term)).then(|| {
                    json!({
                        "metadata": { "name": number.to_string(), "namespace": "shop", "ownerReferences": owners },
                        "status": { "phase": phase, "reason": reason },
                    })
                })
            };
            let status = if self.is_busy { StatusCode::TOO_MANY_REQUESTS } else { StatusCode::OK };
            (status, json!({ "items": Vec::from_iter((0..103).filter_map(pod)) }).to_string())
        }
    }

    async fn listen() -> (TcpListener, Api) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connection = Connection::open_plain(listener.local_addr().unwrap(), Duration::from_secs(30));
        let api = Api::new(connection.await.unwrap());
        (listener, api)
    }

    fn pods(numbers: Range<u32>) -> BTreeSet<PodName> {
        numbers.map(|n| ("shop".to_owned(), n.to_string())).collect()
    }

    #[tokio::test]
    async fn a_pod_is_read_again_only_after_a_refusal_or_if_it_had_not_ended() {
        let server = Arc::new(Mutex::new(Server::default()));
        let served = Arc::clone(&server);
        let list = move |Query(query): Query<BTreeMap<String, String>>| async move {
            served.lock().unwrap().list(&query["fieldSelector"])
        };
        let (listener, mut api) = listen().await;
        tokio::spawn(async move { axum::serve(listener, axum::Router::new().fallback(list)).await });
        let (mut known, start) = (Known::default(), Instant::now());
        for (what, seconds, is_busy, ended, failed, hidden, requests) in [
            ("refused", 0, true, 1, 0..100, 0..0, 1),
            ("many are listed", 0, false, 1, 0..100, 0..1, 1),
            ("all are known", 0, false, 1, 0..100, 0..1, 0),
            ("few are requested by name", 0, false, 1, 0..103, 0..1, 3),
            ("a shutdown ends a pod that crashed", 119, false, 2, 0..103, 0..1, 0),
            ("the two that were alive are read again", 120, false, 2, 0..103, 0..2, 2),
            ("and then only the other", 240, false, 3, 0..103, 0..3, 1),
            ("deleted", 999, false, 3, 3..103, 0..0, 0),
        ] {
            *server.lock().unwrap() = Server { ended, alive: 3, is_busy, requests: 0 };
            let now = start + Duration::from_secs(seconds);
            assert_eq!(known.ended(&mut api, &pods(failed), now).await.unwrap(), pods(hidden), "{what}");
            assert_eq!(server.lock().unwrap().requests, requests, "{what}");
        }
    }

    #[tokio::test]
    async fn a_lost_connection_fails_the_reading() {
        let (listener, mut api) = listen().await;
        drop(listener.accept().await.unwrap());
        assert!(Known::default().ended(&mut api, &pods(0..1), Instant::now()).await.is_err());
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
            assert_eq!(is_replaced(&pod), replaced, "{phase} {reason} {owner}");
        }
        let alone = json!({ "metadata": { "name": "a", "namespace": "b" }, "status": { "phase": "Failed", "reason": "Terminated" } });
        assert!(!is_replaced(&serde_json::from_value::<Pod>(alone).unwrap()), "nobody replaces it");
    }
}
