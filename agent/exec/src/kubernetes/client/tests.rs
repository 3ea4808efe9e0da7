//! Pins the URLs and requests, and what each verb makes of a status.
#![allow(clippy::unwrap_used)]

use std::sync::{Arc, Mutex};

use hyper::{HeaderMap, Method, Uri};

use super::Resource::*;
use super::*;

#[test]
fn urls_are_those_of_kubernetes() {
    let (rbac, certificates) = ("/apis/rbac.authorization.k8s.io/v1", "/apis/certificates.k8s.io/v1");
    for (collection, prefix, rest) in [
        (CertificateSigningRequests.all(), certificates, "certificatesigningrequests"),
        (ClusterRoles.all(), rbac, "clusterroles"),
        (Collection::bindings(None), rbac, "clusterrolebindings"),
        (Collection::bindings(Some("a")), rbac, "namespaces/a/rolebindings"),
        (ConfigMaps.within("a"), "/api/v1", "namespaces/a/configmaps"),
        (DaemonSets.all(), "/apis/apps/v1", "daemonsets"),
        (Deployments.all(), "/apis/apps/v1", "deployments"),
        (
            EndpointSlices.within_version("v1beta1", "a"),
            "/apis/discovery.k8s.io/v1beta1",
            "namespaces/a/endpointslices",
        ),
        (Events.all().fields("type=Warning"), "/api/v1", "events?fieldSelector=type%3DWarning"),
        (Leases.within("a"), "/apis/coordination.k8s.io/v1", "namespaces/a/leases"),
        (Namespaces.all(), "/api/v1", "namespaces"),
        (NetworkPolicies.all(), "/apis/networking.k8s.io/v1", "networkpolicies"),
        (Nodes.all().labels("qb.io/a"), "/api/v1", "nodes?labelSelector=qb.io/a"),
        (PersistentVolumeClaims.all(), "/api/v1", "persistentvolumeclaims"),
        (PersistentVolumes.all(), "/api/v1", "persistentvolumes"),
        (PodDisruptionBudgets.all_in_version("v1beta1"), "/apis/policy/v1beta1", "poddisruptionbudgets"),
        (
            Pods.all().fields("a!=,b=&").labels(""),
            "/api/v1",
            "pods?fieldSelector=a!%3D,b%3D%26&labelSelector=",
        ),
        (ReplicaSets.within("a"), "/apis/apps/v1", "namespaces/a/replicasets"),
        (Roles.within("a"), rbac, "namespaces/a/roles"),
        (Secrets.all(), "/api/v1", "secrets"),
        (Services.all(), "/api/v1", "services"),
        (StatefulSets.all(), "/apis/apps/v1", "statefulsets"),
        (StorageClasses.all(), "/apis/storage.k8s.io/v1", "storageclasses"),
    ] {
        assert_eq!(collection.to_string(), format!("{prefix}/{rest}"));
    }
    assert_eq!(Pods.within("a").named("b").status().0, "/api/v1/namespaces/a/pods/b/status");
    let approval = CertificateSigningRequests.named("a").approval();
    assert_eq!(approval.0, format!("{certificates}/certificatesigningrequests/a/approval"));
    assert_eq!(ClusterRoles.named("qb:a.b-c/?é").0, format!("{rbac}/clusterroles/qb:a.b-c%2F%3F%C3%A9"));
}

/// Connects to a server that records requests and answers all with this status. Its lists have an empty second page.
async fn server(status: u16) -> (Api, Arc<Mutex<Vec<String>>>) {
    let requests = Arc::new(Mutex::new(Vec::new()));
    let shared = Arc::clone(&requests);
    let router =
        axum::Router::new().fallback(move |method: Method, uri: Uri, headers: HeaderMap, body: String| {
            let media =
                headers.get("content-type").or(headers.get("accept")).map_or("", |v| v.to_str().unwrap());
            shared.lock().unwrap().push(format!("{method} {uri} {media} {body}").trim().to_owned());
            let body = match uri.query().unwrap_or_default() {
                query if query.ends_with("continue=") => json!({"items": [1], "metadata": {"continue": "x"}}),
                query if query.contains("watch=") => json!({"type": "ADDED", "object": 2}),
                _ if uri.path() == "/apis/policy" => json!({"preferredVersion": {"version": "v1beta1"}}),
                _ => json!({"items": null, "metadata": {"resourceVersion": "7"}}),
            };
            async move { (StatusCode::from_u16(status).unwrap(), body.to_string()) }
        });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move { axum::serve(listener, router).await });
    (Api::new(Connection::open_plain(address, TIMEOUT).await.unwrap()), requests)
}

#[tokio::test]
async fn verbs_send_the_requests_of_kubernetes() {
    let ((mut api, requests), pod, mut seen) =
        (server(200).await, Pods.within("a").named("b"), Vec::<u8>::new());
    let version = api.for_each(Pods.all(), 5, |item| seen.push(item)).await.unwrap();
    let take = |event: Event<u8>| {
        seen.push(event.object);
        Ok(())
    };
    api.watch(Pods.all().with_bookmarks(), version, TIMEOUT, take).await.unwrap();
    assert_eq!(seen, [1, 2]);
    Pages::tables(Pods.all(), 5, false).next::<List<u8>>(&mut api).await.unwrap();
    Pages::metadata(Pods.all(), 5).next::<List<u8>>(&mut api).await.unwrap();
    let budgets = api.discover(PodDisruptionBudgets).await.unwrap();
    api.create(&budgets, &json!({})).await.unwrap();
    api.patch(&pod, &json!({})).await.unwrap();
    api.log(&pod, "c").await.unwrap();
    api.delete(&pod).await.unwrap();
    let expected = [
        "GET /api/v1/pods?limit=5&continue= application/json",
        "GET /api/v1/pods?limit=5&continue=x application/json",
        "GET /api/v1/pods?allowWatchBookmarks=true&watch=1&timeoutSeconds=30&resourceVersion=7",
        "GET /api/v1/pods?includeObject=None&limit=5&continue= application/json;as=Table;v=v1;g=meta.k8s.io",
        "GET /api/v1/pods?limit=5&continue= application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io",
        "GET /apis/policy application/json",
        "POST /apis/policy/v1beta1/poddisruptionbudgets application/json {}",
        "PATCH /api/v1/namespaces/a/pods/b application/merge-patch+json {}",
        "GET /api/v1/namespaces/a/pods/b/log?container=c&tailLines=200&limitBytes=500000 */*",
        "DELETE /api/v1/namespaces/a/pods/b",
    ];
    assert_eq!(*requests.lock().unwrap(), expected);
}

#[tokio::test]
async fn a_verb_accepts_only_the_status_that_means_nothing_is_left_to_do() {
    for status in [401, 403, 404, 409, 500] {
        let (mut api, pod, body) = (server(status).await.0, Pods.within("a").named("b"), json!({}));
        assert_eq!(api.get(&pod).await.ok(), (status == 404).then_some(Value::Null));
        assert_eq!(api.delete(&pod).await.is_ok(), status == 404);
        assert_eq!(api.try_evict(&pod, &body).await.unwrap().is_none(), status == 404);
        assert_eq!(api.create(&Pods.all(), &body).await.is_ok(), status == 409);
        assert!(api.list::<u8>(&Pods.all()).await.is_err());
        let error = api.patch(&pod, &body).await.unwrap_err();
        let kinds =
            [error.is_unauthorized(), error.is_forbidden(), error.is_not_found(), error.is_conflict()];
        assert_eq!(kinds, [401, 403, 404, 409].map(|code| code == status));
    }
}
