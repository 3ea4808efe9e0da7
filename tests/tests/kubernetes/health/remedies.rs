//! Follows the advice that qb prints, and faults that need a person. `QB_STAGES` chooses some of [`STAGES`].

use anyhow::{Context as _, Result, ensure};
use qb_tests::fleet::ENTER;
use qb_tests::lab::Host;

use crate::events::wait_healthy;
use crate::shell::{poll, run, until};
use crate::up::{MAIN, qb};

/// Answers the questions of `qb`.
const CONFIRM: &str = r#"qb() { case "$1 ${2-}" in
    "cluster restore"|"cluster recover") command qb "$@" --confirm main;; cluster*) command qb "$@" -y;; *) command qb "$@";; esac; }"#;
/// Replaces etcd's database with noise.
const DAMAGE: &str =
    "cd /var/lib/etcd/member/snap; head -c 1M /dev/urandom >noise; mv noise db; pkill -KILL -x etcd";
/// Changes one value in the database of a running etcd.
const CORRUPT: &str = r"db=/var/lib/etcd/member/snap/db
    pkill -STOP -x etcd
    for at in $(grep -abo intact-value $db | cut -d: -f1); do printf X | dd of=$db bs=1 seek=$at conv=notrunc; done
    pkill -CONT -x etcd";
/// Raises the alarm as the leader's periodic comparison would.
const ALARM: &str = r#"p=/etc/kubernetes/pki/etcd
    curl -fsS -m 60 --cacert $p/ca.crt --cert $p/peer.crt --key $p/peer.key \
        -d '{"action":"ACTIVATE","alarm":"CORRUPT"}' https://127.0.0.1:2379/v3/maintenance/alarm"#;
/// What explains a failed stage.
const EVIDENCE: &str = "exec 2>&1; hostname; qb cluster show main; qb site queue; ls /var/lib/etcd /var/log/pods
    journalctl -n 20 -u qb-host-order -u qb-host-member; tail -n 8 /var/log/pods/*_etcd-*/etcd/*.log | cut -c-400";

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
    let repairs = ["replace-etcd", "recover", "restore"].map(|verb| format!("qb cluster {verb} "));
    ensure!(ran.code == 0 || !repairs.iter().any(|it| command.starts_with(it)), "`{remedy}` has failed");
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

fn lost_address(hosts: &[Host]) -> Result<()> {
    let first = &hosts[0];
    // The default route goes with the last address of its link.
    let change = |from: u8, to: u8, label: &str| {
        let script = format!(
            r#"route=$(ip route show default)
            ip address delete 10.77.0.{from}/24 dev eth0; ip address replace 10.77.0.{to}/24 dev eth0 label {label}
            [ -z "$route" ] || ip route replace $route"#
        );
        run(first, "another address", &script)
    };
    until(first, "the host was checked once", "test -e /var/lib/qb/exec/clusters/main/own-address.json")?;
    // The cluster does not change to a virtual address.
    change(1, 201, "eth0:v")?;
    repair(hosts, "ip address add")?;
    change(201, 1, "eth0")
}

fn only_member(hosts: &[Host]) -> Result<()> {
    let first = &hosts[0];
    run(first, "a backup", "qb cluster backup main -y")?;
    first.shell(DAMAGE)?;
    until(first, "the log of etcd shows why", "qb node logs h1 etcd | grep -qiE 'panic|fatal'")?;
    repair(hosts, "qb cluster restore")
}

fn backup_with_alarm(hosts: &[Host]) -> Result<()> {
    let first = &hosts[0];
    run(first, "a backup during an alarm", &format!("{ALARM}\nqb cluster backup main -y"))?;
    run(first, "it is restored", "qb cluster restore main latest --confirm main")?;
    wait_healthy(first)?;
    run(first, "etcd takes writes", "k create configmap after-alarm; k get configmap ledger")
}

/// Grows the control plane to three nodes, unless an earlier stage has.
fn grow(first: &Host) -> Result<()> {
    if qb(first, &["cluster", "show", MAIN, "-o", "json"])?.json()?["members"][2].is_object() {
        return Ok(());
    }
    until(first, "all machines are in the pool", "qb cluster attach main -n 2 --control-planes 1 --plan")?;
    run(first, "three members", "qb node authorize h2 h3 -y; qb cluster attach main --control-plane h2,h3 -y")
}

/// The processes of a node that a replacement must leave alone, and the directories with files of replaced members.
fn traces(host: &Host) -> Result<(String, String)> {
    let read = |script: &str| anyhow::Ok(host.exec_within(ENTER, &["sh", "-c", script])?.ended(0)?.stdout);
    Ok((
        read("pgrep -x kube-proxy && pgrep -x containerd")?,
        read("find /var/lib/etcd -path '*/replaced-*/snap/db'")?,
    ))
}

/// Expects that the member was replaced in place since `before`, and that only its own old files are kept.
fn check_replaced(host: &Host, before: &(String, String)) -> Result<()> {
    let (processes, kept) = traces(host)?;
    ensure!(processes == before.0, "the processes {} became {processes}", before.0);
    ensure!(kept.lines().count() == 1 && kept != before.1, "the kept databases are {kept:?}");
    Ok(())
}

