//! Add-ons at work on three control plane nodes, and options that change under load. `QB_STAGES=options,loss` chooses some
//! of the stages. Those whose programs are not in `QB_ADDONS` say so.

use std::io::{Read as _, Write as _};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_tests::fleet::{ENTER, LATE};
use qb_tests::kubernetes::AddonMirror;
use qb_tests::lab::{Host, Lab};
use qb_tests::wait::eventually;

use super::shell::{run, until};
use super::{addon_figures, up};

/// The addresses that MetalLB gives the ingress and the API.
const INGRESS: &str = "10.77.0.200:80";
const API: &str = "10.77.0.199";
/// Time from one request to the next.
const PACE: Duration = Duration::from_millis(100);

/// A shop on every node, behind an Ingress.
const SHOP: &str = r#"k apply -f - <<END
{apiVersion: apps/v1, kind: DaemonSet, metadata: {name: shop}, spec: {selector: {matchLabels: {app: shop}},
  template: {metadata: {labels: {app: shop}}, spec: {containers: [{name: shop, image: "$(image)",
    command: [sh, -c, "echo served >/tmp/index.html; exec busybox httpd -f -p 8080 -h /tmp"]}]}}}}
END
k create service clusterip shop --tcp=80:8080; k create ingress shop --rule='shop.example/*=shop:80'
k rollout status daemonset/shop --timeout=200s"#;

/// Writes to the API through this node's balancer, as its kubelet does, and prints one line for each write.
///
/// A server that has begun to shut down answers a new request on an open connection with 503 and `Retry-After`. client-go
/// then sends it again, up to ten times. This client does so once, and lists those answers in `/run/deferred`.
const API_LOAD: &str = r#"for part in certificate key; do
    sed -n "s/.*client-$part-data: //p" /etc/kubernetes/admin.conf | base64 -d
done >/run/admin.pem
write() {
    curl -s -m 30 -o /dev/null -w '%{http_code} %{time_total} %header{retry-after}' \
        --cacert /etc/kubernetes/pki/ca.crt --cert /run/admin.pem -X PATCH -H content-type:application/merge-patch+json \
        -d "{\"stringData\":{\"at\":\"$(date +%N)\"}}" https://127.0.0.1:6444/api/v1/namespaces/default/secrets/load
}
: >/run/deferred
while test -e /run/load; do
    set -- $(write)
    if [ "$1" = 503 ] && [ -n "$3" ]; then echo "$*" >>/run/deferred; sleep "$3"; set -- $(write); fi
    echo "$*"
    sleep 0.5
done >/run/answers"#;

struct Site<'a> {
    lab: &'a Lab,
    hosts: &'a [Host],
    mirror: AddonMirror,
    /// Where the ingress is reached from outside.
    ingress: SocketAddr,
}

fn request(to: &SocketAddr) -> Result<()> {
    let (limit, mut answer) = (Duration::from_secs(5), String::new());
    let mut stream = qb_tests::kubernetes::load::connect(to, limit)?;
    stream.set_read_timeout(Some(limit))?;
    stream.write_all(b"GET / HTTP/1.0\r\nHost: shop.example\r\n\r\n")?;
    stream.read_to_string(&mut answer)?;
    ensure!(answer.ends_with("served\n"), "it answers {answer:?}");
    Ok(())
}

impl Site<'_> {
    fn set(&self, words: &str) -> Result<()> {
        run(&self.hosts[0], words, &format!("qb cluster addon set main {words} {} -y", self.mirror.flags))
    }

    fn has(&self, program: &str) -> bool {
        let has = self.mirror.has_program(program);
        if !has {
            qb_tests::skipped(&format!("QB_ADDONS has no programs/{program}: what needs it is not tried"));
        }
        has
    }

    fn serves(&self) -> Result<()> {
        self.lab.in_net(|| {
            eventually(ENTER, "the ingress answers", || (0..20).try_for_each(|_| request(&self.ingress)))
        })
    }

    /// Sends requests to the ingress for as long as `work` takes. None may fail.
    fn under_load(&self, what: &str, work: impl FnOnce() -> Result<()>) -> Result<()> {
        self.serves()?;
        let (is_over, begun, to) = (AtomicBool::new(false), Instant::now(), self.ingress);
        let load = || {
            let (mut sent, mut failed) = (0, Vec::new());
            while !is_over.load(Ordering::Relaxed) {
                sent += 1;
                failed.extend(request(&to).err().map(|e| format!("after {:.1?}: {e}", begun.elapsed())));
                std::thread::sleep(PACE);
            }
            Ok((sent, failed))
        };
        let (sent, failed) = std::thread::scope(|scope| {
            let client = scope.spawn(|| self.lab.in_net(load));
            let done = work();
            is_over.store(true, Ordering::Relaxed);
            done.and(client.join().map_err(|_| anyhow!("the client panicked"))?)
        })?;
        eprintln!("{what:>40}: {} of {sent} requests to the ingress failed", failed.len());
        ensure!(failed.is_empty(), "{failed:?}");
        Ok(())
    }
}

