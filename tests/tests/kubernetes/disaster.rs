//! A cluster whose site is lost for good comes back on another machine, from S3 and a key on paper. Another one goes back
//! to a backup from before its upgrade.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use qb_tests::fleet::{ENTER, LATE, Packages};
use qb_tests::kubernetes::{Mirror, Version};
use qb_tests::lab::{Host, Kind, Lab, MACHINE, address};
use qb_tests::servers::Server;
use serde_json::Value;

use super::up::{MAIN, command, install, mirror, qb, resolves};

/// The name of the recovery key.
const SPARE: &str = "spare";
/// Where the administrator keeps the backup.
const FILE: &str = "/root/main.backup";

/// Makes 10,000 objects, each with a content of its own.
const FILL: &str = r#"cd /root; for i in $(seq 10000); do
    printf 'next\nurl = https://127.0.0.1:6443/api/v1/namespaces/default/configmaps\ninsecure\nfail\ncert = admin.pem\n'
    printf 'output = /dev/null\njson = {"metadata":{"name":"o%s"},"data":{"n":"%s"}}\n' $i $((i * i))
    done | tail -n +2 >requests
    for part in certificate key; do sed -n "s/.*client-$part-data: //p" /etc/kubernetes/admin.conf | base64 -d; done >admin.pem
    curl -sS --parallel --parallel-max 16 -K requests"#;

/// Name, identity and content of each of them.
fn objects(host: &Host) -> Result<String> {
    kubectl(host, &["get", "configmaps", "-o", "custom-columns=:metadata.name,:metadata.uid,:data.n"])
}

/// Runs `qb backup` with words before and after those that name the server.
fn at_target(host: &Host, server: &Server, before: &str, after: &str) -> Result<String> {
    host.write_file("/root/s3", server.secret.as_bytes(), 0o600)?;
    host.write_file("/root/s3.pem", server.trust.as_bytes(), 0o600)?;
    let place = format!("'{}' --secret-file /root/s3 --trust /root/s3.pem", server.url);
    Ok(host.shell(&format!("qb backup {before} {place} {after}"))?.stdout)
}

fn kubectl(host: &Host, args: &[&str]) -> Result<String> {
    Ok(qb(host, &[&["kubectl", MAIN, "--"], args].concat())?.ended(0)?.stdout)
}

/// The digest of the newest backup, if it was taken at `since` or later, in milliseconds since 1970,
/// and the second machine keeps it, too.
fn copied(host: &Host, since: u64) -> Result<String> {
    let listed = qb(host, &["backup", "list", MAIN, "-o", "json"])?.ended(0)?.stdout;
    let listed: Value = serde_json::from_str(&listed)?;
    let newest = listed["items"].as_array().or_else(|| listed.as_array()).and_then(|all| all.first());
    let newest = newest.with_context(|| format!("no copy is listed: {listed}"))?;
    ensure!(newest["taken"].as_u64().context("no time")? >= since, "older than the Secret: {newest}");
    ensure!(newest["machines"] == serde_json::json!(["h1", "h2"]), "{newest}");
    Ok(newest["digest"].as_str().context("no digest")?.to_owned())
}

