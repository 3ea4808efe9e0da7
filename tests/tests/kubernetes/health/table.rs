//! The faults of `just test-health`, each with what the advice of qb must achieve.

/// The number of a host, and what runs there as root.
pub(super) type Script = (usize, &'static str);

/// A fault, from its beginning to a healthy cluster.
pub(super) struct Fault {
    pub(super) name: &'static str,
    pub(super) begin: &'static [Script],
    /// Words of its alert.
    pub(super) alert: &'static str,
    pub(super) advice: Advice,
    /// Runs once the cluster is healthy again, or the advice has failed.
    pub(super) clean_up: &'static [Script],
}

/// What the command that qb prints must achieve.
#[derive(Clone, Copy)]
pub(super) enum Advice {
    /// It ends the fault, or the wait that qb advises does.
    Repairs,
    /// It shows a cause that only a person may remove.
    Shows {
        /// Words of the command.
        command: &'static str,
        /// Words of one line of its output.
        cause: &'static [&'static str],
        /// What docs/alerts.md or docs/guides/troubleshooting.md tells that person to do.
        then: &'static [Script],
    },
}

/// Prints a valid certificate for the kubelet of h2 that has 10 of 365 days left, and its key.
pub(super) const OLD_CERTIFICATE: &str = "cd /tmp; ca=/etc/kubernetes/pki/ca
    openssl req -new -newkey rsa:2048 -nodes -keyout old.key -subj /O=system:nodes/CN=system:node:h2 -out old.csr
    LD_PRELOAD=$(echo /usr/lib/*/faketime/libfaketime.so.1) FAKETIME=-355d \
        openssl x509 -req -in old.csr -CA $ca.crt -CAkey $ca.key -set_serial 7 -days 365
    cat old.key; rm old.key old.csr";

/// A pod of which one container crashes, while the other never restarts.
const CRASH: &str = r#"image=$(image)
    printf '{"apiVersion":"v1","kind":"Pod","metadata":{"name":"crash"},"spec":{"containers":[
        {"name":"sidecar","image":"%s","command":["busybox","sleep","86400"]},
        {"name":"app","image":"%s","command":["busybox","cat","/etc/settings"]}]}}' $image $image | k create -f -"#;

/// 300 ConfigMaps with 24 MB. One percent of etcd's quota is 21 MB.
const PILE: &str = r#"qb alert threshold store-nearly-full --warning 1 -y
    text=$(head -c 60000 /dev/urandom | base64 -w0)
    for i in $(seq 300); do
        printf '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"pile-%s","labels":{"app":"pile"}},"data":{"a":"%s"}}\n' $i $text
    done | k create -f -"#;

/// Stands in for qb's next turn to defragment, which can be six days away.
const RECLAIM: &str = r#"etcd compaction --physical $(etcd endpoint status -w json | grep -o '"revision":[0-9]*' | cut -d: -f2)
    etcd defrag --command-timeout=60s"#;

/// Hosts share one clock. So only the agent's is wrong, and a stand-in for the time service corrects it when started.
const WRONG_CLOCK: &str = r"cd /run/systemd; mkdir -p system/qb-agent.service.d ntp-units.d
    printf '[Service]\nEnvironment=LD_PRELOAD=%s FAKETIME=+20s FAKETIME_DONT_FAKE_MONOTONIC=1\n' \
        /usr/lib/*/faketime/libfaketime.so.1 >system/qb-agent.service.d/clock.conf
    echo 'rm -r /run/systemd/system/qb-agent.service.d || exit 0; systemctl daemon-reload; systemctl restart qb-agent' >/run/set-clock
    printf '[Service]\nExecStart=/bin/sh /run/set-clock\n[Install]\nWantedBy=multi-user.target\n' >system/lab-ntp.service
    echo lab-ntp.service >ntp-units.d/10-lab.list
    systemctl daemon-reload; systemctl stop systemd-timedated; systemctl restart qb-agent";

/// A fault that the advice alone must end.
const fn repaired(
    name: &'static str,
    begin: &'static [Script],
    alert: &'static str,
    clean_up: &'static [Script],
) -> Fault {
    Fault { name, begin, alert, advice: Advice::Repairs, clean_up }
}

#[rustfmt::skip]
pub(super) const FAULTS: &[Fault] = &[
    repaired("kubelet stopped", &[(2, "systemctl stop kubelet")], "h2 is unhealthy (kubelet stopped",
        &[(2, "systemctl start kubelet")]),
    repaired("kubelet frozen", &[(2, "pkill -STOP -x kubelet")], "h2 is unhealthy (kubelet silent",
        &[(2, "pkill -CONT -x kubelet")]),
    repaired("runtime stopped", &[(2, "systemctl stop qb-containerd")], "h2 is unhealthy (qb-containerd stopped",
        &[(2, "systemctl start qb-containerd kubelet")]),
    repaired("runtime frozen", &[(2, "pkill -STOP -x containerd")], "h2 is unhealthy (qb-containerd silent",
        &[(2, "pkill -CONT -x containerd")]),
    repaired("agent paused", &[(2, "pkill -STOP -x qb-agent")], "is silent", &[(2, "pkill -CONT -x qb-agent || true")]),
    Fault {
        name: "pod crashes",
        begin: &[(1, CRASH)],
        alert: "pod default/crash",
        advice: Advice::Shows {
            command: "logs -n default crash",
            cause: &["/etc/settings", "No such file"],
            then: &[(1, "k delete pod crash --now")],
        },
        clean_up: &[],
    },
    Fault {
        name: "image missing",
        begin: &[(1, "k run absent --image=absent --image-pull-policy=Never")],
        alert: "pod default/absent",
        advice: Advice::Shows {
            command: "describe pod",
            cause: &["absent", "not present"],
            then: &[(1, "k delete pod absent --now")],
        },
        clean_up: &[],
    },
    Fault {
        name: "pod network cut",
        begin: &[(2, "iptables -I FORWARD -p icmp -j DROP")],
        alert: "cannot communicate with pods on h1",
        advice: Advice::Shows {
            command: "on h2: iptables-save",
            cause: &["-A FORWARD -p icmp", "-j DROP"],
            then: &[(2, "iptables -D FORWARD -p icmp -j DROP")],
        },
        clean_up: &[],
    },
    Fault {
        name: "DNS unreachable",
        begin: &[(2, "iptables -I FORWARD -p udp --dport 53 -j DROP")],
        alert: "pod network without DNS",
        advice: Advice::Shows {
            command: "on h2: iptables-save",
            cause: &["-A FORWARD -p udp", "--dport 53 -j DROP"],
            then: &[(2, "iptables -D FORWARD -p udp --dport 53 -j DROP")],
        },
        clean_up: &[],
    },
    repaired("DNS at zero", &[(1, "k -n kube-system scale deployment coredns --replicas=0")], "the cluster's DNS has no pod",
        &[(1, "k -n kube-system scale deployment coredns --replicas=2")]),
    Fault {
        name: "etcd near its quota",
        begin: &[(1, PILE)],
        alert: "% of etcd's quota",
        advice: Advice::Shows {
            command: "/metrics",
            // The 300, and those of Kubernetes.
            cause: &[r#"resource="configmaps"} 3"#],
            then: &[(1, "k delete configmap -l app=pile --wait=false"), (1, RECLAIM)],
        },
        clean_up: &[(1, "qb alert threshold store-nearly-full --reset -y")],
    },
    Fault {
        name: "certificate near its end",
        begin: &[
            (1, "dead_webhook certificates.k8s.io certificatesigningrequests"),
            (2, "cd /var/lib/kubelet/pki; cp -P kubelet-client-current.pem kept
                cp /root/nearly.pem .; ln -sf nearly.pem kubelet-client-current.pem; systemctl restart kubelet"),
        ],
        alert: "a kubelet certificate that expires",
        advice: Advice::Shows {
            command: "qb node logs h2 kubelet --since",
            cause: &["certificate", "dead.example.com"],
            then: &[(1, "k delete validatingwebhookconfiguration dead.example.com")],
        },
        clean_up: &[(2, "cd /var/lib/kubelet/pki
            test $(readlink kubelet-client-current.pem) != nearly.pem || mv kept kubelet-client-current.pem
            rm -f kept nearly.pem")],
    },
    Fault {
        name: "disk full",
        begin: &[(2, "mount -t tmpfs -o size=1m full /var/lib/etcd; head -c 1M /dev/zero >/var/lib/etcd/all")],
        alert: "has a disk that is 100 % full",
        advice: Advice::Shows {
            command: "h2 disks",
            cause: &["100%", "/var/lib/etcd"],
            then: &[(2, "rm /var/lib/etcd/all")],
        },
        clean_up: &[(2, "umount /var/lib/etcd")],
    },
    repaired("clock off", &[(2, WRONG_CLOCK)], "has a clock that is",
        &[(2, "sh /run/set-clock; systemctl disable lab-ntp; cd /run
            rm set-clock systemd/system/lab-ntp.service systemd/ntp-units.d/10-lab.list; systemctl daemon-reload")]),
    Fault {
        name: "unit failed",
        begin: &[(2, "systemd-run --unit=theirs test -e /run/theirs")],
        alert: "theirs.service",
        advice: Advice::Shows {
            command: "h2 services",
            cause: &["theirs.service", "failed"],
            then: &[(1, "qb node logs h2 theirs | grep status=1"), (2, "touch /run/theirs; systemctl restart theirs")],
        },
        clean_up: &[(2, "rm -f /run/theirs; systemctl reset-failed theirs || true")],
    },
    Fault {
        name: "host silent",
        begin: &[(2, "iptables -I INPUT -i eth0 -j DROP; iptables -I OUTPUT -o eth0 -j DROP")],
        alert: "is silent",
        advice: Advice::Shows {
            command: "on h2: systemctl status",
            cause: &["Status:", "no leader known"],
            then: &[(2, "iptables -D INPUT -i eth0 -j DROP; iptables -D OUTPUT -o eth0 -j DROP")],
        },
        clean_up: &[],
    },
    repaired("API server frozen", &[(1, "pkill -STOP -x kube-apiserver")], "API server silent",
        &[(1, "pkill -CONT -x kube-apiserver || true")]),
    repaired("etcd frozen", &[(1, "pkill -STOP -x etcd")], "etcd silent", &[(1, "pkill -CONT -x etcd || true")]),
    // The label marks a virtual address, to which the cluster does not change.
    repaired("address lost",
        &[(1, "ip address delete 10.77.0.1/24 dev eth0; ip address add 10.77.0.201/24 dev eth0 label eth0:v")],
        "lost its address 10.77.0.1",
        &[(1, "ip address delete 10.77.0.201/24 dev eth0; ip address replace 10.77.0.1/24 dev eth0")]),
];
