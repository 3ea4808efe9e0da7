//! What a server-side apply needs to have the effect of Helm.

use serde_json::{Value, json};

use super::*;

fn yaml(text: &str) -> Value {
    crate::yaml::documents(text, crate::yaml::Dialect::Kubernetes).unwrap().remove(0)
}

/// A container as it is signed, with the notes; or the error. A Service uses the ports `web` and `admin`.
fn signed(container: &str) -> Result<(Value, Vec<String>), String> {
    let text = format!(
        "{{apiVersion: batch/v1, kind: CronJob, metadata: {{name: a}}, spec: {{jobTemplate: {{spec: {{template: {{spec: {{initContainers: [{container}]}}}}}}}}}}}}
---
{{apiVersion: v1, kind: Service, metadata: {{name: a}}, spec: {{ports: [{{port: 1, targetPort: web}}, {{port: 2, targetPort: admin}}]}}}}"
    );
    let contents =
        Contents::new(parse(&text, true).unwrap(), "default").map_err(|error| error.to_string())?;
    let pod = &contents.objects[0]["spec"]["jobTemplate"]["spec"]["template"]["spec"];
    Ok((pod["initContainers"][0].clone(), contents.notes))
}

#[test]
fn repeated_entries_become_one_with_the_same_effect() {
    let last = "variable A: the last value counts";
    for (given, kept, note) in [
        (
            "env: [{name: A, value: a}, {name: B}, {name: A, value: b}, {name: A, value: c}]",
            "env: [{name: B}, {name: A, value: c}]",
            last,
        ),
        (
            "env: [{name: A, value: a}, {name: B, value: '$(A) $$(A) $$$(A)'}, {name: A, value: '$(A):b'}, {name: C, value: $(A)}]",
            "env: [{name: B, value: 'a $$(A) $$a'}, {name: A, value: 'a:b'}, {name: C, value: $(A)}]",
            last,
        ),
        (
            "env: [{name: A, valueFrom: {}}, {name: B, value: $(A)}, {name: A, valueFrom: {}}]",
            "env: [{name: A, valueFrom: {}}, {name: B, value: $(A)}]",
            "",
        ),
        ("env: [{name: A, valueFrom: {}}, {name: A, value: b}]", "env: [{name: A, value: b}]", last),
        (
            "ports: [{containerPort: 80, name: spare}, {containerPort: 80, name: web, protocol: TCP}, {containerPort: 80, protocol: UDP}]",
            "ports: [{containerPort: 80, name: web, protocol: TCP}, {containerPort: 80, protocol: UDP}]",
            "port 80/TCP: its name spare is left out",
        ),
        (
            "ports: [{containerPort: 80, name: web}, {containerPort: 80}]",
            "ports: [{containerPort: 80, name: web}]",
            "port 80/TCP: the entries are merged",
        ),
    ] {
        let notes =
            Vec::from_iter((!note.is_empty()).then(|| format!("CronJob default/a repeats the {note}")));
        assert_eq!(signed(&format!("{{{given}}}")), Ok((yaml(&format!("{{{kept}}}")), notes)), "{given}");
    }
    let pod = "{apiVersion: v1, kind: Pod, metadata: {name: a, finalizers: [a, b, a]},
  spec: {hostAliases: [{ip: 192.0.2.1, hostnames: [a]}, {ip: 192.0.2.1, hostnames: [b]}]}}";
    let pod = Contents::new(vec![yaml(pod)], "default").unwrap().objects.remove(0);
    assert_eq!(pod["metadata"]["finalizers"], json!(["a", "b"]));
    assert_eq!(pod["spec"]["hostAliases"], json!([{"ip": "192.0.2.1", "hostnames": ["a", "b"]}]));
}

#[test]
fn entries_that_cannot_become_one_are_refused_before_signing() {
    for (given, key) in [
        ("env: [{name: A, valueFrom: {}}, {name: A, value: '$(A):b'}]", "variable A"),
        ("ports: [{containerPort: 80, name: web}, {containerPort: 80, name: admin}]", "port 80/TCP"),
        ("ports: [{containerPort: 80, hostPort: 1}, {containerPort: 80, hostPort: 2}]", "port 80/TCP"),
        ("volumeMounts: [{name: a, mountPath: /a}, {name: b, mountPath: /a}]", "mount /a"),
    ] {
        let error = format!("CronJob default/a has the {key} twice, in entries that cannot be merged");
        assert_eq!(signed(&format!("{{{given}}}")), Err(error));
    }
}

