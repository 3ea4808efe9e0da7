//! Drains against a mock of the API server on loopback.

#![allow(clippy::unwrap_used)]

use std::sync::{Arc, Mutex, MutexGuard};

use axum::Json;
use axum::body::Bytes;
use axum::http::{Method, StatusCode, Uri};
use qb_model::drain::OnTimeout;
use qb_model::ids::{Digest, Millis};
use serde_json::{Value, json};

use super::api::NodeApi;
use super::blockers::Options;
use super::controllers::{CHECK_MS, DOWN_MS, SETTLE_MS};
use super::leaving;
use super::state::{BLOCKED_MS, Drain, Replacements, Status};
use super::state_tests::{budget, empty_dir, node, patched, pod, tolerant, unmanaged};
use super::stored::DrainFile;
use crate::host::dir::Dir;
use crate::kubernetes::client::{Api, TIMEOUT};
use crate::security::tls::client::Connection;
use crate::service::progress::StepError;

/// The node `h2`, its pods, and the ReplicaSet `web` with two replicas.
#[derive(Default)]
struct Cluster {
    node: Value,
    pods: Vec<Value>,
    budgets: Vec<Value>,
    leases: Vec<Value>,
    ready: u32,
    lacks_rights: bool,
    lacks_controllers: bool,
    /// The requests that changed something.
    changes: Vec<String>,
}

impl Cluster {
    fn answer(&mut self, method: &str, path: &str, body: &Value) -> (StatusCode, Value) {
        if !self.lacks_controllers && !self.node.is_null() {
            let is_cordoned = self.node["spec"]["unschedulable"] == true;
            self.node["spec"]["taints"] = node(is_cordoned)["spec"]["taints"].clone();
        }
        let found = match (method, Vec::from_iter(path.split('/').skip(1)).as_slice()) {
            ("GET", ["api", "v1", "nodes", "h2"]) => self.node.clone(),
            ("PATCH", ["api", "v1", "nodes", "h2"]) => {
                self.changes.push(format!("unschedulable={}", body["spec"]["unschedulable"]));
                self.node = patched(self.node.take(), body);
                self.node.clone()
            }
            ("GET", ["api", "v1", "pods?fieldSelector=spec.nodeName%3Dh2"]) => json!({"items": self.pods}),
            ("POST", ["api", "v1", "namespaces", "shop", "pods", name, "eviction"]) => {
                return self.evict(name, body);
            }
            ("GET", ["api", "v1", "namespaces", "shop", "pods", name]) => {
                self.pods.iter().find(|pod| pod["metadata"]["name"] == *name).cloned().unwrap_or_default()
            }
            ("DELETE", ["api", "v1", "namespaces", "shop", "pods", name]) => {
                self.changes.push(format!("delete {name}"));
                self.pods.retain(|pod| pod["metadata"]["uid"] != body["preconditions"]["uid"]);
                json!({})
            }
            ("GET", ["apis", ..]) if self.lacks_rights => return (StatusCode::FORBIDDEN, json!({})),
            ("GET", ["apis", "coordination.k8s.io", ..]) => json!({"items": self.leases}),
            ("GET", ["apis", "policy", "v1", "poddisruptionbudgets"]) => json!({"items": self.budgets}),
            ("GET", ["apis", "apps", "v1", "namespaces", "shop", "replicasets", "web"]) => {
                json!({"spec": {"replicas": 2}, "status": {"readyReplicas": self.ready}})
            }
            _ => Value::Null,
        };
        (if found.is_null() { StatusCode::NOT_FOUND } else { StatusCode::OK }, found)
    }

