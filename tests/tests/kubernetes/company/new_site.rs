//! The way out of a trust log that no compaction frees: a cluster that qb made moves to a new site, under load.

use anyhow::{Context as _, Result, bail, ensure};
use qb_model::action::Action;
use qb_model::envelope::Envelope;
use qb_tests::fleet::Packages;
use qb_tests::kubernetes::load::{SHOP, await_service, during};
use qb_tests::lab::{Host, Lab};
use qb_tests::signing::Signatory;
use serde_json::Value;

use crate::ready::on_machines;
use crate::{shell, up};

/// Bytes of each order that fills the log, so that a few hundred are enough.
const ORDER_BYTES: usize = 18_000;
/// What changes when a container or a service of the node restarts, except the controller manager.
const PROCESSES: &str = "pgrep -x 'kubelet|containerd|kube-apiserver|kube-proxy' | sort";

/// Sends a request about the site of `qb up` to the agent's socket.
fn request(host: &Host, leaf: &str, options: &[&str]) -> Result<Value> {
    let url = format!("http://localhost/v1/sites/h1{leaf}");
    host.ok(&[&["curl", "-sS", "--unix-socket", "/run/qb/agent/agent.sock", &url], options].concat())?.json()
}

/// Trusts and distrusts publishers until the site takes no further one.
fn fill_trust_log(host: &Host) -> Result<()> {
    let key = tempfile::NamedTempFile::new()?;
    std::fs::write(&key, host.read_file("/root/.config/qb/keys/h1.key")?)?;
    let owner = Signatory::of_file("root", key.path())?;
    let site = request(host, "", &[])?["id"].as_str().context("the site has no id")?.parse()?;
    let order = |action| -> Result<Value> {
        let head = serde_json::from_value(request(host, "/head", &[])?)?;
        let signed = owner.sign(&owner.intent(site, &head, action)?)?;
        let mut payload = Envelope::parse(&signed)?.payload().to_vec();
        payload.splice(1..1, vec![b' '; ORDER_BYTES - payload.len()]);
        let envelope = String::from_utf8(owner.sign_payload(payload))?;
        request(host, "/intents?wait=30s", &["--json", &envelope])
    };
    for _ in 0..qb_model::limits::TRUST_BYTES / ORDER_BYTES {
        let key = Signatory::fresh("publisher")?.public_key();
        if order(Action::PublisherAdd { publisher: "former".parse()?, key })?["state"] != "done" {
            return Ok(());
        }
        let answer = order(Action::PublisherRemove { key })?;
        ensure!(answer["state"] == "done", "{answer}");
    }
    bail!("the trust log has no limit")
}

/// The commands of the manual, in `docs/reference/lifetime.md`.
fn move_to_new_site(hosts: &[Host]) -> Result<()> {
    let (first, packages) = (&hosts[0], Packages::find()?);
    let script = format!(
        "qb bundle export -o /root/k8s.qbb -- $(qb bundle list -o name | head -n 1)
        qb cluster release main --confirm main
        qb site create next --admin ada --no-passphrase --enroll /root/next.json --seed {0}:7444 --add-door https://{0}:8443",
        first.address()
    );
    shell::run(first, "the cluster is released", &script)?;
    for host in hosts {
        host.shell("dpkg --purge qb-agent")?;
        host.write_file("/etc/qb/site.enroll.json", &first.read_file("/root/next.json")?, 0o644)?;
        up::install(host, &packages, &["qb-agent"])?;
    }
    let script = "export QB_SITE=next; qb node authorize --waiting --yes || true
        test $(qb node list --where state:pool -o name | wc -l) = 2";
    shell::until(first, "the machines are in the new site", script)?;
    let script = r#"export QB_SITE=next; qb bundle trust --yes -- h1 "$(qb key export-public h1-publisher)"
        qb bundle push /root/k8s.qbb; rm /root/k8s.qbb"#;
    shell::run(first, "it has the bundle", script)?;
    shell::until(first, "it can adopt", "qb --site next cluster adopt shop h1 h2 --plan")?;
    let script = "export QB_SITE=next; qb cluster adopt shop h1 h2 --yes; qb cluster manage shop --yes";
    shell::run(first, "the cluster is adopted", script)
}

fn story(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let first = &hosts[0];
    let add = r#"qb admin add bob --role operator --public-key="$(qb key export-public bob)" --yes"#;
    shell::run(first, "a Service", &format!("{SHOP}\nqb key new bob --no-passphrase"))?;
    fill_trust_log(first)?;
    shell::until(first, "an alert announces it", "qb alert list | grep 'room in its trust log'")?;
    // Less than one large order's room is left, which small ones take.
    let script = format!(
        r#"for n in $(seq 60); do qb key new p$n --kind publisher --no-passphrase
            qb bundle trust --yes -- p$n "$(qb key export-public p$n)" || break
            qb bundle distrust --yes -- "$(qb key export-public p$n)"; done
        fails 3 'qb admin compact' {add}
        fails 3 'new site' qb admin compact --yes"#
    );
    shell::run(first, "a compaction makes no room", &script)?;

    await_service(lab, first)?;
    let processes = || hosts.iter().map(|host| Ok(host.shell(PROCESSES)?.stdout)).collect::<Result<Vec<_>>>();
    let before = processes()?;
    let failed = during(lab, first, "the move to a new site", || move_to_new_site(hosts))?;
    ensure!(failed.is_empty(), "these requests failed: {failed:?}");
    ensure!(processes()? == before, "a part of Kubernetes has restarted");
    shell::until(first, "it is healthy", "qb --site next cluster health shop | grep '2 of 2 nodes ready'")?;
    let script = format!(
        "export QB_SITE=next; {add}; qb cluster backup shop --yes; qb kubectl shop -- get deployment web"
    );
    shell::run(first, "the new site takes people, and serves the cluster", &script)
}

#[test]
fn a_cluster_leaves_a_site_whose_trust_log_is_full() -> Result<()> {
    on_machines("t-new-site", 2, story)
}
