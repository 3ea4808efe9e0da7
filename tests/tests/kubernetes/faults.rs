//! A cluster that comes about in spite of what happens meanwhile.

use std::collections::BTreeSet;
use std::process::Stdio;
use std::time::Instant;

use anyhow::{Result, ensure};
use qb_tests::fleet::{AGENT, ENTER, EXEC, FAR, Fleet, LATE};
use qb_tests::kubernetes::{Version, WEB};
use qb_tests::lab::Host;
use qb_tests::wait::eventually;

use super::CLUSTER;

/// How often agent and executor are killed while a node enters.
const KILLS: usize = 3;

/// A name of the API server that is in no DNS.
const ENDPOINT: &str = "k8s.lyon.example";
/// Other networks than those that a cluster has by itself, and a name of a customer's balancer.
const SETTINGS: [&str; 6] =
    ["--pods", "192.168.16.0/20", "--services", "172.16.0.0/12", "--endpoint", ENDPOINT];

/// Kills agent and executor of a host once each of these files is there: each marks how far kubeadm has come.
fn kill_at(host: &Host, marks: [&str; KILLS]) -> Result<()> {
    for mark in marks {
        host.eventually(ENTER, &format!("{mark} is there"), |host| {
            ensure!(host.exec(&["test", "-s", mark])?.code == 0, "it is not");
            Ok(())
        })?;
        host.ok(&["systemctl", "kill", "--signal=SIGKILL", AGENT, EXEC])?;
        host.is_active(EXEC)?;
        host.is_active(AGENT)?;
    }
    Ok(())
}

/// The first node's API server stands for a customer's balancer, by a name that only the certificate knows.
fn has_settings(fleet: &Fleet, at: &Host) -> Result<()> {
    let by_name = format!("--server=https://{ENDPOINT}:6443");
    at.shell(&format!("echo '{} {ENDPOINT}' >>/etc/hosts", at.address()))?;
    let asks = [by_name.as_str(), "get", "service", "kubernetes", "-o", "jsonpath={.spec.clusterIP}"];
    let service = at.kubectl(CLUSTER, &asks)?.ended(0)?.stdout;
    ensure!(service == "172.16.0.1", "the first service has {service}");
    at.shell(&format!("sed -i '/{ENDPOINT}/d' /etc/hosts"))?;
    let ask = ["get", "pods", "-l", "app=web", "-o", "jsonpath={.items[*].status.podIP}"];
    let pods = at.kubectl(CLUSTER, &ask)?.ended(0)?.stdout;
    ensure!(pods.split(' ').all(|ip| ip.starts_with("192.168.")), "pods have {pods}");
    let shown = fleet.local(at, &format!("/clusters/{CLUSTER}"))?;
    ensure!(shown["settings"]["pods"] == "192.168.16.0/20", "shown are {}", shown["settings"]);
    Ok(())
}

fn wait_healthy(fleet: &Fleet, at: &Host, members: &[u8]) -> Result<()> {
    fleet.await_kubernetes(at, CLUSTER, members)?;
    fleet.await_nodes(at, CLUSTER, members, Version::first()?)
}

/// SIGKILL of agent and executor in the middle of an init and of two joins, the WAN gone during one of them.
fn ragged(fleet: &Fleet, nodes: &[Host]) -> Result<()> {
    let [first, second, third] = nodes else { unreachable!("three hosts") };
    let before = third.picture()?;
    fleet.create_kubernetes(CLUSTER, &SETTINGS)?;
    fleet.order(&["cluster", "attach", CLUSTER, "h2"])?;
    kill_at(
        first,
        ["/etc/kubernetes/pki/ca.crt", "/etc/kubernetes/admin.conf", "/etc/kubernetes/manifests/etcd.yaml"],
    )?;
    wait_healthy(fleet, first, &[2])?;

    // Two etcd members carry no loss: both come at once, and pass through two quickly.
    fleet.order(&["cluster", "attach", CLUSTER, "--control-plane", "h3,h4"])?;
    fleet.lab.wan_off(FAR)?;
    kill_at(
        second,
        ["/etc/kubernetes/pki/ca.crt", "/etc/kubernetes/kubelet.conf", "/etc/kubernetes/manifests/etcd.yaml"],
    )?;
    wait_healthy(fleet, first, &[2, 3, 4])?;
    fleet.lab.wan_on(FAR)?;
    fleet.watch_anew(&[2])?;
    fleet.deploy_web(first, CLUSTER)?;
    fleet.await_paths(first, CLUSTER, &[2, 3, 4])?;
    has_settings(fleet, first)?;

    // Until a link is back, the relay shows the cluster as it was before the WAN went.
    eventually(LATE, "the relay shows the nodes that joined", || {
        fleet.far(&["cluster", "detach", CLUSTER, "h4", "--plan"])?.ended(0)
    })?;
    fleet.order(&["cluster", "detach", CLUSTER, "h4"])?;
    third.eventually(ENTER, "it is in the pool", |host| {
        let node = fleet.node_at(host, "h4")?;
        ensure!(node.state == "pool", "it is {}: {:?}", node.state, node.waiting_on);
        Ok(())
    })?;
    third.await_picture(&before, LATE)?;
    wait_healthy(fleet, first, &[2, 3])?;
    other_network(fleet, third, &before)
}