fn story(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let [first, second, third] = hosts else { unreachable!("three hosts") };
    let packages = Packages::find()?;
    install(first, &packages, &["qb-agent", "qb"])?;
    install(second, &packages, &["qb-agent"])?;
    install(third, &packages, &["qb-agent", "qb"])?;
    let mirror = mirror(lab, first)?;
    let said = qb(first, &command(&mirror))?.ended(0)?.stdout;
    let line = said.lines().find(|line| line.contains("qb-agent join")).context("no invitation")?;
    second.shell(&line.replace("sudo ", ""))?;

    // What is sealed from now on, the recovery key opens.
    qb(first, &["key", "new", SPARE, "--kind", "recovery", "--no-passphrase"])?.ended(0)?;
    let public = qb(first, &["key", "export-public", SPARE])?.ended(0)?.stdout;
    qb(first, &["recovery", "set", public.trim(), "--yes"])?.ended(0)?;
    let words = qb(first, &["key", "paper", SPARE])?.ended(0)?.stdout;
    let dir = tempfile::tempdir()?;
    let s3 = Server::minio(dir.path(), format!("{}:9000", address(MACHINE)).parse()?)?;
    at_target(first, &s3, "target add outside", "--yes")?;
    first.shell("install -d -o qb /mnt/share; qb backup target add share /mnt/share --yes")?;
    first.exec_within(ENTER, &["sh", "-euc", FILL])?.ended(0)?;
    let before = objects(first)?;
    ensure!(before.lines().count() > 10_000, "objects are missing");
    kubectl(first, &["create", "secret", "generic", "ledger", "--from-literal=total=42"])?;
    // The new site knows nothing of this: the store itself says which keys it needs.
    first.exec_within(ENTER * 2, &["qb", "cluster", "set", MAIN, "encrypt-secrets=on", "--yes"])?.ended(0)?;
    // A backup by schedule may have been copied before the Secret was made.
    let since = first.shell("date +%s%3N")?.stdout.trim().parse()?;
    let ordered = Instant::now();
    qb(first, &["cluster", "backup", MAIN, "--yes"])?.ended(0)?;
    first.eventually(LATE, "another machine keeps the backup", |host| copied(host, since))?;
    first.eventually(LATE, "S3 has the same backup", |host| {
        // A backup by schedule may follow the ordered one at once, and `fetch` takes the newest.
        let digest = copied(host, since)?;
        host.shell(&format!("rm -f {FILE} /root/fetched; qb backup save {digest} -o {FILE}"))?;
        at_target(host, &s3, "fetch", &format!("{MAIN} -o /root/fetched && cmp /root/fetched {FILE}"))
    })?;
    eprintln!("from the order of a backup to its copy at S3: {:.1} s", ordered.elapsed().as_secs_f32());
    let drilled = qb(first, &["backup", "drill", FILE, "--with", SPARE])?.ended(0)?.stdout;
    ensure!(drilled.starts_with("Cluster main can be restored"), "{drilled}");
    eprintln!("{drilled}{}", qb(first, &["backup", "list"])?.ended(0)?.stdout);
    first.kill()?;
    second.kill()?;
    let begun = Instant::now();

    third
        .shell(&format!("echo '{}' | qb key from-paper {SPARE} --no-passphrase", words.replace('\n', " ")))?;
    at_target(third, &s3, "fetch", &format!("{MAIN} -o {FILE}"))?;
    let shown = qb(third, &["backup", "show", FILE])?.ended(0)?.stdout;
    ensure!(shown.starts_with("Cluster main, Kubernetes 1."), "{shown}");
    qb(third, &["backup", "adopt", FILE, "--with", SPARE])?.ended(0)?;
    for name in ["releases.toml", "files.toml", "digests.toml"] {
        third.push(&mirror.catalogue.join(name), &format!("/root/catalogue/{name}"))?;
    }
    qb(third, &command(&mirror))?.ended(0)?;
    eprintln!("from an empty machine to a cluster that is well: {:.1} s", begun.elapsed().as_secs_f32());
    ensure!(objects(third)? == before, "the objects differ");
    let total = kubectl(third, &["get", "secret", "ledger", "-o", "jsonpath={.data.total}"])?;
    ensure!(total == "NDI=", "the secret is {total:?}");
    let nodes = kubectl(third, &["get", "nodes", "-o", "name"])?;
    ensure!(nodes.trim() == "node/h3", "its nodes are {nodes}");
    ensure!(
        third.shell("ls /var/lib/qb/exec/adopted")?.stdout.trim().is_empty(),
        "the opened backup is left"
    );
    let other = "qb cluster set main kubelet.maxPods=100 -y; k create secret generic new --from-literal=a=1
        for name in ledger new; do stored $name | grep -aq secretbox:v1:qb-1:; done";
    super::shell::run(third, "another option does not end the encryption", other)
}

#[test]
fn a_lost_cluster_comes_back_on_another_machine() -> Result<()> {
    let lab = Lab::create("t-disaster")?;
    let hosts = lab.boot(1..=3, &Kind::kubernetes())?;
    // The server is started in the hosts' network.
    lab.in_net(|| story(&lab, &hosts)).map_err(|e| anyhow::anyhow!("{}\n{e:#}", lab.journals(40)))
}

fn across_an_upgrade(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let first = &hosts[0];
    kubectl(first, &["create", "configmap", "before"])?;
    kubectl(first, &["create", "secret", "generic", "ledger", "--from-literal=total=42"])?;
    first
        .exec_within(
            ENTER * 2,
            &["qb", "cluster", "set", MAIN, "encrypt-secrets=on", "audit-log=on", "--yes"],
        )?
        .ended(0)?;
    let before = objects(first)?;
    qb(first, &["cluster", "backup", MAIN, "--yes"])?.ended(0)?;
    let shown = qb(first, &["cluster", "show", MAIN, "-o", "json"])?.json()?;
    let digest = shown["members"][0]["upkeep"]["backups"][0]["digest"].as_str().context("no backup")?;

    let next = Mirror::of(lab, Version::second()?)?;
    for name in ["releases.toml", "files.toml", "digests.toml"] {
        first.push(&next.catalogue.join(name), &format!("/root/catalogue/{name}"))?;
    }
    let version = Version::second()?.to_string();
    let build = format!(
        "qb bundle build --version {version} --mirror {} --catalogue /root/catalogue -o /root/next.qbb",
        next.url
    );
    first
        .exec_within(ENTER, &["sh", "-euc", &format!("{build}; qb bundle push /root/next.qbb")])?
        .ended(0)?;
    first
        .exec_within(ENTER * 2, &["qb", "cluster", "upgrade", MAIN, "--version", &version, "--yes"])?
        .ended(0)?;
    kubectl(first, &["create", "configmap", "after"])?;

    let begun = Instant::now();
    first.exec_within(ENTER * 2, &["qb", "cluster", "restore", MAIN, digest, "--confirm", MAIN])?.ended(0)?;
    eprintln!("restored in place: {:.1} s", begun.elapsed().as_secs_f32());
    ensure!(objects(first)? == before, "the objects differ");
    let total = kubectl(first, &["get", "secret", "ledger", "-o", "jsonpath={.data.total}"])?;
    ensure!(total == "NDI=", "the secret is {total:?}");
    // What joining nodes take their images from.
    for object in ["configmap/kubeadm-config", "daemonset/kube-proxy"] {
        let shown = kubectl(first, &["-n", "kube-system", "get", object, "-o", "yaml"])?;
        ensure!(shown.contains(&version), "{shown}");
    }
    resolves(first, &hosts[1])
}

#[test]
fn a_cluster_comes_back_from_before_its_upgrade() -> Result<()> {
    super::ready::on_machines("t-yesterday", 2, across_an_upgrade)
}
