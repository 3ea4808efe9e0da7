//! A cluster is released under load. With qb purged from every host, it survives a reboot, `kubeadm join` and
//! `kubeadm upgrade`.
//!
//! `QB_HOSTS` sets the number of members, for a figure. Without it there are two, and the worker's agent is away at first.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use qb_tests::fleet::ENTER;
use qb_tests::kubernetes::load::{SHOP, await_service, during};
use qb_tests::kubernetes::{Version, ensure_folder};
use qb_tests::lab::{Host, Kind, Lab};

use crate::ready::on_machines;
use crate::shell;
use crate::up::qb;

const HOME: &str = "/var/lib/kubeadm";
/// What changes when a container or a service of the node restarts, except the controller manager.
const PROCESSES: &str = "pgrep -x 'kubelet|containerd|kube-apiserver|kube-proxy|busybox' | sort";
/// The laboratory's hosts share a kernel with control groups of version 1, and reach no registry.
const IGNORED: &str = "--ignore-preflight-errors=SystemVerification,Swap,ImagePull";

/// Runs a script with the programs of the released cluster.
fn run(host: &Host, what: &str, script: &str) -> Result<()> {
    shell::run(host, what, &format!("bin={HOME}/current/bin\n{script}"))
}

fn until(host: &Host, what: &str, script: &str) -> Result<()> {
    shell::until(host, what, &format!("bin={HOME}/current/bin\n{script}"))
}

fn prepare(first: &Host) -> Result<()> {
    let script = r#"qb cluster set main encrypt-secrets=on kubelet.maxPods=77 --yes
        qb cluster group set main all --all kubelet.podPidsLimit=4000 --yes
        k create secret generic pin --from-literal=pin=4711
        echo '{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: other},
            spec: {podSelector: {matchLabels: {app: other}}}}' | k apply -f -
        qb cluster backup main --yes
        qb node reboot h2 --window "$(LC_ALL=C date -u -d +3days +%a | tr A-Z a-z) 3-4 UTC" --every 7d --yes --no-wait || test $? = 5
        fails 3 'qb node halt m1' qb cluster release main --confirm main
        qb node halt m1 --yes"#;
    shell::run(first, "options, a Secret and a policy", script)?;
    shell::run(first, "a Service", SHOP)?;
    let plan = qb(first, &["cluster", "release", "main", "--plan"])?.ended(0)?.stdout;
    ensure!(plan.contains("kubeadm certs renew") && plan.contains("no longer enforced"), "it plans {plan}");
    Ok(())
}

