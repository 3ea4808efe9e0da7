//! The certificate authorities of a cluster are replaced under load, with a power cut in the middle.
//!
//! `QB_HOSTS` is 5 (three control plane nodes and two workers) or 3. `QB_STAGES` chooses among `rotate`, `refused`, `join`
//! and `restore`, which go on from each other with `QB_LAB_REUSE=t-rotation`.

use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use qb_tests::fleet::ENTER;
use qb_tests::kubernetes::load::{SHOP, await_service, during};
use qb_tests::lab::{Host, Lab};

use crate::shell::{self, TOOLS, run, until};

/// What a thief has is in `/root/old`. Each function tries one of those credentials at the address `$1`, and trusts the
/// present authorities, so that only the server can refuse.
const THIEF: &str = r#"old=/root/old; pki=/etc/kubernetes/pki
    ask() { to=$1; shift; $bin/kubectl --kubeconfig /dev/null --server https://$to:6443 --certificate-authority $pki/ca.crt "$@" get nodes; }
    admin() { ask $1 --client-certificate $old/admin.crt --client-key $old/admin.key; }
    token() { ask $1 --token "$(cat $old/$2)"; }
    store() { $bin/etcdctl --endpoints https://$1:2379 --cacert $pki/etcd/ca.crt --cert $2/etcd/peer.crt --key $2/etcd/peer.key get a; }
    kubelet() { printf 'GET /pods HTTP/1.0\r\n\r\n' | openssl s_client -quiet -connect $1:10250 \
        -cert $2/apiserver-kubelet-client.crt -key $2/apiserver-kubelet-client.key 2>/dev/null | head -n 1; }
    legacy() { k get secret legacy -o jsonpath={.data.token} | base64 -d; }
    pin() { test "$(k get secret pin -o jsonpath={.data.pin} | base64 -d)" = 4711; }
    key() { stored pin | grep -ao 'secretbox:v1:qb-[0-9-]*'; }
    count() { k -n $1 get configmap $2 -o jsonpath="{.data.$3}" | grep -c 'BEGIN CERT'; }
"#;

const OBJECTS: &str = r"k create secret generic pin --from-literal=pin=4711
    k create clusterrolebinding default --clusterrole cluster-admin --serviceaccount default:default
    echo '{apiVersion: v1, kind: Secret, type: kubernetes.io/service-account-token,
        metadata: {name: legacy, annotations: {kubernetes.io/service-account.name: default}}}' | k apply -f -";

const STEAL: &str = r#"rm -rf $old; mkdir $old; key >$old/key; cp -r $pki $old/; k create token default --duration 24h >$old/bound
    k config view --raw -o jsonpath={..client-certificate-data} | base64 -d >$old/admin.crt
    k config view --raw -o jsonpath={..client-key-data} | base64 -d >$old/admin.key
    qb cluster backup main --yes; legacy >$old/legacy
    ls $own/backups | tail -n 1 >$old/backup"#;

const ACCEPTED: &str =
    "admin 127.0.0.1; token 127.0.0.1 bound; token 127.0.0.1 legacy; store 127.0.0.1 $old/pki
    kubelet 127.0.0.1 $old/pki | grep 200";

const REFUSED: &str = r#"for at in $servers; do
        fails 1 'logged in' admin $at; fails 1 'logged in' token $at bound; fails 1 'logged in' token $at legacy
        if store $at $old/pki; then exit 1; fi; store $at $pki; ask $at --token "$(legacy)" >&2
    done
    pin; now=$(key); test "$now" != "$(cat $old/key)"
    test $(count kube-system extension-apiserver-authentication client-ca-file) = 1
    test $(count kube-system extension-apiserver-authentication requestheader-client-ca-file) = 1"#;

const WORKS: &str = r#"for s in $nodes; do kubelet $s $old/pki | grep 401 >&2; kubelet $s $pki | grep 200 >&2; done
    test $(count default kube-root-ca.crt 'ca\.crt') = 1
    pods=$(qb kubectl main -- get pods -l app=web -o name); test -n "$pods"
    for pod in $pods; do
        qb kubectl main -- logs $pod; test "$(k get $pod -o jsonpath={..restartCount})" = 0
        ask 127.0.0.1 --token "$(qb kubectl main -- exec $pod -- busybox cat /var/run/secrets/kubernetes.io/serviceaccount/token)" >&2
    done
    for key in $(find $old/pki -name '*.key'); do if grep -rqF "$(sed -n 4p $key)" /etc/kubernetes/pki; then exit 1; fi; done
    # A client that read only the old authority still accepts the API servers.
    $bin/kubectl --kubeconfig /dev/null --server https://127.0.0.1:6443 --certificate-authority $old/pki/ca.crt --token "$(legacy)" get nodes >&2
    openssl s_client -connect 127.0.0.1:6443 -CAfile $old/pki/ca.crt -verify_return_error </dev/null >/dev/null
    qb cluster backup main --yes"#;

/// The files that only a rotation needs are gone.
const CLEAN: &str = r#"test -e $own/rotation.json; test ! -e $own/rotation-keys.json
    test -z "$(grep -r -e ca-signing -e rotation /etc/kubernetes/manifests)"; test ! -e /etc/kubernetes/pki/ca-signing.crt
    test $(grep -c 'BEGIN CERT' /etc/kubernetes/pki/ca.crt) = 1"#;

struct Story<'a> {
    lab: &'a Lab,
    hosts: &'a [Host],
}

