//! Where clusters keep things on a host, and the names of these things. Pure.

use std::path::Path;

use qb_drivers::addon_sets::hosts;

use crate::network::plan::{BRIDGE, DEVICE};

/// Unit files that are made on the host.
pub(crate) const UNITS: &str = "etc/systemd/system";
/// Named network namespaces, and the prefix of those for pods.
pub(crate) const NETNS: &str = "run/netns";
const POD_NETNS: &str = "cni-";
/// The systemd slice of all pods.
pub(crate) const SLICE: &str = "kubepods.slice";

/// Directories whose whole content belongs to clusters.
const WHOLE: [&str; 12] = [
    "etc/kubernetes",
    "var/lib/kubelet",
    "var/lib/etcd",
    "var/lib/cni",
    "var/lib/qb/containerd",
    "run/qb/containerd",
    "var/lib/qb/exec/services",
    "var/lib/qb/balancer",
    "var/log/pods",
    "var/log/containers",
    "var/run/kubernetes",
    "run/kubernetes",
];

/// The files and directories that add-ons declare as their own.
pub(crate) fn of_addons() -> impl Iterator<Item = &'static str> {
    hosts::ALL.iter().flat_map(|addon| addon.paths).copied()
}

/// All paths whose whole content belongs to clusters.
pub(crate) fn whole() -> impl Iterator<Item = &'static str> {
    WHOLE.into_iter().chain(of_addons())
}

/// Directories that clusters create if they are missing, and that others use, too. They are removed if they are empty.
/// Deeper ones come first.
pub(crate) const EMPTY: [&str; 18] = [
    "run/containerd/runc/k8s.io",
    "run/containerd/runc",
    "run/containerd/s",
    "run/containerd",
    "usr/libexec/kubernetes/kubelet-plugins/volume/exec",
    "usr/libexec/kubernetes/kubelet-plugins/volume",
    "usr/libexec/kubernetes/kubelet-plugins",
    "usr/libexec/kubernetes",
    "usr/lib/modules",
    "usr/local/share/ca-certificates",
    "etc/ca-certificates",
    "etc/cni/net.d",
    "etc/cni",
    "opt/cni/bin",
    "opt/cni",
    "etc/modules-load.d",
    "etc/systemd/logind.conf.d",
    "run/netns",
];

/// Those of them with CNI plugins and their configurations. Podman and others use them, too.
pub(crate) const PLUGINS: [&str; 2] = ["etc/cni/net.d", "opt/cni/bin"];

/// Where the kubelet writes for how long it may hold a shutdown back.
pub(crate) const SHUTDOWN_DELAY: &str = "etc/systemd/logind.conf.d/99-kubelet.conf";

/// Single files outside of those directories.
const FILES: [&str; 3] =
    ["etc/sysctl.d/90-qb-kubernetes.conf", "etc/modules-load.d/qb-kubernetes.conf", SHUTDOWN_DELAY];

/// All paths that are recorded.
pub(crate) fn all() -> impl Iterator<Item = &'static str> {
    whole().chain(EMPTY).chain(FILES)
}

/// Whether the names inside a directory are recorded, too.
pub(crate) fn is_listed(place: &str) -> bool {
    whole().any(|whole| whole == place) || PLUGINS.contains(&place)
}

/// Whether a recorded path is a shared directory or in one. Then its name does not show who owns it.
pub(crate) fn is_shared(path: &str) -> bool {
    EMPTY.contains(&path) || path.rsplit_once('/').is_some_and(|(above, _)| PLUGINS.contains(&above))
}

/// Kernel settings that kubelet, kube-proxy and qb change, in the order in which they are restored: changing the first
/// one resets others to their defaults.
pub(crate) const SYSCTLS: [&str; 19] = [
    "net.ipv4.ip_forward",
    "net.ipv6.conf.all.forwarding",
    "net.ipv4.conf.all.accept_redirects",
    "net.ipv4.conf.default.accept_redirects",
    "net.ipv4.conf.all.route_localnet",
    "net.ipv4.conf.all.rp_filter",
    "net.ipv4.conf.default.rp_filter",
    "net.bridge.bridge-nf-call-iptables",
    "net.bridge.bridge-nf-call-ip6tables",
    "net.netfilter.nf_conntrack_max",
    "net.netfilter.nf_conntrack_tcp_timeout_established",
    "net.netfilter.nf_conntrack_tcp_timeout_close_wait",
    "net.netfilter.nf_conntrack_tcp_be_liberal",
    "vm.overcommit_memory",
    "vm.panic_on_oom",
    "kernel.panic",
    "kernel.panic_on_oops",
    "kernel.keys.root_maxkeys",
    "kernel.keys.root_maxbytes",
];

