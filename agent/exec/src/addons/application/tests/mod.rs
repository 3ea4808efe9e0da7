//! Applications against a real API server. Helm 3 is the judge of their objects.

#![allow(clippy::unwrap_used)]

mod chart;
pub(crate) mod cluster;
mod generated;
mod judge;

use serde_json::{Value, json};

use cluster::{Cluster, eventually};

const CRD: &str = "{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: tills.shop.example},
  spec: {group: shop.example, scope: Namespaced, names: {kind: Till, plural: tills}, versions: [{name: v1, served: true, storage: true,
    schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {
      tuning: {type: object, additionalProperties: {type: string}}, size: {type: integer},
      note: {type: string, nullable: true}, free: {type: object, x-kubernetes-preserve-unknown-fields: true}}}}}}}]}}";

/// Objects with a field for each of `keys`. The workloads want no pods, so they need no controller.
fn objects(keys: &[&str]) -> String {
    let map = Value::from_iter(keys.iter().map(|key| (*key, "eA==")));
    let env = Value::from_iter(keys.iter().map(|key| json!({"name": key, "value": "x"})));
    let ports = Value::from_iter(keys.iter().map(|key| json!({"name": key, "port": key.as_bytes()[0]})));
    let labels = Value::from_iter(keys.iter().map(|key| (*key, "x")));
    let meta = format!("metadata: {{name: web, labels: {labels}, annotations: {labels}}}");
    format!(
        "---\n{{apiVersion: apps/v1, kind: Deployment, {meta}, spec: {{replicas: 0, selector: {{matchLabels: {{app: web}}}},
  template: {{metadata: {{labels: {{app: web}}}}, spec: {{containers: [{{name: c, image: web, env: {env}}}]}}}}}}}}
---\n{{apiVersion: v1, kind: Service, {meta}, spec: {{clusterIP: None, ports: {ports}}}}}
---\n{{apiVersion: v1, kind: ConfigMap, {meta}, data: {map}}}
---\n{{apiVersion: v1, kind: Secret, {meta}, data: {map}}}
---\n{{apiVersion: rbac.authorization.k8s.io/v1, kind: Role, {meta}}}
---\n{{apiVersion: shop.example/v1, kind: Till, {meta}, spec: {{tuning: {map}}}}}\n"
    )
}

/// What users see of the objects called `web`, without the marks of qb and of a release's namespace.
fn seen(cluster: &Cluster, kinds: &str, namespace: &str) -> Vec<Value> {
    let all = cluster.get(&format!("{kinds} -n {namespace} --field-selector=metadata.name=web"));
    let shown = |one: &Value| {
        let marks = [
            "qb.addon",
            "qb.io/sealed",
            "meta.helm.sh/release-namespace",
            "deployment.kubernetes.io/revision",
        ];
        let [labels, annotations] = ["labels", "annotations"].map(|field| {
            let all = one["metadata"][field].as_object().unwrap().clone().into_iter();
            Value::from_iter(all.filter(|(key, _)| !marks.contains(&key.as_str())))
        });
        json!([one["kind"], labels, annotations, one["spec"], one["data"], one["type"]])
    };
    all["items"].as_array().unwrap().iter().map(shown).collect()
}

async fn with_crd() -> Cluster {
    let mut cluster = Cluster::start().await;
    cluster.start_controllers();
    cluster.try_run("kubectl create -f -", CRD).unwrap();
    eventually(async || cluster.try_run("kubectl get tills", "")).await;
    cluster
}

#[tokio::test]
async fn versions_after_a_release_of_helm_have_the_objects_that_helm_gives_them() {
    const KINDS: &str = "deployments,services,configmaps,secrets,roles,tills";
    let cluster = with_crd().await;
    for namespace in ["default", "judge"] {
        cluster.helm(namespace, &objects(&["a", "b", "c"]));
        cluster.try_run(&format!("kubectl label -n {namespace} {KINDS} by=hand -l a=x"), "").unwrap();
    }
    for (number, keys) in [(1, ["b", "c"]), (2, ["c", "d"])] {
        let version = cluster.version(number, &objects(&keys), 600);
        eventually(async || cluster.pass(&version, None).await).await;
        cluster.helm("judge", &objects(&keys));
        let ours = seen(&cluster, KINDS, "default");
        assert_eq!((ours.len(), ours), (6, seen(&cluster, KINDS, "judge")), "{keys:?}");
    }
    // What Helm created is not qb's to delete.
    let empty = cluster.version(3, "{apiVersion: v1, kind: ConfigMap, metadata: {name: other}}", 600);
    cluster.pass(&empty, None).await.unwrap();
    assert_eq!(seen(&cluster, KINDS, "default").len(), 6);

    // An order for the bundle that runs, as after an upgrade of the agents, removes nothing.
    let map = "{apiVersion: v1, kind: ConfigMap, metadata: {name: other}, data: {helm: x}}";
    cluster.try_run("kubectl apply --server-side --field-manager=helm -f -", map).unwrap();
    cluster.try_run("kubectl annotate configmap other meta.helm.sh/release-name=shop", "").unwrap();
    let mut again = empty.clone();
    again.ordered.intent.0[0] = 9;
    cluster.pass(&again, None).await.unwrap();
    assert_eq!(cluster.get("configmap other")["data"]["helm"], "x");
}

