//! Add-ons against a simulated kubectl. Object names are unique, so the simulation needs no namespaces in its keys.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use futures::future::BoxFuture;
use serde_json::json;

use super::*;
use crate::host::dir::Dir;
use crate::host::programs::{Call, Programs};
use crate::host::status::StatusFile;
use crate::lifecycle::cleanup::tests::NotedUnits;

#[path = "application_tests.rs"]
mod application_tests;
#[path = "job_tests.rs"]
mod job_tests;

const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
const UNKNOWN: &str = "error: no matches for kind \"Foo\" in version \"v1\"\nensure CRDs are installed first";

#[derive(Default)]
struct Cluster {
    /// By name.
    objects: BTreeMap<String, Value>,
    /// Counts requests, and gives times and UIDs.
    clock: u32,
    jobs_created: u32,
    /// kubectl fails with this output if it has this argument.
    fails: Option<(&'static str, &'static str)>,
    /// The executor is killed after this many further calls.
    calls_left: Option<u32>,
}

fn name(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap()
}

impl Cluster {
    fn apply(&mut self, manifest: &Value) -> Result<Value, String> {
        self.clock += 1;
        let now = format!("{:06}", self.clock);
        let mut new = manifest.clone();
        new["metadata"]["annotations"][LAST_APPLIED] = manifest.to_string().into();
        new["metadata"]["uid"] = now.as_str().into();
        new["metadata"]["creationTimestamp"] = now.as_str().into();
        let labels = manifest["metadata"]["labels"].as_object().into_iter().flatten();
        let labels: BTreeMap<_, _> = labels.map(|(key, _)| (format!("f:{key}"), json!({}))).collect();
        new["metadata"]["managedFields"] = json!([
            {"manager": "kubectl-client-side-apply", "time": now, "fieldsV1": {"f:metadata": {"f:labels": labels}}}
        ]);
        match self.objects.get(name(manifest)) {
            Some(old) if old["metadata"]["annotations"] == new["metadata"]["annotations"] => {
                return Ok(old.clone());
            }
            Some(old) if old["kind"] == "Job" && old["spec"] != new["spec"] => {
                return Err(
                    "The Job is invalid: spec.template: Invalid value: core.Pod{}: field is immutable".into(),
                );
            }
            Some(old) => {
                for field in ["uid", "creationTimestamp"] {
                    new["metadata"][field] = old["metadata"][field].clone();
                }
                new["status"] = old["status"].clone();
            }
            None if new["kind"] == "CustomResourceDefinition" => {
                new["status"] = json!({"conditions": [{"type": "Established", "status": "True"}]});
            }
            None => self.jobs_created += u32::from(new["kind"] == "Job"),
        }
        self.objects.insert(name(manifest).to_owned(), new.clone());
        Ok(new)
    }

    fn content(&self, is_inside: impl Fn(&Value) -> bool) -> String {
        let line = |object: &Value| {
            let meta = &object["metadata"];
            let owner = &meta["ownerReferences"][0]["uid"];
            let fields = [&object["apiVersion"], &object["kind"], &meta["name"], &meta["uid"], owner];
            fields.map(|field| field.as_str().unwrap_or_default()).join("\t") + "\t\t\n"
        };
        self.objects.values().filter(|object| is_inside(object)).map(line).collect()
    }

    fn answer(&mut self, args: &[&str], input: &[u8]) -> Result<String, String> {
        let mut input = records::objects(input).unwrap();
        if let Some((_, output)) = self.fails.filter(|(word, _)| args.contains(word)) {
            return Err(output.to_owned());
        }
        if args[0] != "label" && input.iter().any(|object| object["kind"] == "Foo") {
            if args[0] == "apply" {
                for object in input.iter().filter(|object| object["kind"] != "Foo") {
                    self.apply(object)?;
                }
            }
            return Err(UNKNOWN.to_owned());
        }
        let found: Vec<Value> = match args {
            ["label", .., label] => {
                let (key, value) = label.split_once('=').unwrap();
                input.iter_mut().for_each(|object| object["metadata"]["labels"][key] = value.into());
                input
            }
            ["apply", ..] => input.iter().map(|object| self.apply(object)).collect::<Result<_, _>>()?,
            ["create" | "replace", ..] => {
                self.objects.extend(input.into_iter().map(|record| (name(&record).to_owned(), record)));
                return Ok(self.clock.to_string());
            }
            ["get", "configmap", record, ..] => self.objects.get(*record).cloned().into_iter().collect(),
            ["get", "configmaps", ..] => self.objects.values().cloned().collect(),
            ["get", "--ignore-not-found", ..] => {
                let served = |wanted: &Value| {
                    let mut object = self.objects.get(name(wanted))?.clone();
                    object["apiVersion"] = wanted["apiVersion"].clone();
                    Some(object)
                };
                input.iter().filter_map(served).collect()
            }
            ["api-resources", ..] => return Ok("all\n".to_owned()),
            ["get", _, "--all-namespaces", ..] => {
                return Ok(self.content(|object| object["kind"] == "Counter"));
            }
            ["get", "all", scope, ..] => {
                let namespace = scope.strip_prefix("--namespace=").unwrap();
                return Ok(self.content(|object| object["metadata"]["namespace"] == namespace));
            }
            ["delete", "configmap", record, ..] => self.objects.remove(*record).into_iter().collect(),
            ["delete", ..] => input.iter().filter_map(|object| self.objects.remove(name(object))).collect(),
            other => panic!("{other:?}"),
        };
        Ok(addons::list(found).unwrap_or_default())
    }
}

