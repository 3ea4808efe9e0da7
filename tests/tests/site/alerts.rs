//! Thresholds, acknowledgements and silences, as people type them. They and the alerts outlive all agents.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

use anyhow::{Context as _, Result, ensure};
use qb_tests::agent::Agent;
use qb_tests::site::Site;
use qb_tests::wait::eventually;
use serde_json::Value;

use super::{GROWN, authorized, grown, or_logs};

/// Every machine uses one percent of its disk.
const RULE: &str = "disk-nearly-full";

/// Waits until the one alert of [`RULE`] about a node is as wanted.
fn alert(site: &mut Site, node: &str, is: impl Fn(&Value) -> bool) -> Result<Value> {
    eventually(GROWN, "the alert is as ordered", || {
        let mut all: Vec<Value> = site.get("/alerts")?;
        all.retain(|alert| alert["rule"] == RULE && alert["subject"] == node);
        ensure!(all.len() == 1 && is(&all[0]), "{all:?}");
        all.pop().context("an alert")
    })
}

/// What Prometheus sends.
const TOKEN: &str = "0123456789abcdef0123";

/// A follower tells Prometheus of the whole site, and nobody else.
fn prometheus(at: SocketAddr) -> Result<()> {
    let scrape = |token: &str| {
        let (mut stream, mut answer) = (TcpStream::connect(at)?, String::new());
        write!(
            stream,
            "GET /metrics HTTP/1.1\r\nHost: {at}\r\nAuthorization: Bearer {token}\r\nConnection: close\r\n\r\n"
        )?;
        stream.read_to_string(&mut answer)?;
        anyhow::Ok(answer)
    };
    eventually(GROWN, "the figures are served", || {
        let all = scrape(TOKEN)?;
        let silenced =
            format!(r#"qb_alerts_firing{{site="lyon",rule="{RULE}",severity="warning",silenced="true"}} 1"#);
        ensure!(all.contains(r#"qb_site_nodes{site="lyon",state="pool"} 5"#), "{all}");
        // A disk that is really full is critical.
        ensure!(all.replace("critical", "warning").contains(&silenced), "{all}");
        ensure!(all.lines().filter(|line| line.starts_with("qb_node_uptime_seconds{")).count() == 5, "{all}");
        Ok(())
    })?;
    let refused = scrape(&TOKEN[1..])?;
    ensure!(refused.starts_with("HTTP/1.1 401") && !refused.contains("lyon"), "{refused}");
    Ok(())
}

/// These agents may not restart the machine that they run on: the first says so, and the second does not begin.
fn maintenance(site: &Site) -> Result<()> {
    let failed = site.qb.run(&["node", "reboot", "node-4", "node-5", "-y"])?.ended(1)?.stderr;
    ensure!(failed.contains("packaged") && failed.contains("1 machine did not begin"), "{failed}");
    let listed = site.qb.run(&["node", "maintenance", "-o", "json"])?.ended(0)?.stdout;
    ensure!(listed.contains("has failed"), "{listed}");
    // A failed order holds no place, and a site without Kubernetes does not enable permits.
    let queue = site.qb.ok(&["site", "queue"])?;
    ensure!(queue.stdout.is_empty(), "{}", queue.stdout);
    ensure!(queue.stderr.contains("does not use permits yet"), "{}", queue.stderr);
    site.qb.ok(&["node", "halt", "m1", "-y"]).map(drop)
}

fn story(site: &mut Site) -> Result<()> {
    grown(site)?;
    site.qb.ok(&["alert", "threshold", RULE, "--warning", "1%", "-y"])?;
    let first = alert(site, "node-4", |alert| alert["resolved"].is_null())?;
    alert(site, "node-5", |alert| alert["silenced"].is_null())?;
    let several = site.qb.run(&["alert", "ack", RULE, "-y"])?.ended(2)?.stderr;
    ensure!(several.contains("--on node-"), "{several}");
    site.qb.ok(&["alert", "ack", RULE, "--on", "node-4", "-y"])?;
    site.qb.ok(&["alert", "silence", "--on", "NODE-5", "--for", "2h", "--reason", "new <disk>", "-y"])?;

    // Any voter may lead next, and each copies the leader's list about once a second.
    eventually(GROWN, "all voters have stored the alerts", || {
        let has_stored = |agent: &&Agent| {
            let bytes = std::fs::read(agent.state.join("alerts")).unwrap_or_default();
            ["node-4", "node-5"].iter().all(|node| String::from_utf8_lossy(&bytes).contains(node))
        };
        let voters = site.view()?.voters;
        let voters: Vec<&Agent> =
            site.agents.iter().filter(|agent| voters.iter().any(|v| v.host == agent.spec.name)).collect();
        // Until each zone has one, a seat may move to a node that has not stored them.
        let zones: BTreeSet<&str> = voters.iter().map(|agent| agent.spec.zone.as_str()).collect();
        ensure!(voters.len() == 3 && zones.len() == 3, "{} voters in {zones:?}", voters.len());
        let stored = voters.into_iter().filter(has_stored).count();
        ensure!(stored == 3, "{stored}");
        Ok(())
    })?;
    site.stop()?;
    let (token, scraped) = (site.dir.join("token"), SocketAddr::from((site.agents[3].spec.address, 9464)));
    std::fs::write(&token, format!("\u{feff}{TOKEN}\r\n"))?;
    std::fs::set_permissions(&token, std::os::unix::fs::PermissionsExt::from_mode(0o600))?;
    site.agents[3]
        .options
        .extend([format!("--metrics={scraped}"), format!("--metrics-token={}", token.display())]);
    site.start()?;
    alert(site, "node-4", |now| {
        now["since"] == first["since"] && now["acknowledged_by"].is_string() && now["silenced"].is_null()
    })?;
    alert(site, "node-5", |alert| alert["silenced"]["reason"] == "new <disk>")?;
    prometheus(scraped)?;
    maintenance(site)?;
    site.qb.ok(&["alert", "unsilence", "--on", "node-5", "-y"])?;
    alert(site, "node-5", |alert| alert["silenced"].is_null())?;
    site.qb.ok(&["alert", "threshold", RULE, "--warning", "100", "--critical", "100", "-y"])?;
    alert(site, "node-4", |now| now["since"] == first["since"] && now["resolved"].is_u64()).map(drop)
}

#[test]
fn alerts_and_orders_about_them_outlive_a_restart_of_all_agents() {
    let mut fixture = authorized(88).expect("a site starts");
    let result = story(&mut fixture.site);
    or_logs(&fixture, result);
}