#[tokio::test]
async fn nulls_and_repeated_entries_are_installed_as_by_helm() {
    let cluster = with_crd().await;
    let manifest = "{apiVersion: shop.example/v1, kind: Till, metadata: {name: web, annotations: {a: b}, finalizers: null},
  spec: {size: null, note: null, unknown: null, tuning: {a: null}, free: {a: null}}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: web, labels: {a: null}}, data: {a: null}}
---
{apiVersion: v1, kind: Secret, metadata: {name: web, labels: {a: null}}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 0, selector: {matchLabels: {app: web}},
  template: {metadata: {labels: {app: web}}, spec: {nodeSelector: null, imagePullSecrets: [{name: a}, {name: a}], containers: [
    {name: c, image: web, env: [{name: A, value: a}, {name: A, value: b}], ports: [{containerPort: 80}, {containerPort: 80}]}]}}}}";
    let version = cluster.version(1, manifest, 600);
    eventually(async || match cluster.pass(&version, None).await {
        Err(error) if !error.remedy.is_empty() => panic!("{error:?}"),
        other => other,
    })
    .await;
    cluster.helm("judge", manifest);
    assert_eq!(cluster.get("till web")["spec"], cluster.get("till web -n judge")["spec"]);
    let env = &cluster.get("deployment web")["spec"]["template"]["spec"]["containers"][0]["env"];
    assert_eq!(*env, json!([{"name": "A", "value": "b"}]));
    assert_eq!(cluster.get("configmap web")["data"], cluster.get("configmap web -n judge")["data"]);

    let misspelled = cluster.version(
        2,
        "{apiVersion: shop.example/v1, kind: Till, metadata: {name: web}, spec: {sise: 1}}",
        600,
    );
    let error = cluster.pass(&misspelled, None).await.unwrap_err();
    assert!(error.text.contains(".spec.sise") && !error.remedy.is_empty(), "{error:?}");
}

fn stateful_set(image: &str) -> String {
    format!(
        "{{apiVersion: apps/v1, kind: StatefulSet, metadata: {{name: db}}, spec: {{selector: {{matchLabels: {{app: db}}}},
  template: {{metadata: {{labels: {{app: db}}}}, spec: {{initContainers: [{{name: i, image: i}}], containers: [{{name: c, image: {image}}}]}}}}}}}}"
    )
}

/// Plays the kubelet: waits until the StatefulSet's pod has this image, and gives it this status.
fn report(cluster: &Cluster, image: &str, status: &Value) -> Result<(), String> {
    let found = cluster.try_run("kubectl get pod db-0 -o jsonpath={.spec.containers[0].image}", "")?;
    if found != image {
        return Err(format!("the pod has the image {found}"));
    }
    let patch = json!({ "status": status });
    cluster.try_run(&format!("kubectl patch pod db-0 --subresource=status -p {patch}"), "").map(drop)
}

fn ready() -> Value {
    json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]})
}

#[tokio::test]
async fn the_broken_pod_of_a_stateful_set_outlives_neither_a_correction_nor_going_back() {
    let mut cluster = Cluster::start().await;
    cluster.start_controllers();
    let [first, good, mut bad] = [(1, "typo"), (2, "good"), (3, "bad")]
        .map(|(number, image)| cluster.version(number, &stateful_set(image), 600));
    let until_pod = async |current, previous, image, status: Value| {
        eventually(async || {
            let passed = cluster.pass(current, previous).await;
            report(&cluster, image, &status).map_err(|error| (error, passed))
        })
        .await;
    };
    until_pod(&first, None, "typo", json!({})).await;
    until_pod(&good, None, "good", ready()).await;
    eventually(async || cluster.pass(&good, None).await).await;

    let patient = bad.clone();
    until_pod(&patient, Some(&good), "bad", json!({})).await;
    bad.ordered.timeout_s = 0;
    until_pod(&bad, Some(&good), "good", ready()).await;
    eventually(async || match cluster.pass(&bad, Some(&good)).await {
        Err(error) if error.text.ends_with("version 2.0.0 runs again") => Ok(()),
        other => Err(other),
    })
    .await;
}

#[tokio::test]
async fn a_post_install_hook_runs_for_a_pod_whose_init_container_waits() {
    let mut cluster = Cluster::start().await;
    cluster.start_controllers();
    let hook = "\n---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: migrated, annotations: {helm.sh/hook: post-install}}}";
    let version = cluster.version(1, &(stateful_set("db") + hook), 0);
    let has_run = async || {
        assert!(cluster.pass(&version, None).await.is_err(), "its pod is not ready");
        cluster.try_run("kubectl get configmap migrated", "")
    };
    assert!(has_run().await.is_err());
    let held = json!({
        "conditions": [{"type": "Initialized", "status": "False"}],
        "initContainerStatuses": [{"name": "i", "state": {"running": {}}}],
    });
    eventually(async || report(&cluster, "db", &held)).await;
    eventually(has_run).await;
    report(&cluster, "db", &ready()).unwrap();
    eventually(async || cluster.pass(&version, None).await).await;
}
