//! Findings about one machine, sorted by code.

use super::{Applies, BASE, CONTROL, Code, EVERY, FATAL, REAL, WARN};

pub(super) const HOST: &[Code] = &[
    Code {
        code: "HOST-ADDON",
        title: "An add-on's requirement is not met",
        means: "An add-on of the cluster needs a program, a port or a kernel that the machine lacks, or conflicts with a daemon that runs there.",
        matters: "The add-on fails on that node. It is an error only on a machine that is about to join, and only if the add-on cannot start there.",
        remedy: "The finding names the package or setting; `qb cluster addon catalogue NAME` lists all checks.",
        ..BASE
    },
    Code {
        code: "HOST-AGENT-OLD",
        title: "The agent does not know an option of the cluster",
        means: "The cluster has the option `open-firewall`, `overlay-offload` or `overlay-port`, and the machine's agent is older than 0.4.",
        matters: "The node would join without that option, and its pods might not reach those of other nodes.",
        remedy: "Upgrade the agent with `qb agent upgrade`.",
        ..BASE
    },
    Code {
        code: "HOST-APPARMOR",
        title: "AppArmor blocks signals in containers",
        means: "`kernel.apparmor_restrict_unprivileged_unconfined` is 1, as on Ubuntu 26.04. Processes of a container then get a stacked label, which the default profile of containerd 2.3 does not know.",
        matters: "`kill` and `timeout` fail in `kubectl exec` and in probes. With some kernels, all processes of a container are affected, and PostgreSQL hangs.",
        remedy: "Set it to 0 in `/etc/sysctl.d`, and restart the pods that run there. Local users can then switch to any AppArmor profile; to avoid that, load a profile `cri-containerd.apparmor.d` of your own that allows the peer `cri-containerd.apparmor.d//&unconfined`.",
        ..WARN
    },
    Code {
        code: "HOST-ARCH",
        title: "Wrong CPU architecture",
        means: "The cluster's bundle has no binaries for this machine's architecture.",
        matters: "Kubernetes cannot run on this machine.",
        remedy: "Choose another machine, or create or upgrade the cluster with a bundle for both architectures: `qb bundle merge`.",
        ..FATAL
    },
    Code {
        code: "HOST-CGROUP-CONTROLLER",
        title: "A cgroup controller is missing",
        means: "The kernel lacks a cgroup controller that the kubelet needs.",
        matters: "The kubelet exits right after it starts.",
        remedy: "Enable it on the kernel command line (`cgroup_enable=memory` on some boards), then reboot.",
        ..FATAL
    },
    Code {
        code: "HOST-CGROUP-V1",
        title: "The machine uses cgroup v1",
        means: "It was booted with the legacy cgroup hierarchy.",
        matters: "Support for cgroup v1 is in maintenance mode since Kubernetes 1.31 and will be removed. qb configures the kubelet to accept it.",
        remedy: "Boot with `systemd.unified_cgroup_hierarchy=1`, or with a newer release of the distribution.",
        applies: Applies { minor: 31, ..REAL },
        ..WARN
    },
    Code {
        code: "HOST-CLOCK-UNSYNCED",
        title: "The clock is not synchronized",
        means: "No time synchronization service is running, or it has not reached a time server yet.",
        matters: "Clocks drift by seconds a day. Certificates and elections depend on them.",
        remedy: "Run `timedatectl set-ntp true`, or install chrony and configure a time server.",
        ..WARN
    },
    Code {
        code: "HOST-CORES",
        title: "Too few CPU cores",
        means: "The machine has fewer cores than its role needs.",
        matters: "kubeadm refuses a control plane node with too few cores, even if this finding is ignored.",
        remedy: "Add cores, choose another machine, or attach this one as a worker.",
        applies: EVERY,
        ..BASE
    },
    Code {
        code: "HOST-DISK",
        title: "Not enough disk space",
        means: "A file system that the cluster is to use has less free space than the role needs.",
        matters: "Images do not fit, or the kubelet evicts pods as soon as it runs.",
        remedy: "Free some space, or mount a larger file system there.",
        applies: EVERY,
        ..BASE
    },
    Code {
        code: "HOST-DISK-SLOW",
        title: "The disk is slow",
        means: "fsync is slow on the disk that holds etcd or qb's log.",
        matters: "Every change to the cluster waits for fsync. Above 100 ms, the leader keeps changing.",
        remedy: "Use a dedicated or faster disk, or a controller with a battery-backed cache.",
        applies: CONTROL,
        ..BASE
    },
    Code {
        code: "HOST-FAPOLICYD",
        title: "fapolicyd blocks the programs of a cluster",
        means: "fapolicyd is enforcing, and no rule before its first denial allows the directories with a cluster's programs.",
        matters: "No package has installed these programs, so fapolicyd does not trust them, and no container starts.",
        remedy: "Run the command that the finding prints. It allows these directories in `/etc/fapolicyd/rules.d/25-qb.rules`.",
        ..BASE
    },
    Code {
        code: "HOST-FILES",
        title: "Too few free inodes",
        means: "A file system has almost no free inodes.",
        matters: "The kubelet evicts pods below 5 %.",
        remedy: "Find the directory with the most files (`du --inodes -xd2 /var | sort -n | tail`) and delete those that are not needed.",
        ..BASE
    },
    Code {
        code: "HOST-FIREWALL",
        title: "A firewall is enabled",
        means: "firewalld or ufw is running. Ports between machines are tested and reported separately. For `qb up` this is an error until a rule accepts the pod network, or `--open-firewall` is given.",
        matters: "Unless it accepts the networks of pods and of the overlay, pods cannot reach the API, or webhooks and node ports cannot reach pods on other nodes.",
        remedy: "Have the nodes open it with `qb cluster set CLUSTER open-firewall=on`, or run the commands that the finding prints.",
        ..WARN
    },
    Code {
        code: "HOST-ID-DUPLICATE",
        title: "Duplicate machine id",
        means: "Machines were cloned with their `/etc/machine-id`.",
        matters: "They may get the same address from DHCP, and logs and monitoring confuse them.",
        remedy: "On all but one: `rm -f /etc/machine-id /var/lib/dbus/machine-id && systemd-machine-id-setup && reboot`.",
        ..WARN
    },
    Code {
        code: "HOST-INIT",
        title: "The init system is not systemd",
        means: "Another program runs as PID 1.",
        matters: "The kubelet and the container runtime run as systemd services.",
        remedy: "Choose a machine that was booted with systemd.",
        ..FATAL
    },
    Code {
        code: "HOST-IPTABLES-MIXED",
        title: "Both iptables backends are in use",
        means: "The legacy backend has rules, while `iptables` uses the nft backend.",
        matters: "Packets may be dropped by rules that `iptables` does not list.",
        remedy: "Choose one (`update-alternatives --config iptables`), then restart the machine.",
        ..WARN
    },
    Code {
        code: "HOST-KERNEL",
        title: "The kernel is old",
        means: "The kernel is older than those that this Kubernetes version is tested with.",
        matters: "Pods may hit networking and cgroup bugs that later kernels have fixed.",
        remedy: "Upgrade the kernel or the distribution.",
        ..WARN
    },
    Code {
        code: "HOST-KERNEL-MODULE",
        title: "A kernel module is missing",
        means: "A module that every node needs is neither loaded nor installed for the running kernel.",
        matters: "The node cannot be prepared.",
        remedy: "Restart the machine if its kernel was just upgraded. Else install the package with all modules of this kernel.",
        ..FATAL
    },
    Code {
        code: "HOST-KERNEL-OPTION",
        title: "A kernel option is disabled",
        means: "The kernel was built without an option that Kubernetes uses.",
        matters: "Pods, networking or resource limits would not work.",
        remedy: "Use the distribution's own kernel.",
        ..BASE
    },
    Code {
        code: "HOST-LEFTOVERS",
        title: "Another Kubernetes is installed",
        means: "The machine has files or processes of a Kubernetes that qb did not install.",
        matters: "Two installations cannot share a machine, and qb does not remove the other one.",
        remedy: "Uninstall it (`kubeadm reset`, `k3s-uninstall.sh`), or choose another machine.",
        ..FATAL
    },
    Code {
        code: "HOST-LIMITS",
        title: "A kernel limit is too low",
        means: "A sysctl allows fewer open files, processes or inotify watches than pods need.",
        matters: "Pods fail with errors such as `too many open files`.",
        remedy: "Raise it in a file of `/etc/sysctl.d`, then `sysctl --system`.",
        ..WARN
    },
    Code {
        code: "HOST-LINK",
        title: "A directory is behind a link that qb does not follow",
        means: "A symbolic link on the way to one of the cluster's directories leads nowhere, leads into `/home` or `/root` or to a directory of another name, or can be redirected by a user other than root.",
        matters: "The executor writes and deletes there as root, and qb's services cannot see home directories. A target of another name may hold other things, so it cannot be emptied when the node leaves.",
        remedy: "Mount the disk, give the target the name of its link, and let only root write to the directories above the link and above its target. A bind mount works, too.",
        ..FATAL
    },
    Code {
        code: "HOST-LOCALHOST",
        title: "localhost resolves to the wrong address",
        means: "`/etc/hosts` does not map `localhost` to a loopback address.",
        matters: "Kubernetes components connect to each other through localhost.",
        remedy: "Write `127.0.0.1 localhost` into `/etc/hosts`.",
        ..FATAL
    },
    Code {
        code: "HOST-MAC-DUPLICATE",
        title: "Duplicate MAC address",
        means: "Virtual machines were cloned with their MAC address.",
        matters: "On the same network they receive each other's packets.",
        remedy: "Give all but one a new MAC address in the hypervisor, then reboot them.",
        ..WARN
    },
    Code {
        code: "HOST-MEMORY",
        title: "Too little memory",
        means: "The machine has less memory than its role needs.",
        matters: "The kernel kills Kubernetes components when memory runs out. kubeadm refuses a control plane with less than 1,700 MiB, even if this finding is ignored.",
        remedy: "Add memory, choose another machine, or attach this one as a worker.",
        applies: EVERY,
        ..BASE
    },
    Code {
        code: "HOST-NAME-DUPLICATE",
        title: "Duplicate host name",
        means: "Several machines have the same host name, which is common after cloning.",
        matters: "Node names must be unique in Kubernetes.",
        remedy: "Give all but one another name with `qb node rename`, while they are in the pool.",
        applies: EVERY,
        ..FATAL
    },
    Code {
        code: "HOST-NAME-ELSEWHERE",
        title: "The host name resolves to the wrong address",
        means: "`/etc/hosts` maps the machine's name to an address that it does not have.",
        matters: "Programs that connect to this name reach another machine, or none.",
        remedy: "Correct the line in `/etc/hosts`.",
        ..WARN
    },
    Code {
        code: "HOST-NOEXEC",
        title: "qb's directory is mounted noexec",
        means: "The file system of `/var/lib/qb` is mounted with `noexec`, as some hardening guides recommend.",
        matters: "The Kubernetes binaries are installed there and cannot run.",
        remedy: "Mount it with `exec`, or give `/var/lib/qb` a file system of its own.",
        ..FATAL
    },
    Code {
        code: "HOST-OS",
        title: "Unknown distribution",
        means: "The machine's distribution belongs neither to Debian's nor to Red Hat's family.",
        matters: "Package names and file locations may differ from those that qb expects.",
        remedy: "Try it with one node first.",
        ..WARN
    },
    Code {
        code: "HOST-PACKAGES-BUSY",
        title: "Packages are being installed",
        means: "The package manager is running, for example for automatic upgrades.",
        matters: "It may restart the network or other services in the middle of the installation.",
        remedy: "Wait until it has finished.",
        ..WARN
    },
    Code {
        code: "HOST-POD-NETWORK",
        title: "Leftovers of another pod network",
        means: "The machine has CNI files or interfaces that qb did not create: a configuration that takes precedence over the cluster's, plugins with the same names, or the bridge `cni0`.",
        matters: "The node cannot be prepared, or it becomes Ready while its pods get wrong addresses or none.",
        remedy: "Move the listed files away and delete the interfaces, or choose another machine.",
        ..BASE
    },
    Code {
        code: "HOST-PRODUCT-DUPLICATE",
        title: "Duplicate product UUID",
        means: "Virtual machines were cloned with their `product_uuid`.",
        matters: "Storage and cloud drivers identify machines by it.",
        remedy: "Give all but one a new UUID in the hypervisor.",
        ..WARN
    },
    Code {
        code: "HOST-PROXY",
        title: "NO_PROXY lacks the cluster's networks",
        means: "systemd sets a proxy for all services, without an exception for the cluster's networks.",
        matters: "The kubelet would connect to pods and Services through the proxy, which cannot reach them.",
        remedy: "Add the cluster's networks to NO_PROXY where the proxy is set.",
        ..WARN
    },
    Code {
        code: "HOST-READ-ONLY",
        title: "A file system is read-only",
        means: "A file system that the cluster writes to is mounted read-only, possibly after a disk error.",
        matters: "Nothing can be installed there.",
        remedy: "Check `dmesg`, repair the disk, and remount it.",
        ..FATAL
    },
    Code {
        code: "HOST-RESOLVER",
        title: "A DNS server does not answer",
        means: "One of the machine's DNS servers did not answer a query.",
        matters: "CoreDNS forwards queries to it, so name resolution in pods can take seconds.",
        remedy: "Correct `/etc/resolv.conf` or its source: DHCP, NetworkManager or systemd-resolved.",
        ..WARN
    },
    Code {
        code: "HOST-RESOLVER-NONE",
        title: "No DNS server is configured",
        means: "The machine has no DNS server, or only a local one that pods cannot reach.",
        matters: "Pods resolve names in the cluster, but not external names.",
        remedy: "Add a server to `/etc/resolv.conf` or its source, unless pods need no external names.",
        ..WARN
    },
    Code {
        code: "HOST-ROUTE",
        title: "There is no default route",
        means: "The machine has no route to addresses outside its own networks.",
        matters: "The machine cannot reach the cluster's Services: the kernel needs a route before it translates their addresses.",
        remedy: "Set a gateway; any address of the machine's own network will do.",
        ..WARN
    },
    Code {
        code: "HOST-RUNTIME",
        title: "Another container runtime runs",
        means: "Docker, or another runtime, runs beside qb's own.",
        matters: "Docker drops forwarded packets that are not its own, so pods may not reach other nodes.",
        remedy: "Stop and disable it, unless it is needed: `systemctl disable --now docker.socket docker`.",
        ..WARN
    },
    Code {
        code: "HOST-SELINUX",
        title: "SELinux is enforcing",
        means: "qb's packages label their programs so that they start; pods get no SELinux domain of their own.",
        matters: "Pods may be denied access to hostPath volumes.",
        remedy: "Check for denials with `ausearch -m avc -ts recent`.",
        ..WARN
    },
    Code {
        code: "HOST-SELINUX-LABEL",
        title: "qb's directory has the wrong SELinux label",
        means: "SELinux is enforcing, and the directory with the Kubernetes binaries is not labelled for executables.",
        matters: "systemd cannot start the container runtime or the kubelet.",
        remedy: "`semodule -X 200 -i /usr/share/qb/qb-agent.cil`, then `restorecon -R /var/lib/qb`. If `/var/lib/qb` is a link, first run `semanage fcontext -a -e /var/lib/qb TARGET`, and give `restorecon` that target.",
        ..BASE
    },
    Code {
        code: "HOST-SILENT",
        title: "A node does not answer",
        means: "The node did not answer the preflight in time, so nothing is known of it.",
        matters: "A node that is not checked is never attached.",
        remedy: "Check that the machine is on and reachable and that its agent is running: run `systemctl status qb-agent` on it.",
        applies: EVERY,
        ..FATAL
    },
    Code {
        code: "HOST-SWAP",
        title: "Swap is enabled with cgroup v1",
        means: "Kubernetes supports swap only with cgroup v2.",
        matters: "Pods that use too much memory may slow down instead of being killed. The kubelet still starts.",
        remedy: "Boot with cgroup v2, or run `swapoff -a` and remove swap from `/etc/fstab`.",
        ..WARN
    },
    Code {
        code: "HOST-TOOL",
        title: "A program is missing",
        means: "The machine lacks a program of its distribution that this release of Kubernetes needs. The package `qb-agent` depends on all of them except `conntrack`, which only Kubernetes before 1.32 and agents before 0.3.0 need.",
        matters: "The node cannot be prepared.",
        remedy: "Install the package that has it; the finding gives the command for apt, dnf or zypper.",
        ..FATAL
    },
];
