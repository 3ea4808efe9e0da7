//! Functions for shell scripts on the hosts of the cluster `main`.

/// What scripts can use. `k` is kubectl, `stored` prints a Secret as etcd has it, `fails` wants an exit code and
/// words, and `decoded` prints what the long base64 texts of its input hold.
pub const TOOLS: &str = r#"own=/var/lib/qb/exec/clusters/main; bin=$own/current/bin
    k() { $bin/kubectl --kubeconfig=/etc/kubernetes/admin.conf "$@"; }
    image() { k -n kube-system get deployment coredns -o jsonpath='{.spec.template.spec.containers[0].image}'; }
    etcd() { p=/etc/kubernetes/pki/etcd; $bin/etcdctl --cacert $p/ca.crt --cert $p/peer.crt --key $p/peer.key "$@"; }
    stored() { etcd get /registry/secrets/default/$1; }
    fails() { c=$1 w=$2; shift 2; s=0; "$@" >/tmp/said 2>&1 || s=$?; cat /tmp/said >&2; test $s = $c; grep -q -- "$w" /tmp/said; }
    decoded() { grep -aohE '[A-Za-z0-9+/]{200,}=*' | while read -r text; do printf %s "$text" | base64 -d 2>/dev/null || true; echo; done; }
"#;