    fn evict(&mut self, name: &str, eviction: &Value) -> (StatusCode, Value) {
        let at = self.pods.iter().position(|pod| pod["metadata"]["name"] == name).unwrap();
        assert_eq!(eviction["deleteOptions"]["preconditions"]["uid"], self.pods[at]["metadata"]["uid"]);
        let app = self.pods[at]["metadata"]["labels"]["app"].as_str().unwrap().to_owned();
        if app == "guarded" {
            let message = format!("the webhook denied it: {} ask the storage team", "x".repeat(900));
            return (StatusCode::BAD_REQUEST, json!({"message": message}));
        }
        if self
            .budgets
            .iter()
            .any(|one| one["metadata"]["name"] == *app && one["status"]["disruptionsAllowed"] == 0)
        {
            let cause = json!({"message": format!("The disruption budget {app} needs more pods")});
            return (StatusCode::TOO_MANY_REQUESTS, json!({"details": {"causes": [cause]}}));
        }
        self.changes.push(format!("evict {name} by {}", eviction["apiVersion"].as_str().unwrap()));
        self.ready -= u32::from(app == "web");
        if !self.pods.remove(at)["spec"]["tolerations"].is_null() {
            self.pods.push(patched(pod(&app, 100 + self.changes.len() as u32), &tolerant()));
        }
        (StatusCode::CREATED, json!({}))
    }
}

struct Fixture {
    cluster: Arc<Mutex<Cluster>>,
    api: NodeApi,
    address: std::net::SocketAddr,
    root: Dir,
    _temp: tempfile::TempDir,
}

impl Fixture {
    async fn new(pods: Vec<Value>, budgets: Vec<Value>) -> Self {
        let cluster = Arc::new(Mutex::new(Cluster {
            node: node(false),
            pods,
            budgets,
            ready: 2,
            ..Cluster::default()
        }));
        let shared = Arc::clone(&cluster);
        let router = axum::Router::new().fallback(move |method: Method, uri: Uri, body: Bytes| {
            let body = serde_json::from_slice(&body).unwrap_or_default();
            let (status, body) = shared.lock().unwrap().answer(method.as_str(), &uri.to_string(), &body);
            async move {
                if uri.path().contains("/hooked-") {
                    // A webhook hangs for longer than the client waits.
                    tokio::time::pause();
                    tokio::time::advance(TIMEOUT * 2).await;
                    tokio::time::resume();
                    std::future::pending::<()>().await;
                }
                (status, Json(body))
            }
        });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move { axum::serve(listener, router).await });
        let api = NodeApi::new(Api::new(Connection::open_plain(address, TIMEOUT).await.unwrap()), "h2");
        let temp = tempfile::tempdir().unwrap();
        let root = Dir::open(&temp.path().canonicalize().unwrap()).unwrap();
        Self { cluster, api, address, root, _temp: temp }
    }

    fn cluster(&self) -> MutexGuard<'_, Cluster> {
        self.cluster.lock().unwrap()
    }

    fn stored(&self) -> Drain {
        DrainFile { root: &self.root, path: "drain.json" }
            .read()
            .unwrap()
            .map(|(_, drain)| drain)
            .unwrap_or_default()
    }

    /// One round for maintenance. Only the file remembers the earlier ones.
    async fn drain(&mut self, now: u64) -> Status {
        self.drain_with(&Options::MAINTENANCE, now).await
    }

    async fn drain_with(&mut self, options: &Options, now: u64) -> Status {
        let (drain, file) = (self.stored(), DrainFile { root: &self.root, path: "drain.json" });
        let store = |drain: &Drain| file.write(Digest([1; 32]), drain);
        self.api.drain(drain, options, Millis(now), store).await.unwrap()
    }

    /// Rounds before `until`, all of which wait for a controller manager that does not run.
    async fn miss_controllers(&mut self, until: u64) {
        self.cluster().lacks_controllers = true;
        for round in 0..until / CHECK_MS {
            let Status::Waiting(text) = self.drain(round * CHECK_MS).await else {
                panic!("it does not wait")
            };
            assert!(text.contains("waits for kube-controller-manager"), "{text}");
        }
    }

    async fn detach(&mut self, order: u8) -> Result<(), StepError> {
        let file = DrainFile { root: &self.root, path: "drain.json" };
        leaving::drain(
            &mut self.api,
            (&"main".parse().unwrap(), Digest([order; 32])),
            &Options::DETACH,
            &file,
            |_| (),
        )
        .await
    }
}