/// Those that make a host forward packets.
pub(crate) const FORWARDING: [&str; 2] = ["net.ipv4.ip_forward", "net.ipv6.conf.all.forwarding"];

/// Defaults of settings that come with a kernel module, and may be missing in the record.
pub(crate) const DEFAULTS: [(&str, &str); 2] = [
    ("net.netfilter.nf_conntrack_tcp_timeout_established", "432000"),
    ("net.netfilter.nf_conntrack_tcp_timeout_close_wait", "60"),
];

/// Whether a network link belongs to a cluster. `value` is the link's value in the record.
pub(crate) fn is_our_link(name: &str, value: &str) -> bool {
    [BRIDGE, DEVICE, "kube-ipvs0"].contains(&name)
        || hosts::ALL.iter().any(|addon| addon.links.contains(&name))
        || value.ends_with(&format!(" of {BRIDGE}"))
        // Calico makes one for each pod.
        || name.strip_prefix("cali").is_some_and(|id| id.len() == 11 && id.bytes().all(|c| c.is_ascii_hexdigit()))
}

/// Whether a table of nftables belongs to a cluster.
pub(crate) fn is_our_table(name: &str) -> bool {
    matches!(name, "ip kube-proxy" | "ip6 kube-proxy")
}

/// Whether a unit file belongs to a cluster.
pub(crate) fn is_our_unit(name: &str) -> bool {
    name.split('/').any(|part| {
        matches!(part, "kubelet.service" | "kubelet.service.d")
            || matches!(part, "qb-containerd.service" | "qb-containerd.service.d")
            || matches!(part, "qb-balancer.service" | "qb-balancer.service.d")
            || matches!(part, "qb-network.service" | "qb-network.service.d")
            || part == "qb-fence.service"
    })
}

/// Whether a mount belongs to a cluster.
pub(crate) fn is_our_mount(point: &Path) -> bool {
    let Ok(below) = point.strip_prefix("/") else { return false };
    whole().any(|place| below.starts_with(place)) || is_pod_netns(below)
}

/// Whether a path below the root is the network namespace of a pod.
pub(crate) fn is_pod_netns(below: &Path) -> bool {
    let name = below.strip_prefix(NETNS).ok().and_then(Path::to_str);
    name.is_some_and(|name| name.starts_with(POD_NETNS) && !name.contains('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_clusters() {
        for (point, ours) in [
            ("/var/lib/kubelet", true),
            ("/var/lib/kubelet/pods/1/volumes/x", true),
            ("/var/lib/kubelet2", false),
            ("/run/netns/cni-1", true),
            ("/run/netns/other", false),
            ("/run/netns", false),
            ("/", false),
            ("/mnt/var/lib/kubelet", false),
        ] {
            assert_eq!(is_our_mount(Path::new(point)), ours, "{point}");
        }
        for (unit, ours) in [
            ("kubelet.service", true),
            ("multi-user.target.wants/kubelet.service", true),
            ("kubelet.service.d/10-qb.conf", true),
            ("qb-containerd.service", true),
            ("containerd.service", false),
            ("my-kubelet.service", false),
        ] {
            assert_eq!(is_our_unit(unit), ours, "{unit}");
        }
    }

    #[test]
    fn links_of_clusters() {
        for (name, value, ours) in [
            ("cni0", "bridge", true),
            ("vethx", "veth of cni0", true),
            ("flannel.1", "vxlan", true),
            ("cali0123456789a", "veth", true),
            ("california", "veth", false),
            ("eth0", "", false),
        ] {
            assert_eq!(is_our_link(name, value), ours, "{name}");
        }
    }

    #[test]
    fn deeper_places_come_first() {
        for (at, place) in EMPTY.iter().enumerate() {
            let above =
                EMPTY.iter().position(|other| *place != *other && Path::new(place).starts_with(other));
            assert!(above.is_none_or(|above| above > at), "{place}");
        }
    }
}