/// A pod network by add-on: a pod on each node configures the host's own plugins, as Flannel or Calico do. The only
/// pod behind the Service reaches it, too: for that its packets go back by the port that they came from.
fn network_addon() -> String {
    let plugins = r#"{"cniVersion":"0.3.1","name":"own","plugins":[{"type":"bridge","bridge":"cni0","isGateway":true,"hairpinMode":true,"ipMasq":true,"ipam":{"type":"host-local","ranges":[[{"subnet":"10.244.0.0/24"}]],"routes":[{"dst":"0.0.0.0/0"}]}}]}"#;
    format!(
        r#"apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: network
  namespace: kube-system
spec:
  selector:
    matchLabels: {{app: network}}
  template:
    metadata:
      labels: {{app: network}}
    spec:
      hostNetwork: true
      tolerations: [{{operator: Exists}}]
      terminationGracePeriodSeconds: 0
      containers:
      - name: network
        image: {WEB}
        imagePullPolicy: Never
        command: [/bin/sh, -c, 'echo "$PLUGINS" >/conf/10-own.conflist; exec sleep 1000000']
        env:
        - name: PLUGINS
          value: '{plugins}'
        volumeMounts: [{{name: conf, mountPath: /conf}}]
      volumes:
      - name: conf
        hostPath: {{path: /etc/cni/net.d, type: DirectoryOrCreate}}
"#
    )
}

/// A cluster whose pod network is not qb's: its node is ready when an add-on has brought one. Afterwards the host is
/// as it was before.
fn other_network(fleet: &Fleet, host: &Host, before: &BTreeSet<String>) -> Result<()> {
    const OTHER: &str = "c2";
    let name = host.name();
    fleet.create_kubernetes(OTHER, &["--cni", "none"])?;
    let attach = [&format!("--door=relay:{}", fleet.url()), "cluster", "attach", OTHER, &name, "-y"];
    let said = fleet.lab.in_net(|| fleet.qb.run_within(ENTER, &attach, Stdio::null()))?.ended(0)?.stderr;
    ensure!(said.contains("install a pod network"), "the attach ended with: {said}");
    let ask = ["get", "nodes", "-o", "jsonpath={.items[0].status.conditions[?(@.type=='Ready')].status}"];
    let ready = host.kubectl(OTHER, &ask)?.ended(0)?.stdout;
    ensure!(ready == "False", "without a pod network its node is ready: {ready}");
    let file = fleet.dir.path().join("network.yaml");
    std::fs::write(&file, network_addon())?;
    fleet.order(&["cluster", "addon", "set", OTHER, "network", "-f", &file.display().to_string()])?;
    eventually(ENTER, "the add-on's network makes the node ready", || {
        fleet.await_nodes(host, OTHER, &[host.index()], Version::first()?)
    })?;
    fleet.await_kubernetes(host, OTHER, &[host.index()])?;
    fleet.deploy_web(host, OTHER)?;
    fleet.await_paths(host, OTHER, &[host.index()])?;
    fleet.order(&["cluster", "delete", OTHER, "--confirm", OTHER])?;
    host.eventually(ENTER, "its node is in the pool", |host| {
        let node = fleet.node_at(host, &name)?;
        ensure!(node.state == "pool", "it is {}: {:?}", node.state, node.waiting_on);
        Ok(())
    })?;
    host.ok(&["rm", "-rf", "/root/.kube", "/root/web.yaml"])?;
    host.await_picture(before, LATE)
}

#[test]
fn a_cluster_comes_about_in_spite_of_kills() -> Result<()> {
    let begun = Instant::now();
    let (fleet, nodes) = Fleet::of_kubernetes("t-k8s-faults", "lyon", 2..=4)?;
    let done = ragged(&fleet, &nodes);
    eprintln!("{:>16} {:6.1} s", "faults", begun.elapsed().as_secs_f32());
    done.map_err(|e| anyhow::anyhow!("{}\n{}\n{e:#}", fleet.journals(), fleet.kubernetes_journals(CLUSTER)))
}
