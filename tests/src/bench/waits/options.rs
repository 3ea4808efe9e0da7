//! Options on three control plane nodes and two workers, from the order until they are in force: `cis=on`, and a new key for
//! Secrets. Meanwhile clients use a Service and write a Secret. The cluster keeps the options.

use std::time::{Duration, Instant, SystemTime};

use anyhow::Result;
use serde_json::json;

use super::reboot::print_journals;
use super::site::{Site, run};
use crate::bench::{print, spread};
use crate::kubernetes::load::{SHOP, await_service, during};

const MANIFEST: &str = "/etc/kubernetes/manifests/kube-apiserver.yaml";
const RESET: &str =
    "qb cluster set main cis- audit-log- encrypt-secrets=off kubelet-certificates- profiling- -y";
/// Writes a Secret through the balancer four times a second, and notes each status. The server has to decrypt it for that.
const START_CLIENT: &str = r#"k get secret bench || k create secret generic bench
cat >/root/writer.sh <<'END'
for part in certificate key; do
    sed -n "s/.*client-$part-data: //p" /etc/kubernetes/admin.conf | base64 -d
done >$RUNTIME_DIRECTORY/admin.pem
while sleep 0.25; do
    curl -s -m 30 -o /dev/null -w '%{http_code}\n' --cacert /etc/kubernetes/pki/ca.crt --cert $RUNTIME_DIRECTORY/admin.pem \
        -X PATCH -H content-type:application/merge-patch+json -d "{\"stringData\":{\"at\":\"$(date +%N)\"}}" \
        https://127.0.0.1:6444/api/v1/namespaces/default/secrets/bench
done >/root/writer.log
END
systemd-run --quiet --collect --unit=bench-writer -p RuntimeDirectory=bench-writer sh /root/writer.sh"#;
const STOP_CLIENT: &str = "systemctl stop bench-writer; cat /root/writer.log";
/// The lines of the journals that show where a change spends its time.
const TRACE: &str = "(Starting|Finished) qb-host-options|StopContainer for|StartContainer.*returns|Started kubelet.service|own pace";

/// Measures `cis=on`. Each round takes a new key, since a key that all servers can read saves half of the restarts.
pub(super) fn measure(site: &Site, rounds: u32) -> Result<()> {
    prepare(site)?;
    let mut times = Vec::new();
    for round in 0..rounds {
        if run(site.first(), &format!("grep -q encryption- {MANIFEST}")).is_ok() {
            run(site.first(), RESET)?;
            for host in &site.hosts {
                run(host, "rm -f /var/lib/kubelet/pki/kubelet-server-*.pem")?;
            }
        }
        let key = newest_key(site)? + 1;
        times.push(change(site, "options_cis", &format!("cis=on secrets-key={key}"), round == 0)?);
    }
    spread("options_cis", &times)
}

/// Measures a new key for Secrets.
pub(super) fn measure_key(site: &Site, rounds: u32) -> Result<()> {
    prepare(site)?;
    run(site.first(), "qb cluster set main encrypt-secrets=on -y")?;
    let times = (0..rounds).map(|round| change(site, "secrets_key", "--rotate-key", round == 0));
    spread("secrets_key", &times.collect::<Result<Vec<_>>>()?)
}

fn prepare(site: &Site) -> Result<()> {
    site.with_cluster(3, 2)?;
    if run(site.first(), "k get deployment web").is_err() {
        run(site.first(), SHOP)?;
    }
    Ok(())
}

/// The highest number of a key that the first API server can read; 0 for none.
fn newest_key(site: &Site) -> Result<u32> {
    let found = run(site.first(), &format!(r"sed -n 's/.*\/encryption-\([0-9]*\)-.*/\1/p' {MANIFEST}"))?;
    Ok(if found.is_empty() { 0 } else { found.trim().parse()? })
}

/// Times `qb cluster set` with these arguments, which must bring a new key. Prints how many requests failed meanwhile.
fn change(site: &Site, figure: &str, arguments: &str, is_traced: bool) -> Result<Duration> {
    await_service(&site.lab, site.first())?;
    let key = newest_key(site)? + 1;
    run(site.first(), START_CLIENT)?;
    let (since, begun, order) =
        (SystemTime::now(), Instant::now(), format!("qb cluster set main {arguments} -y"));
    let service = during(&site.lab, site.first(), figure, || run(site.first(), &order).map(drop));
    let time = begun.elapsed();
    let statuses = run(site.first(), STOP_CLIENT)?;
    let failed = statuses.lines().filter(|status| *status != "200").count();
    let requests =
        json!({ "api": statuses.lines().count(), "api_failed": failed, "service_failed": service?.len() });
    print(&format!("{figure}_requests"), &requests)?;
    run(site.first(), &format!("stored bench | grep -aq secretbox:v1:qb-{key}:"))?;
    if is_traced {
        print_journals(&format!("{figure}_trace"), &site.hosts, since, TRACE)?;
    }
    Ok(time)
}