fn ingress(site: &mut Site<'_>) -> Result<()> {
    let first = &site.hosts[0];
    run(first, "a shop", SHOP)?;
    if site.has("speaker") {
        site.set(&format!("metallb addresses=10.77.0.200-10.77.0.209 api-address={API}"))?;
        site.set("traefik --version 3.6.12")?;
        let ask = ["-sk", "-m", "5", &format!("https://{API}:6443/readyz")];
        eventually(LATE, "outsiders reach the API", || {
            let said = site.lab.run_in_net("curl".as_ref(), &ask, LATE)?.stdout;
            ensure!(said == "ok", "it says {said:?}");
            Ok(())
        })?;
        run(
            first,
            "its certificate has that address",
            &format!("k --server https://{API}:6443 get nodes -o name"),
        )?;
    } else {
        site.set("traefik --version 3.6.12 service=NodePort")?;
        let port = first.kubectl(
            up::MAIN,
            &["-n", "traefik", "get", "service", "traefik", "-o", "jsonpath={.spec.ports[0].nodePort}"],
        )?;
        site.ingress = format!("{}:{}", first.address(), port.ended(0)?.stdout).parse()?;
    }
    site.serves()
}

fn upgrade(site: &Site<'_>) -> Result<()> {
    let script = format!(
        "qb cluster addon upgrade main {} -y; qb cluster addon list main | grep 'traefik .*applied .* 3.7.1'",
        site.mirror.flags
    );
    site.under_load("a newer Traefik, other values", || {
        run(&site.hosts[0], "a newer Traefik", &script).and_then(|()| site.set("traefik replicas=3"))
    })
}

fn options(site: &Site<'_>) -> Result<()> {
    let first = &site.hosts[0];
    first.write_file("/run/load", API_LOAD.as_bytes(), 0o644)?;
    run(first, "the API has a load", "k create secret generic load; systemd-run --unit=load sh /run/load")?;
    let set = "cis=on pod-security=baseline image-cleanup=on nvidia-runtime=on kubelet.maxPods=150 api-server.event-ttl=2h";
    let served = site.under_load("options", || {
        run(first, "options on three API servers", &format!("qb cluster set main {set} -y"))?;
        run(first, "a new key on three API servers", "qb cluster set main --rotate-key -y")
    });
    run(
        first,
        "no write has failed",
        r#"rm /run/load; echo "$(grep -vc ^200 /run/answers) of $(wc -l </run/answers) writes failed, $(wc -l </run/deferred) were sent twice, the slowest took $(sort -nk2 /run/answers | tail -1)"
        test -s /run/answers; test -z "$(grep -v ^200 /run/answers | tee /dev/stderr)"; stored load | grep -aq secretbox:v1:qb-2:"#,
    )?;
    // As docs/guides/options.md says to check it.
    until(
        first,
        "the site's chain has a head of the API's audit log",
        r#"qb audit list -o json | grep -o 'API audit log of main from event [^"]*' | tr -d : | while read _ _ _ _ _ _ _ event bytes _ _ sum; do
            grep -m1 -q $event /var/log/kubernetes/audit.log && head -c $bytes /var/log/kubernetes/audit.log | sha256sum | grep $sum || true
        done | grep ."#,
    )?;
    served
}

fn grant(site: &Site<'_>) -> Result<()> {
    let deploy =
        "qb --key eve kubectl main -- create deployment web --image=web --replicas=0 --dry-run=server -n";
    let add = r#"k create namespace shop; qb key new eve --no-passphrase
        qb admin add eve --role viewer --public-key "$(qb key export-public eve)" -y
        qb cluster grant main eve --role edit --namespace shop --for 1m -y"#;
    run(&site.hosts[0], "a grant for a minute", add)?;
    until(
        &site.hosts[0],
        "it counts there alone",
        &format!("{deploy} shop; fails 1 forbidden {deploy} default"),
    )?;
    until(&site.hosts[0], "it ends by itself", &format!("fails 1 forbidden {deploy} shop"))
}

