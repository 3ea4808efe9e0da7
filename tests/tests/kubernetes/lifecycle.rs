//! CI's cluster: three control plane nodes go through a reboot beside an upgrade, a power cut and a restore, with real timers.
//!
//! All the while a client sends requests to a Service, another one writes to the API, and a pod appends to a volume. After each
//! stage no acknowledged write, object or record is lost, and qb reports what kubectl shows. `QB_STAGES` chooses some stages.

use std::time::{Instant, SystemTime};

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_tests::fleet::Packages;
use qb_tests::kubernetes::{Version, ensure_folder, load};
use qb_tests::lab::{Host, Kind, Lab};

use super::harm::steps::FUNCTIONS;
use super::{harm, shell, up};

/// Creates a ConfigMap each second through h1's balancer, and notes those that the API has acknowledged.
const WRITER: &str = r#"cd /root; k create namespace writes; : >acknowledged
for part in certificate key; do sed -n "s/.*client-$part-data: //p" /etc/kubernetes/admin.conf | base64 -d; done >admin.pem
cat >writer.sh <<'END'
while sleep 1; do
    name=w$(date +%s%N)
    curl -fs -m 5 -o /dev/null --cacert /etc/kubernetes/pki/ca.crt --cert admin.pem --json "{\"metadata\": {\"name\": \"$name\"}}" \
        https://127.0.0.1:6444/api/v1/namespaces/writes/configmaps && echo configmap/$name >>acknowledged
done
END
systemd-run --quiet --unit=writer --working-directory=/root sh writer.sh"#;

/// A pod on h2 that ignores SIGTERM. A finalizer would not hold a drain, which does not wait for pods that have ended.
const SLOW_POD: &str = r#"k create -f - <<END
{apiVersion: apps/v1, kind: Deployment, metadata: {name: slow}, spec: {selector: {matchLabels: {app: slow}},
  template: {metadata: {labels: {app: slow}}, spec: {nodeSelector: {kubernetes.io/hostname: h2}, terminationGracePeriodSeconds: 1200,
    containers: [{name: slow, image: "$(image)", command: [busybox, sleep, "7200"]}]}}}}
END
k rollout status deployment/slow --timeout=200s"#;

/// Notes each second how many nodes are cordoned. It uses the certificate of [`WRITER`].
const CORDONS: &str = r#"cd /root; cat >cordons.sh <<'END'
while sleep 1; do
    curl -fs -m 5 --cacert /etc/kubernetes/pki/ca.crt --cert admin.pem \
        'https://127.0.0.1:6444/api/v1/nodes?fieldSelector=spec.unschedulable%3Dtrue' | grep -o '"kubeletVersion"' | wc -l >>cordons
done
END
systemd-run --quiet --unit=cordons --working-directory=/root sh cordons.sh"#;

/// `kept FILE` fails unless the cluster has all writes that the file names. `whole` succeeds when the site has three voters, and
/// etcd three healthy members that vote.
const CHECKS: &str = r#"kept() { sort $1 >/tmp/expected; test -s /tmp/expected; k -n writes get configmaps -o name >/tmp/found
        test -z "$(sort /tmp/found | comm -23 /tmp/expected -)"; }
    whole() { qb site status | grep '3 of 3 voters answer'
        test $(etcd member list | grep -c ' started, .* false$') = 3; etcd endpoint health --cluster; }
"#;

/// Every host reports this machine's disk as its own, so files that no test has written would make the cluster unhealthy.
const DISK_ALERTS: &str = "qb alert threshold disk-nearly-full --warning 99 --critical 100 -y
    qb alert threshold volume-nearly-full --warning 99 --critical 100 -y
    qb alert threshold disk-fills-up --warning 1000000 -y";

struct Cluster<'a> {
    lab: &'a Lab,
    hosts: &'a [Host],
}

type Stage = fn(&Cluster<'_>) -> Result<()>;

const STAGES: [(&str, Stage); 3] =
    [("upgrade", upgrade_beside_reboot), ("power-cut", power_cut), ("restore", restore)];

impl Cluster<'_> {
    fn run(&self, what: &str, script: &str) -> Result<()> {
        shell::run(&self.hosts[0], what, &format!("{FUNCTIONS}{CHECKS}{script}"))
    }

    fn until(&self, what: &str, script: &str) -> Result<()> {
        shell::until(&self.hosts[0], what, &format!("{FUNCTIONS}{CHECKS}{script}"))
    }

    /// Does `work` under load, and returns the requests that failed.
    fn under_load(&self, what: &str, work: impl FnOnce() -> Result<()>) -> Result<Vec<String>> {
        load::during(self.lab, &self.hosts[0], what, work)
    }

    /// Does `work`, during which no request may fail.
    fn without_outage(&self, what: &str, work: impl FnOnce() -> Result<()>) -> Result<()> {
        let failed = self.under_load(what, work)?;
        ensure!(failed.is_empty(), "requests failed during {what}: {failed:?}");
        Ok(())
    }

    /// Waits for a write that began after this call.
    fn await_write(&self) -> Result<()> {
        let count = "$(wc -l </root/acknowledged)";
        let before = self.hosts[0].shell(&format!("echo {count}"))?.stdout;
        self.until("the API accepts writes", &format!("test {count} -gt $(({} + 1))", before.trim()))
    }

    /// Waits until qb has read the cluster after this call, and reports what kubectl shows.
    fn await_report(&self) -> Result<()> {
        let (first, now) = (&self.hosts[0], SystemTime::now());
        shell::poll(first, "qb reports what is", || harm::judge::reports_agree(first, now))
    }

    /// Without this, the loss of a node could hit both replicas, or none.
    fn spread(&self) -> Result<()> {
        self.until("h2 and h3 have one replica each", "spread")
    }

    fn await_health(&self) -> Result<()> {
        self.until("the cluster is healthy", "settled; whole")?;
        load::await_service(self.lab, &self.hosts[0])
    }
}

