//! The objects of an invented chart, and the seeded edits that its authors and its users make.
//!
//! Maps and lists that users add to keep an entry `fixed`, since Helm deletes the entries of others along with a whole map.

use serde_json::{Value, json};

/// Stands for the namespace, also in the API group: each release has its own CRD.
pub(super) const HERE: &str = "HERE";
pub(super) const KEEP: &str = "helm.sh/resource-policy";
pub(super) const HOOK: &str = "helm.sh/hook";
/// The name of all that people and controllers add.
pub(super) const BY_HAND: &str = "by-hand";
const CRD: &str = "CustomResourceDefinition";
const WORKLOADS: &str = "Deployment StatefulSet";
const KINDS: &str = "Deployment StatefulSet Service ConfigMap Secret Role CronJob Till";

/// The forms of a field.
enum Form {
    /// A map with one of these values.
    Map(&'static [&'static str]),
    /// A list with one of these entries. `%` is a new number, and `@` the name of one of the pod's volumes.
    List(&'static [&'static str]),
    /// One of these values, or missing.
    OneOf(&'static [&'static str]),
    /// The same for fields that go together.
    Fields(&'static [&'static str]),
}

const CONTAINER: &str = r#"{"name": "n%", "image": "web:%", "env": [{"name": "fixed", "value": "x"}]}"#;

