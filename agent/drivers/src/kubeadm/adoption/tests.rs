#![allow(clippy::unwrap_used)]

use qb_model::action::NodeRole;
use qb_model::ids::Digest;
use serde_json::json;

use super::found::{Cluster, ControlPlane, Kubelet, Machine, NodeSummary};
use super::judge::{Surveyed, check, judge};
use super::plan::differences;
use crate::host_step::Expected;

const API_SERVER: &str = "spec:\n  containers:\n  - image: registry.k8s.io/kube-apiserver:v1.33.4\n    \
    command: [kube-apiserver, --advertise-address=10.0.0.1, --secure-port=6443]\n";
const ETCD: &str = "spec:\n  volumes: [{name: etcd-data, hostPath: {path: /data/etcd}}]\n  containers:\n  - command:\n    \
    - --listen-client-urls=https://127.0.0.1:2379,https://10.0.0.1:2379\n    - --listen-metrics-urls=http://0.0.0.0:2381\n";
const CONFIGURATION: &str = "kind: ClusterConfiguration\ncertificatesDir: /etc/kubernetes/pki\nimageRepository: registry.k8s.io\n\
    apiServer: {extraArgs: [{name: oidc-client-id, value: private}]}\netcd: {local: {extraArgs: {quota-backend-bytes: '1'}}}\n";
const FILES: &str = "kubelet --kubeconfig=/etc/kubernetes/kubelet.conf --config /var/lib/kubelet/config.yaml";

fn kubelet(more: &str, config: &str) -> Kubelet {
    let arguments = Vec::from_iter(format!("{FILES} {more}").split(' ').map(str::to_owned));
    Kubelet::parse(&arguments, &format!("kind: KubeletConfiguration\n{config}"))
}

fn node(name: &str, labels: &serde_json::Value) -> NodeSummary {
    let info = json!({"kubeletVersion": "v1.33.1", "containerRuntimeVersion": "containerd://1.7.24"});
    let node = json!({"metadata": {"name": name, "labels": labels}, "status": {"nodeInfo": info}});
    NodeSummary::parse(&serde_json::from_value(node).unwrap())
}

/// The control plane node h1 and the worker h2, which Kubernetes calls a.example and b.example.
fn two() -> Vec<Surveyed> {
    let control = json!({"node-role.kubernetes.io/control-plane": ""});
    let nodes =
        vec![node("a.example", &control), node("b.example", &json!({})), node("c.example", &json!({}))];
    let map = serde_json::from_value(json!({"data": {"ClusterConfiguration": CONFIGURATION}})).unwrap();
    let cluster = Cluster::parse(&map, nodes);
    let first = ControlPlane { cluster, ..ControlPlane::parse(API_SERVER, ETCD) };
    let machines =
        [(1, "a.example", Some(first)), (2, "b.example", None)].map(|(n, name, control_plane)| Surveyed {
            host: format!("h{n}").parse().unwrap(),
            address: format!("10.0.0.{n}"),
            machine: Ok(Machine {
                kubelet: Some(kubelet("", "")),
                name: Some(name.to_owned()),
                authority: Some(Digest([1; 32])),
                control_plane,
                ..Machine::default()
            }),
        });
    machines.into()
}

fn machine(all: &mut [Surveyed], at: usize) -> &mut Machine {
    all[at].machine.as_mut().unwrap()
}

fn control(all: &mut [Surveyed]) -> &mut ControlPlane {
    machine(all, 0).control_plane.as_mut().unwrap()
}

fn cluster(all: &mut [Surveyed]) -> &mut Cluster {
    control(all).cluster.as_mut().unwrap()
}

#[test]
fn a_plain_cluster_is_found_with_its_own_names_and_no_values_of_flags() {
    let mut all = two();
    let found = judge(&"prod".parse().unwrap(), &all, &[]).unwrap();
    let names = ["a.example", "b.example"].map(|name| name.parse::<qb_model::ids::HostName>().unwrap());
    assert_eq!(found.version.as_str(), "1.33.4");
    assert_eq!(
        found.nodes,
        [(names[0].clone(), NodeRole::ControlPlane), (names[1].clone(), NodeRole::Worker)]
    );
    assert_eq!(control(&mut all).etcd_data.as_deref(), Some("/data/etcd"));
    let lines = differences(&[&*machine(&mut all, 0)], &names).join("\n");
    for words in
        ["kube-apiserver  kept: oidc-client-id", "etcd  kept: quota-backend-bytes", "by qb: c.example"]
    {
        assert!(lines.contains(words), "{words} in {lines}");
    }
    assert!(!format!("{all:?}").contains("private") && !lines.contains("registry"));
}

#[test]
fn keys_that_backups_lack_are_named() {
    let mut all = two();
    for (flag, is_named) in [("--v=1", false), ("--encryption-provider-config=/k", true)] {
        *control(&mut all) = ControlPlane::parse(&API_SERVER.replace("--secure-port=6443", flag), ETCD);
        assert_eq!(
            differences(&[&*machine(&mut all, 0)], &[]).join("\n").contains("lack the keys"),
            is_named
        );
    }
}

