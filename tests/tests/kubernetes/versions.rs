//! The short life of a cluster, for `just test-versions`: attach, options, pods, a network policy, upgrade, delete.

use anyhow::{Context as _, Result, ensure};
use qb_tests::fleet::{ENTER, Fleet, LATE};
use qb_tests::kubernetes::{Version, provided};
use qb_tests::lab::Host;

use super::CLUSTER;

/// Pods answer one another and hosts, on their one port.
const POLICY: &str = "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: web},
  spec: {podSelector: {}, ingress: [{ports: [{port: 8080}]}]}}";

/// The laboratory's CoreDNS is newer than that of Kubernetes 1.21, and reads one more list.
const DNS_RIGHTS: &str = r#"[{"op": "add", "path": "/rules/-",
  "value": {"apiGroups": ["discovery.k8s.io"], "resources": ["endpointslices"], "verbs": ["list", "watch"]}}]"#;

/// Succeeds on a node that has the cluster's options.
const HAS_OPTIONS: &str = "grep -q 'maxPods: 150' /var/lib/kubelet/config.yaml; cd /etc/kubernetes/manifests
    test ! -e kube-apiserver.yaml || grep -q encryption-1-1 kube-apiserver.yaml";

/// Checks that the runtime and all members of the store are those of the selected bundle, and prints them.
fn run_what_is_bundled(host: &Host) -> Result<()> {
    let bundled = host.etcdctl(CLUSTER, &["version"])?.stdout;
    let etcd = bundled.split_whitespace().nth(2).context("no version")?;
    let members = host.etcdctl(CLUSTER, &["endpoint", "status", "--cluster"])?.stdout;
    // One upgrade takes a store of 3.5 only as far as the bundle's newest 3.5.
    let held_back = provided::etcd(5).filter(|_| etcd.starts_with("3.6.") && members.contains(" 3.5."));
    let etcd = held_back.as_ref().map_or(etcd, |build| &build.version);
    ensure!(
        members.lines().all(|member| member.contains(&format!(" {etcd},"))),
        "not all run {etcd}: {members}"
    );
    let bundled = host
        .ok(&[&format!("/var/lib/qb/exec/clusters/{CLUSTER}/current/bin/containerd"), "--version"])?
        .stdout;
    // Kubernetes leaves out what Debian appends.
    let runtime = bundled.split_whitespace().nth(2).and_then(|word| word.split(['~', '+']).next());
    let runtime = runtime.context("no version")?;
    let nodes = host.kubectl(CLUSTER, &["get", "nodes", "-o", "wide", "--no-headers"])?.ended(0)?.stdout;
    ensure!(nodes.lines().all(|node| node.contains(runtime)), "not all run {runtime}: {nodes}");
    eprintln!("{nodes}{} members of etcd {etcd}", members.lines().count());
    Ok(())
}

fn story(fleet: &Fleet, nodes: &[Host]) -> Result<()> {
    let (first, members) = (&nodes[0], Vec::from_iter(nodes.iter().map(Host::index)));
    let before = nodes.iter().map(Host::picture).collect::<Result<Vec<_>>>()?;
    let works = |version| {
        fleet.await_kubernetes(first, CLUSTER, &members)?;
        first.eventually(ENTER, "all nodes have the version", |first| {
            fleet.await_nodes(first, CLUSTER, &members, version)
        })?;
        if version == Version::second()? {
            // A node that lost them would get them back a little later, with one more restart.
            nodes
                .iter()
                .try_for_each(|node| node.shell(HAS_OPTIONS).map(drop))
                .context("the upgrade lost options")?;
        }
        first.eventually(LATE, "the bundle's programs run", run_what_is_bundled)?;
        for node in nodes {
            node.eventually(LATE, "the options hold", |node| node.shell(HAS_OPTIONS))?;
        }
        first.kubectl(CLUSTER, &["get", "secret", "ledger"])?.ended(0)?;
        fleet.deploy_web(first, CLUSTER)?;
        first.write_file("/root/web.yaml", format!("---\n{POLICY}").as_bytes(), 0o644)?;
        first.kubectl(CLUSTER, &["apply", "-f", "/root/web.yaml"])?.ended(0)?;
        for node in nodes {
            node.eventually(LATE, "the policy holds", |node| {
                node.shell("iptables-save -t mangle | grep -q 8080")
            })?;
        }
        fleet.await_paths(first, CLUSTER, &members)
    };
    fleet.create_kubernetes(CLUSTER, &[])?;
    // The others join a cluster whose Secrets are encrypted.
    fleet.order(&["cluster", "attach", CLUSTER, "--control-plane", "h2"])?;
    first.eventually(ENTER, "the DNS has its rights", |first| {
        let patch = ["patch", "clusterrole", "system:coredns", "--type=json", "-p", DNS_RIGHTS];
        first.kubectl(CLUSTER, &patch)?.ended(0)
    })?;
    fleet.await_kubernetes(first, CLUSTER, &members[..1])?;
    first
        .kubectl(CLUSTER, &["create", "secret", "generic", "ledger", "--from-literal=total=42"])?
        .ended(0)?;
    fleet.order(&["cluster", "set", CLUSTER, "encrypt-secrets=on", "kubelet.maxPods=150"])?;
    first.eventually(ENTER, "the options are applied", |first| {
        let shown = fleet.near(2, &["cluster", "show", CLUSTER, "-o", "json"])?.json()?;
        ensure!(shown["options_wait"].is_null(), "{}", shown["options_wait"]);
        first.shell(HAS_OPTIONS)
    })?;
    let others = if nodes.len() == 2 { ["-n", "1"] } else { ["--control-plane", "h3,h4"] };
    fleet.order(&[&["cluster", "attach", CLUSTER], &others[..]].concat())?;
    works(Version::first()?)?;

    let (next, file) = (Version::second()?.to_string(), fleet.kubernetes_bundle(Version::second()?)?);
    fleet
        .near(2, &["cluster", "upgrade", CLUSTER, "--version", &next, "--bundle", &file, "-y", "--no-wait"])?
        .ended(0)?;
    works(Version::second()?)?;
    first.shell("! ls /etc/kubernetes/tmp | grep etcd").context("a copy of the store is left")?;

    fleet.order(&["cluster", "delete", CLUSTER, "--confirm", CLUSTER])?;
    first.ok(&["rm", "-rf", "/root/.kube", "/root/web.yaml"])?;
    nodes.iter().zip(&before).try_for_each(|(node, before)| node.await_picture(before, LATE))
}

fn short_life(hosts: u8) -> Result<()> {
    let (fleet, nodes) = Fleet::of_kubernetes(&format!("t-versions-{hosts}"), "lyon", 2..=hosts + 1)?;
    story(&fleet, &nodes)
        .map_err(|e| anyhow::anyhow!("{}\n{}\n{e:#}", fleet.journals(), fleet.kubernetes_journals(CLUSTER)))
}

#[test]
fn with_a_worker() -> Result<()> {
    short_life(2)
}

#[test]
fn with_three_members_of_the_store() -> Result<()> {
    short_life(3)
}
