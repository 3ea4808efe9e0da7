//! Rollouts in waves on two sites of one host each, with bundles from the relay. `QB_STAGES=option,agents` chooses some.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_tests::command::Ran;
use qb_tests::fleet::{ADMIN, AGENT, ENTER, Fleet, LATE, beside};
use qb_tests::kubernetes::{AddonMirror, Version, adapt};
use qb_tests::lab::{Host, Kind, State};
use qb_tests::releases::version_of;
use qb_tests::wait::eventually;
use serde_json::Value;

use super::shell::{SOURCE, TOOLS};

/// The name that [`TOOLS`] expects.
const CLUSTER: &str = "main";
/// The canary comes first.
const SITES: [&str; 2] = ["lyon", "nice"];
const SOAK_SECONDS: u64 = 10;
/// Longest time for a rollout that needs neither a reboot nor a bundle of Kubernetes.
const SHORT: Duration = Duration::from_secs(300);

/// An add-on whose image comes only with its bundle.
const TILL: &str = r#"meaning = "a test"
release = [{ version = "1.0.0", kubernetes = "1.20-", images = ["shop.example/till:v1.0.0"] }]

[[objects]]
yaml = """
- apiVersion: apps/v1
  kind: DaemonSet
  metadata: {name: till, namespace: default}
  spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}},
    spec: {tolerations: [{operator: Exists}], containers: [{name: till, image: "shop.example/till:v{{version}}"}]}}}
"""
"#;

type Stage = fn(&Fleet, &[Host]) -> Result<()>;

static STAGES: [(&str, Stage); 5] =
    [("upgrade", upgrade), ("option", option), ("addon", addon), ("agents", agents), ("update", update)];

fn qb(fleet: &Fleet, line: &str) -> Result<Ran> {
    fleet.run(&Vec::from_iter(line.split_whitespace()))?.ended(0)
}

/// Uploads the bundle of a version. That may take longer than other commands are allowed to.
fn upload(fleet: &Fleet, version: Version) -> Result<()> {
    let (file, log) = (fleet.kubernetes_bundle(version)?, fleet.dir.path().join("push.log"));
    let ended =
        fleet.lab.in_net(|| fleet.qb.start(&["fleet", "bundle", "push", &file], &log)?.wait(ENTER))?;
    ensure!(ended.success(), "{}", std::fs::read_to_string(&log)?);
    Ok(std::fs::remove_file(file)?)
}

/// Signs an order for both sites, and waits until each has signed that it is done. Boots hosts that shut down meanwhile.
fn carry_out(fleet: &Fleet, line: &str, limit: Duration) -> Result<()> {
    let order = qb(fleet, &format!("{line} --all-sites -y --no-wait -o json"))?.json()?["order"].to_string();
    eprintln!("order {order}: {line}");
    let (begun, mut printed) = (Instant::now(), Vec::new());
    let ended = eventually(limit, line, || {
        for host in fleet.lab.hosts() {
            if host.state()? == State::Off {
                fleet.lab.boot_again([host.index()])?;
            }
        }
        let shown = fleet.run(&["fleet", "order", "show", &order, "--wait=10s", "-o", "json"])?;
        let document = shown.json().unwrap_or_default();
        let describe = |site: &Value| format!("{} {} {}", site["site"], site["state"], site["detail"]);
        let states = Vec::from_iter(document["sites"].as_array().into_iter().flatten().map(describe));
        if states != printed {
            eprintln!("{:6} s: {}", begun.elapsed().as_secs(), states.join("; "));
            printed = states;
        }
        ensure!(shown.code != 5, "{}", shown.stderr);
        Ok(shown)
    });
    let Err(error) = ended.and_then(|shown| shown.ended(0)) else { return Ok(()) };
    // An open order could block those of later stages.
    qb(fleet, &format!("fleet order withdraw {order} -y --no-wait")).with_context(|| format!("{error:#}"))?;
    Err(error)
}

/// The times of the fleet's records in a site's own audit log, in seconds since 1970.
fn recorded(site: &str, host: &Host) -> Result<Vec<u64>> {
    let url = format!("http://localhost/v1/sites/{site}/audit?limit=500");
    let audit = host.ok(&["curl", "-sSf", "--unix-socket", "/run/qb/agent/agent.sock", &url])?.json()?;
    let (records, author) = (audit["records"].as_array().context("no records")?, format!("fleet-{ADMIN}"));
    let of_fleet = records.iter().filter(|record| record["by"] == author);
    of_fleet.map(|record| Ok(record["at"].as_u64().context("a record has no time")? / 1_000)).collect()
}

