//! The life of one worker with Debian's kernel: cgroups v2, swap, modules that nobody loaded. SELinux enforces until the
//! kernel is updated; after that the machine has AppArmor. One life, since each attach takes many minutes.

use anyhow::{Result, ensure};
use qb_tests::fleet::ENTER;
use qb_tests::kubernetes::Version;
use qb_tests::lab::{State, Vm};
use qb_tests::stages;

use crate::worker::{CLUSTER, DIR, STEP, Site, timed};

type Stage = (&'static str, fn(&Site) -> Result<()>);

/// What follows the first attach. `apparmor` rests on `kernel`, and `attach-again` on `leave`.
const STAGES: &[Stage] = &[
    ("kernel", update_kernel),
    ("apparmor", install_apparmor),
    ("module", unload_module),
    ("watchdog", watchdog),
    ("leave", leave),
    ("attach-again", attach_again),
    ("upgrade", upgrade),
];

const BEFORE: &str = r#"fallocate -l 256M /swap; chmod 600 /swap; mkswap /swap; chcon -t swapfile_t /swap; swapon /swap
    echo '/swap none swap sw 0 0' >>/etc/fstab
    test "$(getenforce)" = Enforcing
    test "$(stat -f -c %T /sys/fs/cgroup)" = cgroup2fs
    for module in br_netfilter overlay vxlan; do test ! -e /sys/module/$module; done"#;

/// What holds on a node, after its attach and after each boot.
const AS_NODE: &str = r#"grep -q ^/swap /proc/swaps; systemctl is-active qb-containerd; systemctl is-active kubelet
    for module in br_netfilter overlay vxlan; do test -e /sys/module/$module; done
    test "$(sysctl -n net.bridge.bridge-nf-call-iptables net.ipv4.ip_forward | xargs)" = '1 1'"#;

const LEFTOVERS: &str = r"for path in /etc/kubernetes /var/lib/kubelet /var/lib/qb/containerd /var/lib/qb/exec/clusters/* \
        /opt/cni /etc/cni /etc/modules-load.d/qb-* /etc/sysctl.d/*qb-*; do [ ! -e $path ] || echo $path; done
    find /etc/systemd/system -name 'kubelet*' -o -name 'qb-containerd*' -o -name 'qb-fence*'
    find /sys/fs/cgroup -name 'kubepods*'
    ls /sys/class/net | grep -vx -e lo -e eth0 || true
    iptables-save | grep -e KUBE -e QB- || true
    pgrep -a 'kubelet|containerd' || true";

/// Succeeds if the watchdog is armed with qb's timeout. Otherwise it shows the reason that `qb-fence` gives.
const ARMED: &str = "cat /run/qb/fence/problem >&2; cd /sys/class/watchdog/watchdog0
    grep -x active state; grep -x 10 timeout";

/// Without its dependencies: rpm's database does not know Debian's packages.
fn install_rpm(site: &Site) -> Result<()> {
    let Site { fleet, worker, .. } = site;
    worker.push(&fleet.packages.rpm("qb-agent")?, "/root/qb-agent.rpm")?;
    worker.push(&fleet.enrolment(), "/etc/qb/site.enroll.json")?;
    let said =
        worker.exec_within(STEP / 10, &["rpm", "-i", "--nodeps", "/root/qb-agent.rpm"])?.ended(0)?.stderr;
    // The policy itself has the label, so that it outlasts a relabelling of the whole disk.
    let labels =
        worker.shell("matchpathcon -n /var/lib/qb/exec/clusters; stat -c %C /var/lib/qb/exec")?.stdout;
    ensure!(labels.matches(":bin_t:").count() == 2, "the labels are {labels}; rpm said {said}");
    Ok(())
}

fn expect_in_pod(site: &Site, file: &str, expected: &str) -> Result<()> {
    let found = site.worker.eventually(STEP, "its pod answers", |_| site.in_pod(&format!("cat {file}")))?;
    ensure!(found.trim() == expected, "{file} in a pod is {found:?} instead of {expected:?}");
    Ok(())
}

/// By apt, since Debian's policy has no domains for rpm. dpkg starts the kernel's scripts in a domain of their own by
/// the same call as rpm, which fails under NoNewPrivileges.
fn update_kernel(site: &Site) -> Result<()> {
    let Site { fleet, worker, .. } = site;
    let kernel = || Ok::<_, anyhow::Error>(worker.ok(&["uname", "-r"])?.stdout);
    let before = kernel()?;
    fleet.lab.offer_updates(worker, &["linux-image-cloud-amd64", "apparmor"])?;
    worker.shell("chcon -R -t apt_var_cache_t /srv/apt; sync")?;
    fleet.order(&["node", "update", "h3"])?;
    site.cut_power("while dpkg unpacks a kernel", "set -- /lib/modules/*; test $# = 2")?;
    worker.shell(&format!("{AS_NODE}; test $(getenforce) = Enforcing"))?;
    let ended = worker.eventually(STEP, "it restarts for the new kernel", |_| {
        let list = fleet.near(2, &["node", "maintenance"])?.stdout;
        ensure!(worker.state()? == State::Off || list.contains("failed"), "{list}");
        Ok(list)
    })?;
    ensure!(worker.state()? == State::Off, "{ended}");
    worker.disable_selinux()?;
    fleet.lab.boot_again([3])?;
    site.await_update()?;
    ensure!(kernel()? != before, "it still runs {before}");
    site.await_pod(Version::first()?)?;
    worker.shell(AS_NODE).map(drop)
}

/// Pods run without the parser, unconfined. The runtime looks for the parser when it starts.
fn install_apparmor(site: &Site) -> Result<()> {
    site.worker
        .shell("grep -x Y /sys/module/apparmor/parameters/enabled; test ! -e /sbin/apparmor_parser")?;
    expect_in_pod(site, "/proc/self/attr/current", "unconfined")?;
    site.worker.shell(
        "DEBIAN_FRONTEND=noninteractive dpkg -i /srv/apt/apparmor.deb; systemctl restart qb-containerd; sync",
    )?;
    site.kubectl(&["delete", "pod", "-l", "app=web", "--field-selector=spec.nodeName=h3"])?;
    expect_in_pod(site, "/proc/self/attr/current", "cri-containerd.apparmor.d (enforce)")
}

/// As after a boot that did not load it.
fn unload_module(site: &Site) -> Result<()> {
    site.worker.shell("modprobe -r br_netfilter")?;
    site.until("the executor loads it again", || site.worker.shell(AS_NODE).map(drop))
}

/// The option stays on, so that later stages remove, install and upgrade the service.
fn watchdog(site: &Site) -> Result<()> {
    let Site { fleet, control, worker } = site;
    ensure!(worker.is_vm(), "a real watchdog needs a kernel of its own");
    // This kernel has no driver for the chipset's watchdog.
    worker.shell("modprobe softdog; grep Software /sys/class/watchdog/watchdog0/identity")?;
    fleet.order(&["cluster", "set", CLUSTER, "fencing=on"])?;
    let image = site.kubectl(&[
        "get",
        "daemonset",
        "web",
        "-o",
        "jsonpath={.spec.template.spec.containers[0].image}",
    ])?;
    let labels = serde_json::json!({"qb.io/fence": "on"});
    let pod = serde_json::json!({
        "nodeSelector": {"kubernetes.io/hostname": "h3"},
        "containers": [{"name": "c", "image": image.trim(), "command": ["busybox", "sleep", "86400"]}],
    });
    let set = serde_json::json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "once"},
        "spec": {"serviceName": "once", "selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}},
    });
    control.write_file("/root/once.json", set.to_string().as_bytes(), 0o644)?;
    site.kubectl(&["apply", "-f", "/root/once.json"])?;
    let uid = || site.kubectl(&["get", "pod", "once-0", "-o", "jsonpath={.metadata.uid}"]);
    let first = worker.eventually(ENTER, "the pod exists", |_| uid())?;
    let node_has = |text: &str, wanted: bool| {
        let node =
            site.kubectl(&["get", "node", "h3", "-o", "jsonpath={.metadata.annotations} {.spec.taints}"])?;
        ensure!(node.contains(text) == wanted, "{node}");
        Ok(())
    };
    let is_protected = || {
        worker.shell(ARMED)?;
        node_has(first.trim(), true)
    };
    worker.eventually(ENTER * 2, "the pod is protected", |_| is_protected())?;
    worker.shell(
        "systemctl stop qb-fence; grep -x inactive /sys/class/watchdog/watchdog0/state; systemctl start qb-fence",
    )?;
    worker.eventually(ENTER, "it is protected again", |_| is_protected())?;
    worker.shell("sync; systemctl kill --kill-who=main -s STOP qb-fence")?;
    control.eventually(ENTER, "the pod is replaced", |_| {
        ensure!(uid()? != first, "it is the same");
        Ok(())
    })?;
    ensure!(worker.state()? == State::Off, "the pod was taken over from a machine that still runs");
    eprintln!("its console ends with: {}", worker.console_end());
    node_has("qb.io/fenced", true)?;
    site.kubectl(&["delete", "statefulset", "once"])?;
    fleet.lab.boot_again([3])?;
    site.until("the taint is lifted", || node_has("qb.io/fenced", false))?;
    site.await_pod(Version::first()?)
}

