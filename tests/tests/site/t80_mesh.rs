//! Members find one another by what others tell them: the seeds of the enrolment file are for the first knock.

use std::net::TcpListener;

use anyhow::{Context as _, Result, ensure};
use qb_tests::site::Site;
use qb_tests::wait::eventually;

use super::{SOON, authorized, grown, told};

#[test]
fn a_node_comes_back_though_every_seed_is_dead() {
    let mut fixture = authorized(80).expect("a site starts");
    let result = seeds_dead(&mut fixture.site).and_then(|()| founder_dials(&mut fixture.site));
    told(&fixture, result);
}

fn seeds_dead(site: &mut Site) -> Result<()> {
    grown(site)?;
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