/// Builds a bundle from the laboratory's folder. Like a real release, and unlike the laboratory's mirror, that has the image
/// of etcd 3.5 with which h2 and h3 join again after the restore.
pub(super) fn push_bundle(lab: &Lab, host: &Host, version: Version) -> Result<()> {
    let from = ensure_folder(lab, version)?;
    for folder in ["bin", "cni", "images"] {
        host.push_folder(&from.join(folder), &format!("/root/next/{folder}"))?;
    }
    let script = format!(
        "cd /root; qb bundle build --driver kubeadm --version {version} --from next -o next.qbb
            rm -r next; qb bundle push next.qbb; rm next.qbb"
    );
    shell::run(host, "the next bundle", &script)
}

/// The upgrade is ordered while the reboot waits for a slow pod. h2 is the node of the ledger, and of a replica.
fn upgrade_beside_reboot(cluster: &Cluster<'_>) -> Result<()> {
    let (version, boot) = (Version::second()?, "$(k get node h2 -o jsonpath={..bootID})");
    let reboot = format!("echo {boot} >/root/boot; qb node reboot h2 -y --no-wait");
    let upgrade = format!(
        "qb cluster upgrade main --version {version} --plan 2>&1 | grep 'the reboot of h2'
        systemd-run --quiet --unit=upgrade -p User=root sh -c \\
            'qb cluster upgrade main --version {version} --timeout 30m -y >/root/upgrade.log 2>&1; echo $? >/root/upgrade.code'"
    );
    let rebooted = format!(
        "qb node maintenance | grep -E 'reboot +h2 .*done +restarted'; test {boot} != $(cat /root/boot)"
    );
    let upgraded = format!(
        "cat /root/upgrade.log; grep -qx 0 /root/upgrade.code; test $(k get nodes | grep -c ' {version}$') = 3
        for i in 1 2 3; do k --server https://10.77.0.$i:6443 get --raw /version | grep -qF {version}; done"
    );
    cluster.spread()?;
    cluster.without_outage("the reboot and the upgrade", || {
        push_bundle(cluster.lab, &cluster.hosts[0], version)?;
        cluster.run("a slow pod", &format!("{CORDONS}\n{SLOW_POD}"))?;
        cluster.run("the reboot is ordered", &reboot)?;
        cluster.until("h2 is being drained", "k get node h2 | grep SchedulingDisabled")?;
        cluster.run("the upgrade is ordered", &upgrade)?;
        cluster.until("it waits", "qb site queue | grep -E 'h1 .*upgrade .*waiting .*the reboot of h2'")?;
        cluster.run(
            "h2 still drains",
            "qb site queue; qb node maintenance | grep default/slow; k delete deployment slow",
        )?;
        shell::run(&cluster.hosts[1], "the slow pod ends", "pkill -KILL -xf 'busybox sleep 7200'")?;
        shell::comes_back(cluster.lab, &cluster.hosts[1])?;
        cluster.until("h2 has restarted", &rebooted)?;
        let begun = "test -s /root/upgrade.code || qb site queue | grep -E 'upgrade .*running'";
        cluster.until("the upgrade has begun", begun)?;
        for host in cluster.hosts {
            let script =
                format!("test -s /root/upgrade.code || k get node {} | grep ' {version}$'", host.name());
            cluster.until("the next node is upgraded", &script)?;
        }
        cluster.until("the command has ended", "test -s /root/upgrade.code")?;
        cluster.run("all nodes and API servers are upgraded", &upgraded)?;
        cluster.run(
            "one node was cordoned at a time",
            "systemctl stop cordons; sort -n /root/cordons | tail -n 1 | grep -x 1",
        )?;
        cluster.await_health()
    })
}