#[test]
fn paths_are_taken_from_what_runs() {
    let arguments = ["kubelet", "--config=/etc/kubernetes/kubelet-config.yaml"].map(str::to_owned);
    assert_eq!(Kubelet::config_path(&arguments), Some("/etc/kubernetes/kubelet-config.yaml"));
    assert_eq!(kubelet(&arguments[1], "").unusual, None);
    let mounts = "volumeMounts: [{name: a, mountPath: /etc/k/}, {name: b, mountPath: /etc/k/in}, \
        {name: a, mountPath: /one.yaml, subPath: x}]";
    let volumes = "volumes: [{name: a, hostPath: {path: /srv/a}}, {name: b, hostPath: {path: /srv/b/}}]";
    for (inside, on_host) in [
        ("/etc/k/inner.yaml", Some("/srv/a/inner.yaml")),
        ("/etc/k/in/keys.yaml", Some("/srv/b/keys.yaml")),
        ("/one.yaml", Some("/srv/a/x")),
        ("", None),
    ] {
        let pod = format!(
            "spec: {{{volumes}, containers: [{{command: [--encryption-provider-config={inside}], {mounts}}}]}}"
        );
        assert_eq!(super::found::encryption_file(&pod).as_deref(), on_host, "{inside}");
    }
}

#[test]
fn the_kubelets_threshold_is_its_highest_for_disks() {
    for (thresholds, bytes) in [
        ("null", 150_000),
        ("{nodefs.available: 5%, imagefs.available: 1Mi}", 1 << 20),
        ("{nodefs.available: 5%, imagefs.available: 100%}", 50_000),
        ("{nodefs.available: 2.5%}", 150_000),
    ] {
        assert_eq!(super::found::evicts_below(&format!("evictionHard: {thresholds}"), 1_000_000), bytes);
    }
}

#[test]
fn what_cannot_be_adopted_is_named() {
    type Change = fn(&mut Vec<Surveyed>);
    let cases: [(Change, &str); 25] = [
        (|all| machine(all, 0).room = Some(1 << 30), "evicts pods after 1024 MiB more"),
        (|all| machine(all, 1).kubelet = Some(kubelet("", "[")), "no readable file as its --config"),
        (|all| machine(all, 1).refused_link = Some(("a link".into(), "mount".into())), "on h2, a link"),
        (
            |all| {
                let kubelet = Some(kubelet("", "authentication: {x509: {clientCAFile: /ssl/ca.crt}}"));
                *machine(all, 1) = Machine { kubelet, ..Machine::default() };
            },
            "certificates in /ssl",
        ),
        (|all| all[1].machine = Err("no answer".into()), "h2 cannot be examined"),
        (|all| machine(all, 1).other = Some("k3s".into()), "h2 runs k3s"),
        (|all| machine(all, 1).kubelet = None, "h2 runs no kubelet"),
        (|all| machine(all, 1).kubelet = Some(kubelet("--kubeconfig=/etc/k.yaml", "")), "does not read"),
        (|all| machine(all, 1).kubelet = Some(kubelet("", "healthzPort: 0")), "port 10248"),
        (
            |all| {
                machine(all, 1).kubelet =
                    Some(kubelet("", "containerRuntimeEndpoint: unix:///run/crio.sock"));
            },
            "crio",
        ),
        (|all| machine(all, 1).name = Some("b".repeat(64)), "at most 63"),
        (|all| machine(all, 1).name = Some("d".into()), "has no Node d"),
        (|all| machine(all, 1).authority = Some(Digest([2; 32])), "different clusters"),
        (|all| machine(all, 1).released_as = vec!["prod".into()], "was released as a node of prod"),
        (|all| drop(all.remove(0)), "none of these machines is a control plane node"),
        (|all| all[0].address = "10.9.0.1".into(), "advertises 10.0.0.1:6443"),
        (|all| control(all).missing = vec!["manifests/etcd.yaml".into()], "external etcd"),
        (|all| control(all).missing = vec!["pki/ca.key".into()], "external certificate authority"),
        (|all| control(all).version = "1.19.16".into(), "this release adopts"),
        (
            |all| control(all).etcd_data = ControlPlane::parse("", &ETCD.replace("2381", "9")).etcd_data,
            "2381",
        ),
        (
            |all| control(all).cluster = Cluster::parse(&Default::default(), Vec::new()),
            "kubeadm-config is missing",
        ),
        (|all| cluster(all).certificates = "/pki".into(), "certificates in /pki"),
        (|all| cluster(all).nodes[1].runtime = "docker://20.10".into(), "docker://"),
        (|all| cluster(all).nodes[1].kubelet = "1.32.9".into(), "kubelet of b.example is 1.32.9"),
        (|all| cluster(all).nodes[2].is_control_plane = true, "c.example is not among the machines"),
    ];
    for (change, words) in cases {
        let mut all = two();
        change(&mut all);
        let obstacles = judge(&"prod".parse().unwrap(), &all, &[]).unwrap_err();
        assert!(obstacles.len() == 1 && obstacles[0].text.contains(words), "{words}: {obstacles:?}");
    }
}

#[test]
fn a_machine_checks_the_order_itself() {
    let mut all = two();
    let found = judge(&"prod".parse().unwrap(), &all, &[]).unwrap();
    let expected = Expected {
        cluster: "prod".parse().unwrap(),
        version: found.version,
        name: found.nodes[0].0.clone(),
        address: "10.0.0.1".into(),
        members: found.nodes,
        is_managed: false,
    };
    let own = machine(&mut all, 0);
    own.kubelet.as_mut().unwrap().is_unheld = true;
    assert_eq!(check("h1", own, &expected), Ok(()));
    type Change = fn(&mut Expected);
    let cases: [(Change, &str); 4] = [
        (|order| order.members[0].1 = NodeRole::Worker, "the order says otherwise"),
        (|order| order.name = order.members[1].0.clone(), "the order says otherwise"),
        (|order| order.version = "1.33.5".parse().unwrap(), "instead of 1.33.5"),
        (|order| order.is_managed = true, "may replace the kubelet"),
    ];
    for (change, words) in cases {
        let mut order = expected.clone();
        change(&mut order);
        assert!(check("h1", own, &order).unwrap_err().text.contains(words), "{words}");
    }
}