#[tokio::test]
async fn evictions_wait_for_the_controller_manager_even_with_a_stale_taint() {
    for is_tainted in [false, true] {
        let mut site = Fixture::new(vec![pod("web", 1)], vec![]).await;
        site.cluster().node = patched(node(is_tainted), &json!({"spec": {"unschedulable": false}}));
        site.miss_controllers(3 * CHECK_MS).await;
        // The time between two rounds, as during an outage of the API, does not count in full.
        assert!(matches!(site.drain(DOWN_MS).await, Status::Waiting(_)));
        site.cluster().lacks_controllers = false;
        for (now, pods) in [(0, 1), (SETTLE_MS - 1, 1), (SETTLE_MS, 0)] {
            site.drain(DOWN_MS + now).await;
            assert_eq!(site.cluster().pods.len(), pods, "at {now}");
        }
    }
}

#[tokio::test]
async fn a_node_that_was_cordoned_before_waits_for_a_renewal_of_the_lease() {
    let mut site = Fixture::new(vec![pod("web", 1)], vec![]).await;
    let lease = |time: &str| vec![json!({"spec": {"renewTime": time}})];
    site.cluster().node = node(true);
    site.cluster().leases = lease("2027-01-01T00:00:00Z");
    site.miss_controllers(3 * CHECK_MS).await;
    site.cluster().leases = lease("2027-01-01T00:00:30Z");
    for (now, pods) in [(0, 1), (SETTLE_MS, 0)] {
        site.drain(3 * CHECK_MS + now).await;
        assert_eq!(site.cluster().pods.len(), pods, "at {now}");
    }
}

#[tokio::test]
async fn without_a_controller_manager_a_worker_keeps_its_pods_and_tries_again() {
    let mut site = Fixture::new(vec![pod("web", 1)], vec![]).await;
    site.miss_controllers(DOWN_MS).await;
    let Status::TakenBack(report) = site.drain(DOWN_MS).await else { panic!("it goes on") };
    assert!(report.text().starts_with("kube-controller-manager does not respond"), "{report:?}");
    assert_eq!(site.cluster().changes, ["unschedulable=true", "unschedulable=false"]);
    site.cluster().lacks_controllers = false;
    site.drain(2 * DOWN_MS).await;
    assert!(site.cluster().pods.is_empty());
}

#[tokio::test]
async fn without_a_controller_manager_a_control_plane_node_or_a_forced_drain_goes_ahead() {
    let control_plane = json!({"node-role.kubernetes.io/control-plane": ""});
    for (labels, on_timeout) in [(control_plane, OnTimeout::Undo), (json!({}), OnTimeout::Delete)] {
        let mut site = Fixture::new(vec![pod("web", 1)], vec![]).await;
        site.cluster().node["metadata"]["labels"] = labels;
        site.miss_controllers(DOWN_MS).await;
        site.drain_with(&Options { on_timeout, ..Options::MAINTENANCE }, DOWN_MS).await;
        assert_eq!(site.cluster().changes, ["unschedulable=true", "evict web-1 by policy/v1"]);
    }
}

#[tokio::test]
async fn the_pause_of_a_drain_ends_when_its_pods_have_gone() {
    let mut site = Fixture::new(vec![pod("web", 1), pod("web", 2)], vec![]).await;
    assert!(matches!(site.drain(0).await, Status::Waiting(_)));
    // One pod is still there. The other has a successor of the same name, as in a StatefulSet.
    site.cluster().pods = vec![pod("web", 1), patched(pod("web", 2), &json!({"metadata": {"uid": "next"}}))];
    let mut pause = std::pin::pin!(site.api.await_terminated(TIMEOUT * 100));
    assert!(tokio::time::timeout(TIMEOUT / 60, &mut pause).await.is_err());
    site.cluster.lock().unwrap().pods.remove(0);
    tokio::time::timeout(TIMEOUT, pause).await.unwrap();
}