fn release(first: &Host, late: Option<&Host>) -> Result<()> {
    let order = ["cluster", "release", "main", "--confirm", "main"];
    let Some(late) = late else { return qb(first, &order)?.ended(0).map(drop) };
    late.ok(&["systemctl", "stop", "qb-agent"])?;
    qb(first, &[&order[..], &["--no-wait"]].concat())?.ended(0)?;
    shell::until(first, "h1 is released", "qb node list --where state:pool -o name | grep -x h1")?;
    shell::run(
        first,
        "no delete meanwhile",
        "fails 3 'being released' qb cluster delete main --confirm main",
    )?;
    late.ok(&["systemctl", "start", "qb-agent"])?;
    shell::until(first, "the cluster is forgotten", r#"left=$(qb cluster list -o name) && test -z "$left""#)
}

fn is_occupied(first: &Host) -> Result<()> {
    let script =
        "v=$($bin/kubeadm version -o short); qb cluster create other --driver kubeadm --version ${v#v} --yes
        fails 6 /etc/kubernetes qb cluster attach other h1 --yes; qb cluster delete other --confirm other";
    run(first, "preflight refuses a released machine", script)
}

fn purge(hosts: &[Host]) -> Result<()> {
    let script = "dpkg --purge qb qb-agent; test ! -e /var/lib/qb/agent; test ! -e /usr/libexec/qb
        ! pgrep -x 'qb-.*' || exit 1; ! iptables -t mangle -S FORWARD | grep QB-POLICY || exit 1
        grep -q 'kubeadm certs renew' /etc/kubernetes/RELEASED.md";
    hosts.iter().try_for_each(|host| run(host, "purge", script))?;
    // Containers from before the release can still be entered and ended.
    let script = "k exec deployment/web -- busybox true; ls /var/lib/kubeadm/backups/*
        k delete $(k get pods -l app=web -o name | head -n 1) --timeout=120s; k rollout status deployment/web --timeout=200s";
    run(&hosts[0], "a pod is replaced", script)
}

fn reboot(lab: &Lab, hosts: &[Host]) -> Result<()> {
    for host in hosts {
        // Nothing but containerd's data is needed after a boot.
        host.shell("rm -r /var/lib/qb/exec; sync")?;
        host.kill()?;
    }
    lab.boot_again(hosts.iter().map(Host::index))?;
    for host in hosts {
        let boot = host.ok(&["cat", "/proc/sys/kernel/random/boot_id"])?.stdout;
        let reported = format!("k get node {} -o yaml | grep -q {}", host.name(), boot.trim());
        until(&hosts[0], "the kubelet reports", &reported)?;
    }
    await_service(lab, &hosts[0])
}

/// Copies the programs of a version to `bin`, and its images to `/root/images`.
fn bring(lab: &Lab, host: &Host, version: Version, bin: &str) -> Result<()> {
    let folder = ensure_folder(lab, version)?;
    host.push_folder(&folder.join("bin"), bin)?;
    host.push_folder(&folder.join("cni"), "/root/cni")?;
    host.push_folder(&folder.join("images"), "/root/images")?;
    host.shell(&format!("chmod 755 {bin}/* /root/cni/*")).map(drop)
}

const IMPORT: &str = "for image in /root/images/*; do
    $bin/ctr -a /run/qb/containerd/containerd.sock -n k8s.io images import $image >/dev/null; rm $image; done";

fn join(lab: &Lab, hosts: &[Host], new: &Host) -> Result<()> {
    let (first, like) = (&hosts[0], &hosts[1]);
    bring(lab, new, Version::first()?, &format!("{HOME}/current/bin"))?;
    let files = "/etc/kubernetes/network/network.sh /etc/kubernetes/network/settings /etc/sysctl.d/90-qb-kubernetes.conf
        /etc/systemd/system/kubernetes-network.service /etc/systemd/system/kubelet.service
        /etc/systemd/system/qb-containerd.service /var/lib/kubeadm/config/containerd.toml";
    for path in files.split_whitespace() {
        new.write_file(path, &like.read_file(path)?, 0o644)?;
    }
    let create =
        "/usr/local/bin/kubeadm token create --print-join-command --kubeconfig /etc/kubernetes/admin.conf";
    let line = first.shell(create)?.stdout;
    let (name, address, line) = (new.name(), new.address(), line.trim());
    // The first server that it is told of is none.
    let script = format!(
        r#"sed -i "s/^FIRST_SERVERS='/&{} /" /etc/kubernetes/network/settings
        sed -i 's/--hostname-override=h2/--node-ip={address}/' /etc/systemd/system/kubelet.service
        mkdir -p /opt/cni {HOME}/patches; mv /root/cni /opt/cni/bin; sysctl -p /etc/sysctl.d/90-qb-kubernetes.conf
        systemctl enable --now qb-containerd kubernetes-network; systemctl enable kubelet
        {IMPORT}
        PATH=$bin:$PATH; {line} --cri-socket unix:///run/qb/containerd/containerd.sock {IGNORED} >&2"#,
        like.address()
    );
    run(new, "kubeadm join", &script)?;
    let script = format!(
        r#"k wait --for=condition=Ready node/{name} --timeout=200s
        test "$(k get node {name} -o jsonpath='{{.status.capacity.pods}}')" = 77
        k run late --image=$(image) --overrides='{{"spec":{{"nodeName":"{name}"}}}}' --command -- \
            busybox httpd -f -p 8080 -h /etc; k wait --for=condition=Ready pod/late --timeout=200s"#
    );
    run(first, "a pod on the new node", &script)?;
    let script = "k exec deployment/web -- busybox timeout 3 busybox wget -q -O - \
        http://$(k get pod late -o jsonpath='{.status.podIP}'):8080/hostname | grep -x late";
    until(first, "an old node's pod reaches it", script)?;
    await_service(lab, new)
}

fn upgrade(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let version = Version::second()?;
    for host in hosts {
        bring(lab, host, version, "/root/new")?;
        run(host, "new images", IMPORT)?;
    }
    for host in hosts {
        let verb = match host.index() {
            1 => format!(
                "apply {version} --yes --etcd-upgrade=false {IGNORED},CoreDNSMigration,CoreDNSUnsupportedPlugins"
            ),
            _ => format!("node {IGNORED}"),
        };
        until(&hosts[0], "the API answers", "k get --raw /readyz")?;
        let script =
            format!("mv /root/new/kubeadm $bin/; $bin/kubeadm upgrade {verb} --patches {HOME}/patches >&2");
        run(host, "kubeadm upgrade", &script)?;
    }
    // The control plane goes last: its new kubelet restarts the only API server.
    for host in hosts.iter().rev() {
        run(
            host,
            "a new kubelet",
            "mv /root/new/kubelet /root/new/kubectl $bin/; systemctl restart kubelet",
        )?;
        let reported = format!("k get node {} --no-headers | grep ' Ready .* {version}$'", host.name());
        until(&hosts[0], "its kubelet is new", &reported)?;
    }
    let script = format!(
        r#"k get --raw /version | grep -F '"{version}"' &&
        test "$(k get secret pin -o jsonpath='{{.data.pin}}' | base64 -d)" = 4711 &&
        stored pin | grep -aq k8s:enc:secretbox && test $(grep -cx -e 'maxPods: 77' -e 'podPidsLimit: 4000' /var/lib/kubelet/config.yaml) = 2"#
    );
    until(&hosts[0], "the options are still in force", &script)?;
    await_service(lab, &hosts[0])
}

fn story(lab: &Lab, hosts: &[Host], is_one_late: bool) -> Result<()> {
    let first = &hosts[0];
    prepare(first)?;
    await_service(lab, first)?;
    let processes = || hosts.iter().map(|host| Ok(host.shell(PROCESSES)?.stdout)).collect::<Result<Vec<_>>>();
    let before = processes()?;
    let what = format!("release of {} nodes", hosts.len());
    let mut failed = during(lab, first, &what, || release(first, hosts.last().filter(|_| is_one_late)))?;
    // Each request is a process of the Service's server for a moment.
    let same = first.eventually(Duration::from_secs(20), "nothing has restarted", |_| {
        let after = processes()?;
        ensure!(after == before, "the processes were {before:?} and are {after:?}");
        Ok(())
    });
    // What follows does not depend on these two.
    failed.extend(
        [same, is_occupied(first)].into_iter().filter_map(|result| Some(format!("{:#}", result.err()?))),
    );
    failed.extend(during(lab, first, "purge of qb", || purge(hosts))?);
    reboot(lab, hosts)?;
    let new = lab.boot([u8::try_from(hosts.len())? + 1], &Kind::kubernetes())?.pop().context("no host")?;
    failed.extend(during(lab, first, "join of a new host", || join(lab, hosts, &new))?);
    upgrade(lab, &[hosts, &[new]].concat())?;
    ensure!(failed.is_empty(), "these failed: {failed:#?}");
    Ok(())
}

fn explain(lab: &Lab) -> String {
    let script = "journalctl --no-pager -n 12 -u kubernetes-network; journalctl --no-pager -n 8 -u kubelet | cut -c-350
        cat /etc/kubernetes/network/nodes; ip route; test ! -e /etc/kubernetes/admin.conf ||
        /var/lib/kubeadm/current/bin/kubectl --kubeconfig /etc/kubernetes/admin.conf get nodes,pods -A -o wide";
    let of = |host: &Host| host.exec_within(ENTER, &["sh", "-c", script]).map(|ran| ran.stdout + &ran.stderr);
    lab.hosts().iter().map(|host| format!("--- {}\n{}", host.name(), of(host).unwrap_or_default())).collect()
}

#[test]
fn a_released_cluster_runs_without_qb() -> Result<()> {
    let count = std::env::var("QB_HOSTS").ok().map(|count| count.parse::<u8>()).transpose()?;
    ensure!(count.is_none_or(|count| count >= 2), "QB_HOSTS must be at least 2");
    on_machines("t-release", count.unwrap_or(2), |lab, hosts| {
        story(lab, hosts, count.is_none()).map_err(|error| anyhow::anyhow!("{}\n{error:#}", explain(lab)))
    })
}