fn leave(site: &Site) -> Result<()> {
    site.fleet.order(&["cluster", "detach", CLUSTER, "h3"])?;
    site.cut_power("while the cluster is removed", "test ! -e /etc/systemd/system/kubelet.service")?;
    site.until("it is in the pool", || {
        let node = site.fleet.node_at(&site.control, "h3")?;
        ensure!(node.state == "pool", "it is {}: {:?}", node.state, node.waiting_on);
        Ok(())
    })?;
    let left = site.worker.shell(LEFTOVERS)?.stdout;
    ensure!(left.is_empty(), "left: {left}");
    Ok(())
}

fn attach_again(site: &Site) -> Result<()> {
    // A bundle that was unpacked ahead leaves no time to cut the power.
    site.worker.shell(
        "echo 'bundles_ahead = false' >>/etc/qb/agent.toml; systemctl stop qb-agent qb-exec
        rm -rf /var/lib/qb/exec/ahead; sync; systemctl start qb-agent",
    )?;
    site.attach()?;
    site.cut_power("while the bundle is unpacked", &format!("set -- {DIR}/bundle/.new-*/*/*; test -e $1"))?;
    let snapshots = "/var/lib/qb/containerd/io.containerd.snapshotter.v1.overlayfs/snapshots";
    let importing = format!("set -- {snapshots}/[0-9]*; test $# -gt 1 -a -e {DIR}/images-unsynced");
    site.cut_power("while images are imported", &importing)?;
    site.cut_power("while kubeadm joins", "test -s /etc/kubernetes/kubelet.conf")?;
    site.await_pod(Version::first()?)
}

