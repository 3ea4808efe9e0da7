//! Members find one another by what others tell them: the seeds of the enrolment file are for the first knock.

use std::net::TcpListener;

use anyhow::{Context as _, Result, ensure};
use qb_tests::http;
use qb_tests::site::Site;
use qb_tests::wait::eventually;
use serde_json::Value;

use super::{SOON, authorized, grown, or_logs};

#[test]
fn a_node_is_present_between_rare_reports_and_comes_back_though_every_seed_is_dead() {
    let mut fixture = authorized(80).expect("a site starts");
    let site = &mut fixture.site;
    let result = grown(site)
        .and_then(|_| rare_reports(site))
        .and_then(|()| seeds_dead(site))
        .and_then(|()| founder_dials(site));
    or_logs(&fixture, result);
}

/// A voter that does not lead gets a node's figures rarely, and shows it as present all the while.
fn rare_reports(site: &mut Site) -> Result<()> {
    // The figure that was shown last, and the greatest age of the report while it was.
    let mut shown: Option<(u64, u64)> = None;
    eventually(SOON * 2, "the figures skip more time than a node may be silent", || {
        let nodes = site.nodes()?;
        let named = |roles: &[&str]| nodes.iter().find(|node| node.roles == roles).context("no such node");
        let (voter, follower) = (named(&["voter"])?, named(&[])?);
        let seen: Vec<Value> = http::get(&site.agent(&voter.name)?.socket(), &site.path("/nodes"))?;
        let seen = seen.iter().find(|node| node["id"] == follower.id).context("it is not listed")?;
        let figure = |name: &str| seen[name].as_u64().context("it has not reported");
        let (uptime, age) = (figure("uptime_s")?, figure("report_age_ms")?);
        let (before, oldest) = shown.unwrap_or((uptime, age));
        shown = Some((uptime, if uptime == before { oldest.max(age) } else { age }));
        ensure!(
            uptime >= before + 8 && oldest < 5_000,
            "from {before} to {uptime} s, at most {oldest} ms old"
        );
        Ok(())
    })
}

fn seeds_dead(site: &mut Site) -> Result<()> {
    let (stored, other) = (site.agent("node-1")?.state.join("membership"), mesh_address(site, "node-3")?);
    eventually(SOON, "the founder has stored where others are", || {
        ensure!(String::from_utf8_lossy(&std::fs::read(&stored)?).contains(&other), "not yet");
        Ok(())
    })?;
    // The first two agents are the seeds. What else a node knows of the others, it was told.
    let friend = site.nodes()?.into_iter().find(|n| n.name == "node-3").context("node-3 is listed")?.id;
    for host in ["node-1", "node-2", "node-5"] {
        site.agent(host)?.kill();
    }
    let log = site.agent("node-5")?.log.clone();
    let before = std::fs::read_to_string(&log)?.len();
    site.start_one("node-5")?;
    eventually(SOON, "it is connected to another member", || {
        let text = std::fs::read_to_string(&log)?;
        ensure!(text[before..].contains(&format!("peer connected node={friend}")), "not yet");
        Ok(())
    })
}

fn mesh_address(site: &mut Site, host: &str) -> Result<String> {
    Ok(format!("{}:7443", site.agent(host)?.spec.address))
}

/// The founder was never admitted by anybody, and has always voted. After a start it does not wait to be dialled.
fn founder_dials(site: &mut Site) -> Result<()> {
    site.kill();
    let other = TcpListener::bind(mesh_address(site, "node-3")?)?;
    other.set_nonblocking(true)?;
    site.start_one("node-1")?;
    eventually(SOON, "the founder dials another member", || Ok(other.accept().map(drop)?))
}