fn one_of_three(hosts: &[Host]) -> Result<()> {
    // The first node's manifest would begin a new cluster.
    let first = &hosts[0];
    grow(first)?;
    let before = traces(first)?;
    first.shell(DAMAGE)?;
    first.shell("touch /tmp/damaged")?;
    repair(hosts, "qb cluster replace-etcd")?;
    run(
        first,
        "a backup came first",
        "find /var/lib/qb/exec/clusters/main/backups -name record.json -newer /tmp/damaged | grep .",
    )?;
    run(
        first,
        "a healthy member stays",
        "qb cluster replace-etcd main h1 -y 2>&1 | grep 'nothing was replaced'",
    )?;
    check_replaced(first, &before)
}

fn healing(hosts: &[Host]) -> Result<()> {
    let (first, third) = (&hosts[0], &hosts[2]);
    let record = "/var/lib/qb/exec/clusters/main/etcd-replacement.json";
    grow(first)?;
    for is_interrupted in [false, true] {
        let before = traces(third)?;
        run(first, "owners allow one replacement", "qb heal etcd on -y")?;
        third.shell(DAMAGE)?;
        let crash = "systemctl kill -s KILL qb-host-order; systemctl restart qb-exec qb-agent";
        let then = if is_interrupted { crash } else { "true" };
        let begins =
            format!("timeout 400 sh -c 'until grep -sq begun.:..cause {record}; do sleep 0.2; done'");
        run(third, "healing begins", &format!("{begins}; {then}"))?;
        until(third, "healing ends", &format!("grep '\"begun\":null' {record}"))?;
        wait_healthy(first)?;
        check_replaced(third, &before)?;
    }
    run(first, "owners forbid it", "qb heal etcd off -y; k get configmap ledger")
}

fn two_of_three(hosts: &[Host]) -> Result<()> {
    let first = &hosts[0];
    grow(first)?;
    run(first, "data that no backup has", "k create configmap before-damage")?;
    for host in &hosts[1..] {
        host.shell(DAMAGE)?;
    }
    until(
        first,
        "a replacement is refused",
        "qb cluster replace-etcd main h3 --plan | grep 'qb cluster recover main'",
    )?;
    repair(hosts, "qb cluster recover")?;
    run(first, "that data is there", "k get configmap before-damage")
}

fn corrupt_member(hosts: &[Host]) -> Result<()> {
    let (first, second) = (&hosts[0], &hosts[1]);
    grow(first)?;
    let before = traces(second)?;
    run(first, "a value to change", "k create configmap marked --from-literal=key=intact-value")?;
    until(second, "it is in the database", "grep -aq intact-value /var/lib/etcd/member/snap/db")?;
    run(second, "it is changed", &format!("{CORRUPT}\n{ALARM}"))?;
    repair(hosts, "qb cluster replace-etcd main h2")?;
    let is_whole =
        "etcd get /registry/configmaps/default/marked | grep -aq intact-value; k delete configmap marked";
    run(second, "the value is back, and etcd takes writes", is_whole)?;
    check_replaced(second, &before)
}

/// Two machines are lost for good, and with them the site's majority. No stage can follow.
fn lost_machines(hosts: &[Host]) -> Result<()> {
    let first = &hosts[0];
    grow(first)?;
    until(first, "all three vote", "qb site recover --plan -o json | grep '\"voters\": *3'")?;
    run(first, "data that no backup has", "k create configmap before-loss")?;
    for host in &hosts[1..] {
        host.kill()?;
    }
    let command = "qb cluster recover main --lost h2,h3";
    until(
        first,
        "a script must name them",
        "qb cluster recover main --confirm main >/tmp/said 2>&1 || test $? = 3; cat /tmp/said; grep -E 'lost (h2,h3|h3,h2)' /tmp/said",
    )?;
    run(first, "one plan", &format!("{command} --plan | grep -cE '^(~ site|- node|~ cluster)' | grep -x 4"))?;
    let interrupted = format!(
        "timeout 300 {command} --force --confirm main 2>/tmp/said & job=$!
        while kill -0 $job && ! grep -q 'is revoked' /tmp/said; do sleep 0.1; done
        cat /tmp/said >&2; kill $job"
    );
    run(first, "an interrupted recovery", &interrupted)?;
    run(first, "the same command again", &format!("{command} --confirm main"))?;
    wait_healthy(first)?;
    run(
        first,
        "nothing is left to do",
        &format!("{command} --confirm main 2>&1 | grep 'has a quorum'; k get configmap before-loss"),
    )
}

type Stage = fn(&[Host]) -> Result<()>;

const STAGES: &[(&str, Stage)] = &[
    ("webhook", super::webhook::attach_with_dead_webhook),
    ("address", lost_address),
    ("etcd", only_member),
    ("alarm", backup_with_alarm),
    ("member", one_of_three),
    ("healing", healing),
    ("majority", two_of_three),
    ("corrupt", corrupt_member),
    ("lost", lost_machines),
];

#[test]
fn printed_remedies_repair_the_cluster() -> Result<()> {
    let chosen = qb_tests::stages::chosen(STAGES)?;
    let lab = qb_tests::lab::Lab::create("t-remedies")?;
    let hosts = crate::ready::pool(&lab, 3)?;
    run(&hosts[0], "some data", "k create configmap ledger")?;
    for (name, stage) in chosen {
        stage(&hosts).map_err(|e| {
            for ran in hosts.iter().filter_map(|host| host.exec_within(ENTER, &["sh", "-c", EVIDENCE]).ok()) {
                eprintln!("{}", ran.stdout);
            }
            anyhow::anyhow!("{}\nstage {name}: {e:#}", lab.journals(40))
        })?;
    }
    Ok(())
}