fn upgrade(site: &Site) -> Result<()> {
    let next = Version::second()?;
    let (version, file) = (next.to_string(), site.fleet.kubernetes_bundle(next)?);
    let old = site.worker.ok(&["readlink", &format!("{DIR}/current")])?.stdout;
    site.fleet.near(2, &["bundle", "push", &file])?.ended(0)?;
    site.until("the relay knows the bundle", || {
        let listed = site.fleet.far(&["bundle", "list"])?.ended(0)?.stdout;
        ensure!(listed.contains(version.trim_start_matches('v')), "it lists {listed}");
        Ok(())
    })?;
    site.fleet.order(&["cluster", "upgrade", CLUSTER, "--version", &version])?;
    // Not before the worker has received and verified the bundle, which takes it most of one step's time.
    site.worker.eventually(STEP * 2, "the control plane is upgraded", |_| {
        let shown =
            site.kubectl(&["get", "node", "h2", "-o", "jsonpath={.status.nodeInfo.kubeletVersion}"])?;
        ensure!(shown == version, "it runs {shown}");
        Ok(())
    })?;
    let rewritten =
        format!("test -e {DIR}/before.json -a /var/lib/kubelet/config.yaml -nt {DIR}/before.json");
    site.cut_power("while kubeadm upgrades", &rewritten)?;
    let selected = format!("test $(readlink {DIR}/current) != {}", old.trim());
    site.cut_power("before the new programs start", &selected)?;
    site.await_pod(next)
}

fn life(site: &Site, stages: &[&Stage]) -> Result<()> {
    site.worker.shell(BEFORE)?;
    site.await_control_plane()?;
    timed("from the package to a running pod", || {
        timed("the rpm is installed", || install_rpm(site))?;
        site.authorize()?;
        site.attach()?;
        site.await_pod(Version::first()?)
    })?;
    site.worker.shell(AS_NODE)?;
    expect_in_pod(site, "/sys/fs/cgroup/memory.swap.max", "0")?;
    stages.iter().try_for_each(|(name, stage)| timed(name, || stage(site)))
}

#[test]
fn a_worker_with_its_own_kernel_lives_through_updates_and_power_cuts() -> Result<()> {
    let stages = stages::chosen(STAGES)?;
    Site::run("t-vm-life", &Vm { selinux: true, include: ["rpm".to_owned()].into() }, |site| {
        life(site, &stages)
    })
}
