//! An agent writes its figures to a real Prometheus, which also runs the rules and the dashboard's queries of the packages,
//! and streams alerts and audit to a SIEM. It needs no laboratory.

use std::io::Read as _;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_tests::binaries::Binaries;
use qb_tests::fleet::LATE;
use qb_tests::process::Process;
use qb_tests::site::{Layout, Site};
use qb_tests::wait::eventually;
use serde_json::Value;

const PROMETHEUS: &str = "127.0.93.1:9090";
const SYSLOG: &str = "127.0.93.1:5514";
const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../packaging/monitoring");

/// The series that Prometheus finds for an expression.
fn query(expression: &str) -> Result<Vec<Value>> {
    let (url, data) = (format!("http://{PROMETHEUS}/api/v1/query"), format!("query={expression}"));
    let said = Command::new("curl")
        .args(["-sS", "--noproxy", "*", "--data-urlencode", &data, &url])
        .output()?
        .stdout;
    let answer: Value = serde_json::from_slice(&said)?;
    answer["data"]["result"].as_array().cloned().with_context(|| format!("{expression}: {answer}"))
}

/// Takes messages of syslog until one has these words, and adds their objects to `all`.
fn receive(server: &TcpListener, all: &mut Vec<Value>, words: &str) -> Result<()> {
    eventually(LATE, words, || {
        let mut text = String::new();
        server.accept()?.0.read_to_string(&mut text)?;
        let mut rest = text.as_str();
        while let Some((length, after)) = rest.split_once(' ') {
            let (message, next) = after.split_at_checked(length.parse()?).context("a frame is cut")?;
            all.push(serde_json::from_str(message.splitn(8, ' ').last().context("no text")?)?);
            rest = next;
        }
        ensure!(all.iter().any(|entry| entry.to_string().contains(words)), "{all:?}");
        Ok(())
    })
}

fn story(site: &mut Site) -> Result<()> {
    site.create()?;
    site.agents[0].options.extend([
        format!("--remote-write=http://{PROMETHEUS}/api/v1/write"),
        format!("--siem=syslog+tcp://{SYSLOG}"),
    ]);
    let settings = site.dir.join("prometheus.yml");
    std::fs::write(
        &settings,
        format!("{{global: {{evaluation_interval: 1s}}, rule_files: ['{FILES}/prometheus-rules.yml']}}"),
    )?;
    let args = [
        format!("--config.file={}", settings.display()),
        format!("--storage.tsdb.path={}", site.dir.join("figures").display()),
        format!("--web.listen-address={PROMETHEUS}"),
        "--web.enable-remote-write-receiver".to_owned(),
    ];
    let _prometheus =
        Process::spawn(Path::new("/usr/bin/prometheus"), args.iter(), &site.dir.join("prometheus.log"))?;
    site.start()?;
    eventually(LATE, "the site is founded", || site.qb.ok(&["node", "authorize", "--waiting", "-y"]))?;
    eventually(LATE, "an alert is ordered", || {
        site.qb.ok(&["alert", "threshold", "disk-nearly-full", "--warning", "1%", "-y"])
    })?;

    // The server comes late, and the agent restarts: each record arrives once, in order.
    let (server, mut all) = (TcpListener::bind(SYSLOG)?, Vec::new());
    server.set_nonblocking(true)?;
    receive(&server, &mut all, r#""rule":"disk-nearly-full""#)?;
    eventually(LATE, "the agent has stored its place", || {
        ensure!(
            String::from_utf8_lossy(&std::fs::read(site.agents[0].state.join("siem"))?)
                .contains("disk-nearly-full")
        );
        Ok(())
    })?;
    site.stop()?;
    site.start()?;
    eventually(LATE, "healing is paused", || site.qb.ok(&["heal", "pause", "-y"]))?;
    receive(&server, &mut all, "pause healing")?;
    let numbers: Vec<u64> = all.iter().filter_map(|entry| entry["number"].as_u64()).collect();
    ensure!(numbers.iter().copied().eq(1..=numbers.len() as u64), "{numbers:?}");

    eventually(LATE, "Prometheus has the figures, and its rules see the alert", || {
        ensure!(query(r#"qb_node_memory_bytes{site="lyon",instance="node-1",node="node-1"}"#)?.len() == 1);
        ensure!(!query(r#"ALERTS{alertname="QbAlert",rule="disk-nearly-full"}"#)?.is_empty());
        Ok(())
    })?;
    let dashboard: Value =
        serde_json::from_slice(&std::fs::read(format!("{FILES}/grafana-dashboard.json"))?)?;
    for panel in dashboard["panels"].as_array().context("no panels")? {
        let expression = panel["targets"][0]["expr"].as_str().context("no query")?.replace("$site", "lyon");
        // This site has no cluster.
        ensure!(query(&expression)?.is_empty() == expression.contains("qb_cluster_"), "{expression}");
    }
    Ok(())
}

#[test]
fn prometheus_and_a_siem_hear_of_a_site_that_is_administered() -> Result<()> {
    let dir = tempfile::Builder::new().prefix("qb").tempdir()?;
    let layout = Layout { dir: dir.path().join("s"), name: "lyon".into(), net: [127, 0, 93] };
    let mut site = Site::open_of(&layout, &Binaries::find()?, 1)?;
    story(&mut site).map_err(|e| anyhow!("{}\n{e:#}", site.tails(12)))
}
