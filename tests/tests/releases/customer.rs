//! The script that a customer wrote against each release, with the programs of that release and with these.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use qb_tests::binaries::Binaries;
use qb_tests::process::{self, Process};
use qb_tests::releases;
use qb_tests::site::{Layout, Site};
use qb_tests::surface;
use qb_tests::wait::eventually;

/// How long the script may take.
const LIMIT: Duration = Duration::from_secs(180);
/// Machines of the site.
const MACHINES: u8 = 3;

/// Runs the script of a release with these programs; machines at 127.0.`net`.* start when it has made their enrolment file.
fn run(version: &str, binaries: &Binaries, net: u8) -> Result<()> {
    let dir = tempfile::Builder::new().prefix("qb").tempdir()?;
    let layout = Layout { dir: dir.path().join("s"), name: "lyon".into(), net: [127, 0, net] };
    let mut site = Site::open_of(&layout, binaries, MACHINES)?;
    site.ports_free()?;
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("releases").join(version).join("customer.sh");
    let first = site.agents.first().context("a site has machines")?;
    let programs = binaries.qb.parent().context("programs lie in a folder")?;
    let path = std::env::var("PATH").unwrap_or_default();
    let set = [
        format!("PATH={}:{path}", programs.display()),
        format!("QB_CONFIG={}", site.qb.config.display()),
        format!("SEED={}:7444", first.spec.address),
        format!("DOOR={}", first.socket().display()),
        format!("FILE={}", site.enrolment.display()),
        "sh".to_owned(),
        script.display().to_string(),
    ];
    let log = site.dir.join("customer.log");
    let mut running = Process::spawn(Path::new("/usr/bin/env"), &set, &log)?;
    let made = eventually(LIMIT, "the enrolment file is there", || {
        ensure!(running.ended().is_some() || site.enrolment.is_file());
        Ok(())
    });
    let ended = made.and_then(|()| site.start()).and_then(|()| running.wait(LIMIT));
    let told = || format!("{}\n{}", process::tail(&log, 30), site.tails(5));
    ensure!(ended.with_context(told)?.success(), "it fails with {}:\n{}", programs.display(), told());
    Ok(())
}

#[test]
fn a_script_of_every_release_works() {
    let binaries = Binaries::find().and_then(Binaries::with_relay).expect("the programs");
    for version in surface::recorded().expect("the records of releases").keys() {
        run(version, &binaries, 183).unwrap_or_else(|e| panic!("the script of {version}: {e:#}"));
    }
}

/// So that the test above is about what there was, and not about what somebody wishes there had been.
#[test]
fn each_works_with_the_release_that_it_was_written_against() {
    for version in surface::recorded().expect("the records of releases").keys() {
        let Some(packages) = surface::released(version) else { return };
        let binaries = releases::programs(&packages).expect("the packages of the release");
        run(version, &binaries, 184).unwrap_or_else(|e| panic!("the script of {version}: {e:#}"));
    }
}