fn storage(site: &Site<'_>) -> Result<()> {
    if !site.has("local-path-provisioner") {
        return Ok(());
    }
    site.set("local-path path=/srv/volumes")?;
    run(
        &site.hosts[0],
        "a volume outlives its pod",
        r#"echo '{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}' | k apply -f -
        pod() {
            k run $1 --restart=Never --image=$(image) --overrides='{"spec": {"volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}],
                "containers": [{"name": "c", "image": "'$(image)'", "command": ["sh", "-c", "'"$2"'"], "volumeMounts": [{"name": "v", "mountPath": "/v"}]}]}}'
            k wait pod/$1 --for=jsonpath={.status.phase}=Succeeded --timeout=200s; k logs $1 >/tmp/logged; k delete pod $1
        }
        pod writes 'echo kept >/v/file'; pod reads 'busybox cat /v/file'; grep -x kept /tmp/logged
        k get pv -o yaml | grep 'path: /srv/volumes/'"#,
    )
}

fn metrics(site: &Site<'_>) -> Result<()> {
    if !site.has("metrics-server") {
        return Ok(());
    }
    run(&site.hosts[0], "kubelets have certificates", "qb cluster set main kubelet-certificates=on -y")?;
    site.set("metrics-server")?;
    until(&site.hosts[0], "all nodes are measured", "test $(k top nodes | grep -c '[0-9]m ') = 3")
}

/// The node that answers for the ingress' address loses its power.
fn loss(site: &Site<'_>) -> Result<()> {
    if !site.has("speaker") {
        return Ok(());
    }
    site.serves()?;
    let ask = [
        "-n",
        "metallb-system",
        "get",
        "servicel2status",
        "-l",
        "metallb.io/service-name=traefik",
        "-o",
        "jsonpath={.items[0].status.node}",
    ];
    let name = site.hosts[0].kubectl(up::MAIN, &ask)?.ended(0)?.stdout;
    site.hosts.iter().find(|host| host.name() == name).context("no node answers for it")?.kill()?;
    let begun = Instant::now();
    site.lab.in_net(|| eventually(ENTER, "another node answers", || request(&site.ingress)))?;
    eprintln!("{:>40}: {:5.1} s", "the first answer after the loss", begun.elapsed().as_secs_f32());
    site.serves()?;
    eprintln!("{:>40}: {:5.1} s", "twenty in a row", begun.elapsed().as_secs_f32());
    Ok(())
}

type Stage = fn(&Site<'_>) -> Result<()>;

const STAGES: [(&str, Stage); 7] = [
    ("upgrade", upgrade),
    ("grant", grant),
    ("options", options),
    ("storage", storage),
    ("metrics", metrics),
    ("figures", |site| addon_figures::print(site.hosts)),
    ("loss", loss),
];

fn story(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let first = &hosts[0];
    run(
        first,
        "a cluster with an endpoint",
        &format!("qb cluster delete main --confirm main; qb cluster create main --endpoint {API} -y"),
    )?;
    until(first, "all machines are in the pool", "qb cluster attach main -n 3 --plan")?;
    run(
        first,
        "three control plane nodes",
        "qb node authorize h2 h3 -y; qb cluster attach main --control-plane h1,h2,h3 -y",
    )?;
    let mirror =
        AddonMirror::start(lab, first, &["local-path", "metallb", "metrics-server", "traefik"], &[])?;
    let mut site = Site { lab, hosts, mirror, ingress: INGRESS.parse()? };
    ingress(&mut site)?;
    let failed: Vec<&str> = qb_tests::stages::chosen(&STAGES)?
        .into_iter()
        .filter_map(|(name, stage)| {
            stage(&site).inspect_err(|e| eprintln!("{name} FAILED: {e:#}")).err().map(|_| *name)
        })
        .collect();
    ensure!(failed.is_empty(), "these stages failed: {failed:?}");
    Ok(())
}

#[test]
fn add_ons_serve_while_options_change() -> Result<()> {
    let lab = Lab::create("t-addons")?;
    let hosts = crate::ready::pool(&lab, 3)?;
    story(&lab, &hosts).map_err(|e| anyhow!("{}\n{e:#}", lab.journals(40)))
}