/// Rolls a change out, and checks that each site made it once, and the second only after the canary. `probe` is a script
/// that fails on a host without the change, and otherwise prints when it was made, in seconds since 1970.
fn roll_out(fleet: &Fleet, hosts: &[Host], line: &str, probe: &str, limit: Duration) -> Result<()> {
    let (probe, mut known, mut times) = (format!("{TOOLS}{probe}"), Vec::new(), Vec::new());
    for (site, host) in SITES.into_iter().zip(hosts) {
        ensure!(host.shell(&probe).is_err(), "{site} has the change before it is ordered");
        known.push(recorded(site, host)?.len());
    }
    carry_out(fleet, &format!("{line} --waves 1,rest --soak {SOAK_SECONDS}s --health-timeout 3m"), limit)?;
    for ((site, host), known) in SITES.into_iter().zip(hosts).zip(known) {
        // No waiting: the site has signed that it is done.
        let changed: u64 = host.shell(&probe)?.stdout.trim().parse()?;
        let records = recorded(site, host)?;
        ensure!(records.len() == known + 1, "{site} had {known} records of the fleet, and now {records:?}");
        times.push((records[known], changed));
    }
    // Both hosts have the same clock. A site's time can lag behind it by some seconds.
    let ((_, canary_changed), (next_began, next_changed)) = (times[0], times[1]);
    ensure!(
        canary_changed <= next_began && canary_changed + SOAK_SECONDS / 2 <= next_changed,
        "nice did not wait for lyon; they began and changed at {times:?}"
    );
    Ok(())
}

/// A script that fails unless a unit's running program has this version, and prints when it was started.
fn started_with(unit: &str, version: &str) -> String {
    format!(
        r#"/proc/$(systemctl show -p MainPID --value {unit})/exe --version | grep -qF '{version}'
        date +%s -d "$(systemctl show -p ExecMainStartTimestamp --value {unit})"
        "#
    )
}

fn upgrade(fleet: &Fleet, hosts: &[Host]) -> Result<()> {
    let second = Version::second()?;
    upload(fleet, second)?;
    let line = format!("cluster upgrade {CLUSTER} --version {second} --bandwidth 400mbit");
    roll_out(fleet, hosts, &line, &started_with("kubelet", &second.to_string()), 2 * ENTER)?;
    for host in hosts {
        fleet.await_nodes(host, CLUSTER, &[host.index()], second)?;
    }
    eventually(LATE, "the view shows the new version", || {
        let status = fleet.run(&["fleet", "status", "-o", "json"])?.json()?;
        let mut versions = status["versions"].as_array().into_iter().flatten();
        let used = versions.find(|used| used["component"] == "kubernetes").context("no Kubernetes")?;
        let is_new = used["version"].as_str().is_some_and(|version| second.to_string().ends_with(version));
        ensure!(is_new && used["sites"] == serde_json::json!(SITES), "{used}");
        Ok(())
    })
}

fn option(fleet: &Fleet, hosts: &[Host]) -> Result<()> {
    let probe = "c=/var/lib/kubelet/config.yaml; grep -qx 'maxPods: 150' $c; stat -c %Y $c";
    roll_out(fleet, hosts, &format!("cluster set {CLUSTER} kubelet.maxPods=150"), probe, SHORT)?;
    let in_effect = format!("{TOOLS}k get nodes -o jsonpath={{..capacity.pods}} | grep -x 150");
    hosts.iter().try_for_each(|host| {
        host.eventually(LATE, "the kubelet uses it", |host| host.shell(&in_effect).map(drop))
    })
}

fn addon(fleet: &Fleet, hosts: &[Host]) -> Result<()> {
    let mirror = AddonMirror::start(&fleet.lab, &hosts[0], &[], &[("till", TILL)])?;
    // The mirror puts its catalogue on a host, but here `qb` runs on this machine.
    let folder = fleet.dir.path().join("catalogue").display().to_string();
    std::fs::create_dir_all(format!("{folder}/addons"))?;
    std::fs::write(
        format!("{folder}/addons/till.toml"),
        hosts[0].read_file("/root/catalogue/addons/till.toml")?,
    )?;
    let flags = mirror.flags.replace("/root/catalogue", &folder);
    qb(fleet, &format!("bundle build --addon till --version 1.0.0 {flags} -o {folder}/till.qbb"))?;
    let line = format!("cluster addon set {CLUSTER} till --bundle {folder}/till.qbb --catalogue {folder}");
    let probe = "k get daemonset till -o jsonpath={.status.numberReady} | grep -qx 1
        date +%s -d $(k get daemonset till -o jsonpath={.metadata.creationTimestamp})";
    roll_out(fleet, hosts, &line, probe, SHORT)
}

