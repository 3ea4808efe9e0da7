#![allow(clippy::unwrap_used)]

use super::*;

/// A manifest with these flags, more fields of its container, and volumes.
fn pod(flags: &str, more: &str, volumes: &str) -> String {
    let command = json!(Vec::from_iter(["run"].into_iter().chain(flags.split_whitespace())));
    format!("spec: {{volumes: [{volumes}], containers: [{{name: c, command: {command}, {more}}}]}}")
}

fn patch(component: &str, [base, live, new]: &[String; 3], options: &Published) -> Value {
    let kept = manifest(component, Manifests { base, live, new }, options).unwrap();
    kept.patch.map_or(Value::Null, |patch| serde_json::from_str(&patch).unwrap())
}

/// The flags after the upgrade.
fn upgraded(component: &str, flags: [&str; 3], options: &Published) -> String {
    let patch = patch(component, &flags.map(|flags| pod(flags, "", "")), options);
    let Some(command) = patch[0]["value"].as_array() else { return flags[2].to_owned() };
    Vec::from_iter(command[1..].iter().filter_map(Value::as_str)).join(" ")
}

#[test]
fn edited_flags_stay_through_two_upgrades_and_the_others_follow_kubeadm() {
    let (base, new, none) = ("--gone=0 --mode=A --own=1", "--mode=A --own=2", Published::default());
    for (live, expected) in [
        (base, new),
        ("--gone=0 --ttl=9h --mode=A --own=1", "--mode=A --own=2 --ttl=9h"),
        ("--gone=0 --mode=A,B --own=1", "--own=2 --mode=A,B"),
        ("--gone=0 --own=1", "--own=2"),
        ("--gone=0 --mode=A --own=7", "--mode=A --own=7"),
        ("--v 2 --key=a --gone=0 --mode=A --own=1 --key=b", "--mode=A --own=2 --v 2 --key=a --key=b"),
    ] {
        assert_eq!(upgraded("kube-scheduler", [base, live, new], &none), expected);
        assert_eq!(upgraded("kube-scheduler", [new, expected, new], &none), expected);
    }
}

#[test]
fn an_option_comes_once_and_last_and_overrides_an_edit() {
    let options = Published::default().next(&[("profiling".to_owned(), "off".to_owned())].into(), true);
    for live in ["--profiling=false --v=2", "--profiling=true --v=2", "--v=2"] {
        assert_eq!(upgraded("kube-scheduler", ["", live, ""], &options), "--v=2 --profiling=false");
    }
    assert_eq!(upgraded("etcd", ["", "", ""], &options), "");
}

#[test]
fn the_flags_of_an_older_kubeadm_for_etcd_are_not_edits() {
    let new = "--feature-gates=InitialCorruptCheck=true --initial-cluster=b";
    let live = "--experimental-initial-corrupt-check=true --initial-cluster=a,b --initial-cluster-state=existing --quota=9";
    assert_eq!(upgraded("etcd", [new, live, new], &Published::default()), format!("{new} --quota=9"));
}

#[test]
fn the_burst_of_qb_stays_and_is_not_an_edit() {
    let (own, theirs, none) = ("--kube-api-burst=200", "--kube-api-burst=50", Published::default());
    for (component, configured, live, expected, is_listed) in [
        ("kube-controller-manager", own, "", own, false),
        ("kube-controller-manager", "", own, own, false),
        ("kube-controller-manager", own, own, own, false),
        ("kube-controller-manager", own, theirs, theirs, true),
        ("kube-scheduler", "", own, own, true),
    ] {
        assert_eq!(upgraded(component, ["", live, configured], &none), expected, "{live}");
        let (written, live) = (pod(configured, "", ""), pod(live, "", ""));
        let lines = preview("a", component, (&written, &live), &none).unwrap();
        assert_eq!(!lines.is_empty(), is_listed, "{live}: {lines:?}");
    }
}

#[test]
fn the_startup_probe_of_qb_stays_and_is_not_an_edit() {
    let with = |failures: u32, seconds: u32| {
        let fields =
            format!("failureThreshold: {failures}, initialDelaySeconds: {seconds}, periodSeconds: {seconds}");
        pod("", &format!("startupProbe: {{{fields}}}"), "")
    };
    let plain = with(24, 10);
    for (live, edits, operations) in [(with(1_800, 1), 0, 3), (with(180, 10), 0, 0), (with(60, 1), 3, 3)] {
        let texts = Manifests { base: &plain, live: &live, new: &plain };
        let kept = manifest("kube-scheduler", texts, &Published::default()).unwrap();
        let patch: Vec<Value> = serde_json::from_str(kept.patch.as_deref().unwrap_or("[]")).unwrap();
        assert_eq!((kept.names.len(), patch.len()), (edits, operations), "{live}");
    }
}