#[tokio::test]
async fn a_pod_that_tolerates_every_taint_is_evicted_once_and_its_replacement_is_awaited() {
    let mut site = Fixture::new(vec![patched(pod("web", 1), &tolerant())], vec![]).await;
    assert_eq!(
        site.drain(0).await,
        Status::Waiting("the drain waits for terminating pods: shop/web-1".into())
    );
    assert_eq!(site.drain(1).await, Status::Drained);
    assert_eq!(site.cluster().pods.len(), 1, "its replacement runs on this node");

    let mut drain = site.stored();
    for _ in 0..2 {
        site.api.uncordon(&mut drain).await.unwrap();
    }
    assert_eq!(
        site.cluster().changes,
        ["unschedulable=true", "evict web-1 by policy/v1", "unschedulable=false"]
    );
    let waiting = "waiting for replacements of evicted pods: shop/replicasets/web (1 of 2 ready)";
    assert_eq!(
        site.api.replacements(&mut drain, Millis(2)).await.unwrap(),
        Replacements::Waiting(waiting.into())
    );
    site.cluster().ready = 2;
    assert_eq!(site.api.replacements(&mut drain, Millis(3)).await.unwrap(), Replacements::Ready);
}

#[tokio::test]
async fn a_drain_that_cannot_end_evicts_nothing_and_leaves_the_cordon_as_it_was() {
    for (was_cordoned, changes) in
        [(false, vec!["unschedulable=true", "unschedulable=false"]), (true, vec![])]
    {
        let pods = vec![pod("web", 1), pod("db", 0), patched(pod("shell", 1), &unmanaged())];
        let mut site = Fixture::new(pods, vec![budget("db", 1, 1)]).await;
        site.cluster().node = node(was_cordoned);
        assert!(matches!(site.drain(0).await, Status::Blocked(_)));
        let Status::TakenBack(report) = site.drain(BLOCKED_MS).await else { panic!("it goes on") };
        assert_eq!(
            report.text(),
            "cannot drain h2: pod shop/shell-1 has no controller; pod shop/db-0 (budget db) has a disruption budget \
             that never allows an eviction; to delete the pods without a controller, order it with --force, and add \
             replicas or relax the budget (or order it with --on-timeout delete)"
        );
        assert_eq!(site.cluster().changes, changes);
    }
}

#[tokio::test]
async fn a_long_refusal_keeps_its_end_and_names_the_log() {
    let mut site = Fixture::new(vec![pod("guarded", 0)], Vec::new()).await;
    let Status::Waiting(text) = site.drain(0).await else { panic!("it does not wait") };
    for part in ["the webhook denied it", "qb node logs NODE", "ask the storage team"] {
        assert!(text.contains(part), "{text}");
    }
}

#[tokio::test]
async fn without_rights_a_drain_goes_on_names_the_budget_and_times_out() {
    let mut site = Fixture::new(vec![pod("db", 0)], vec![budget("db", 1, 1)]).await;
    site.cluster().lacks_rights = true;
    let cause = "pods whose eviction is refused: shop/db-0 (The disruption budget db needs more pods)";
    for now in [0, Options::MAINTENANCE.timeout_ms] {
        assert_eq!(site.drain(now).await, Status::Waiting(format!("the drain waits for {cause}")));
    }
    let Status::TakenBack(report) = site.drain(Options::MAINTENANCE.timeout_ms).await else {
        panic!("it goes on")
    };
    assert_eq!(report.cause(), format!("the drain was held for 30 min by {cause}"));
    assert!(site.stored().lacks_rights);
    assert_eq!(site.cluster().changes, ["unschedulable=true", "unschedulable=false"]);
}

#[tokio::test]
async fn pods_are_deleted_only_after_the_timeout_and_while_that_is_chosen() {
    let mut site = Fixture::new(vec![pod("db", 0)], vec![budget("db", 1, 1)]).await;
    let deletes = Options { timeout_ms: 10, on_timeout: OnTimeout::Delete, ..Options::MAINTENANCE };
    for now in [0, 9, 9, 10] {
        site.drain_with(&deletes, now).await;
    }
    site.drain(11).await;
    assert_eq!(site.cluster().changes, ["unschedulable=true"]);
    site.drain_with(&deletes, 11).await;
    assert_eq!(site.drain_with(&deletes, 12).await, Status::Drained);
    assert_eq!(site.cluster().changes[1..], ["delete db-0"]);
}