#[test]
fn only_nulls_that_the_schema_forbids_are_dropped() {
    let crd = yaml(
        "spec: {group: a.example, names: {kind: Till}, versions: [{name: v1, schema: {openAPIV3Schema: {properties: {
  metadata: {type: object}, size: {type: integer}, note: {nullable: true}, free: {x-kubernetes-preserve-unknown-fields: true},
  maps: {items: {additionalProperties: {type: string}}}, filled: {additionalProperties: {default: x}}}}}}]}",
    );
    let kept = "apiVersion: a.example/v1, kind: Till, metadata: {labels: {a: null}}, note: null, free: {a: {b: null}, c: null}, filled: {a: null}";
    let given = yaml(&format!("{{{kept}, size: null, unknown: null, maps: [{{a: null, b: c}}]}}"));
    let mut object = given.clone();
    assert!(may_refuse_null(&object));
    drop_nulls(&mut object, &crd);
    assert_eq!(object, yaml(&format!("{{{kept}, maps: [{{b: c}}]}}")));
    for (field, other) in [("kind", "Shelf"), ("apiVersion", "b.example/v1"), ("apiVersion", "a.example/v2")]
    {
        let mut object = given.clone();
        object[field] = other.into();
        drop_nulls(&mut object, &crd);
        assert!(object.get("size").is_some(), "{other}");
    }
}

#[test]
fn helm_keeps_only_its_marks_and_other_managers_keep_everything() {
    let entry = |manager: &str, operation: &str, fields: &str| json!({"manager": manager, "operation": operation, "fieldsV1": yaml(fields)});
    let marks = "'f:metadata': {'f:labels': {.: {}, 'f:app.kubernetes.io/managed-by': {}}}";
    let hand = entry("kubectl-edit", "Update", "{'f:spec': {'f:c': {}}}");
    let mut live =
        yaml("{kind: Till, metadata: {resourceVersion: '7', annotations: {meta.helm.sh/release-name: old}}}");
    live["metadata"]["managedFields"] = json!([
        entry("helm", "Apply", &format!("{{{marks}, 'f:spec': {{'f:a': {{}}, 'f:b': {{'f:x': {{}}}}}}}}")),
        entry("own", "Apply", "{'f:spec': {'f:b': {}}}"),
        hand,
    ]);
    let patch = takeover_patch(&live, "old", "own").unwrap();
    let own = entry("own", "Apply", "{'f:spec': {'f:a': {}, 'f:b': {.: {}, 'f:x': {}}}}");
    let entries = json!([entry("helm", "Apply", &format!("{{{marks}}}")), hand, own]);
    assert_eq!(patch, json!({"metadata": {"resourceVersion": "7", "managedFields": entries}}));

    assert_eq!(["shop", "old"].map(|addon| takeover_patch(&live, addon, "own").is_some()), [false, true]);
    live["metadata"]["managedFields"] = entries;
    assert_eq!(takeover_patch(&live, "old", "own"), None);
}

#[test]
fn only_an_outdated_pod_that_blocks_its_stateful_set_is_stuck() {
    let set = yaml(
        "{kind: StatefulSet, metadata: {uid: s, generation: 3}, status: {observedGeneration: 3, currentRevision: old, updateRevision: new}}",
    );
    let pod = |revision: &str, is_ready: bool| {
        json!({
            "metadata": {"name": "db", "labels": {REVISION_LABEL: revision}, "ownerReferences": [{"uid": "s"}]},
            "status": {"conditions": [{"type": "Ready", "status": if is_ready { "True" } else { "False" }}]},
        })
    };
    let with = |mut value: Value, field: &str, key: &str, new: Value| {
        value[field][key] = new;
        value
    };
    let bad = || pod("bad", false);
    assert_eq!(stuck_pod(&set, &[pod("old", true), bad()], false), Some(("db", "bad")));
    assert_eq!(stuck_pod(&set, &[pod("old", false)], true), Some(("db", "old")));
    for pods in [
        vec![pod("old", false)],
        vec![pod("bad", true)],
        vec![bad(), pod("new", false)],
        vec![bad(), with(pod("old", true), "metadata", "deletionTimestamp", json!("now"))],
        vec![with(bad(), "metadata", "ownerReferences", json!([{"uid": "other"}]))],
    ] {
        assert_eq!(stuck_pod(&set, &pods, false), None, "{pods:?}");
    }
    for (field, key, new) in
        [("metadata", "generation", json!(4)), ("spec", "updateStrategy", json!({"type": "OnDelete"}))]
    {
        assert_eq!(stuck_pod(&with(set.clone(), field, key, new), &[bad()], false), None, "{key}");
    }
}
