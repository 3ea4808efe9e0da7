//! What happens to machines that people own: all events are done at once to both nodes of a running cluster, which must
//! repair themselves. What qb only tells is in `health.rs`.

use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, ensure};
use qb_tests::lab::{Host, Kind, Lab, MACHINE, address};
use qb_tests::views::Alert;

use super::up::{self, MAIN};

/// How long a repair may take, and how long all may take to be well after it.
const REPAIR: Duration = Duration::from_secs(240);
/// What scripts can use: `images` asks the runtime about those of Kubernetes, and `k` is kubectl.
const TOOLS: &str = "k() { /var/lib/qb/exec/clusters/main/current/bin/kubectl --kubeconfig=/etc/kubernetes/admin.conf \"$@\"; }
    images() { /var/lib/qb/exec/clusters/main/current/bin/ctr -a /run/qb/containerd/containerd.sock -n k8s.io images \"$@\"; }\n";

/// Each event's name, what is done to a host as root, and a script that succeeds when it is repaired.
const EVENTS: [[&str; 3]; 7] = [
    [
        "all firewall rules are dropped",
        "nft flush ruleset",
        "iptables-save | grep -q -- '-j QB-POD-NAT' && iptables-save | grep -q -- '-j QB-POD-FORWARD'",
    ],
    [
        "a hardening guide is followed",
        "echo net.bridge.bridge-nf-call-iptables=0 >/etc/sysctl.d/99-cis.conf; sysctl -q -p /etc/sysctl.d/99-cis.conf",
        "test \"$(sysctl -n net.bridge.bridge-nf-call-iptables)\" = 1 && journalctl -u qb-host-peers | grep -q 99-cis.conf",
    ],
    ["the overlay between hosts is deleted", "ip link delete qb-vx0", "ip -br link show qb-vx0"],
    [
        "images are deleted",
        "images rm $(images ls -q | grep coredns)",
        "images ls | grep coredns | grep -q pinned=pinned",
    ],
    [
        "the kubelet's certificate has ended",
        "cd /var/lib/kubelet/pki; mv /root/ended.pem .; ln -sf ended.pem kubelet-client-current.pem",
        "openssl x509 -in /var/lib/kubelet/pki/kubelet-client-current.pem -noout -checkend 86400",
    ],
    [
        "admin.conf is that of Kubernetes 1.28",
        r#"cd /etc/kubernetes; test -e admin.conf || exit 0
        openssl req -new -newkey rsa:2048 -nodes -keyout /root/old.key -subj /O=system:masters/CN=kubernetes-admin |
            openssl x509 -req -CA pki/ca.crt -CAkey pki/ca.key -set_serial 7 -days 300 -out /root/old.crt
        sed -i -e "s|\(client-certificate-data:\).*|\1 $(base64 -w0 /root/old.crt)|" \
            -e "s|\(client-key-data:\).*|\1 $(base64 -w0 /root/old.key)|" admin.conf"#,
        "test ! -e /etc/kubernetes/admin.conf || k auth whoami | grep -q kubeadm:cluster-admins",
    ],
    [
        "the host is renamed",
        "hostname renamed; systemctl restart --no-block kubelet",
        "systemctl is-active -q kubelet && ! journalctl -u kubelet | grep -q 'node \"renamed\" not found'",
    ],
];

/// A kubelet's certificate and key, as they are a year after they were made. It ends in so many days.
fn certificate(host: &Host, days: u32) -> Result<String> {
    const DAY: Duration = Duration::from_secs(86_400);
    let (key, mut params) =
        (rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?, rcgen::CertificateParams::default());
    params.distinguished_name.push(rcgen::DnType::CommonName, format!("system:node:{}", host.name()));
    params.not_before = (SystemTime::now() - DAY * 365).into();
    params.not_after = (SystemTime::now() + DAY * days).into();
    Ok(params.self_signed(&key)?.pem() + &key.serialize_pem())
}

/// Waits until no alert fires, and the cluster is called well.
pub(super) fn wait_healthy(host: &Host) -> Result<()> {
    host.eventually(REPAIR, "nothing is wrong", |host| {
        let listed = host.ok(&["qb", "alert", "list", "-o", "json"])?.json()?;
        let mut alerts: Vec<Alert> = serde_json::from_value(listed)?;
        // Workers join by a token and have no vote, so a site of three has this alert after 15 minutes.
        alerts.retain(|alert| alert.resolved.is_none() && alert.rule != "voters-too-few");
        ensure!(alerts.is_empty(), "{alerts:?}");
        host.ok(&["qb", "cluster", "health", MAIN]).map(drop)
    })
}

/// What both hosts are like before qb comes.
const BEFORE: [&str; 2] =
    ["ln -sf /run/absent/resolv.conf /etc/resolv.conf", "echo nameserver 127.0.0.1 >/etc/resolv.conf"];

const HOST_PORT: &str = r#"k apply -f - <<END
{apiVersion: v1, kind: Pod, metadata: {name: port}, spec: {nodeName: h2, containers: [{name: c, image: "$(image)",
  ports: [{containerPort: 80, hostPort: 8080}], readinessProbe: {tcpSocket: {port: 80}}, command: [busybox, httpd, -f, -h, /etc]}]}}
END
    k wait pod port --for=condition=Ready --timeout=200s; curl -fsS -m 5 -o /dev/null 10.77.0.2:8080/hosts"#;

/// A pod on each node reaches an address outside the cluster, which sees the node's own.
fn reach_outside(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let outside = lab.in_net(|| Ok(std::net::TcpListener::bind((address(MACHINE), 0))?))?;
    outside.set_nonblocking(true)?;
    let at = outside.local_addr()?;
    for (pod, node) in ["a", "b"].into_iter().zip(hosts) {
        node.eventually(REPAIR, "its pod reaches an address outside", |node| {
            let ask = format!("k -n x exec {pod} -- busybox timeout 1 busybox nc {} {}", at.ip(), at.port());
            let said = hosts[0].exec(&["sh", "-c", &format!("{TOOLS}{ask}")])?.stderr;
            let from = outside.accept().context(said)?.1.ip();
            ensure!(from.to_string() == node.address(), "it comes from {from}");
            Ok(())
        })?;
    }
    Ok(())
}

/// Hosts share one disk, so the worker's kubelet is told that nearly any use of it is too much.
fn fill_the_disk_for_a_moment(hosts: &[Host]) -> Result<()> {
    let (begun, worker) = (Instant::now(), &hosts[1]);
    let images = || worker.shell(&format!("{TOOLS}images ls -q")).map(|ran| ran.stdout);
    let before = images()?;
    worker.shell(
        "cd /var/lib/kubelet; cp config.yaml /root/; sed -i '/^evictionHard:/,/^[a-z]/{/^evictionHard:/d;/^ /d}' config.yaml
        echo 'evictionHard: {imagefs.available: 99%, nodefs.available: 99%}' >>config.yaml; systemctl restart kubelet",
    )?;
    hosts[0].eventually(REPAIR, "the full disk is told", |host| {
        host.shell("qb alert list | grep 'h2: DiskPressure'")
    })?;
    eprintln!("{:>40}: told after {:5.1} s", "the disk is full", begun.elapsed().as_secs_f32());
    worker.shell("mv /root/config.yaml /var/lib/kubelet/; systemctl restart kubelet")?;
    worker.eventually(REPAIR, "it has all its images", |_| {
        ensure!(images()? == before, "it has {}", images()?);
        Ok(())
    })?;
    hosts[0].eventually(REPAIR, "the node has room again", |host| {
        host.shell(&format!("{TOOLS}k wait --timeout=5s --for=condition=DiskPressure=false node/h2"))
    })?;
    hosts[0].shell(&format!("{TOOLS}k delete pod h2 --now --ignore-not-found"))?;
    up::resolves(&hosts[0], worker)?;
    eprintln!("{:>40}: after {:5.1} s", "pods run there again", begun.elapsed().as_secs_f32());
    Ok(())
}

/// A program that is not the cluster's keeps a volume busy. The node leaves, and the program stays.
fn leave_with_a_busy_volume(hosts: &[Host]) -> Result<()> {
    hosts[0].shell(&format!(
        "{TOOLS}k delete pod h2 --now; for n in x y z; do k -n $n delete pods --all --now; done"
    ))?;
    hosts[1].shell(
        "at=/var/lib/kubelet/plugins/theirs; mkdir -p $at; mount -t tmpfs volume $at
        systemd-run --unit=theirs --working-directory=$at sleep infinity",
    )?;
    let begun = Instant::now();
    up::qb(&hosts[0], &["cluster", "detach", MAIN, "h2", "--yes"])?.ended(0)?;
    hosts[1].shell("systemctl is-active theirs && ! grep /var/lib/kubelet/ /proc/mounts")?;
    eprintln!("{:>40}: after {:5.1} s", "a node with a busy volume has left", begun.elapsed().as_secs_f32());
    Ok(())
}

/// On a worker at rest the helper stops running, and the kernel's count of changes to the firewall reaches the executor.
fn rests_and_watches(worker: &Host) -> Result<()> {
    let three_rounds = 90 / std::env::var("QB_TIME_SCALE").map_or(Ok(1), |scale| scale.parse::<u32>())?;
    let rests =
        format!("test $(($(date +%s) - $(stat -c %Y /run/qb/exec/host/peers.result))) -gt {three_rounds}");
    super::shell::until(worker, "the helper rests", &rests)?;
    worker.shell("cp /run/qb/network/firewall /run/before; nft add table theirs; nft delete table theirs")?;
    super::shell::until(
        worker,
        "the count rises",
        "test $(cat /run/qb/network/firewall) -gt $(cat /run/before)",
    )
}

fn story(lab: &Lab, hosts: &[Host]) -> Result<()> {
    hosts.iter().zip(BEFORE).try_for_each(|(host, script)| host.shell(script).map(drop))?;
    up::with_pool(lab, hosts, &qb_tests::fleet::Packages::find()?)?;
    up::attach_workers(hosts)?;
    // On this cluster, since making one takes minutes.
    let pods = super::policies::Pods::start(&hosts[0])?;
    pods.obey_policies()?;
    super::shell::run(&hosts[0], "a pod has a host port", HOST_PORT)?;
    rests_and_watches(&hosts[1])?;
    let begun = Instant::now();
    for host in hosts {
        host.write_file("/root/ended.pem", certificate(host, 0)?.as_bytes(), 0o600)?;
        for [name, done, _] in EVENTS {
            host.shell(&format!("{TOOLS}{done}")).context(name)?;
        }
    }
    for [name, _, repaired] in EVENTS {
        for host in hosts {
            host.eventually(REPAIR, name, |host| host.shell(&format!("{TOOLS}{repaired}")))?;
        }
        eprintln!("{name:>40}: repaired within {:5.1} s", begun.elapsed().as_secs_f32());
    }
    hosts.iter().try_for_each(|node| up::resolves(&hosts[0], node))?;
    eprintln!("{:>40}: after {:5.1} s", "pods reach names and Services", begun.elapsed().as_secs_f32());
    pods.are_still_shielded()?;
    super::shell::until(
        &hosts[0],
        "the host port is back",
        "curl -fsS -m 5 10.77.0.2:8080/hosts && k delete pod port --now",
    )?;
    hosts[0].shell(&format!("{TOOLS}k -n x delete networkpolicies --all"))?;
    reach_outside(lab, hosts)
}

#[test]
fn machines_survive_all_events() -> Result<()> {
    let lab = Lab::create("t-all-events")?;
    let hosts = lab.boot(1..=2, &Kind::kubernetes())?;
    story(&lab, &hosts)
        .and_then(|()| fill_the_disk_for_a_moment(&hosts))
        .and_then(|()| leave_with_a_busy_volume(&hosts))
        .map_err(|e| anyhow::anyhow!("{}\n{e:#}", lab.journals(40)))
}
