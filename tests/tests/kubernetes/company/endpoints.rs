//! Endpoints that are added to a running cluster, and the reported end of its certificate authorities.

use anyhow::{Result, anyhow};
use qb_tests::lab::{Host, Lab};

use crate::events::wait_healthy;
use crate::shell::{run, until};

/// `serves ADDRESS CHECK NAME` verifies a server's certificate with OpenSSL, and `configured` prints kubeadm's configuration.
const HELPERS: &str = r#"serves() { openssl s_client -connect $1:6443 -CAfile /etc/kubernetes/pki/ca.crt -x509_strict \
        -verify_return_error -verify_$2 $3 </dev/null >/dev/null 2>&1; }
    configured() { k -n kube-system get configmap kubeadm-config -o jsonpath={.data.ClusterConfiguration}; }
    restarts() { k -n kube-system get pods -l component=kube-apiserver -o jsonpath={..containerID}; }
"#;

/// Asks every API server over new connections for as long as an endpoint is added and another is removed.
const UNDER_LOAD: &str = r#"before=$(restarts); touch /tmp/load; : >/tmp/sent; : >/tmp/failed
    (set +x; while test -e /tmp/load; do for s in $servers; do
        k --server https://$s:6443 get --raw /version >/dev/null 2>>/tmp/failed || echo $s >>/tmp/failed; echo >>/tmp/sent
    done; done) >/dev/null 2>&1 &
    trap 'rm -f /tmp/load' EXIT
    echo 'clusters: {main: {endpoints: [second.example:443, 203.0.113.9]}}' >/tmp/site.yaml
    qb apply -f /tmp/site.yaml -y; qb apply -f /tmp/site.yaml --plan
    for s in $servers; do serves $s hostname second.example; serves $s ip 203.0.113.9; done
    qb cluster endpoint remove main first.example -y
    for s in $servers; do
        if serves $s hostname first.example; then exit 1; fi; serves $s hostname kubernetes.default; serves $s ip $s
    done
    rm /tmp/load; wait; echo "$(wc -l </tmp/failed) of $(wc -l </tmp/sent) requests failed"; cat /tmp/failed >&2
    test ! -s /tmp/failed; test "$(restarts)" = "$before"
    configured | grep second.example >&2; test -z "$(configured | grep first.example)""#;

fn endpoints(hosts: &[Host]) -> Result<()> {
    let servers = Vec::from_iter(hosts.iter().map(Host::address)).join(" ");
    let script = |text: &str| format!("{HELPERS}servers='{servers}'\n{text}");
    let first = &hosts[0];
    let add = r#"if serves 127.0.0.1 hostname first.example; then exit 1; fi; before=$(restarts)
        qb cluster endpoint add main First.example -y; serves 127.0.0.1 hostname first.example
        test "$(restarts)" = "$before"; qb cluster endpoint list main | grep 'first.example:6443 .* 1 of 1' >&2
        echo '127.0.0.1 first.example' >>/etc/hosts; qb cluster kubeconfig main --endpoint -o /tmp/own.yaml
        grep -q https://first.example:6443 /tmp/own.yaml; test -z "$(grep tls-server-name /tmp/own.yaml)"
        $bin/kubectl --kubeconfig /tmp/own.yaml get nodes >&2"#;
    run(first, "an endpoint is added", &script(add))?;
    let attach = "qb node authorize h2 h3 -y; qb cluster attach main --control-plane h2,h3 -y";
    until(first, "the machines are in the pool", "qb cluster attach main -n 2 --control-planes 1 --plan")?;
    run(first, "two control plane nodes join", attach)?;
    // kubeadm's serial numbers have 8 bytes and qb's 16, so these certificates got the name at the join.
    let joined = "serves 127.0.0.1 hostname first.example
        test $(openssl x509 -in /etc/kubernetes/pki/apiserver.crt -noout -serial | wc -c) -lt 26";
    hosts[1..].iter().try_for_each(|host| run(host, "kubeadm gave it the endpoint", &script(joined)))?;
    until(first, "all have the options", "qb cluster set main extra-endpoints=first.example -y")?;
    wait_healthy(first)?;
    run(first, "endpoints change under load", &script(UNDER_LOAD))?;
    until(first, "all report them", "qb cluster endpoint list main | grep 'second.example:443 .* 3 of 3'")?;
    let renew = "cd /etc/kubernetes/pki; cp apiserver.crt /tmp/old.crt; $bin/kubeadm certs renew apiserver >&2
        if cmp -s apiserver.crt /tmp/old.crt; then exit 1; fi; openssl x509 -in apiserver.crt -noout -text | grep -q second.example";
    run(&hosts[1], "a renewal keeps them", renew)?;
    let restored = r#"k -n kube-system get configmap kubeadm-config -o yaml | grep -v second.example | k replace -f - >&2"#;
    run(first, "the configuration loses one, as in a restore", restored)?;
    until(first, "it gets it back", &script("configured | grep second.example"))
}

fn authorities(hosts: &[Host]) -> Result<()> {
    let (first, last) = (&hosts[0], &hosts[2]);
    let (alert, show) = ("qb alert list | grep 'has a certificate authority'", "qb cluster show main | grep");
    until(
        first,
        "ten years are left",
        &format!("{show} 'first certificate authority expires in 36[45]. d'"),
    )?;
    let shorten = |name: &str, days: i32| {
        let script = format!(
            "cd /etc/kubernetes/pki; cp {name}.crt /tmp/ca.crt; openssl x509 -in /tmp/ca.crt -signkey {name}.key -days {days} -out {name}.crt"
        );
        run(last, "an authority ends early", &script)
    };
    shorten("front-proxy-ca", 60)?;
    until(first, "it is shown", &format!("{show} 'expires in 59 d (pki/front-proxy-ca.crt)'"))?;
    until(first, "its alert is critical", &format!("{alert} | grep critical"))?;
    last.shell("cp /tmp/ca.crt /etc/kubernetes/pki/front-proxy-ca.crt")?;
    shorten("etcd/ca", -1)?;
    until(first, "renewals stop", &format!("{show} 'h3 does not renew .* pki/etcd/ca.crt has expired'"))?;
    last.shell("cp /tmp/ca.crt /etc/kubernetes/pki/etcd/ca.crt")?;
    until(first, "all is well again", &format!("{show} 'expires in 36[45]. d' && ! {show} 'does not renew'"))
}

#[test]
fn endpoints_are_added_and_authorities_are_watched() -> Result<()> {
    let lab = Lab::create("t-endpoints")?;
    let hosts = crate::ready::pool(&lab, 3)?;
    let done = endpoints(&hosts).and_then(|()| authorities(&hosts));
    done.map_err(|error| {
        let shown = hosts[0].shell("qb cluster show main; qb alert list; qb cluster endpoint list main");
        anyhow!("{}\n{}\n{error:#}", lab.journals(25), shown.map_or_else(|e| e.to_string(), |ran| ran.stdout))
    })
}
