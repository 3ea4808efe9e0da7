//! Faults of a cluster of two machines: each is told by an alert while it lasts, and the advice of qb is followed.

mod remedies;
mod table;
mod webhook;

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use qb_tests::fleet::ENTER;
use qb_tests::lab::Host;
use serde_json::Value;

use super::events::wait_healthy;
use super::shell::TOOLS;
use super::up::{MAIN, qb};
use table::{Advice, FAULTS, Fault, OLD_CERTIFICATE, Script};

/// How long a fault may take to be told, and then its cause to be shown.
const ALERT_WITHIN: Duration = Duration::from_secs(240);

/// Runs scripts with [`TOOLS`] and [`webhook::REGISTER`], up to the first that fails.
fn run_all(hosts: &[Host], scripts: &[Script]) -> Result<()> {
    scripts.iter().try_for_each(|(host, script)| {
        let script = format!("{TOOLS}{}{script}", webhook::REGISTER);
        hosts[host - 1].exec_within(ENTER, &["sh", "-euc", &script])?.ended(0).map(drop)
    })
}

/// Waits until `qb cluster health` prints a command with `words`, and that command, run as printed, has a line with all
/// words of `cause`.
fn diagnose(hosts: &[Host], words: &str, cause: &[&str]) -> Result<()> {
    hosts[0].eventually(ALERT_WITHIN, "the printed command shows the cause", |first| {
        let health = qb(first, &["cluster", "health", MAIN, "-o", "json"])?.json()?;
        let problems = health["problems"].as_array().context("no problems")?;
        let mut printed = problems.iter().filter_map(|problem| problem["remedy"].as_str());
        let remedy =
            printed.find(|remedy| remedy.contains(words)).with_context(|| format!("{problems:?}"))?;
        let (name, command) =
            remedy.strip_prefix("on ").and_then(|rest| rest.split_once(": ")).unwrap_or(("h1", remedy));
        let host = hosts.iter().find(|host| host.name() == name).context("it names an unknown host")?;
        let shown = host.shell(command)?.stdout;
        let line = shown.lines().find(|line| cause.iter().all(|word| line.contains(word)));
        let line = line.with_context(|| format!("`{remedy}` prints {shown}"))?;
        eprintln!("`{remedy}` shows: {line}");
        Ok(())
    })
}

/// Does one fault, and prints how long it took to be told, beside how many alerts, and to be over.
fn inject(hosts: &[Host], fault: &Fault) -> Result<()> {
    let (name, words) = (fault.name, fault.alert);
    run_all(hosts, fault.begin)?;
    let begun = Instant::now();
    let told = hosts[0].eventually(ALERT_WITHIN, "an alert tells it", |host| {
        let listed = qb(host, &["alert", "list", "-o", "json"])?.json()?;
        let all = listed["items"].as_array().or(listed.as_array()).context("no list")?;
        let firing: Vec<&Value> = all.iter().filter(|alert| alert["resolved"].is_null()).collect();
        let own = firing.iter().find(|alert| alert["text"].as_str().is_some_and(|text| text.contains(words)));
        let took = begun.elapsed().as_secs_f32();
        if own.with_context(|| format!("{firing:?}"))?["layer"] != "host" {
            let health = qb(host, &["cluster", "health", MAIN])?;
            ensure!(health.code != 0, "the cluster is called well: {}", health.stdout);
        }
        Ok((took, firing.len()))
    });
    let told = told.and_then(|told| match fault.advice {
        Advice::Repairs => remedies::follow(hosts).map(|_| told),
        Advice::Shows { command, cause, .. } => diagnose(hosts, command, cause).map(|()| told),
    });
    // Also after a failure, so that the next fault begins with a healthy cluster.
    let acted = match fault.advice {
        Advice::Repairs => Ok(()),
        Advice::Shows { then, .. } => run_all(hosts, then),
    };
    let ended = Instant::now();
    let told = told.and_then(|told| acted.and_then(|()| wait_healthy(&hosts[0])).map(|()| told));
    let over = ended.elapsed().as_secs_f32();
    run_all(hosts, fault.clean_up)?;
    wait_healthy(&hosts[0])?;
    let (took, alerts) = told?;
    eprintln!("{name:>26}: told after {took:5.1} s by {alerts}, over after {over:5.1} s");
    Ok(())
}

fn story(hosts: &[Host]) -> Result<()> {
    let far = r#"k run far --image=$(image) --overrides='{"spec":{"nodeName":"h2"}}' --command -- busybox sleep 86400"#;
    hosts[0].shell(&format!("{TOOLS}{far}; k wait --for=condition=Ready --timeout=60s pod/far"))?;
    hosts[1].write_file("/root/nearly.pem", hosts[0].shell(OLD_CERTIFICATE)?.stdout.as_bytes(), 0o600)?;
    wait_healthy(&hosts[0])?;
    let chosen = std::env::var("QB_FAULTS").unwrap_or_default();
    let unknown = chosen.split(',').find(|word| !FAULTS.iter().any(|fault| fault.name.contains(word)));
    ensure!(unknown.is_none(), "QB_FAULTS has {unknown:?}, which is in the name of no fault");
    let faults: Vec<_> =
        FAULTS.iter().filter(|fault| chosen.split(',').any(|word| fault.name.contains(word))).collect();
    if faults.len() < FAULTS.len() {
        qb_tests::skipped(&format!("QB_FAULTS leaves out all faults but {chosen}"));
    }
    let missed = faults.iter().filter(|fault| {
        inject(hosts, fault).inspect_err(|e| eprintln!("{:>26}: {e:#}", fault.name)).is_err()
    });
    let missed: Vec<_> = missed.map(|fault| fault.name).collect();
    // On a kept cluster, this pod would block the drains of later tests.
    hosts[0].shell(&format!("{TOOLS}k delete --ignore-not-found --now pod/far"))?;
    ensure!(missed.is_empty(), "not told rightly: {missed:?}");
    Ok(())
}

#[test]
fn faults_are_reported_while_they_last() -> Result<()> {
    super::ready::on_machines("t-health", 2, |_, hosts| story(hosts))
}
