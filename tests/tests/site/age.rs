//! A history of four days, in which every person, key and machine is replaced twice. `just test-age` runs the same on ten years.

use anyhow::{Result, ensure};
use qb_tests::age::{Age, CLUSTER, FLEET};
use qb_tests::binaries::Binaries;
use qb_tests::command::Qb;
use qb_tests::many_sites::await_nodes;
use qb_tests::site::{Layout, Site};
use qb_tests::wait::eventually;

use super::people::shell;
use super::{SOON, waiting};

fn age() -> Age {
    Age::chosen().unwrap_or_else(|| Age::new("4d"))
}

fn goes_on(site: &mut Site) -> Result<()> {
    age().create_site(site)?;
    site.start()?;
    waiting(site, 1)?;
    site.qb.ok(&["node", "authorize", "--waiting", "-y"])?;
    await_nodes(site, "pool", SOON)?;
    eventually(SOON, "both doors are proved", || site.qb.ok(&["site", "verify"]))?;
    shell(
        site,
        &format!("qb cluster addon list {CLUSTER} | grep app-4; qb site backup lyon.backup --no-passphrase"),
    )?;
    let verify = ["audit", "verify", "-o", "json"];
    let audit = site.qb.run_within(30 * SOON, &verify, std::process::Stdio::null())?.ended(0)?.json()?;
    ensure!(audit["complete"] == true, "{audit}");
    Ok(())
}

#[test]
fn an_old_site_takes_a_machine_and_proves_its_whole_history() -> Result<()> {
    let dir = tempfile::Builder::new().prefix("qb").tempdir()?;
    let layout = Layout { dir: dir.path().join("s"), name: "lyon".into(), net: [127, 253, 0] };
    let mut site = Site::open_of(&layout, &Binaries::find()?, 2)?;
    goes_on(&mut site).inspect_err(|_| eprintln!("{}", site.tails(15)))
}

#[test]
fn a_new_computer_verifies_an_old_fleet_and_gives_an_order() -> Result<()> {
    let (dir, binaries) = (tempfile::Builder::new().prefix("qb").tempdir()?, Binaries::find()?.with_relay()?);
    let relay = age().open_relay(dir.path(), [18_474; 2], &binaries)?;
    let qb = Qb { program: binaries.qb, config: dir.path().join("config.toml"), roots: None, kubectl: None };
    age().use_fleet(&qb, &relay)?;
    let (made, status) = (age().description(FLEET)?, qb.run(&["fleet", "status", "-o", "json"])?.json()?);
    let reported = status["sites"].as_array().into_iter().flatten().filter(|site| site["report"].is_object());
    ensure!(made["sites"] == reported.count(), "{}", status["counts"]);
    let order = qb.json(&["node", "label", "node-1", "a=b", "--all-sites", "-y", "--no-wait"])?;
    ensure!(order["order"].as_u64() >= made["entries"].as_u64(), "{order}");
    Ok(())
}
