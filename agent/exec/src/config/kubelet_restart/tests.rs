#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use axum::Json;
use axum::http::{Method, StatusCode, Uri};
use serde_json::{Value, json};

use super::pods::REPORT_TIME;
use super::released::{CLAIM, VALID_MS};
use super::*;
use crate::kubernetes::client::TIMEOUT;
use crate::security::tls::client::Connection;

const NOW: Millis = Millis(1_800_000_000_000);

fn pod(ready: &str, since: &str) -> Value {
    json!({
        "metadata": {"uid": "a"},
        "spec": {"containers": [{}, {"readinessProbe": {}}]},
        "status": {"conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": since}]},
    })
}

fn probed(pod: &Value) -> ProbedPods {
    let mut pods = ProbedPods::default();
    pods.add(&serde_json::from_value(pod.clone()).unwrap());
    pods
}

/// An API server whose cache never shows a claim.
struct Server {
    address: SocketAddr,
    claims: Arc<Mutex<BTreeMap<String, Value>>>,
}

impl Server {
    async fn start(pod: Value, list_status: StatusCode) -> Self {
        let claims = Arc::new(Mutex::new(BTreeMap::new()));
        let shared = claims.clone();
        let router = axum::Router::new().fallback(move |method: Method, uri: Uri, body: String| async move {
            let (mut claims, name) = (shared.lock().unwrap(), uri.path().rsplit('/').next().unwrap());
            if method == Method::PATCH {
                let mut lease: Value = serde_json::from_str(&body).unwrap();
                lease["metadata"]["name"] = json!(name);
                claims.insert(name.to_owned(), lease);
                claims.retain(|_, lease| lease["metadata"]["labels"][CLAIM].is_string());
            }
            let (status, items) = match name {
                "leases" if uri.query().unwrap().contains("resourceVersion=0") => (list_status, vec![]),
                "leases" => (list_status, claims.values().collect()),
                _ => (StatusCode::OK, vec![&pod]),
            };
            let version = if name == "new" { "v1.35.0" } else { "v1.34.3" };
            (status, Json(json!({"items": items, "status": {"nodeInfo": {"kubeletVersion": version}}})))
        });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move { axum::serve(listener, router).await });
        Self { address, claims }
    }

    async fn connect(&self) -> Api {
        Api::new(Connection::open_plain(self.address, TIMEOUT).await.unwrap())
    }

    /// Whether the turn has the lock; none without a turn.
    async fn take(&self, node: &str, now: Millis) -> Result<Option<bool>, ApiError> {
        Ok(Turn::take_with(&mut self.connect().await, node.to_owned(), now).await?.map(|turn| turn.has_lock))
    }

    fn claimants(&self) -> Vec<String> {
        self.claims.lock().unwrap().keys().cloned().collect()
    }
}

#[tokio::test]
async fn nodes_that_ask_together_get_the_turn_one_at_a_time() {
    let server = Server::start(pod("True", "1"), StatusCode::OK).await;
    let mut waiting = vec!["d", "b", "a", "e", "c"];
    while !waiting.is_empty() {
        let turns = futures::future::join_all(waiting.iter().map(|node| server.take(node, NOW))).await;
        let granted = waiting.iter().zip(turns).filter_map(|(node, turn)| turn.unwrap().map(|_| *node));
        let granted = Vec::from_iter(granted);
        assert_eq!(granted.len(), 1, "{granted:?} of {waiting:?}");
        assert_eq!(server.claimants(), granted);
        released::set_claim(&mut server.connect().await, granted[0], None).await.unwrap();
        waiting.retain(|node| *node != granted[0]);
    }
}

#[tokio::test]
async fn a_claim_blocks_other_nodes_until_it_expires() {
    for (node, now, expected) in [
        ("a", NOW.0, None),
        ("b", NOW.0, Some(true)),
        ("c", NOW.0 + VALID_MS - 1, None),
        ("c", NOW.0 + VALID_MS, Some(true)),
        ("c", NOW.0 - VALID_MS, Some(true)),
    ] {
        let server = Server::start(pod("True", "1"), StatusCode::OK).await;
        assert_eq!(server.take("b", NOW).await.unwrap(), Some(true));
        assert_eq!(server.take(node, Millis(now)).await.unwrap(), expected, "{node} at {now}");
    }
}

#[tokio::test]
async fn the_lock_is_skipped_only_where_it_is_needless_or_forbidden() {
    for (node, pod, status, expected) in [
        ("new", pod("True", "1"), StatusCode::OK, Ok(Some(false))),
        ("a", json!({"spec": {"containers": [{}]}}), StatusCode::OK, Ok(Some(false))),
        ("a", pod("True", "1"), StatusCode::FORBIDDEN, Ok(Some(false))),
        ("a", pod("True", "1"), StatusCode::SERVICE_UNAVAILABLE, Err(())),
    ] {
        let server = Server::start(pod, status).await;
        assert_eq!(server.take(node, NOW).await.map_err(drop), expected, "{status}");
        assert!(server.claimants().is_empty());
    }
}

#[test]
fn a_status_from_before_the_restart_does_not_end_the_wait() {
    let mut deleted = pod("False", "2");
    deleted["metadata"]["deletionTimestamp"] = json!("2");
    for (before, present, waited, expected) in [
        (pod("True", "1"), pod("True", "1"), Duration::ZERO, false),
        (pod("True", "1"), pod("True", "1"), REPORT_TIME, true),
        (pod("True", "1"), pod("False", "2"), REPORT_TIME, false),
        (pod("True", "1"), pod("True", "3"), Duration::ZERO, true),
        (pod("True", "1"), deleted, Duration::ZERO, true),
        (pod("False", "1"), pod("False", "1"), Duration::ZERO, true),
    ] {
        assert_eq!(probed(&before).are_ready_again(&probed(&present), waited), expected, "{present}");
    }
}