/// h2 leads etcd. Requests to its replica fail until that has left the Service, and none after that. Its unsynced writes are
/// not lost, since it shares this kernel: `just test-vm` has such power cuts.
fn power_cut(cluster: &Cluster<'_>) -> Result<()> {
    let lost = &cluster.hosts[1];
    let lead = "etcd --endpoints $(seq -s, -f https://10.77.0.%g:2379 3) move-leader $(etcd member list | grep ' h2,' | cut -d, -f1)";
    cluster.spread()?;
    cluster.until("h2 leads etcd", lead)?;
    cluster.under_load("the power cut", || {
        lost.kill()?;
        load::await_service(cluster.lab, &cluster.hosts[0])
    })?;
    cluster.without_outage("the absence and return of h2", || {
        cluster.await_write()?;
        cluster.until("an alert names h2", "qb alert list | grep -v ' resolved ' | grep 'h2 is silent'")?;
        cluster.run("the site accepts orders", "qb node label h3 outlasted=h2 -y")?;
        cluster.lab.boot_again([lost.index()])?;
        let boot = lost.shell("cat /proc/sys/kernel/random/boot_id")?.stdout;
        cluster.until("h2 has reported", &format!("k get node h2 -o jsonpath={{..bootID}} | grep {boot}"))?;
        cluster.await_health()
    })
}

/// h2 and h3 are reset and join again, so their Service is down for a while. Writes after the backup are lost by design.
fn restore(cluster: &Cluster<'_>) -> Result<()> {
    let backup = "cp /root/acknowledged /root/backed-up; qb cluster backup main -y
        k create configmap after-backup; k -n shop delete configmap/orders secret/till";
    // Only one unbroken series of writes may be missing, and it is struck from the list.
    let restore = r#"qb cluster restore main latest --on h1 --confirm main
        cp /root/acknowledged /tmp/all; kept /root/backed-up; fails 1 NotFound k get configmap after-backup
        awk 'NR == FNR {found[$0]; next} {printf "%d", $0 in found}' /tmp/found /tmp/all | grep -qEx '1+0*1+'
        grep -xFf /tmp/found /tmp/all >/root/acknowledged"#;
    // The laboratory has no registry, so a node that is reset gets only the images of the present bundle.
    let update = r#"k set image deployment/web "web=$(image)"; k -n shop set image statefulset/ledger "ledger=$(image)"
        k rollout status deployment/web --timeout=300s; k -n shop rollout status statefulset/ledger --timeout=300s"#;
    cluster.without_outage("a rollout", || cluster.run("the workloads take that bundle's image", update))?;
    cluster.without_outage("the backup", || cluster.run("a backup, and a mistake after it", backup))?;
    cluster.under_load("the restore", || {
        cluster.run("the backup is restored", restore)?;
        cluster.await_health()
    })?;
    Ok(())
}

fn story(cluster: &Cluster<'_>) -> Result<()> {
    let (stages, begun) = (qb_tests::stages::chosen(&STAGES)?, Instant::now());
    up::with_pool(cluster.lab, cluster.hosts, &Packages::find()?)?;
    cluster.run("the thresholds for disk space are raised", DISK_ALERTS)?;
    cluster.until("all machines are in the pool", "qb cluster attach main -n 2 --control-planes 1 --plan")?;
    cluster.run(
        "three control plane nodes",
        "qb node authorize h2 h3 -y; qb cluster attach main --control-plane h2,h3 -y",
    )?;
    let mut judge = harm::deploy(cluster.lab, cluster.hosts)?;
    cluster.run("a client of the API", WRITER)?;
    cluster.await_health()?;
    eprintln!("the cluster was made in {} s", begun.elapsed().as_secs());
    for (name, stage) in stages {
        let begun = Instant::now();
        stage(cluster)
            .and_then(|()| cluster.await_report())
            .and_then(|()| cluster.await_write())
            .and_then(|()| cluster.run("no acknowledged write is lost", "kept /root/acknowledged"))
            .and_then(|()| judge.check(cluster.hosts))
            .with_context(|| format!("stage {name}"))?;
        eprintln!("stage {name} passed in {} s", begun.elapsed().as_secs());
    }
    let planted =
        "k -n writes delete $(head -n 1 /root/acknowledged) >&2; if kept /root/acknowledged; then exit 1; fi";
    cluster.run("a lost write would be found", planted)
}

#[test]
fn three_nodes_under_load_are_upgraded_rebooted_cut_off_and_restored() -> Result<()> {
    let lab = Lab::create("t-lifecycle")?;
    let hosts = lab.boot(1..=3, &Kind::kubernetes())?;
    story(&Cluster { lab: &lab, hosts: &hosts }).map_err(|error| {
        let show = "qb cluster show main; qb alert list; qb node maintenance; qb site queue; k get nodes,pods -A -o wide";
        let shown = hosts[0].exec(&["sh", "-c", &format!("{}{show}", shell::TOOLS)]);
        anyhow!(
            "{}\n{}\n{error:#}",
            lab.journals(40),
            shown.map_or_else(|e| format!("{e:#}"), |ran| ran.stdout)
        )
    })
}