struct Kubectl(Arc<Mutex<Cluster>>);

impl Programs for Kubectl {
    fn run(&self, call: Call) -> BoxFuture<'_, Result<Output, StepError>> {
        Box::pin(async move {
            let args: Vec<&str> = call.args[2..].iter().map(String::as_str).collect();
            let mut cluster = self.0.lock().unwrap();
            if let Some(left) = &mut cluster.calls_left {
                *left = left.checked_sub(1).ok_or_else(|| StepError::new("killed", "again"))?;
            }
            Ok(match cluster.answer(&args, &call.input) {
                Ok(text) => Output { status: Some(0), stdout: text.into_bytes(), tail: String::new() },
                Err(tail) => Output { status: Some(1), stdout: Vec::new(), tail },
            })
        })
    }
}

struct Fixture {
    _temp: tempfile::TempDir,
    host: Host,
    cluster: Arc<Mutex<Cluster>>,
}

impl Fixture {
    fn new() -> Self {
        let (temp, cluster) = (tempfile::tempdir().unwrap(), Arc::new(Mutex::new(Cluster::default())));
        let host = Host {
            cluster: "c1".parse().unwrap(),
            dir: Dir::create(&temp.path().join("cluster")).unwrap(),
            root: Dir::create(&temp.path().join("root")).unwrap(),
            programs: Box::new(Kubectl(cluster.clone())),
            units: Box::<NotedUnits>::default(),
            status: StatusFile::default(),
        };
        Self { _temp: temp, host, cluster }
    }

    fn cluster(&self) -> MutexGuard<'_, Cluster> {
        self.cluster.lock().unwrap()
    }

    /// Sets an add-on; with no objects, removes it.
    async fn set_named(&self, addon: &str, objects: &[Value]) -> Result<(), StepError> {
        let manifest = (!objects.is_empty()).then(|| objects.iter().map(Value::to_string).collect());
        update(
            &self.host,
            &Addon { name: addon.parse().unwrap(), manifest, version: None, delete: Vec::new() },
            true,
        )
        .await
    }

    async fn set(&self, objects: &[Value]) -> Result<(), StepError> {
        self.set_named("web", objects).await
    }

    /// Creates an object by hand, and returns its UID.
    fn create(&self, object: &Value) -> Value {
        self.cluster().apply(object).unwrap()["metadata"]["uid"].clone()
    }

    /// Applies objects as release 0.2.0 does.
    fn set_as_before(&self, objects: &[Value]) {
        let entry = |o: &Value| json!({"apiVersion": o["apiVersion"], "kind": o["kind"], "namespace": o["metadata"]["namespace"], "name": name(o)});
        let mut record = object("v1 ConfigMap kube-system/qb-addon-web");
        record["data"]["kept"] = objects.iter().map(entry).collect::<Value>().to_string().into();
        self.create(&record);
        for mut object in objects.iter().cloned() {
            object["metadata"]["labels"]["qb.addon"] = "web".into();
            self.create(&object);
        }
    }

    fn edit(&self, name: &str, field: &str, value: Value) {
        self.cluster().objects.get_mut(name).unwrap()[field] = value;
    }

    fn end_job(&self, condition: &str) {
        self.edit("migrate", "status", json!({"conditions": [{"type": condition, "status": "True"}]}));
    }

    fn names(&self) -> String {
        self.cluster().objects.keys().cloned().collect::<Vec<_>>().join(" ")
    }
}

/// An object from `API KIND [NAMESPACE/]NAME`.
fn object(text: &str) -> Value {
    let [api, kind, name] = text.split(' ').collect::<Vec<_>>()[..] else { panic!("{text}") };
    let meta = match name.split_once('/') {
        Some((namespace, name)) => json!({"namespace": namespace, "name": name}),
        None => json!({"name": name}),
    };
    json!({"apiVersion": api, "kind": kind, "metadata": meta})
}