#[test]
fn volumes_and_limits_stay_and_the_image_does_not() {
    let edited = "image: mine, startupProbe: {failureThreshold: 180}, resources: {limits: {a/b: 1}}";
    let plain = |image| {
        format!("image: {image}, startupProbe: {{failureThreshold: 24}}, resources: {{limits: {{}}}}")
    };
    let texts = [
        pod("", &plain("one"), "{name: old}"),
        pod("", edited, "{name: old}, {name: mine}"),
        pod("", &plain("two"), "{name: new}"),
    ];
    let found = patch("kube-scheduler", &texts, &Published::default());
    let expected = json!([
        {"op": "add", "path": "/spec/containers/0/resources/limits/a~1b", "value": 1},
        {"op": "add", "path": "/spec/volumes", "value": [{"name": "new"}, {"name": "mine"}]},
    ]);
    assert_eq!(found, expected);
}

#[test]
fn the_plan_names_what_is_kept_what_may_halt_and_what_is_lost() {
    let options = Published::default().next(&[("profiling".to_owned(), "off".to_owned())].into(), true);
    let written = pod("--a=1 --b=1", "image: 'k/pod:2'", "{name: certs}");
    let lines = |component: &str, live: String| {
        preview("h1", component, (written.as_str(), live.as_str()), &options).unwrap()
    };
    assert!(
        lines("kube-scheduler", pod("--a=1 --b=1 --profiling=false", "image: 'k/pod:2'", "{name: certs}"))
            .is_empty()
    );
    assert_eq!(
        lines("kube-scheduler", pod("--a=1 --key=secret", "image: 'k/pod:1'", "{name: mine}")),
        [
            "! node h1  kube-scheduler.yaml: these flags are kept, and the upgrade halts here if the new version refuses one: --key",
            "~ node h1  kube-scheduler.yaml: these edits are kept: --b, spec.volumes.mine",
            "! node h1  kube-scheduler.yaml: the image k/pod:1 is replaced by kubeadm's",
            "! node h1  kube-scheduler.yaml: these volumes of kubeadm are missing, and are added: certs",
        ]
    );
    assert!(lines("etcd", pod("--a=1", "image: 'k/pod:1'", "{name: certs}")).is_empty());
    assert_eq!(lines("etcd", pod("--a=1", "image: 'mine:2'", "{name: certs}")).len(), 1);
}

#[test]
fn fields_of_the_kubelet_stay_with_and_without_a_record_of_what_kubeadm_wrote() {
    let base = "{socket: '', gone: 0s, hard: {a: 1}, shared: 1}";
    let live = "{socket: '', gone: 0s, hard: {a: 5}, shared: 1, qps: 0}";
    let new = "{socket: s, hard: {a: 1, b: 2}, shared: 2}";
    for (base, shared) in [(Some(base), 2), (None, 1)] {
        let (text, _) = kubelet(base, live, new).unwrap().unwrap();
        assert_eq!(
            parse(&text).unwrap(),
            json!({"socket": "s", "hard": {"a": 5, "b": 2}, "shared": shared, "qps": 0})
        );
    }
    assert_eq!(kubelet(Some(base), base, new), Ok(None));
    assert!(kubelet(None, "- a", new).is_err());
}

#[test]
fn each_kubeadm_gets_a_format_that_it_reads() {
    let server = format!("metadata: {{annotations: {{{ENDPOINT}: '10.0.0.2:6443'}}}}");
    let versions = (&"1.30.3".parse().unwrap(), &"1.31.1".parse().unwrap());
    let stored = "{apiVersion: kubeadm.k8s.io/v1beta4, kubernetesVersion: v1.30.3}";
    let [old, new] = configurations(stored, &server, "h2", versions).unwrap();
    assert!(old.matches("v1beta3").count() == 2 && old.contains("v1.30.3"), "{old}");
    assert!(
        new.matches("v1beta4").count() == 2 && new.contains("v1.31.1") && new.contains("10.0.0.2"),
        "{new}"
    );
    assert!(configurations("", &server, "h2", versions).is_err());
}
