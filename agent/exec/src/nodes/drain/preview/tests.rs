#![allow(clippy::unwrap_used)]

use serde_json::{Value, json};

use super::*;
use crate::nodes::drain::blockers::Options;

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

/// A ready node with two cores. All are in one zone.
fn node(name: &str, spec: Value) -> Value {
    json!({
        "metadata": {"name": name, "labels": {"host": name, "zone": "z", "disks": "2"}}, "spec": spec,
        "status": {"allocatable": {"cpu": "2", "pods": "110"}, "conditions": [{"type": "Ready", "status": "True"}]},
    })
}

/// A ready pod of a ReplicaSet, with the label `app=web`.
fn pod(name: &str, node: &str, mut spec: Value) -> Value {
    spec["nodeName"] = node.into();
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web", "controller": true});
    json!({
        "metadata": {"namespace": "shop", "name": name, "labels": {"app": "web"}, "ownerReferences": [owner]},
        "spec": spec, "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]},
    })
}

fn budget(expected: u8, desired: u8, healthy: u8) -> Value {
    json!({
        "metadata": {"namespace": "shop", "name": "web"}, "spec": {"selector": {}},
        "status": {"expectedPods": expected, "desiredHealthy": desired, "currentHealthy": healthy, "disruptionsAllowed": healthy - desired},
    })
}

fn losses(cluster: &Cluster) -> Vec<qb_model::board::NodeLoss> {
    cluster.losses(&cluster.volumes.iter().filter_map(|volume| cluster.local_claim(volume)).collect()).nodes
}

fn cpu(amount: &str) -> Value {
    json!({"resources": {"requests": {"cpu": amount}}})
}

fn terms(key: &str, operator: &str, value: &str) -> Value {
    json!({"nodeSelectorTerms": [{}, {"matchExpressions": [{"key": key, "operator": operator, "values": [value]}]}]})
}

/// The warnings about draining nodes that are named by one letter; `ab c` stands for two waves. The claim `data` has a
/// volume on node `a`, and the claim `old` had one.
fn warnings(
    waves: &str,
    options: &Options,
    nodes: &[Value],
    pods: &[Value],
    budgets: &[Value],
) -> Vec<String> {
    let volumes = [("data", "Bound"), ("old", "Released")].map(|(claim, phase)| {
        let spec = json!({"claimRef": {"namespace": "shop", "name": claim}, "nodeAffinity": {"required": terms("host", "In", "a")}});
        json!({"spec": spec, "status": {"phase": phase}})
    });
    let mut cluster = Cluster {
        nodes: serde_json::from_value(json!(nodes)).unwrap(),
        budgets: serde_json::from_value(json!(budgets)).unwrap(),
        volumes: serde_json::from_value(json!(volumes)).unwrap(),
        ..Cluster::default()
    };
    let waves: Vec<Vec<String>> =
        waves.split(' ').map(|wave| wave.chars().map(String::from).collect()).collect();
    for pod in pods {
        let drained = waves.iter().flatten().map(String::as_str).collect();
        cluster.add_pod(serde_json::from_value(pod.clone()).unwrap(), &drained);
    }
    let mut lines = lines::of(&cluster, "main", &waves, options);
    assert!(lines.pop().unwrap().contains("not checked: pod affinity"));
    lines
}

fn nodes<const N: usize>(names: [&str; N]) -> [Value; N] {
    names.map(|name| node(name, json!({})))
}

/// Checks why a pod cannot move to the only other node, which has another pod. An empty reason means that it can.
#[track_caller]
fn refused(spec: Value, other_node: Value, other_pod: Value, why: &str) {
    let (nodes, pods) =
        ([node("a", json!({})), node("b", other_node)], [pod("p", "a", spec), pod("q", "b", other_pod)]);
    let expected = (!why.is_empty()).then(|| format!("! a  shop/p has nowhere to go: {why} (b)"));
    assert_eq!(warnings("a", &Options::MAINTENANCE, &nodes, &pods, &[]), Vec::from_iter(expected));
}

