//! `qb up --bundle` at a terminal of a slow machine with firewalld: it shows what it does, and takes nothing slow for a failure.

use std::time::Instant;

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_tests::fleet::{ENTER, Packages};
use qb_tests::lab::{Host, Kind, Lab, Release};

use super::up;

/// The share of one core that the whole host gets, in percent. Kubernetes asks for two whole cores.
const CPU_PERCENT: u32 = 35;

/// Builds the bundle at full speed, as on another computer.
fn build_bundle(lab: &Lab, host: &Host) -> Result<()> {
    let mirror = up::mirror(lab, host)?;
    up::qb(host, &["key", "new", "builder", "--kind", "publisher", "--no-passphrase"])?.ended(0)?;
    let from = ["--mirror", &mirror.url, "--catalogue", "/root/catalogue"];
    let build =
        ["bundle", "build", "--version", &mirror.version, "--publisher", "builder", "-o", "/root/k.qbb"];
    up::qb(host, &[&build[..], &from].concat())?.ended(0)?;
    host.shell("rm -r /root/.config/qb").map(drop)
}

/// With firewalld as it comes, `qb up` stops. The command that it prints lets it go on.
fn open_firewall(host: &Host) -> Result<()> {
    host.eventually(ENTER, "firewalld runs", |host| host.ok(&["firewall-cmd", "--state"]))?;
    let refused = up::qb(host, &["up", "--bundle", "/root/k.qbb", "--yes"])?.ended(6)?.stderr;
    let remedy = refused.lines().find_map(|line| line.split_once("on h1: firewall-cmd"));
    host.shell(&format!("firewall-cmd{}", remedy.with_context(|| refused.clone())?.1)).map(drop)
}

fn story(lab: &Lab, host: &Host) -> Result<()> {
    up::install(host, &Packages::find()?, &["qb-agent", "qb"])?;
    // A bundle that was unpacked ahead has no status line.
    host.shell("echo 'bundles_ahead = false' >>/etc/qb/agent.toml")?;
    build_bundle(lab, host)?;
    open_firewall(host)?;
    host.limit_cpu(CPU_PERCENT)?;
    let begun = Instant::now();
    let typed = "stty cols 160; qb up --bundle /root/k.qbb --yes";
    let at_terminal = ["TERM=xterm", "NO_COLOR=1", "script", "--quiet", "--return", "-c", typed, "/dev/null"];
    let shown = host.exec_within(ENTER * 3, &at_terminal)?.ended(0)?.stdout;
    eprintln!("qb up took {} s with {CPU_PERCENT} % of a core", begun.elapsed().as_secs());

    let mut lines: Vec<&str> =
        shown.split(['\r', '\n']).filter(|line| !line.contains("qb-agent join")).collect();
    lines.dedup_by_key(|line| line.replace(|c: char| c.is_ascii_digit(), ""));
    let text = lines.join("\n");
    eprintln!("{text}");
    ensure!(!text.contains("failed"), "it reports a failure");
    for step in ["unpack", "image", "create the cluster main"] {
        let is_live = |line: &&str| line.contains(step) && line.ends_with("\x1b[K");
        ensure!(lines.iter().any(is_live), "no status line shows {step:?}");
    }
    let alerts = up::qb(host, &["alert", "list", "-o", "json"])?.stdout;
    ensure!(!alerts.contains("failed"), "it raised an alert: {alerts}");
    up::resolves(host, host)
}

#[test]
fn a_slow_machine_gets_its_cluster_from_a_bundle() -> Result<()> {
    let lab = Lab::create("t-slow-up")?;
    let host = lab.boot([1], &Kind::stock(Release::Trixie).with(["firewalld", "libpam-systemd"]))?.remove(0);
    story(&lab, &host).map_err(|e| anyhow!("{}\n{e:#}", lab.journals(40)))
}