/// Kinds, a pointer into their objects, and its form. `POD` is the pod's `spec`, and `*` one of a list's entries.
#[rustfmt::skip]
const FIELDS: &[(&str, &str, Form)] = &[
    (KINDS, "/metadata/labels", Form::Map(&[r#""v%""#])),
    (KINDS, "/metadata/annotations", Form::Map(&[r#""v%""#, r#""""#])),
    (WORKLOADS, "/spec/template/metadata/labels", Form::Map(&[r#""v%""#])),
    (WORKLOADS, "/spec/template/metadata/annotations", Form::Map(&[r#""v%""#])),
    (WORKLOADS, "POD/nodeSelector", Form::Map(&[r#""v%""#])),
    (WORKLOADS, "POD/containers", Form::List(&[CONTAINER])),
    (WORKLOADS, "POD/initContainers", Form::List(&[CONTAINER])),
    (WORKLOADS, "POD/imagePullSecrets", Form::List(&[r#"{"name": "n%"}"#])),
    (WORKLOADS, "POD/volumes", Form::List(&[
        r#"{"name": "n%"}"#, r#"{"name": "n%", "emptyDir": {}}"#, r#"{"name": "n%", "emptyDir": {"sizeLimit": "1Gi"}}"#,
        r#"{"name": "n%", "configMap": {"name": "c%"}}"#, r#"{"name": "n%", "persistentVolumeClaim": {"claimName": "c%"}}"#,
    ])),
    (WORKLOADS, "POD/tolerations", Form::OneOf(&["null", "[]", r#"[{"key": "k%", "operator": "Exists"}]"#])),
    (WORKLOADS, "POD/securityContext", Form::OneOf(&["null", "{}", r#"{"fsGroup": %}"#, r#"{"runAsUser": %}"#])),
    (WORKLOADS, "POD/containers/*/env", Form::List(&[
        r#"{"name": "n%", "value": "v%"}"#, r#"{"name": "n%", "value": null}"#,
        r#"{"name": "n%", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}"#,
        r#"{"name": "n%", "valueFrom": {"secretKeyRef": {"name": "s%", "key": "k"}}}"#,
    ])),
    (WORKLOADS, "POD/containers/*/ports", Form::List(&[
        r#"{"name": "n%", "containerPort": %}"#, r#"{"name": "n%", "containerPort": %, "protocol": "UDP"}"#,
    ])),
    (WORKLOADS, "POD/containers/*/volumeMounts", Form::List(&[
        r#"{"name": "@", "mountPath": "/m%"}"#, r#"{"name": "@", "mountPath": "/m%", "readOnly": true}"#,
    ])),
    (WORKLOADS, "POD/containers/*/args", Form::OneOf(&["null", "[]", r#"["-a", "-%"]"#])),
    (WORKLOADS, "POD/containers/*/resources", Form::OneOf(&[
        "null", "{}", r#"{"limits": {"memory": "%Mi"}}"#, r#"{"requests": {"cpu": 0.5}, "limits": null}"#,
    ])),
    (WORKLOADS, "POD/containers/*/readinessProbe", Form::OneOf(&[
        "null", r#"{"httpGet": {"port": %}}"#, r#"{"tcpSocket": {"port": %}}"#, r#"{"exec": {"command": ["true"]}, "periodSeconds": 3}"#,
    ])),
    ("Deployment", "/spec/strategy", Form::OneOf(&[
        r#"{"type": "Recreate"}"#, r#"{"type": "Recreate", "rollingUpdate": null}"#, r#"{"type": "RollingUpdate"}"#,
        r#"{"type": "RollingUpdate", "rollingUpdate": {"maxSurge": %}}"#,
    ])),
    ("Service", "/spec/ports", Form::List(&[
        r#"{"name": "n%", "port": %}"#, r#"{"name": "n%", "port": %, "targetPort": "web"}"#,
        r#"{"name": "n%", "port": %, "protocol": "UDP", "nodePort": null}"#,
    ])),
    ("Service", "/spec", Form::Fields(&[
        r#"{"type": "ClusterIP"}"#, r#"{"type": "NodePort"}"#, r#"{"type": "LoadBalancer"}"#,
        r#"{"type": "LoadBalancer", "externalTrafficPolicy": "Local"}"#, r#"{"type": "ExternalName", "externalName": "db.example"}"#,
    ])),
    ("Service", "/spec/sessionAffinity", Form::OneOf(&[r#""ClientIP""#, r#""None""#])),
    ("ConfigMap Secret", "/data", Form::Map(&[r#""eA==""#, r#""eQ==""#])),
    ("Role", "/rules", Form::OneOf(&[r#"[{"apiGroups": [""], "resources": ["r%"], "verbs": ["get"]}]"#, "[]"])),
    ("Till", "/spec/tuning", Form::Map(&[r#""v%""#])),
    ("Till", "/spec/size", Form::OneOf(&["null", "%"])),
    ("Till", "/spec/drawers", Form::List(&[r#"{"name": "n%"}"#, r#"{"name": "n%", "coins": %}"#])),
];

/// Changes that Kubernetes refuses.
const IMMUTABLE: [(&str, &str, &str); 3] = [
    ("Deployment", "/spec/selector/matchLabels", r#"{"fixed": "x", "app": "x"}"#),
    ("StatefulSet", "/spec/serviceName", r#""other""#),
    ("Secret", "/type", r#""shop.example/other""#),
];

/// One version's objects.
pub(super) type Chart = Vec<Value>;

pub(super) fn title(object: &Value) -> String {
    format!("{}/{}", object["kind"].as_str().unwrap(), object["metadata"]["name"].as_str().unwrap())
}

fn is_hook(object: &Value) -> bool {
    !object["metadata"]["annotations"][HOOK].is_null()
}

fn new_object(kind: &str, name: &str) -> Value {
    let (fixed, variable) = (json!({"fixed": "x"}), json!({"name": "fixed", "value": "x"}));
    let workload = json!({"spec": {"replicas": 0, "selector": {"matchLabels": fixed}, "template": {
        "metadata": {"labels": {"fixed": "x", "app": "x"}, "annotations": fixed},
        "spec": {"containers": [{"name": "main", "image": "web:1", "env": [variable]}], "volumes": [{"name": "scratch"}]},
    }}});
    let repeats = json!({"name": "main", "image": "web:1", "ports": [{"containerPort": 80}, {"containerPort": 80}],
        "env": [{"name": "twice", "value": "first"}, {"name": "twice", "value": "last"}]});
    let fields = json!({
        "size": {"type": "integer"}, "tuning": {"type": "object", "additionalProperties": {"type": "string"}},
        "drawers": {"type": "array", "items": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}},
    });
    let (api, mut object) = match kind {
        "Deployment" | "StatefulSet" => ("apps/v1", workload),
        "Service" => ("v1", json!({"spec": {"selector": fixed, "ports": [{"name": "fixed", "port": 80}]}})),
        "ConfigMap" | "Secret" => ("v1", json!({"data": {"fixed": "eA=="}})),
        "Role" => ("rbac.authorization.k8s.io/v1", json!({})),
        "CronJob" => (
            "batch/v1",
            json!({"spec": {"schedule": "0 0 1 1 *", "jobTemplate": {"spec": {"template": {"spec": {
                "restartPolicy": "Never", "containers": [repeats]}}}}}}),
        ),
        "Till" => ("HERE.example/v1", json!({"spec": {"tuning": {"first": "x"}}})),
        CRD => (
            "apiextensions.k8s.io/v1",
            json!({"spec": {"group": "HERE.example", "scope": "Namespaced", "names": {"kind": "Till", "plural": "tills"},
                "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {
                    "type": "object", "properties": {"spec": {"type": "object", "properties": fields}}}}}]}}),
        ),
        _ => ("v1", json!({})),
    };
    (object["apiVersion"], object["kind"]) = (api.into(), kind.into());
    object["metadata"] = json!({"name": name, "labels": fixed});
    if kind != CRD {
        object["metadata"]["namespace"] = HERE.into();
    }
    object
}

/// Makes the edits of one seed, and notes them.
pub(super) struct Author {
    state: u64,
    /// The last number that went into a name, a value or a port.
    number: u32,
    pub(super) log: Vec<String>,
}

impl Author {
    pub(super) fn new(seed: u64) -> Self {
        Self { state: seed, number: 100, log: Vec::new() }
    }

    /// A number below `limit`, by SplitMix64.
    pub(super) fn below(&mut self, limit: usize) -> usize {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.state ^ (self.state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % limit as u64) as usize
    }

    fn pick<T>(&mut self, all: impl IntoIterator<Item = T>) -> Option<T> {
        let mut all = Vec::from_iter(all);
        (!all.is_empty()).then(|| all.swap_remove(self.below(all.len())))
    }

    fn name(&mut self) -> String {
        self.number += 1;
        format!("n{}", self.number)
    }

    fn value(&mut self, forms: &[&str], volume: &str) -> Value {
        self.number += 1;
        let form = self.pick(forms).unwrap();
        serde_json::from_str(&form.replace('%', &self.number.to_string()).replace('@', volume)).unwrap()
    }

    /// The position of an object of one of these kinds that is no hook.
    fn choose(&mut self, chart: &Chart, kinds: &str) -> Option<usize> {
        let fits = |one: &Value| kinds.split(' ').any(|kind| one["kind"] == kind) && !is_hook(one);
        self.pick((0..chart.len()).filter(|at| fits(&chart[*at])))
    }

    pub(super) fn first(&mut self) -> Chart {
        let mut chart = Self::plain();
        self.edit_fields(&mut chart, 40);
        chart
    }

    /// A first version before any edit. It has no Till, since Helm cannot install one along with its CRD.
    pub(super) fn plain() -> Chart {
        let kinds = KINDS.split(' ').filter(|kind| *kind != "Till");
        let mut chart = Vec::from_iter(kinds.map(|kind| new_object(kind, "web")));
        let mut hooks = [new_object("ConfigMap", "before"), new_object("ServiceAccount", "after")];
        hooks[0]["metadata"]["annotations"] = json!({HOOK: "pre-install,pre-upgrade"});
        hooks[1]["metadata"]["annotations"] =
            json!({HOOK: "post-install,post-upgrade", "helm.sh/hook-delete-policy": "hook-succeeded"});
        chart.extend(hooks);
        chart.push(new_object(CRD, "tills.HERE.example"));
        chart
    }

    /// Edits that leave all objects in place.
    pub(super) fn edit_fields(&mut self, chart: &mut Chart, count: usize) {
        for _ in 0..count {
            let (kinds, pointer, form) = self.pick(FIELDS).unwrap();
            if let Some(at) = self.choose(chart, kinds) {
                self.edit_field(&mut chart[at], &pointer.replace("POD", "/spec/template/spec"), form);
            }
        }
    }

    fn edit_field(&mut self, object: &mut Value, pointer: &str, form: &Form) {
        let pod = object["spec"]["template"]["spec"].clone();
        let names = |list: &Value| {
            Vec::from_iter(list.as_array().into_iter().flatten().map(|one| one["name"].clone()))
        };
        let container = self.below(names(&pod["containers"]).len().max(1));
        let volume = self.pick(names(&pod["volumes"])).unwrap_or_default();
        let pointer = pointer.replace('*', &container.to_string());
        let old = object.pointer(&pointer).cloned().unwrap_or_default();
        let new = match form {
            Form::Map(forms) => self.edit_map(&old, forms),
            Form::List(forms) => self.edit_list(&old, forms, volume.as_str().unwrap_or_default()),
            Form::OneOf(forms) => (self.below(forms.len() + 1) > 0).then(|| self.value(forms, "")),
            Form::Fields(forms) => {
                let mut fields = old.as_object().unwrap().clone();
                fields.retain(|name, _| !forms.iter().any(|form| form.contains(&format!("\"{name}\":"))));
                if self.below(forms.len() + 1) > 0 {
                    fields.extend(self.value(forms, "").as_object().unwrap().clone());
                }
                Some(fields.into())
            }
        };
        // A pod needs a container.
        if pointer.ends_with("/containers") && new.as_ref().is_none_or(|list| names(list).is_empty()) {
            return;
        }
        self.set(object, &pointer, new);
        let volumes = names(&object["spec"]["template"]["spec"]["volumes"]);
        let containers = object.pointer_mut("/spec/template/spec/containers").and_then(Value::as_array_mut);
        for container in containers.into_iter().flatten() {
            if let Some(Value::Array(mounts)) = container.get_mut("volumeMounts") {
                mounts.retain(|mount| volumes.contains(&mount["name"]));
            }
        }
    }

    fn set(&mut self, object: &mut Value, pointer: &str, value: Option<Value>) {
        let shown = value.as_ref().map_or("missing".to_owned(), Value::to_string);
        self.log.push(format!("  {} {pointer} becomes {shown}", title(object)));
        let (above, name) = pointer.rsplit_once('/').unwrap();
        let fields = object.pointer_mut(above).unwrap().as_object_mut().unwrap();
        match value {
            Some(value) => fields.insert(name.to_owned(), value),
            None => fields.remove(name),
        };
    }

    /// What a template renders for nothing: `empty`, null, or no field.
    fn nothing(&mut self, empty: Value) -> Option<Value> {
        self.pick([Some(empty), Some(Value::Null), None]).unwrap()
    }

    fn edit_map(&mut self, old: &Value, forms: &[&str]) -> Option<Value> {
        let mut map = old.as_object().cloned().unwrap_or_default();
        let key =
            self.pick(map.keys().filter(|key| !["fixed", "app", KEEP].contains(&key.as_str())).cloned());
        let (name, value) = (self.name(), self.value(forms, ""));
        match (key, self.below(5)) {
            (Some(key), 0 | 1) => map.remove(&key),
            (Some(key), 2) => map.remove(&key).and_then(|value| map.insert(name, value)),
            (Some(key), 3) => map.insert(key, value),
            _ => map.insert(name, value),
        };
        if map.is_empty() { self.nothing(json!({})) } else { Some(map.into()) }
    }

    fn edit_list(&mut self, old: &Value, forms: &[&str], volume: &str) -> Option<Value> {
        let mut list = old.as_array().cloned().unwrap_or_default();
        let at = self.pick((0..list.len()).filter(|at| list[*at]["name"] != "fixed"));
        let mut entry = self.value(forms, volume);
        match (at, self.below(7)) {
            (Some(at), 0) => drop(list.remove(at)),
            (Some(at), 1) => list[at]["name"] = entry["name"].take(),
            (Some(at), 2 | 3) => {
                entry["name"] = list[at]["name"].take();
                list[at] = entry;
            }
            (Some(_), 4) => list.rotate_left(1),
            _ => list.insert(self.below(list.len() + 1), entry),
        }
        if list.is_empty() { self.nothing(json!([])) } else { Some(list.into()) }
    }

    /// Adds, drops or renames an object, marks one to be kept, or changes a hook or the CRD.
    pub(super) fn edit_objects(&mut self, chart: &mut Chart) {
        let (name, at) = (self.name(), self.choose(chart, KINDS));
        match (at, self.below(7)) {
            (Some(at), 0) => self.log.push(format!("  {} is dropped", title(&chart.remove(at)))),
            (Some(at), 1) => self.set(&mut chart[at], "/metadata/name", Some(name.into())),
            (Some(at), 2) => self.set(&mut chart[at], "/metadata/annotations", Some(json!({KEEP: "keep"}))),
            (_, 3) => {
                let hook = chart.iter_mut().find(|one| one["metadata"]["name"] == "before").unwrap();
                self.set(hook, "/data/fixed", Some(name.into()));
            }
            (_, 4) => {
                let at = self.choose(chart, CRD).unwrap();
                let pointer =
                    format!("/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/{name}");
                self.set(&mut chart[at], &pointer, Some(json!({"type": "string"})));
            }
            _ => {
                let kind = self.pick(KINDS.split(' ')).unwrap();
                self.add(chart, kind);
            }
        }
    }

    pub(super) fn add(&mut self, chart: &mut Chart, kind: &str) {
        let object = new_object(kind, &self.name());
        self.log.push(format!("  {} is added", title(&object)));
        chart.push(object);
    }

    /// Changes an immutable field. False if no object has one.
    pub(super) fn edit_immutable(&mut self, chart: &mut Chart) -> bool {
        let (kind, pointer, value) = self.pick(IMMUTABLE).unwrap();
        let Some(at) = self.choose(chart, kind) else { return false };
        self.set(&mut chart[at], pointer, Some(serde_json::from_str(value).unwrap()));
        true
    }

    /// A command of a person or a controller about one of the chart's objects.
    pub(super) fn interfere(&mut self, chart: &Chart, may_delete: bool) -> Option<String> {
        let object = &chart[self.choose(chart, KINDS)?];
        let kind = object["kind"].as_str().unwrap();
        let resource = if kind == "Till" { "tills.HERE.example" } else { kind };
        let target = format!("{resource} {} -n HERE", object["metadata"]["name"].as_str().unwrap());
        let pod = |spec: Value| json!({"spec": {"template": {"spec": spec}}});
        let first = &object["spec"]["template"]["spec"]["containers"][0]["name"];
        let patch = match (kind, self.below(6)) {
            (_, 0) if may_delete => return Some(format!("kubectl delete --ignore-not-found {target}")),
            ("Deployment" | "StatefulSet", 1) => {
                pod(json!({"containers": [{"name": BY_HAND, "image": "proxy:1"}]}))
            }
            ("Deployment" | "StatefulSet", 2 | 3) => {
                pod(json!({"containers": [{"name": first, "image": "mended:1",
                "env": [{"name": "fixed", "value": "y"}, {"name": BY_HAND, "value": "y"}]}]}))
            }
            ("Deployment" | "StatefulSet", 4) => {
                json!({"spec": {"template": {"metadata": {"annotations": {BY_HAND: "y"}}}}})
            }
            ("ConfigMap" | "Secret", 1..=4) => json!({"data": {"fixed": "eg==", BY_HAND: "eg=="}}),
            _ => json!({"metadata": {"labels": {BY_HAND: "y"}, "annotations": {BY_HAND: "y"}}}),
        };
        let manager = self.pick(["kubectl-edit", "controller"]).unwrap();
        let form = if kind == "Till" { "merge" } else { "strategic" };
        Some(format!("kubectl patch {target} --field-manager={manager} --type={form} -p {patch}"))
    }
}