fn shop() -> [Value; 3] {
    ["v1 Namespace shop", "v1 ConfigMap shop/settings", "v1 Service shop/front"].map(object)
}

fn job(image: &str) -> Value {
    let mut job = object("batch/v1 Job shop/migrate");
    job["spec"] = json!({"ttlSecondsAfterFinished": 0, "template": image});
    job
}

#[tokio::test]
async fn what_an_add_on_created_is_deleted_when_no_manifest_has_it() {
    let f = Fixture::new();
    f.set(&shop()).await.unwrap();
    // A change hides from the API server's managed fields who created it.
    let mut changed = shop();
    changed[1]["data"] = json!({"a": "b"});
    f.set(&changed[..2]).await.unwrap();
    assert_eq!(f.names(), "qb-addon-web settings shop");
    for _ in 0..2 {
        f.set(&[]).await.unwrap();
        assert_eq!(f.names(), "");
    }
}

#[tokio::test]
async fn the_plan_of_a_removal_is_what_the_removal_does() {
    let (f, web) = (Fixture::new(), Addon::removed("web".parse().unwrap(), Vec::new()));
    assert_eq!(plan_removal(&f.host, &web).await.unwrap(), ["  The cluster has no object of this add-on."]);
    f.create(&shop()[1]);
    f.set(&shop()).await.unwrap();
    let before = f.cluster().objects.clone();
    let lines = [
        "  - Service shop/front",
        "  = ConfigMap shop/settings stays: it existed before, or nothing shows that the add-on created it",
        "  = Namespace shop stays: it holds ConfigMap settings; --delete namespace/shop deletes it",
    ];
    assert_eq!(plan_removal(&f.host, &web).await.unwrap(), lines);
    assert_eq!(f.cluster().objects, before);
    f.set(&[]).await.unwrap();
    assert_eq!(f.names(), "settings shop");
}

#[tokio::test]
async fn what_a_removal_names_goes_with_its_content_unless_it_existed_before() {
    let f = Fixture::new();
    let claim = |name: &str| {
        let mut claim = object(&format!("v1 PersistentVolumeClaim {name}"));
        claim["spec"]["volumeName"] = "a".into();
        claim
    };
    let old = object("v1 Namespace old");
    f.create(&old);
    f.set(&[old, shop()[0].clone(), claim("shop/inside"), claim("old/named"), claim("old/other")])
        .await
        .unwrap();
    f.create(&object("v1 Secret shop/theirs"));
    let named = ["namespace/old", "namespace/shop", "pv/typo", "pvc/old/named"];
    let web = Addon::removed("web".parse().unwrap(), named.map(str::to_owned).to_vec());
    let lines = [
        "  - PersistentVolumeClaim old/named",
        "  - Namespace shop",
        "  - PersistentVolumeClaim inside  with Namespace shop",
        "  - Secret theirs  with Namespace shop",
        "  = PersistentVolumeClaim old/other stays: it is bound and may hold data; --delete pvc/old/other deletes it",
        "  = Namespace old stays: it existed before, or nothing shows that the add-on created it",
        "  = pv/typo is ignored: the add-on has no such object",
    ];
    assert_eq!(plan_removal(&f.host, &web).await.unwrap(), lines);
    update(&f.host, &web, true).await.unwrap();
    let exists = |name: &str| f.cluster().objects.contains_key(name);
    assert_eq!(["old", "other", "shop", "named"].map(exists), [true, true, false, false]);

    // The order stands, and must not delete what somebody creates under that name later.
    f.create(&shop()[0]);
    update(&f.host, &web, true).await.unwrap();
    assert!(exists("shop"));
}

#[tokio::test]
async fn what_existed_before_stays_wherever_the_executor_is_killed() {
    for calls in 0..12 {
        let f = Fixture::new();
        f.create(&shop()[0]);
        f.create(&shop()[1]);
        for manifest in [&shop()[..], &[]] {
            f.cluster().calls_left = Some(calls);
            let _ = f.set(manifest).await;
            f.cluster().calls_left = None;
            f.set(manifest).await.unwrap();
        }
        assert_eq!(f.names(), "settings shop", "killed after {calls} calls");
    }
}

#[tokio::test]
async fn a_copy_with_the_label_and_an_object_that_was_replaced_by_hand_stay() {
    let f = Fixture::new();
    let mut copy = shop()[1].clone();
    copy["metadata"]["labels"]["qb.addon"] = "web".into();
    f.create(&copy);
    f.set(&shop()).await.unwrap();
    f.cluster().objects.remove("front");
    f.create(&shop()[2]);
    f.set(&shop()).await.unwrap();
    f.set(&[]).await.unwrap();
    assert_eq!(f.names(), "front settings shop");
}

