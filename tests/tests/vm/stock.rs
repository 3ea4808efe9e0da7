//! A worker with Debian's kernel as it comes: cgroups v2, AppArmor, modules that nobody loaded, swap.

use anyhow::{Result, ensure};
use qb_tests::kubernetes::Version;
use qb_tests::lab::{State, Vm};

use crate::worker::{CLUSTER, DIR, Site, timed};

const BEFORE: &str = r#"fallocate -l 256M /swap; chmod 600 /swap; mkswap /swap; swapon /swap
    echo '/swap none swap sw 0 0' >>/etc/fstab
    test "$(stat -f -c %T /sys/fs/cgroup)" = cgroup2fs
    test "$(cat /sys/module/apparmor/parameters/enabled)" = Y; test ! -e /sbin/apparmor_parser
    for module in br_netfilter overlay vxlan; do test ! -e /sys/module/$module; done"#;

/// What holds on a node, after its attach and after each boot.
const AS_NODE: &str = r#"grep -q ^/swap /proc/swaps
    for module in br_netfilter overlay vxlan; do test -e /sys/module/$module; done
    test "$(sysctl -n net.bridge.bridge-nf-call-iptables net.ipv4.ip_forward | xargs)" = '1 1'"#;

const LEFTOVERS: &str = r"for path in /etc/kubernetes /var/lib/kubelet /var/lib/qb/containerd /var/lib/qb/exec/clusters/* \
        /opt/cni /etc/cni /etc/modules-load.d/qb-* /etc/sysctl.d/*qb-*; do [ ! -e $path ] || echo $path; done
    find /etc/systemd/system -name 'kubelet*' -o -name 'qb-containerd*'
    find /sys/fs/cgroup -name 'kubepods*'
    ls /sys/class/net | grep -vx -e lo -e eth0 || true
    iptables-save | grep -e KUBE -e QB- || true
    pgrep -a 'kubelet|containerd|kube-proxy' || true";

fn expect_in_pod(site: &Site, file: &str, expected: &str) -> Result<()> {
    let found = site.in_pod(&format!("cat {file}"))?;
    ensure!(found.trim() == expected, "{file} in a pod is {found:?} instead of {expected:?}");
    Ok(())
}

/// The update is interrupted while dpkg unpacks the kernel. AppArmor's parser comes before it.
fn update_kernel(site: &Site) -> Result<()> {
    let Site { fleet, worker, .. } = site;
    let kernel = || Ok::<_, anyhow::Error>(worker.ok(&["uname", "-r"])?.stdout);
    let before = kernel()?;
    fleet.lab.offer_updates(worker, &["linux-image-cloud-amd64", "apparmor"])?;
    worker.shell("DEBIAN_FRONTEND=noninteractive dpkg -i /srv/apt/apparmor.deb; sync")?;
    fleet.order(&["node", "update", "h3"])?;
    site.cut_power("while dpkg unpacks a kernel", "set -- /lib/modules/*; test $# = 2")?;
    site.until("it restarts for the new kernel", || {
        ensure!(worker.state()? == State::Off, "{}", fleet.near(2, &["node", "maintenance"])?.stdout);
        Ok(())
    })?;
    fleet.lab.boot_again([3])?;
    site.await_update()?;
    ensure!(kernel()? != before, "it still runs {before}");
    site.await_pod(Version::first()?)?;
    worker.shell(AS_NODE)?;
    expect_in_pod(site, "/proc/self/attr/current", "cri-containerd.apparmor.d (enforce)")
}

fn upgrade(site: &Site) -> Result<()> {
    let next = Version::second()?;
    let (version, file) = (next.to_string(), site.fleet.kubernetes_bundle(next)?);
    let old = site.worker.ok(&["readlink", &format!("{DIR}/current")])?.stdout;
    site.fleet.near(2, &["bundle", "push", &file])?.ended(0)?;
    let order = ["cluster", "upgrade", CLUSTER, "--version", &version, "-y", "--no-wait"];
    site.fleet.near(2, &order)?.ended(0)?;
    let rewritten =
        format!("test -e {DIR}/before.json -a /var/lib/kubelet/config.yaml -nt {DIR}/before.json");
    site.cut_power("while kubeadm upgrades", &rewritten)?;
    site.cut_power(
        "before the new programs start",
        &format!("test $(readlink {DIR}/current) != {}", old.trim()),
    )?;
    site.await_pod(next)
}

fn leave(site: &Site) -> Result<()> {
    site.fleet.order(&["cluster", "detach", CLUSTER, "h3"])?;
    site.cut_power("while the cluster is removed", "test ! -e /etc/systemd/system/kubelet.service")?;
    site.until("it is in the pool", || {
        let node = site.fleet.node_at(&site.control, "h3")?;
        ensure!(node.state == "pool", "it is {}: {:?}", node.state, node.waiting_on);
        Ok(())
    })?;
    // What the site calls done must be on the disk.
    site.cut_power("after the leave", "true")?;
    let left = site.worker.shell(LEFTOVERS)?.stdout;
    ensure!(left.is_empty(), "left: {left}");
    Ok(())
}

fn life(site: &Site) -> Result<()> {
    site.worker.shell(BEFORE)?;
    site.await_control_plane()?;
    timed("from the package to a running pod", || {
        site.fleet.install_by_hand(&site.worker)?;
        site.attach()?;
        site.await_pod(Version::first()?)
    })?;
    site.worker.shell(AS_NODE)?;
    expect_in_pod(site, "/proc/self/attr/current", "unconfined")?;
    expect_in_pod(site, "/sys/fs/cgroup/memory.swap.max", "0")?;
    // QB_STAGES chooses among the stages, as for the tests of Kubernetes.
    let stages = std::env::var("QB_STAGES").unwrap_or_else(|_| ALL.to_owned());
    if stages != ALL {
        eprintln!("QB_STAGES is set, so only {stages} of {ALL} are tested");
    }
    stages.split(',').try_for_each(|stage| match stage {
        "kernel" => timed("a kernel update", || update_kernel(site)),
        "upgrade" => timed("an upgrade", || upgrade(site)),
        "leave" => timed("a leave", || leave(site)),
        _ => anyhow::bail!("QB_STAGES names {stage:?}, which is none of {ALL}"),
    })
}

/// The stages after the attach.
const ALL: &str = "kernel,upgrade,leave";

#[test]
fn a_worker_with_debians_kernel_survives_update_upgrade_and_leave() -> Result<()> {
    Site::run("t-vm-stock", &Vm::default(), life)
}