#[test]
fn selectors_affinity_and_volumes_bind_a_pod_to_nodes() {
    let affinity = |terms: Value| json!({"affinity": {"nodeAffinity": {REQUIRED: terms}}});
    let by_name = json!({"nodeSelectorTerms": [{"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["b"]}]}]});
    let claim = |name: &str| json!({"volumes": [{"persistentVolumeClaim": {"claimName": name}}]});
    for (spec, why) in [
        (json!({"nodeSelector": {"zone": "z"}}), ""),
        (json!({"nodeSelector": {"zone": "z", "host": "a"}}), "node selector"),
        (affinity(terms("host", "NotIn", "b")), "node affinity"),
        (affinity(terms("absent", "NotIn", "b")), ""),
        (affinity(terms("disks", "Gt", "2")), "node affinity"),
        (affinity(terms("disks", "Lt", "10")), ""),
        (affinity(by_name), ""),
        (claim("data"), "no access to the volume of claim data"),
        (claim("old"), ""),
    ] {
        refused(spec, json!({}), json!({}), why);
    }
}

#[test]
fn taints_and_cordons_count_unless_they_are_tolerated() {
    let taint = |effect: &str| json!({"taints": [{"key": "for", "value": "db", "effect": effect}]});
    for (tolerations, node, why) in [
        (json!([]), json!({"unschedulable": true}), "cordoned"),
        (json!([{"operator": "Exists"}]), json!({"unschedulable": true}), ""),
        (json!([]), taint("PreferNoSchedule"), ""),
        (json!([{"key": "for", "value": "db"}]), taint("NoSchedule"), ""),
        (json!([{"key": "for", "value": "web"}]), taint("NoSchedule"), "taint for"),
        (json!([{"operator": "Exists", "effect": "NoSchedule"}]), taint("NoExecute"), "taint for"),
    ] {
        refused(json!({"tolerations": tolerations}), node, json!({}), why);
    }
}

#[test]
fn requests_count_with_init_containers_sidecars_and_overhead() {
    let mut sidecar = cpu("500m");
    sidecar["restartPolicy"] = "Always".into();
    for (spec, why) in [
        (json!({"containers": [cpu("0.7"), cpu("300m")], "initContainers": [cpu("1")]}), ""),
        (json!({"containers": [cpu("1")], "overhead": {"cpu": "1m"}}), "not enough cpu"),
        (json!({"containers": [cpu("1")], "initContainers": [sidecar]}), "not enough cpu"),
        (json!({"initContainers": [cpu("1"), sidecar]}), ""),
        (json!({"initContainers": [sidecar, cpu("1")]}), "not enough cpu"),
        (cpu("1e400"), "not enough cpu"),
        (
            json!({"containers": [{"resources": {"requests": {"a.example/gpu": "1"}}}]}),
            "not enough a.example/gpu",
        ),
    ] {
        refused(spec, json!({}), json!({"containers": [cpu("1")]}), why);
    }
}

#[test]
fn host_ports_and_anti_affinity_keep_pods_apart() {
    let port = |protocol: &str, address: &str| json!({"containers": [{"ports": [{"hostPort": 80, "protocol": protocol, "hostIP": address}]}]});
    let apart = |mut term: Value| {
        (term["labelSelector"], term["topologyKey"]) =
            (json!({"matchLabels": {"app": "web"}}), "host".into());
        json!({"affinity": {"podAntiAffinity": {REQUIRED: [term]}}})
    };
    for (own, other, why) in [
        (port("TCP", ""), port("TCP", "127.0.0.1"), "host port 80 in use"),
        (port("TCP", "127.0.0.2"), port("TCP", "127.0.0.1"), ""),
        (port("TCP", ""), port("UDP", ""), ""),
        (apart(json!({})), json!({}), "pod anti-affinity"),
        (json!({}), apart(json!({"namespaceSelector": {}})), "pod anti-affinity"),
        (apart(json!({"namespaces": ["other"]})), json!({}), ""),
    ] {
        refused(own, json!({}), other, why);
    }
}

#[test]
fn nodes_that_go_together_share_the_room_of_the_others() {
    let pods = [pod("p", "a", cpu("2")), pod("q", "b", cpu("2"))];
    let of = |waves| warnings(waves, &Options::MAINTENANCE, &nodes(["a", "b", "c"]), &pods, &[]);
    assert!(of("a b").is_empty());
    assert_eq!(of("ab"), ["! b  shop/q has nowhere to go: not enough cpu (c)"]);
    assert_eq!(of("abc")[0], "! a  shop/p has nowhere to go: no other node is left");
    assert_eq!(of("x"), ["! x  is not registered in Kubernetes, so it cannot be drained now"]);
}

#[test]
fn a_pod_with_one_choice_is_placed_before_those_with_more() {
    let pods = [
        pod("p", "a", cpu("2")),
        pod("q", "a", json!({"containers": [cpu("1")], "nodeSelector": {"host": "b"}})),
    ];
    assert!(warnings("a", &Options::MAINTENANCE, &nodes(["a", "b", "c"]), &pods, &[]).is_empty());
}

#[test]
fn the_options_decide_what_blocks_and_what_is_lost() {
    let mut pods = ["bare", "static"].map(|name| pod(name, "a", json!({"volumes": [{"emptyDir": {}}]})));
    pods[0]["metadata"]["ownerReferences"] = json!([]);
    pods[1]["metadata"]["annotations"] = json!({MIRROR: "1"});
    let mut nodes = nodes(["a", "b"]);
    let blocked = warnings("a", &Options::DETACH, &nodes, &pods, &[]);
    let causes = ["has no controller", "uses an emptyDir volume"];
    assert_eq!(blocked[..2], causes.map(|why| format!("! a  cannot be drained: pod shop/bare {why}")));
    assert!(blocked.len() == 3 && blocked[2].contains("--delete-emptydir-data"), "{blocked:?}");
    assert!(warnings("a", &Options::UPGRADE, &nodes, &pods, &[]).is_empty());

    let lost = [
        "! a  shop/bare would lose its emptyDir data",
        "! a  shop/bare has no controller, so nothing would replace it",
    ];
    assert_eq!(warnings("a", &Options { force: true, ..Options::MAINTENANCE }, &nodes, &pods, &[]), lost);
    nodes[0]["status"]["conditions"] = json!([]);
    assert_eq!(warnings("a", &Options::DETACH, &nodes, &pods, &[])[1..], lost);
}

#[test]
fn budgets_that_would_block_or_hold_the_drain_are_named() {
    let pods = ["p", "q"].map(|name| pod(name, "a", json!({})));
    let of = |nodes: &[Value], budget| warnings("a", &Options::MAINTENANCE, nodes, &pods, &[budget]);
    let two = nodes(["a", "b"]);
    assert!(of(&two, budget(2, 1, 2)).is_empty());
    assert!(of(&two, budget(2, 2, 2))[1].contains("shop/q (budget web) has a disruption budget that never"));
    assert_eq!(
        of(&two, budget(3, 2, 2)),
        ["! a  the drain would wait for budget shop/web: it allows no eviction now"]
    );
    assert!(
        of(&two[..1], budget(2, 1, 2))[2].ends_with("2 of its pods have nowhere to go, and it can spare 1")
    );
}

#[test]
fn pods_that_would_be_deleted_in_spite_of_budgets_are_named() {
    let options = Options { on_timeout: qb_model::drain::OnTimeout::Delete, ..Options::MAINTENANCE };
    for budgets in [&[budget(1, 1, 1)][..], &[budget(1, 0, 1), budget(1, 0, 1)]] {
        let all = warnings("a", &options, &nodes(["a", "b"]), &[pod("p", "a", json!({}))], budgets);
        assert!(all.len() == 1 && all[0].contains("would be deleted after 30"), "{all:?}");
    }
}

#[test]
fn lines_beyond_the_limit_are_counted() {
    let pods = Vec::from_iter((0..110 + lines::LINES + 7).map(|n| pod(&format!("p{n}"), "a", json!({}))));
    let all = warnings("a", &Options::MAINTENANCE, &nodes(["a", "b"]), &pods, &[]);
    assert_eq!(all[0], "! a  shop/p110 has nowhere to go: too many pods (b)");
    assert_eq!(all[lines::LINES..], ["! cluster main  and 7 more about pods with nowhere to go"]);
}

#[test]
fn pods_that_move_avoid_each_other_and_not_those_that_have_left() {
    let apart = |key: &str| {
        let term = json!({"labelSelector": {"matchLabels": {"app": "web"}}, "topologyKey": key});
        json!({"affinity": {"podAntiAffinity": {REQUIRED: [term]}}})
    };
    let of = |waves: &str, pods: &[Value]| {
        warnings(waves, &Options::MAINTENANCE, &nodes(["a", "b", "c"]), pods, &[])
    };
    assert!(of("a", &[pod("p", "a", apart("zone"))]).is_empty());
    let pods = [pod("p", "a", apart("host")), pod("q", "b", apart("host"))];
    assert_eq!(of("ab", &pods), ["! b  shop/q has nowhere to go: pod anti-affinity (c)"]);
}

#[test]
fn a_rolling_drain_of_ten_times_the_nodes_is_ten_times_the_work() {
    let [small, large] = [25_usize, 250].map(|count| {
        let names = Vec::from_iter((0..count).map(|n| format!("n{n:03}")));
        let nodes: Value = names.iter().map(|name| node(name, json!({}))).collect();
        let mut cluster = Cluster { nodes: serde_json::from_value(nodes).unwrap(), ..Cluster::default() };
        // Every 100 pods share a namespace, and five of them keep apart.
        let term = json!({"labelSelector": {"matchLabels": {"app": "db"}}, "topologyKey": "host"});
        let drained: BTreeSet<&str> = names.iter().map(String::as_str).collect();
        for n in 0..count * 20 {
            let mut pod = pod(&format!("p{n}"), &names[n % count], json!({}));
            pod["metadata"]["namespace"] = format!("s{}", n / 100).into();
            if n % 100 < 5 {
                pod["metadata"]["labels"]["app"] = "db".into();
                pod["spec"]["affinity"] = json!({"podAntiAffinity": {REQUIRED: [term]}});
            }
            cluster.add_pod(serde_json::from_value(pod).unwrap(), &drained);
        }
        let waves = Vec::from_iter(names.chunks(1).map(<[_]>::to_vec));
        crate::comparisons::of(|| {
            assert_eq!(lines::of(&cluster, "main", &waves, &Options::MAINTENANCE).len(), 1);
        })
    });
    assert!(large <= 11 * small, "{small} {large}");
}

/// The effects of losses, as `NODE KIND ABOUT`. The claim `data` has a volume on node `a` if a pod has a volume.
fn effects(nodes: &[Value], pods: &[Value]) -> Vec<String> {
    let mut cluster = Cluster { nodes: serde_json::from_value(json!(nodes)).unwrap(), ..Cluster::default() };
    for pod in pods {
        cluster.add_pod(serde_json::from_value(pod.clone()).unwrap(), &BTreeSet::new());
        if !pod["spec"]["volumes"].is_null() {
            let spec = json!({"claimRef": {"namespace": "shop", "name": "data"}, "nodeAffinity": {"required": terms("host", "In", "a")}});
            cluster
                .volumes
                .push(serde_json::from_value(json!({"spec": spec, "status": {"phase": "Bound"}})).unwrap());
        }
    }
    let mut all = Vec::new();
    for loss in losses(&cluster) {
        all.extend(loss.effects.iter().map(|one| format!("{} {} {}", loss.node, one.kind, one.about)));
    }
    all
}

#[test]
fn a_loss_takes_down_sole_replicas_local_volumes_and_pods_without_room() {
    let on = |node: &str| pod(node, node, json!({}));
    let with = |mut pod: Value, path: &str, value: &str| {
        *pod.pointer_mut(path).unwrap() = value.into();
        pod
    };
    let of_rollout = |node: &str| {
        let mut pod = with(on(node), "/metadata/ownerReferences/0/name", &format!("web-{node}"));
        pod["metadata"]["labels"]["pod-template-hash"] = node.into();
        pod
    };
    let owned_by = |kind: &str| with(on("a"), "/metadata/ownerReferences/0/kind", kind);
    let large = |node: &str| pod(node, node, json!({"containers": [cpu("1500m")]}));
    let claim = json!({"volumes": [{"persistentVolumeClaim": {"claimName": "data"}}]});
    let sole = "a sole-replica replicaset shop/web";
    for (pods, expected) in [
        (vec![on("a"), on("b")], vec![]),
        (vec![on("a"), on("a")], vec![sole]),
        (vec![on("a"), with(on("b"), "/status/conditions/0/status", "False")], vec![sole]),
        (vec![of_rollout("a")], vec!["a sole-replica deployment shop/web"]),
        (vec![of_rollout("a"), of_rollout("b")], vec![]),
        (vec![owned_by("Job"), owned_by("DaemonSet")], vec![]),
        (vec![large("a"), large("b")], vec!["a no-room pod shop/a", "b no-room pod shop/b"]),
        (vec![pod("a", "a", claim), on("b")], vec!["a local-volume pvc shop/data"]),
    ] {
        assert_eq!(effects(&nodes(["a", "b"]), &pods), expected, "{pods:?}");
    }
}

#[test]
fn the_loss_of_the_only_node_names_its_claims() {
    let claim = json!({"volumes": [{"persistentVolumeClaim": {"claimName": "data"}}]});
    assert_eq!(
        effects(&nodes(["a", "b"])[..1], &[pod("a", "a", claim)]),
        ["a control-plane the cluster", "a local-volume pvc shop/data"]
    );
}

#[test]
fn a_loss_stops_a_control_plane_that_has_no_healthy_member_to_spare() {
    let mut three = nodes(["a", "b", "c"]);
    for node in &mut three {
        node["metadata"]["labels"][qb_drivers::kube::ROLE_LABELS[0]] = "".into();
    }
    let both = ["a control-plane the control plane", "b control-plane the control plane"];
    assert!(effects(&three, &[]).is_empty());
    assert_eq!(effects(&three[..2], &[]), both);
    assert_eq!(effects(&three[..1], &[]), ["a control-plane the cluster"]);
    let etcd = json!({"metadata": {"labels": {"component": "etcd"}, "annotations": {MIRROR: ""}}, "spec": {"nodeName": "c"}});
    assert_eq!(effects(&three, &[etcd]), both);
    three[2]["status"]["conditions"][0]["status"] = "Unknown".into();
    assert_eq!(effects(&three, &[]), both);
}

#[test]
fn a_loss_takes_down_the_host_paths_in_which_workloads_keep_data() {
    let at = |path: &str| json!({"hostPath": {"path": path}});
    for (mut volume, is_read_only, owner, expected) in [
        (at("/srv/till"), false, "ReplicaSet", Some("/srv/till")),
        (at("/var/logbook"), false, "StatefulSet", Some("/var/logbook")),
        (json!({"persistentVolumeClaim": {"claimName": "data"}}), false, "ReplicaSet", Some("/mnt/data")),
        (at("/srv/till"), true, "ReplicaSet", None),
        (at("/opt/cni/bin"), false, "DaemonSet", None),
        (at("/var/log/pods"), false, "ReplicaSet", None),
        (at("/"), false, "ReplicaSet", None),
        (json!({"hostPath": {"path": "/srv/socket", "type": "Socket"}}), false, "ReplicaSet", None),
    ] {
        volume["name"] = "v".into();
        let container = json!({"volumeMounts": [{"name": "v", "readOnly": is_read_only}]});
        let mut one = pod("a", "a", json!({"volumes": [volume], "containers": [container]}));
        one["metadata"]["ownerReferences"][0]["kind"] = owner.into();
        let spec =
            json!({"claimRef": {"namespace": "shop", "name": "data"}, "hostPath": {"path": "/mnt/data"}});
        let cluster = Cluster {
            nodes: serde_json::from_value(json!(nodes(["a", "b"]))).unwrap(),
            pods: serde_json::from_value(json!([one, one])).unwrap(),
            volumes: serde_json::from_value(json!([{"spec": spec, "status": {"phase": "Bound"}}])).unwrap(),
            ..Cluster::default()
        };
        let all = losses(&cluster).into_iter().flat_map(|loss| loss.effects);
        let texts =
            Vec::from_iter(all.filter(|effect| effect.kind == "local-volume").map(|effect| effect.text));
        let expected = expected.map(|path| format!("loses its data in the hostPath {path}"));
        assert_eq!(texts, Vec::from_iter(expected), "{one}");
    }
}
