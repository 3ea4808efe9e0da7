//! Follows the advice that qb prints, and faults that need a person. `QB_STAGES` chooses some of [`STAGES`].

use anyhow::{Context as _, Result, ensure};
use qb_tests::fleet::ENTER;
use qb_tests::lab::Host;

use crate::events::wait_healthy;
use crate::shell::{poll, run, until};
use crate::up::{MAIN, qb};

/// Answers the questions of `qb`.
const CONFIRM: &str = r#"qb() { case "$1 ${2-}" in
    "cluster restore") command qb "$@" --confirm main;; cluster*) command qb "$@" -y;; *) command qb "$@";; esac; }"#;
/// Replaces etcd's database with noise.
const DAMAGE: &str =
    "cd /var/lib/etcd/member/snap; head -c 1M /dev/urandom >noise; mv noise db; pkill -KILL -x etcd";
/// Registers a webhook for pods that nothing serves, and takes kube-proxy away.
const WEBHOOK: &str = r#"echo '{"apiVersion":"admissionregistration.k8s.io/v1","kind":"ValidatingWebhookConfiguration",
    "metadata":{"name":"dead"},"webhooks":[{"name":"dead.example.com","admissionReviewVersions":["v1"],"sideEffects":"None",
    "clientConfig":{"service":{"namespace":"default","name":"absent"}},
    "rules":[{"apiGroups":[""],"apiVersions":["v1"],"operations":["CREATE"],"resources":["pods"]}]}]}' | k create -f -
    k -n kube-system delete pod -l k8s-app=kube-proxy"#;

/// Waits for as long as qb says so, and then runs the command that it names. Returns that; none if the fault has ended.
pub(super) fn follow(hosts: &[Host]) -> Result<Option<String>> {
    let first = &hosts[0];
    let remedy = poll(first, "qb names a remedy, or the fault ends", || {
        let shown = qb(first, &["cluster", "show", MAIN, "-o", "json"])?.json()?;
        let waits = &shown["waiting_on"];
        ensure!(waits["clears"] != "itself", "{waits}");
        if let Some(command) = waits["command"].as_str() {
            return Ok(Some(format!("on {}: {command}", waits["host"].as_str().unwrap_or("h1"))));
        }
        // The cluster does not wait for workloads and hosts.
        let health = qb(first, &["cluster", "health", MAIN, "-o", "json"])?.json()?;
        Ok(health["problems"][0]["remedy"].as_str().map(str::to_owned))
    })?;
    let Some(remedy) = remedy else { return Ok(None) };
    let (name, command) =
        remedy.strip_prefix("on ").and_then(|rest| rest.split_once(": ")).unwrap_or(("h1", remedy.as_str()));
    let host = hosts.iter().find(|host| host.name() == name).context("the remedy names an unknown host")?;
    let ran = host.exec_within(ENTER * 2, &["sh", "-c", &format!("{CONFIRM}\n{command}")])?;
    eprintln!("`{remedy}` ended with {}: {}", ran.code, ran.stderr);
    // A command that shows a fault may end with a failure, but it must exist and accept its arguments.
    ensure!(![2, 127].contains(&ran.code), "`{remedy}` is not a valid command");
    Ok(Some(remedy))
}

/// Expects a remedy with these words, and that it alone makes the cluster healthy with its data.
fn repair(hosts: &[Host], words: &str) -> Result<()> {
    let first = &hosts[0];
    until(first, "the remedy is named", &format!("qb cluster show main -o json | grep -q '{words}'"))?;
    let remedy = follow(hosts)?;
    ensure!(remedy.as_ref().is_some_and(|remedy| remedy.contains(words)), "the remedy is {remedy:?}");
    wait_healthy(first)?;
    until(first, "the data is there", "k get configmap ledger")
}

fn dead_webhook(hosts: &[Host]) -> Result<()> {
    let first = &hosts[0];
    run(first, "a dead webhook", WEBHOOK)?;
    until(first, "the webhook is named", "qb cluster health main | grep -q dead.example.com")?;
    // The advice shows the refusal. Only the webhook's owner can decide whether to repair or delete it.
    ensure!(follow(hosts)?.is_some(), "qb names no command");
    run(first, "it is deleted", "k delete validatingwebhookconfiguration dead")?;
    wait_healthy(first)
}

fn lost_address(hosts: &[Host]) -> Result<()> {
    let first = &hosts[0];
    // The default route goes with the last address of its link.
    let change = |from: u8, to: u8| {
        let script = format!(
            r#"route=$(ip route show default)
            ip address delete 10.77.0.{from}/24 dev eth0; ip address replace 10.77.0.{to}/24 dev eth0
            [ -z "$route" ] || ip route replace $route"#
        );
        run(first, "another address", &script)
    };
    until(first, "the host was checked once", "test -e /var/lib/qb/exec/clusters/main/link-address")?;
    change(1, 201)?;
    repair(hosts, "ip address add")?;
    change(201, 1)
}

fn only_member(hosts: &[Host]) -> Result<()> {
    let first = &hosts[0];
    run(first, "a backup", "qb cluster backup main -y")?;
    first.shell(DAMAGE)?;
    until(first, "the log of etcd shows why", "qb node logs h1 etcd | grep -qiE 'panic|fatal'")?;
    repair(hosts, "qb cluster restore")
}

/// Grows the control plane to three nodes, unless an earlier stage has.
fn grow(first: &Host) -> Result<()> {
    if qb(first, &["cluster", "show", MAIN, "-o", "json"])?.json()?["members"][2].is_object() {
        return Ok(());
    }
    until(first, "all machines are in the pool", "qb cluster attach main -n 2 --control-planes 1 --plan")?;
    run(first, "three members", "qb node authorize h2 h3 -y; qb cluster attach main --control-plane h2,h3 -y")
}

fn one_of_three(hosts: &[Host]) -> Result<()> {
    grow(&hosts[0])?;
    hosts[2].shell(DAMAGE)?;
    repair(hosts, "qb cluster detach")
}

fn two_of_three(hosts: &[Host]) -> Result<()> {
    grow(&hosts[0])?;
    run(&hosts[0], "a backup", "qb cluster backup main -y")?;
    for host in &hosts[1..] {
        host.shell(DAMAGE)?;
    }
    repair(hosts, "qb cluster restore")
}

type Stage = fn(&[Host]) -> Result<()>;

const STAGES: &[(&str, Stage)] = &[
    ("webhook", dead_webhook),
    ("address", lost_address),
    ("etcd", only_member),
    ("member", one_of_three),
    ("majority", two_of_three),
];

#[test]
fn printed_remedies_repair_the_cluster() -> Result<()> {
    let chosen = qb_tests::stages::chosen(STAGES)?;
    let lab = qb_tests::lab::Lab::create("t-remedies")?;
    let hosts = crate::ready::pool(&lab, 3)?;
    run(&hosts[0], "some data", "k create configmap ledger")?;
    for (name, stage) in chosen {
        stage(&hosts).map_err(|e| anyhow::anyhow!("{}\nstage {name}: {e:#}", lab.journals(40)))?;
    }
    Ok(())
}
