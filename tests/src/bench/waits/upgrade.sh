# An upgrade as Kubernetes' manual has it, of a cluster that qb made and no longer looks after.
# The caller sets $version, $address and $new, the folder with the new programs and images.
# shellcheck shell=sh disable=SC2154 # set by the caller

socket=/run/qb/containerd/containerd.sock
ignore=--ignore-preflight-errors=CoreDNSMigration,CoreDNSUnsupportedPlugins,CreateJob,ImagePull,SystemVerification
# qb finds a cluster's processes by this directory when it deletes the cluster.
installed=$own/script

# await COMMAND...: repeats it until it succeeds, for three minutes at most.
await() {
    end=$(($(date +%s) + 180))
    until said=$("$@" 2>&1); do
        if test "$(date +%s)" -ge "$end"; then
            echo "still fails after three minutes: $*: $said" >&2
            return 1
        fi
        sleep 0.25
    done
}

is_gone() { ! kill -0 "$1"; }
is_upgraded() { k get node "$1" --no-headers --request-timeout=5s | grep " Ready.* $version\$"; }

# Before the clock starts. kubeadm finds the container runtime by this annotation.
annotate() {
    await k annotate node --all --overwrite --request-timeout=5s "kubeadm.alpha.kubernetes.io/cri-socket=unix://$socket"
}

# Before the clock starts.
link_programs() {
    mkdir -p "$installed/bin"
    ln -f "$new"/bin/* "$installed/bin/" 2>/dev/null || cp "$new"/bin/* "$installed/bin/"
    readlink "$own/current" >"$installed/before"
}

import_images() {
    for archive in "$new"/images/*; do
        timeout 180 "$bin/ctr" -a "$socket" -n k8s.io images import "$archive" >/dev/null
    done
}

back_up() { etcd --command-timeout=60s snapshot save "$installed/backup.db"; }

# upgrade VERB...
upgrade() {
    for _ in $(seq 30); do
        if PATH=$installed/bin:$PATH timeout 480 "$installed/bin/kubeadm" upgrade "$@" --etcd-upgrade=false "$ignore" \
            >"$installed/kubeadm.log" 2>&1; then
            return 0
        fi
        # An API server that has just started refuses everybody for some seconds. qb tries again, too.
        grep -q 'unable to fetch the kubeadm-config' "$installed/kubeadm.log" || break
        sleep 1
    done
    tail -n 40 "$installed/kubeadm.log" >&2
    return 1
}

# drain NODE
drain() { await k drain "$1" --ignore-daemonsets --delete-emptydir-data --force --timeout=90s; }

# The change of the link stands for the package manager.
restart_node() {
    before=$("$bin/kubelet" --version | cut -d . -f 2)
    server=$(pgrep -xo kube-apiserver || true)
    ln -sfn "$installed" "$own/current"
    timeout 120 systemctl restart qb-containerd
    timeout 120 systemctl restart kubelet
    test -n "$server" || return 0
    # A kubelet of another minor version restarts the control plane.
    if test "$before" != "$(echo "$version" | cut -d . -f 2)"; then await is_gone "$server"; fi
    await curl -sSkf -m 2 "https://$address:6443/readyz"
}

# finish NODE
finish() {
    await is_upgraded "$1"
    await k uncordon "$1" --request-timeout=5s
    await k rollout status deployment/web --timeout=30s
}

return_to_qb() {
    if test -s "$installed/before"; then ln -sfn "$(cat "$installed/before")" "$own/current"; fi
    systemctl start qb-exec qb-agent
}
