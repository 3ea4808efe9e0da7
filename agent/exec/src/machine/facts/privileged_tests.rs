#![allow(clippy::unwrap_used)]

use std::fs;

use super::*;

fn write(root: &Path, path: &str, text: &str) {
    let path = root.join(path);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

fn release() -> String {
    rustix::system::uname().release().to_string_lossy().into_owned()
}

/// A directory stands for the machine.
#[test]
fn a_machine_is_surveyed_by_its_files() {
    let temp = tempfile::tempdir().unwrap();
    let (root, own) = (temp.path(), temp.path().join("var/lib/qb/exec"));
    fs::create_dir_all(&own).unwrap();
    let table = "  sl  local_address rem_address   st ...\n   \
        0: 00000000:192B 00000000:0000 0A 0:0 0:0 0 0 0 4242 1 0\n   \
        1: 00000000:0016 00000000:0000 0A 0:0 0:0 0 0 0 4243 1 0\n   \
        2: 0100007F:192B 0100007F:9999 01 0:0 0:0 0 0 0 4244 1 0\n";
    write(root, "proc/self/net/tcp", table);
    write(root, "proc/812/comm", "nginx\n");
    write(root, "proc/812/cgroup", "0::/system.slice/nginx.service\n");
    fs::create_dir_all(root.join("proc/812/fd")).unwrap();
    std::os::unix::fs::symlink("socket:[4242]", root.join("proc/812/fd/6")).unwrap();
    write(root, "proc/900/comm", "dockerd\n");
    write(root, "proc/902/comm", "k3s-agent\n");
    write(root, "proc/901/comm", "containerd\n");
    write(root, "proc/901/cgroup", "0::/qb-workloads.slice/qb-containerd.service\n");
    write(root, "etc/kubernetes/manifests/etcd.yaml", "x");
    fs::create_dir_all(root.join("var/lib/etcd/member")).unwrap();
    write(root, "proc/self/net/ip_tables_names", "nat\n");
    fs::create_dir_all(root.join("etc/alternatives")).unwrap();
    std::os::unix::fs::symlink("/usr/sbin/iptables-nft", root.join("etc/alternatives/iptables")).unwrap();
    for part in [
        "etc/cni/net.d/10-flannel.conflist",
        "etc/cni/net.d/README",
        "opt/cni/bin/bridge",
        "opt/cni/bin/flannel",
    ] {
        write(root, part, "x");
    }
    fs::create_dir_all(root.join("sys/class/net/cni0")).unwrap();
    let request = SurveyRequest { ports: vec![(Proto::Tcp, 6443), (Proto::Udp, 8472)], disks: true };
    let seen = survey(root, &own, &request);
    assert_eq!(seen.holders.len(), 1);
    assert_eq!((seen.holders[0].port, seen.holders[0].by.as_str()), (6443, "nginx (process 812)"));
    assert_eq!(seen.leftovers, ["/etc/kubernetes"]);
    assert_eq!(seen.runs, ["dockerd", "k3s-agent"]);
    let network = ["/etc/cni/net.d/10-flannel.conflist", "/opt/cni/bin/bridge", "cni0"];
    assert_eq!((seen.pod_networks, seen.label.as_str()), (network.map(str::to_owned).to_vec(), ""));
    assert_eq!(seen.iptables_mixed, Some(true));
    assert_eq!(seen.syncs.len(), 1, "both folders are on one disk");
    assert!(seen.syncs[0].tries > 0 && seen.syncs[0].median_us <= seen.syncs[0].worst_us);
    assert!(!fs::read_dir(root.join("var/lib/etcd")).unwrap().flatten().any(|e| e.path().is_file()));
    // With a cluster of qb on the machine all of that belongs to qb.
    write(&own, "clusters/blue/record.json", "{}");
    let seen = survey(root, &own, &SurveyRequest::default());
    let count = [seen.leftovers.len(), seen.runs.len(), seen.syncs.len(), seen.pod_networks.len()];
    assert_eq!(count, [0; 4]);
}

#[test]
fn modules_are_looked_for_in_the_kernel_and_on_the_disk() {
    let temp = tempfile::tempdir().unwrap();
    let root = temp.path();
    write(root, "proc/filesystems", "nodev\toverlay\n");
    assert_eq!(
        kernel::missing_modules(root).unwrap(),
        ["br_netfilter"],
        "the kernel loads vxlan on first use"
    );
    let lists = format!("lib/modules/{}", release());
    write(
        root,
        &format!("{lists}/modules.dep"),
        "kernel/net/bridge/br_netfilter.ko.xz: kernel/net/bridge/bridge.ko.xz\n",
    );
    assert_eq!(kernel::missing_modules(root).unwrap(), ["vxlan"]);
    write(root, &format!("{lists}/modules.builtin"), "kernel/drivers/net/vxlan/vxlan.ko\n");
    assert!(kernel::missing_modules(root).unwrap().is_empty());
}