#[tokio::test]
async fn an_eviction_without_an_answer_holds_up_no_other_pod_and_times_out() {
    let mut site = Fixture::new(vec![pod("hooked", 1), pod("web", 1)], vec![budget("hooked", 1, 1)]).await;
    site.cluster().lacks_rights = true;
    let end = Options::MAINTENANCE.timeout_ms;
    for now in [0, 0, 0, end] {
        assert!(matches!(site.drain(now).await, Status::Waiting(_)));
        site.api = NodeApi::new(Api::new(Connection::open_plain(site.address, TIMEOUT).await.unwrap()), "h2");
    }
    assert!(matches!(site.drain(end).await, Status::TakenBack(_)));
    assert_eq!(site.cluster().changes[1..], ["evict web-1 by policy/v1", "unschedulable=false"]);
}

#[tokio::test]
async fn nothing_is_changed_unless_the_state_is_stored() {
    let mut site = Fixture::new(vec![pod("web", 1)], vec![]).await;
    for cordoned in [false, true] {
        site.cluster().node = node(cordoned);
        let full = |_: &Drain| Err(StepError::new("the disk is full", ""));
        site.api.drain(Drain::default(), &Options::MAINTENANCE, Millis(0), full).await.unwrap_err();
    }
    assert_eq!(site.cluster().changes, [""; 0]);
}

#[tokio::test]
async fn a_detach_keeps_empty_dir_data_and_says_how_to_discard_it() {
    let mut site = Fixture::new(vec![pod("web", 1), patched(pod("cache", 1), &empty_dir())], vec![]).await;
    site.cluster().node["status"]["nodeInfo"]["kubeletVersion"] = "v1.20.2".into();
    let StepError { text, remedy } = site.detach(1).await.unwrap_err();
    assert_eq!(text, "cannot drain h2: pod shop/cache-1 uses an emptyDir volume");
    assert!(remedy.contains("`qb cluster detach main h2 --delete-emptydir-data`"), "{remedy}");
    assert_eq!(site.cluster().changes, ["unschedulable=true"]);

    site.cluster().pods.pop();
    site.detach(1).await.unwrap();
    assert_eq!(site.cluster().changes[1..], ["evict web-1 by policy/v1beta1"]);

    // The list of an earlier order does not count for a later one.
    site.cluster().pods.push(patched(pod("cache", 2), &empty_dir()));
    assert!(site.detach(2).await.unwrap_err().text.contains("shop/cache-2"));
}

#[tokio::test]
async fn a_dead_or_deleted_node_leaves_without_evictions() {
    let mut site = Fixture::new(vec![patched(pod("cache", 1), &empty_dir())], vec![]).await;
    site.cluster().node["status"]["conditions"][0]["status"] = "Unknown".into();
    site.detach(1).await.unwrap();
    site.cluster().node = Value::Null;
    site.detach(2).await.unwrap();
    assert_eq!(site.cluster().changes, ["unschedulable=true"]);
}

#[test]
fn a_pod_lingers_a_minute_after_its_deletion_whatever_its_grace_period() {
    let pod = |grace_s: i64| json!({"metadata": {"deletionTimestamp": "1970-01-01T01:00:00Z", "deletionGracePeriodSeconds": grace_s}});
    for (grace_s, now_s, expected) in
        [(30, 3_600, false), (30, 3_631, true), (3_600, 60, false), (3_600, 61, true)]
    {
        assert_eq!(
            crate::nodes::drain::api::lingers(&serde_json::from_value(pod(grace_s)).unwrap(), now_s),
            expected,
            "{grace_s} s at {now_s}"
        );
    }
    assert!(!crate::nodes::drain::api::lingers(&Default::default(), 9_999));
}
