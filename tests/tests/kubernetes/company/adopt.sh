# A cluster of plain kubeadm, laid out as a distribution's packages have it. The functions run on its hosts.
bin=/usr/bin
# The laboratory's hosts share a kernel with control groups of version 1, and reach no registry.
IGNORED=--ignore-preflight-errors=SystemVerification,Swap,ImagePull
n=$(hostname | tr -d h)

import_images() {
    for image in /root/new/images/*; do ctr -n k8s.io images import "$image" >/dev/null; rm "$image"; done
}

# Directories of the user kube, certificates in ssl with a key for Secrets, and a configuration of the kubelet beside them.
lay_out_as_kubespray() {
    useradd --system kube
    install -d -o kube /etc/kubernetes /etc/kubernetes/ssl /etc/kubernetes/manifests
    ln -s /etc/kubernetes/ssl /etc/kubernetes/pki
    cat >/etc/kubernetes/ssl/secrets_encryption.yaml <<END
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [secrets]
  providers: [{secretbox: {keys: [{name: key, secret: "$(head -c 32 /dev/urandom | base64)"}]}}, {identity: {}}]
END
    config=/etc/kubernetes/kubelet-config.yaml
    sed -i "s,--config=[^ ]*,--config=$config," kubelet.service.d/10-kubeadm.conf
    echo "ExecStartPre=/bin/sh -c 'test -s $config || cp /var/lib/kubelet/config.yaml $config'" >>kubelet.service.d/10-kubeadm.conf
}

# Takes the addresses of all hosts. The pod network is a bridge on each, and static routes between them.
set_up_machine() {
    eval "own=\${$n}"
    mv /root/new/bin/* /usr/bin/
    mkdir -p /opt/cni /etc/cni/net.d /etc/containerd /usr/lib/systemd/system/kubelet.service.d /srv/p/DEBIAN /srv/audit
    mv /root/new/cni /opt/cni/bin
    printf 'Package: kubelet\nVersion: 1\nArchitecture: all\nMaintainer: nobody\nDescription: a test\n' >/srv/p/DEBIAN/control
    dpkg-deb -b /srv/p /srv/kubelet.deb >&2; dpkg -i /srv/kubelet.deb >&2
    echo "nameserver $own" >/etc/resolv.pods
    echo "KUBELET_EXTRA_ARGS=--node-ip=$own" >/etc/default/kubelet
    cat >/etc/cni/net.d/10-own.conflist <<END
{"cniVersion": "1.0.0", "name": "own", "plugins": [{"type": "bridge", "bridge": "own0", "isDefaultGateway": true,
  "hairpinMode": true, "ipam": {"type": "host-local", "subnet": "10.88.$n.0/24", "dataDir": "/run/own"}}]}
END
    # Layers of images need a disk that is no overlay itself, as /var/lib/etcd is.
    cat >/etc/containerd/config.toml <<END
version = 2
root = "/var/lib/etcd/containerd"
[plugins."io.containerd.grpc.v1.cri"]
restrict_oom_score_adj = true
sandbox_image = "$(kubeadm config images list --kubernetes-version "$(kubeadm version -o short)" | grep /pause:)"
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/opt/cni/bin"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options = {SystemdCgroup = true}
END
    routes='sysctl -w net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=1' i=0
    for address; do i=$((i + 1)); [ $i = "$n" ] || routes="$routes; ip route replace 10.88.$i.0/24 via $address"; done
    cd /usr/lib/systemd/system
    unit() { printf '%s\n' '[Unit]' After=network-online.target '[Install]' WantedBy=multi-user.target '[Service]' "$@"; }
    unit Type=oneshot RemainAfterExit=yes Restart=on-failure RestartSec=1 "ExecStart=/bin/sh -ec '$routes'" >routes.service
    unit Type=notify ExecStart=/usr/bin/containerd KillMode=process Delegate=yes Restart=always >containerd.service
    unit ExecStart=/usr/bin/kubelet Restart=always RestartSec=2 >kubelet.service
    cat >kubelet.service.d/10-kubeadm.conf <<'END'
[Service]
EnvironmentFile=-/var/lib/kubelet/kubeadm-flags.env
EnvironmentFile=-/etc/default/kubelet
ExecStart=
ExecStart=/usr/bin/kubelet --bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --kubeconfig=/etc/kubernetes/kubelet.conf --config=/var/lib/kubelet/config.yaml $KUBELET_KUBEADM_ARGS $KUBELET_EXTRA_ARGS
END
    [ "${layout:-}" != kubespray ] || lay_out_as_kubespray
    systemctl daemon-reload; systemctl enable --now routes containerd; systemctl enable kubelet
    import_images
}

# Takes this host's address, and `controlPlaneEndpoint`, which may be empty.
init() {
    # A single controller needs no lease, and would restart whenever the laboratory is too busy to renew it.
    # It then outlives a restart of the only API server, and must not take that pause for a failure of all nodes.
    elect="{name: leader-elect, value: '$([ -n "$2" ] && echo true || echo false)'}"
    certificates=$(readlink -m /etc/kubernetes/pki) keys=
    [ "${layout:-}" != kubespray ] || keys=", {name: encryption-provider-config, value: $certificates/secrets_encryption.yaml}"
    cat >/root/init.yaml <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: $1}
nodeRegistration: {name: node-1.example, taints: []}
certificateKey: $(cat /root/certificate-key)
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $(kubeadm version -o short)
controlPlaneEndpoint: "$2"
certificatesDir: $certificates
networking: {podSubnet: 10.88.0.0/16, serviceSubnet: 10.99.0.0/16}
apiServer:
  extraArgs: [{name: audit-log-path, value: /srv/audit/log}, {name: event-ttl, value: 2h}$keys]
  extraVolumes: [{name: audit, hostPath: /srv/audit, mountPath: /srv/audit}]
controllerManager: {extraArgs: [$elect, {name: node-monitor-grace-period, value: 5m}]}
scheduler: {extraArgs: [$elect]}
etcd: {local: {dataDir: /var/lib/etcd/db}}
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
maxPods: 77
failSwapOn: false
resolvConf: /etc/resolv.pods
imageGCHighThresholdPercent: 100
imageGCLowThresholdPercent: 99
evictionHard: {imagefs.available: 1Gi, nodefs.available: 1Gi}
---
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
conntrack: {maxPerCore: 0}
END
    kubeadm init --config /root/init.yaml --upload-certs $IGNORED >&2
    sed 's/^    - kube-scheduler$/&\n    - --profiling=false/' /etc/kubernetes/manifests/kube-scheduler.yaml >/root/edited
    mv /root/edited /etc/kubernetes/manifests/kube-scheduler.yaml
}

# An upgrade then fails after it has replaced the programs.
FAULT=/run/systemd/system/kubelet.service.d
refuse_new_kubelets() {
    mkdir -p $FAULT
    printf '%s\n' '[Unit]' StartLimitIntervalSec=0 '[Service]' \
        "ExecStartPre=/bin/sh -c 'kubelet --version | grep -F $(kubeadm version -o short)'" >$FAULT/fault.conf
    systemctl daemon-reload
}

# What no step of qb's may change, apart from an upgrade.
running() {
    ctr -n k8s.io tasks list | sort
    systemctl show -p MainPID kubelet containerd
    find /etc/kubernetes /usr/bin/kube* /var/lib/kubelet/config.yaml /var/lib/kubelet/kubeadm-flags.env \
        -type f -printf '%p %s %T@ %m\n' | sort
}

# What an upgrade may not change either.
theirs() {
    find /etc/cni /opt/cni /etc/containerd /etc/default/kubelet /etc/sysctl.d /etc/modules-load.d /etc/kubernetes/pki \
        /etc/systemd/system/kubelet* /usr/lib/systemd/system/kubelet* /usr/bin/containerd* -type f 2>/dev/null |
        sort | xargs sha256sum
    systemctl show -p MainPID containerd
    ip route | grep -v own0
    ip -br link | cut -d' ' -f1 | grep -v -e veth -e own0
    iptables-save | grep -iw qb || true
}

# The cluster's objects, and what people set on its Nodes.
objects() {
    k get "$(k api-resources --verbs=list -o name | grep -v -e events -e leases -e componentstatuses | paste -sd,)" -A -o name | sort
    k get nodes -o jsonpath='{range .items[*]}{.metadata.labels} {.metadata.annotations} {.spec}{"\n"}{end}'
}

has_its_flags() {
    pgrep -ax kube-apiserver | grep -e --event-ttl=2h | grep -qe --audit-log-path=/srv/audit/log &&
        pgrep -ax kube-scheduler | grep -qe --profiling=false &&
        grep -qx 'maxPods: 77' /var/lib/kubelet/config.yaml
}

# Whether all nodes are ready at the version $1.
all_run() {
    k get --raw /version | grep -qF "\"$1\"" && k get nodes --no-headers >/tmp/nodes && ! grep -v " Ready .* $1$" /tmp/nodes
}
