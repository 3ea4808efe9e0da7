# An upgrade as Kubernetes' manual has it, of a cluster that qb made and no longer looks after.
# The caller sets $version, $address and $new, the folder with the new programs and images.
# shellcheck shell=sh disable=SC2154 # set by the caller

socket=/run/qb/containerd/containerd.sock
ignore=--ignore-preflight-errors=CoreDNSMigration,CoreDNSUnsupportedPlugins,CreateJob,ImagePull,SystemVerification
# As in qb's upgrade: the bundle brings a patch release of etcd if kubeadm's own is out of reach.
etcd_patch=$new/images/etcd-patch.tar

await() { until "$@" >/dev/null 2>&1; do sleep 0.25; done; }
is_gone() { ! kill -0 "$1"; }
await_api() { await curl -skf -m 2 "https://$address:6443/readyz"; }

import_images() {
    for image in "$new"/images/*; do "$bin/ctr" -a "$socket" -n k8s.io images import "$image" >/dev/null; done
}

# upgrade VERB...
upgrade() {
    if test -e "$etcd_patch"; then set -- "$@" --etcd-upgrade=false; fi
    PATH=$new/bin:$PATH kubeadm upgrade "$@" "$ignore"
}

patch_etcd() {
    test -e "$etcd_patch" || return 0
    image=$(tar -xOf "$etcd_patch" manifest.json | tr -d ' \n' | sed 's/.*"RepoTags":\["\([^"]*\)".*/\1/')
    old=$(pgrep -xo etcd)
    sed "s|image: .*|image: $image|" /etc/kubernetes/manifests/etcd.yaml >"$new/etcd.yaml"
    cp "$new/etcd.yaml" /etc/kubernetes/manifests/.etcd.yaml
    mv /etc/kubernetes/manifests/.etcd.yaml /etc/kubernetes/manifests/etcd.yaml
    await is_gone "$old"
    await etcd endpoint health
    await_api
}

# The swap of the folders stands for the package manager.
restart_node() {
    before=$("$bin/kubelet" --version | cut -d . -f 2)
    server=$(pgrep -xo kube-apiserver || true)
    mv "$bin" "$own/old-bin"
    mv "$new/bin" "$bin"
    systemctl restart qb-containerd
    systemctl restart kubelet
    test -n "$server" || return 0
    # A kubelet of another minor version restarts the control plane.
    if test "$before" != "$(echo "$version" | cut -d . -f 2)"; then await is_gone "$server"; fi
    await_api
}

is_upgraded() { k get node "$1" --no-headers | grep " Ready.* $version\$"; }

# finish NODE
finish() {
    await is_upgraded "$1"
    await k uncordon "$1"
    await k rollout status deployment/web
}

# qb gets its programs back. It finds processes by the cluster's directory, so the new programs stay in there.
return_to_qb() {
    if test -e "$own/old-bin"; then
        mv "$bin" "$own/new-bin"
        mv "$own/old-bin" "$bin"
    fi
    rm -r "$new"
    systemctl start qb-exec qb-agent
}