impl Story<'_> {
    /// Runs a script on the first host, with the addresses of the `servers` that it names and of all `nodes`.
    fn run(&self, what: &str, servers: usize, script: &str) -> Result<()> {
        let addresses = |hosts: &[Host]| Vec::from_iter(hosts.iter().map(Host::address)).join(" ");
        let (servers, nodes) = (addresses(&self.hosts[..servers]), addresses(self.hosts));
        run(&self.hosts[0], what, &format!("{THIEF}servers='{servers}' nodes='{nodes}'\n{script}"))
    }

    /// Waits for a script that may take longer than others.
    fn await_long(host: &Host, what: &str, script: &str) -> Result<()> {
        let script = format!("{TOOLS}until {script}; do sleep 1; done");
        let ran = host.exec_within(Duration::from_secs(900), &["sh", "-c", &script]);
        ran.and_then(|ran| ran.ended(0)).map(drop).map_err(|error| anyhow!("{what}: {error:#}"))
    }

    fn prepare(&self) -> Result<()> {
        let (first, others) = (&self.hosts[0], self.hosts.len() - 1);
        run(first, "options", "qb cluster set main encrypt-secrets=on kubelet-certificates=on --yes")?;
        until(
            first,
            "all are in the pool",
            &format!("qb cluster attach main -n {others} --control-planes 1 --plan"),
        )?;
        let workers = if others > 2 { "h4 h5" } else { "" };
        let attach = format!(
            "qb node authorize h2 h3 -y; qb cluster attach main {workers} --control-plane h2,h3 --ignore HOST-DISK-SLOW -y"
        );
        run(first, "the others join", &attach)?;
        // Not on the node that loses power, and not both on one whose kubelet restarts.
        let apart = "affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [
            {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: web}}}]}, ";
        run(first, "a Service", &SHOP.replace("[h1]", "[h3]").replace("affinity: {", apart))?;
        until(
            first,
            "all have the options",
            "qb cluster set main encrypt-secrets=on -y && qb kubectl main -- get nodes",
        )?;
        self.run("Secrets", 1, OBJECTS)
    }

    fn rotate(&self) -> Result<()> {
        let (first, cut) = (&self.hosts[0], &self.hosts[2]);
        let order = "qb cluster rotate-ca main --plan | grep 'qb node revoke' >&2
            qb cluster rotate-ca main --confirm main --no-wait; fails 3 'rotating' qb cluster set main profiling=off -y
            fails 0 'rotating already' qb cluster rotate-ca main --confirm main --no-wait";
        run(first, "the order", order)?;
        let is_switching = r#"grep -s '"taken":"trust"' $own/rotation.json | grep -q '"is_written":true'"#;
        Self::await_long(cut, "h3 has new files, and restarts its parts", is_switching)?;
        cut.kill()?;
        until(
            first,
            "the cluster says who it waits for",
            "qb cluster show main | grep -E 'authorities: h3 is (gone|silent)'",
        )?;
        self.lab.boot_again([cut.index()])?;
        let last = &self.hosts[self.hosts.len() - 1];
        let renews = "test /var/lib/kubelet/pki/kubelet-client-current.pem -nt $own/rotation-keys.json";
        Self::await_long(last, "the last kubelet has a new certificate", renews)?;
        last.ok(&["systemctl", "restart", "qb-agent", "qb-exec"])?;
        Self::await_long(
            first,
            "the pause",
            "qb cluster show main | grep 'accepts the old ones for' || ! sleep 3",
        )?;
        self.run("old credentials work in the pause", 1, &format!("{ACCEPTED}; pin"))?;
        let again = ["qb", "cluster", "rotate-ca", "main", "--set-pause", "0m", "--confirm", "main"];
        eprintln!("{}", first.exec_within(ENTER * 2, &again)?.ended(0)?.stderr);
        run(first, "the steps", "qb cluster show main")
    }

    fn refused(&self) -> Result<()> {
        self.run("old credentials are refused", 3, REFUSED)?;
        self.run("new ones work", 3, WORKS)?;
        self.hosts.iter().try_for_each(|host| run(host, "nothing is left", CLEAN))?;
        shell::until(
            &self.hosts[0],
            "the cluster is ready",
            "qb cluster list --where state:ready -o name | grep main",
        )
    }

    fn join(&self) -> Result<()> {
        let again = "qb cluster detach main h3 --confirm main --yes; qb cluster attach main --control-plane h3 --ignore HOST-DISK-SLOW --yes";
        run(&self.hosts[0], "a control plane node joins", again)?;
        let reads =
            format!("{THIEF}k --server https://127.0.0.1:6443 get secret pin && k logs deployment/web");
        until(&self.hosts[2], "it reads Secrets", &reads)?;
        let renew =
            "cd /etc/kubernetes/pki; cp apiserver.crt /root/before.crt; $bin/kubeadm certs renew all >&2
            fails 1 differ cmp apiserver.crt /root/before.crt; openssl verify -CAfile ca.crt apiserver.crt";
        run(&self.hosts[1], "kubeadm renews with the new authorities", renew)
    }

    fn restore(&self) -> Result<()> {
        let restore = r#"record=$own/backups/$(cat $old/backup)/record.json
            qb cluster restore main $(sed 's/.*"digest":"\([^"]*\)".*/\1/' $record) --on h1 --confirm main
            for pods in daemonset/kube-proxy deployment/coredns; do
                k -n kube-system get $pods -o yaml | grep qb.io/rotation; k -n kube-system rollout status $pods --timeout=300s
            done"#;
        self.run("a backup from before is restored", 1, restore)?;
        self.run("old credentials are still refused", 1, REFUSED)?;
        await_service(self.lab, &self.hosts[0])
    }

    /// The cluster of `qb up` with a worker, whose API is unavailable during each restart.
    fn rotate_alone(&self) -> Result<()> {
        let first = &self.hosts[0];
        run(first, "options", "qb cluster set main encrypt-secrets=on --yes")?;
        self.run("Secrets", 1, OBJECTS)?;
        until(first, "the Secret has a token", &format!("{THIEF}legacy | grep -q ."))?;
        self.run("credentials are stolen", 1, &format!("{STEAL}\n{ACCEPTED}"))?;
        let order = ["qb", "cluster", "rotate-ca", "main", "--pause", "0m", "--confirm", "main"];
        eprintln!("{}", first.exec_within(ENTER * 2, &order)?.ended(0)?.stderr);
        self.run("old credentials are refused", 1, REFUSED)?;
        self.hosts.iter().try_for_each(|host| run(host, "nothing is left", CLEAN))?;
        run(first, "new pods start", SHOP)?;
        run(first, "their kubelet answers", "qb kubectl main -- logs deployment/web")
    }

    fn tell(&self, is_new: bool) -> Result<()> {
        let stages =
            qb_tests::stages::chosen(&[("rotate", ()), ("refused", ()), ("join", ()), ("restore", ())])?;
        let (has, mut failed) = (|stage: &str| stages.iter().any(|one| one.0 == stage), Vec::new());
        if is_new {
            self.prepare()?;
        }
        if has("rotate") {
            let is_ready = "qb cluster rotate-ca main --plan | grep kubelets && k get nodes";
            until(&self.hosts[0], "the cluster is ready", is_ready)?;
            self.run("credentials are stolen", 1, &format!("{STEAL}\n{ACCEPTED}"))?;
            await_service(self.lab, &self.hosts[0])?;
            let what = format!("rotation of {} nodes", self.hosts.len());
            failed = during(self.lab, &self.hosts[0], &what, || self.rotate())?;
        }
        let later: [(&str, &dyn Fn() -> Result<()>); 3] =
            [("refused", &|| self.refused()), ("join", &|| self.join()), ("restore", &|| self.restore())];
        for (_, stage) in later.into_iter().filter(|(name, _)| has(name)) {
            stage()?;
        }
        ensure!(failed.is_empty(), "these requests failed: {failed:#?}");
        Ok(())
    }
}

#[test]
fn authorities_are_replaced_under_load() -> Result<()> {
    let count = std::env::var("QB_HOSTS").map_or(Ok(5), |count| count.parse::<u8>())?;
    ensure!([3, 5].contains(&count), "QB_HOSTS must be 3 or 5");
    let kept = std::env::var("QB_LAB_REUSE").ok();
    let lab = kept.as_deref().map_or_else(|| Lab::create("t-rotation"), Lab::open)?;
    let hosts = if kept.is_some() { lab.hosts() } else { crate::ready::pool(&lab, count)? };
    Story { lab: &lab, hosts: &hosts }.tell(kept.is_none()).map_err(|error| {
        let shown = hosts[0].shell("qb cluster show main").map_or_else(|e| e.to_string(), |ran| ran.stdout);
        anyhow!("{}\n{shown}\n{error:#}", lab.journals(12))
    })
}

#[test]
fn the_only_control_plane_node_gets_new_authorities() -> Result<()> {
    let lab = Lab::create("t-rotation-alone")?;
    let hosts = crate::ready::cluster(&lab, 2)?;
    Story { lab: &lab, hosts: &hosts }
        .rotate_alone()
        .map_err(|error| anyhow!("{}\n{error:#}", lab.journals(12)))
}
