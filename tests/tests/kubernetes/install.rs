//! A new user's first minutes, with their figures: from the install line to a running pod on a fresh Debian 13.

use std::time::Instant;

use anyhow::Result;
use qb_tests::fleet::{ENTER, Packages};
use qb_tests::lab::{Host, Kind, Lab, Release};
use qb_tests::publish::Publisher;
use serde_json::json;

use super::up;

fn measure(lab: &Lab, host: &Host) -> Result<()> {
    let publisher = Publisher::new()?;
    publisher.publish(&Packages::find()?.dir, "qb", "")?;
    let _server = publisher.serve(lab)?;
    let mirror = up::mirror(lab, host)?;

    let begun = Instant::now();
    let line = format!("curl -fsSL {}/install.sh | sh", publisher.url("qb"));
    host.exec_within(ENTER, &["sh", "-c", &line])?.ended(0)?;
    let installed = begun.elapsed();
    up::qb(host, &up::command(&mirror))?.ended(0)?;
    let ready = begun.elapsed();
    up::resolves(host, host)?;
    let figure = json!({
        "figure": "install line to a running pod", "kubernetes": mirror.version,
        "install_s": installed.as_secs(), "qb_up_s": (ready - installed).as_secs(), "total_s": begun.elapsed().as_secs(),
    });
    println!("{figure}");
    Ok(())
}

#[test]
fn the_install_line_leads_to_a_running_pod() -> Result<()> {
    let lab = Lab::create("t-line")?;
    let host = lab.boot([1], &Kind { kubernetes: true, ..Kind::of(Release::Trixie) })?.remove(0);
    measure(&lab, &host).map_err(|e| anyhow::anyhow!("{}\n{e:#}", lab.journals(40)))
}
