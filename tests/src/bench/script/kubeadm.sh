# A cluster by plain kubeadm, as an administrator would script it for hosts without the internet.
# The caller sets $address, the host's own, $first, that of the first host, $slot and $version.

# Hosts of the laboratory have an overlay as their root. This is on a disk, the same that qb uses.
home=/var/lib/qb/script
PATH=$home/bin:$PATH
export PATH KUBECONFIG=/etc/kubernetes/admin.conf
ignore=--ignore-preflight-errors=ImagePull,Swap,FileExisting-crictl,SystemVerification

# unit NAME COMMAND [SETTING...]
unit() {
    name=$1 command=$2
    shift 2
    printf '%s\n' '[Service]' "Environment=PATH=$PATH" "ExecStart=$command" Restart=always RestartSec=1 "$@" \
        '[Install]' WantedBy=multi-user.target >"/etc/systemd/system/$name.service"
}

unpack() {
    mkdir -p $home
    tar -xf /root/kubernetes.tar -C $home
}

prepare() {
    mkdir -p /opt/cni/bin /etc/cni/net.d
    cp $home/cni/* /opt/cni/bin/
    sysctl -q net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=1
    cat >/etc/cni/net.d/10-script.conflist <<END
{"cniVersion": "0.3.1", "name": "script", "plugins": [{"type": "bridge", "bridge": "cni0", "isGateway": true, "ipMasq": true,
  "ipam": {"type": "host-local", "subnet": "10.244.$slot.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}]}
END
    cat >$home/containerd.toml <<END
version = 2
root = "$home/containerd"
[plugins."io.containerd.internal.v1.opt"]
path = "$home/opt"
[plugins."io.containerd.grpc.v1.cri"]
restrict_oom_score_adj = true
sandbox_image = "$(kubeadm config images list --kubernetes-version "$version" | grep /pause:)"
cni = { bin_dir = "/opt/cni/bin", conf_dir = "/etc/cni/net.d" }
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options = { SystemdCgroup = true }
END
    echo "nameserver $address" >$home/resolv.conf
    unit containerd "$home/bin/containerd --config $home/containerd.toml" Type=notify KillMode=process Delegate=yes
    unit kubelet "$home/bin/kubelet --bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf \
        --kubeconfig=/etc/kubernetes/kubelet.conf --config=/var/lib/kubelet/config.yaml \
        --node-ip=$address --resolv-conf=$home/resolv.conf \$KUBELET_KUBEADM_ARGS" \
        EnvironmentFile=-/var/lib/kubelet/kubeadm-flags.env StartLimitInterval=0
    systemctl enable -q containerd kubelet
    systemctl start containerd
    for image in "$home"/images/*; do
        ctr -n k8s.io images import "$image" >/dev/null
    done
}

configure() {
    api=$(kubeadm config print init-defaults | sed -n 's/^apiVersion: //p' | head -n 1)
    cat >$home/init.yaml <<END
apiVersion: $api
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: $address}
nodeRegistration: {taints: []}
---
apiVersion: $api
kind: ClusterConfiguration
kubernetesVersion: $version
controlPlaneEndpoint: $first:6443
networking: {podSubnet: 10.244.0.0/16}
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
cgroupDriver: systemd
failSwapOn: false
evictionHard: {nodefs.available: 1Gi, imagefs.available: 1Gi}
imageGCHighThresholdPercent: 100
---
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
conntrack: {maxPerCore: 0}
END
}

# Prints the arguments with which further control plane nodes join.
initialize() {
    kubeadm init --config $home/init.yaml --upload-certs $ignore >$home/init.log
    grep -m 1 -A 2 'kubeadm join' $home/init.log | tr -d '\\\n' | sed 's/.*kubeadm join//'
}

join() {
    kubeadm join "$@" --apiserver-advertise-address "$address" $ignore
}

# await NODES: what qb waits for, too. All nodes are ready, with the four pods of the control plane, kube-proxy and the DNS.
await() {
    until pods=$(kubectl -n kube-system get pods --no-headers) &&
        [ "$(echo "$pods" | grep -v ^coredns | grep -c ' 1/1 ')" = $(($1 * 5)) ] &&
        echo "$pods" | grep -q '^coredns.* 1/1 '; do
        sleep 0.25
    done
    kubectl wait --for=condition=Ready node --all
}

disable() {
    rm -f /etc/systemd/system/containerd.service /etc/systemd/system/kubelet.service \
        /etc/systemd/system/multi-user.target.wants/containerd.service \
        /etc/systemd/system/multi-user.target.wants/kubelet.service
}

# After `disable` and a reboot, which ends the processes and removes mounts, links and rules.
erase() {
    rm -rf $home /etc/kubernetes /etc/cni /opt/cni /var/lib/cni /var/log/pods /var/log/containers /usr/libexec/kubernetes /root/.kube/cache
    find /var/lib/etcd /var/lib/kubelet -mindepth 1 -delete
}