#[tokio::test]
async fn of_an_older_releases_objects_only_those_that_it_provably_created_are_deleted() {
    for is_applied_again in [false, true] {
        let f = Fixture::new();
        f.create(&shop()[0]);
        f.create(&shop()[1]);
        f.set_as_before(&shop());
        if is_applied_again {
            f.set(&shop()).await.unwrap();
        }
        f.set(&[]).await.unwrap();
        assert_eq!(f.names(), "settings shop");
    }
}

#[tokio::test]
async fn a_namespace_stays_only_for_what_would_outlive_the_add_on() {
    for (other, is_owned, stays) in [
        ("v1 Secret shop/theirs", false, true),
        ("v1 Secret elsewhere/theirs", false, false),
        ("v1 Pod shop/a-pod", true, false),
        ("v1 PersistentVolumeClaim shop/data", true, true),
        ("v1 ServiceAccount shop/default", false, false),
        ("v1 ConfigMap shop/kube-root-ca.crt", false, false),
        ("a.example/v1 ConfigMap shop/kube-root-ca.crt", false, true),
    ] {
        let f = Fixture::new();
        f.set(&shop()).await.unwrap();
        let (mut between, mut other) = (object("apps/v1 ReplicaSet shop/between"), object(other));
        between["metadata"]["ownerReferences"] =
            json!([{"uid": f.cluster().objects["front"]["metadata"]["uid"]}]);
        let owner = f.create(&between);
        if is_owned {
            other["metadata"]["ownerReferences"] = json!([{"uid": owner}]);
        }
        f.create(&other);
        f.set(&[]).await.unwrap();
        assert_eq!(f.cluster().objects.contains_key("shop"), stays, "{other}");
        assert!(!f.names().contains("front"));
    }
}

#[tokio::test]
async fn a_namespace_stays_if_the_add_on_still_uses_it_or_it_cannot_be_listed() {
    let f = Fixture::new();
    f.set(&shop()).await.unwrap();
    f.set(&shop()[1..]).await.unwrap();
    assert_eq!(f.names(), "front qb-addon-web settings shop");
    let f = Fixture::new();
    f.set(&shop()).await.unwrap();
    f.cluster().fails = Some(("api-resources", "error: unable to retrieve the complete list of server APIs"));
    f.set(&[]).await.unwrap();
    assert_eq!(f.names(), "shop");
}

#[tokio::test]
async fn definitions_in_use_and_bound_claims_and_volumes_stay() {
    let manifest = [
        "apiextensions.k8s.io/v1 CustomResourceDefinition counters",
        "a.example/v1 Counter shop/own",
        "v1 PersistentVolumeClaim shop/claim",
        "v1 PersistentVolume volume",
    ];
    for (is_used, left) in [(false, ""), (true, "claim counters theirs volume")] {
        let f = Fixture::new();
        f.set(&manifest.map(object)).await.unwrap();
        if is_used {
            f.create(&object("a.example/v1 Counter elsewhere/theirs"));
            f.edit("claim", "spec", json!({"volumeName": "volume"}));
            f.edit("volume", "spec", json!({"claimRef": {"name": "claim"}}));
        }
        f.set(&[]).await.unwrap();
        assert_eq!(f.names(), left);
    }
}

#[tokio::test]
async fn what_moved_to_another_api_or_add_on_is_not_deleted() {
    let (f, shared) = (Fixture::new(), object("v1 Service shop/shared"));
    f.set(&[object("extensions/v1beta1 Ingress shop/way"), shared.clone()]).await.unwrap();
    f.set_named("dns", std::slice::from_ref(&shared)).await.unwrap();
    f.set(&[object("networking.k8s.io/v1 Ingress shop/way"), shared]).await.unwrap();
    assert_eq!(f.names(), "qb-addon-dns qb-addon-web shared way");
    f.set(&[]).await.unwrap();
    assert_eq!(f.names(), "qb-addon-dns shared");
}

#[tokio::test]
async fn failures_are_reported_and_leave_the_record() {
    let f = Fixture::new();
    let error = f.set(&[object("v1 Service shop/front"), object("v1 Foo shop/foo")]).await.unwrap_err();
    assert!(error.text.contains("Foo") && error.remedy.contains("set the add-on again"), "{error:?}");
    f.cluster().fails = Some(("delete", "Error from server (Forbidden): it may not"));
    assert!(f.set(&[]).await.unwrap_err().text.contains("Forbidden"));
    assert_eq!(f.names(), "front qb-addon-web");
    f.cluster().fails = None;
    f.set(&[]).await.unwrap();
    assert_eq!(f.names(), "", "a removal succeeds although the API lacks one of the kinds");
}