fn agents(fleet: &Fleet, hosts: &[Host]) -> Result<()> {
    let programs = beside("QB_NEXT", "portable-next")?;
    let version = version_of(&programs.join("qb-agent"))?;
    let line = format!("agent upgrade {}", fleet.agent_bundle(&version, &programs)?);
    let probe =
        format!("/run/qb/bin/qb-exec --version | grep -qF '{version}'; {}", started_with(AGENT, &version));
    roll_out(fleet, hosts, &line, &probe, SHORT)
}

/// The update asks for a reboot, so each site's only voter is down in the middle of the order.
fn update(fleet: &Fleet, hosts: &[Host]) -> Result<()> {
    hosts.iter().try_for_each(|host| host.shell(SOURCE).map(drop))?;
    let probe = r#"dpkg-query -W theirs | grep -qw 2; test ! -e /run/reboot-required
        cordoned=$(k get nodes -o jsonpath={..spec.unschedulable}); test -z "$cordoned"
        stat -c %Y /var/lib/dpkg/info/theirs.list"#;
    roll_out(fleet, hosts, "node update --all", probe, ENTER)
}

/// Makes a fleet of two sites, each with a cluster.
fn prepare(fleet: &mut Fleet) -> Result<Vec<Host>> {
    let first = Version::first()?;
    let hosts = fleet.machines(2..=3, &Kind::chosen_for_kubernetes()?)?;
    let relay = format!("--relay {} --relay-key={}", fleet.url(), fleet.relay_key);
    qb(fleet, "key new acme --no-passphrase")?;
    qb(fleet, &format!("fleet create acme {relay} --org acme --admin {ADMIN} --key acme -y"))?;
    for (site, host) in SITES.into_iter().zip(&hosts) {
        fleet.site = site.to_owned();
        let enrolment = fleet.enrolment().display().to_string();
        qb(
            fleet,
            &format!(
                "site create {site} --admin {ADMIN} --key acme --no-passphrase --enroll {enrolment} {relay}"
            ),
        )?;
        qb(fleet, &format!("site use {site}"))?;
        qb(fleet, &format!("relay register {} --org acme -y", fleet.url()))?;
        adapt(&fleet.lab, host)?;
        fleet.install_by_hand(host)?;
        std::fs::remove_file(enrolment)?;
        fleet.await_knocks(&[host.index()])?;
        fleet.authorize(std::slice::from_ref(host))?;
    }
    qb(fleet, "fleet join --all -y")?;
    upload(fleet, first)?;
    carry_out(fleet, &format!("cluster create {CLUSTER} --driver kubeadm --version {first}"), ENTER)?;
    carry_out(fleet, &format!("cluster attach {CLUSTER} -n 1"), ENTER)?;
    for host in &hosts {
        fleet.await_nodes(host, CLUSTER, &[host.index()], first)?;
        fleet.deploy_web(host, CLUSTER)?;
    }
    Ok(hosts)
}

fn sites_work(fleet: &Fleet, hosts: &[Host]) -> Result<()> {
    SITES.into_iter().zip(hosts).try_for_each(|(site, host)| {
        fleet.await_paths(host, CLUSTER, &[host.index()])?;
        qb(fleet, &format!("--site {site} audit verify")).map(drop)
    })
}

#[test]
fn two_sites_upgrade_in_waves() -> Result<()> {
    let (stages, mut failed) = (qb_tests::stages::chosen(&STAGES)?, Vec::new());
    let mut fleet = Fleet::create("t-waves", SITES[0])?;
    let hosts = fleet
        .explained(prepare)
        .map_err(|error| anyhow!("{}\n{error:#}", fleet.kubernetes_journals(CLUSTER)))?;
    for (name, stage) in stages {
        let begun = Instant::now();
        if let Err(error) = stage(&fleet, &hosts).and_then(|()| sites_work(&fleet, &hosts)) {
            eprintln!("{}{}\n{name} FAILED: {error:#}", fleet.journals(), fleet.kubernetes_journals(CLUSTER));
            failed.push(*name);
        }
        eprintln!("{name}: {} s", begun.elapsed().as_secs());
    }
    ensure!(failed.is_empty(), "these stages failed: {failed:?}");
    Ok(())
}
