//! Faults of a cluster of two machines: each is told by an alert while it lasts, and the advice of qb is followed.

mod remedies;

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use qb_tests::lab::Host;
use serde_json::Value;

use super::events::{certificate, wait_healthy};
use super::up::{MAIN, qb};

/// How long a fault may take to be told.
const ALERT_WITHIN: Duration = Duration::from_secs(240);
/// What scripts can use: `k` is kubectl, and `image` prints one that every node has.
const TOOLS: &str = "k() { qb kubectl main -- \"$@\"; }
    image() { k -n kube-system get deployment coredns -o jsonpath='{.spec.template.spec.containers[0].image}'; }\n";

/// A fault: its name, the number of its host, the scripts that begin and end it, and words of its alert.
type Fault = (&'static str, usize, &'static str, &'static str, &'static str);

#[rustfmt::skip]
const FAULTS: &[Fault] = &[
    ("kubelet stopped", 2, "systemctl stop kubelet", "systemctl start kubelet", "h2 is unhealthy (kubelet stopped"),
    ("kubelet frozen", 2, "pkill -STOP -x kubelet", "pkill -CONT -x kubelet", "h2 is unhealthy (kubelet silent"),
    ("runtime stopped", 2, "systemctl stop qb-containerd", "systemctl start qb-containerd kubelet", "h2 is unhealthy (qb-containerd stopped"),
    ("runtime frozen", 2, "pkill -STOP -x containerd", "pkill -CONT -x containerd", "h2 is unhealthy (qb-containerd silent"),
    ("agent paused", 2, "pkill -STOP -x qb-agent", "pkill -CONT -x qb-agent || true", "is silent"),
    ("host silent", 2, "iptables -I INPUT -i eth0 -j DROP; iptables -I OUTPUT -o eth0 -j DROP",
        "iptables -D INPUT -i eth0 -j DROP; iptables -D OUTPUT -o eth0 -j DROP", "is silent"),
    ("pod crashes", 1, "k run crash --image=$(image) --command -- busybox false", "k delete pod crash --now", "pod default/crash"),
    ("image missing", 1, "k run absent --image=absent --image-pull-policy=Never", "k delete pod absent --now", "pod default/absent"),
    ("pod network cut", 2, "iptables -I FORWARD -p icmp -j DROP", "iptables -D FORWARD -p icmp -j DROP", "cannot communicate with pods on h1"),
    ("DNS unreachable", 2, "iptables -I FORWARD -p udp --dport 53 -j DROP", "iptables -D FORWARD -p udp --dport 53 -j DROP", "pod network without DNS"),
    ("DNS at zero", 1, "k -n kube-system scale deployment coredns --replicas=0",
        "k -n kube-system scale deployment coredns --replicas=2", "the cluster's DNS has no pod"),
    // One percent of the quota is 21 MB.
    ("etcd near its quota", 1, "qb alert threshold store-nearly-full --warning 1 -y; head -c 900000 /dev/urandom >/tmp/big
        for i in $(seq 25); do k create configmap big-$i --from-file=/tmp/big; done",
        "qb alert threshold store-nearly-full --reset -y", "% of etcd's quota"),
    ("certificate near its end", 2, "cd /var/lib/kubelet/pki; cp -P kubelet-client-current.pem kept
        cp /root/nearly.pem .; ln -sf nearly.pem kubelet-client-current.pem",
        "cd /var/lib/kubelet/pki; mv kept kubelet-client-current.pem", "a kubelet certificate that expires"),
    ("disk full", 2, "mount -t tmpfs -o size=1m full /var/lib/etcd; head -c 1M /dev/zero >/var/lib/etcd/all",
        "umount /var/lib/etcd", "has a disk that is 100 % full"),
    ("clock off", 2, "mkdir -p /run/systemd/system/qb-agent.service.d; cd /run/systemd/system/qb-agent.service.d
        printf '[Service]\\nEnvironment=LD_PRELOAD=%s FAKETIME=+20s FAKETIME_DONT_FAKE_MONOTONIC=1\\n' /usr/lib/*/faketime/libfaketime.so.1 >clock.conf
        systemctl daemon-reload; systemctl restart qb-agent",
        "rm -r /run/systemd/system/qb-agent.service.d; systemctl daemon-reload; systemctl restart qb-agent", "has a clock that is"),
    ("unit failed", 2, "systemd-run --unit=theirs false", "systemctl reset-failed theirs", "theirs.service"),
    ("API server frozen", 1, "pkill -STOP -x kube-apiserver", "pkill -CONT -x kube-apiserver || true", "API server silent"),
    ("etcd frozen", 1, "pkill -STOP -x etcd", "pkill -CONT -x etcd || true", "etcd silent"),
    // The label marks a virtual address, to which the cluster does not change.
    ("address lost", 1, "ip address delete 10.77.0.1/24 dev eth0; ip address add 10.77.0.201/24 dev eth0 label eth0:v",
        "ip address delete 10.77.0.201/24 dev eth0; ip address replace 10.77.0.1/24 dev eth0", "lost its address 10.77.0.1"),
];

/// The faults that the advice alone must end. For the others it shows the cause, which only their author can remove.
const REPAIRED: [&str; 9] = [
    "DNS at zero",
    "agent paused",
    "address lost",
    "kubelet stopped",
    "kubelet frozen",
    "runtime stopped",
    "runtime frozen",
    "API server frozen",
    "etcd frozen",
];

/// Does one fault, and prints how long it took to be told, beside how many alerts, and to be over.
fn inject(hosts: &[Host], &(name, host, begin, end, words): &Fault) -> Result<()> {
    hosts[host - 1].shell(&format!("{TOOLS}{begin}"))?;
    let begun = Instant::now();
    let told = hosts[0].eventually(ALERT_WITHIN, "an alert tells it", |host| {
        let listed = qb(host, &["alert", "list", "-o", "json"])?.json()?;
        let all = listed["items"].as_array().or(listed.as_array()).context("no list")?;
        let firing: Vec<&Value> = all.iter().filter(|alert| alert["resolved"].is_null()).collect();
        let own = firing.iter().find(|alert| alert["text"].as_str().is_some_and(|text| text.contains(words)));
        let took = begun.elapsed().as_secs_f32();
        if own.with_context(|| format!("{firing:?}"))?["layer"] != "host" {
            let health = qb(host, &["cluster", "health", MAIN])?;
            ensure!(health.code != 0, "the cluster is called well: {}", health.stdout);
        }
        Ok((took, firing.len()))
    });
    let told = told.and_then(|told| {
        remedies::follow(hosts)?;
        if REPAIRED.contains(&name) {
            wait_healthy(&hosts[0])?;
        }
        Ok(told)
    });
    hosts[host - 1].shell(&format!("{TOOLS}{end}"))?;
    let ended = Instant::now();
    wait_healthy(&hosts[0])?;
    let (took, alerts) = told?;
    eprintln!(
        "{name:>26}: told after {took:5.1} s by {alerts}, over after {:5.1} s",
        ended.elapsed().as_secs_f32()
    );
    Ok(())
}

fn story(hosts: &[Host]) -> Result<()> {
    let far = r#"k run far --image=$(image) --overrides='{"spec":{"nodeName":"h2"}}' --command -- busybox sleep 86400"#;
    hosts[0].shell(&format!("{TOOLS}{far}; k wait --for=condition=Ready --timeout=60s pod/far"))?;
    hosts[1].write_file("/root/nearly.pem", certificate(&hosts[1], 10)?.as_bytes(), 0o600)?;
    wait_healthy(&hosts[0])?;
    let chosen = std::env::var("QB_FAULTS").unwrap_or_default();
    let unknown = chosen.split(',').find(|word| !FAULTS.iter().any(|fault| fault.0.contains(word)));
    ensure!(unknown.is_none(), "QB_FAULTS has {unknown:?}, which is in the name of no fault");
    let faults: Vec<_> =
        FAULTS.iter().filter(|fault| chosen.split(',').any(|word| fault.0.contains(word))).collect();
    if faults.len() < FAULTS.len() {
        qb_tests::skipped(&format!("QB_FAULTS leaves out all faults but {chosen}"));
    }
    let missed = faults
        .iter()
        .filter(|fault| inject(hosts, fault).inspect_err(|e| eprintln!("{:>26}: {e:#}", fault.0)).is_err());
    let missed: Vec<_> = missed.map(|fault| fault.0).collect();
    // On a kept cluster, this pod would block the drains of later tests.
    hosts[0]
        .shell(&format!("{TOOLS}k delete --ignore-not-found --now pod/far $(seq -f configmap/big-%g 25)"))?;
    ensure!(missed.is_empty(), "not told rightly: {missed:?}");
    Ok(())
}

#[test]
fn faults_are_reported_while_they_last() -> Result<()> {
    super::ready::on_machines("t-health", 2, |_, hosts| story(hosts))
}
