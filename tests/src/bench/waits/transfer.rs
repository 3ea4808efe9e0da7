//! The bytes that reach a site for a new release of Kubernetes or of the agent, when it has an earlier one.
//!
//! Each pair of releases gets a new site of one agent on loopback, since the shared site keeps what is pushed to it.
//! The push goes through a relay, and all that the relay sends is counted. Bytes do not vary, so any number of rounds
//! takes one push.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Result, ensure};
use serde_json::json;

use super::site::Site;
use crate::bench::{LIMIT, ms, print};
use crate::binaries::Binaries;
use crate::kubernetes::{Version, ensure_folder};
use crate::meter::Meter;
use crate::relay::Relay;
use crate::releases;
use crate::site::Layout;
use crate::wait::eventually;

/// Two patch releases that the laboratory can build.
const PATCHES: [&str; 2] = ["v1.34.0", "v1.34.3"];
/// The port of the relay.
const RELAY_PORT: u16 = 18_408;
/// The port of the meter in front of it.
const METER_PORT: u16 = 18_409;

/// What a bundle is built from.
struct Release {
    version: String,
    folder: PathBuf,
}

pub(super) fn measure(site: &Site, _rounds: u32) -> Result<()> {
    let at = |port: u16| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let meter = Meter::start(at(METER_PORT), at(RELAY_PORT))?;
    let kubernetes = |version: Version| -> Result<Release> {
        Ok(Release { version: version.to_string(), folder: ensure_folder(&site.lab, version)? })
    };
    for [old, new] in [[PATCHES[0].parse()?, PATCHES[1].parse()?], Version::pair()?] {
        push_after(&meter, "kubeadm", &kubernetes(old)?, &kubernetes(new)?)?;
    }
    // Without an older release, that says what it skips.
    let Some(agents) = releases::upgrade()? else { return Ok(()) };
    let [old, new] =
        [agents.old, agents.new].map(|of| Release { version: of.version, folder: of.binaries.dir });
    push_after(&meter, "agent", &old, &new)
}

/// Pushes the second release to a site that has the first, and prints what that took.
fn push_after(meter: &Meter, driver: &str, old: &Release, new: &Release) -> Result<()> {
    let (dir, binaries) =
        (tempfile::Builder::new().prefix("qb-bench-").tempdir()?, Binaries::find()?.with_relay()?);
    let relay = Relay::open_behind(dir.path(), RELAY_PORT, METER_PORT, &binaries)?;
    let layout = Layout { dir: dir.path().to_owned(), name: "far".to_owned(), net: [127, 0, 9] };
    let mut site = crate::site::Site::open_of(&layout, &binaries, 1)?;
    site.ports_free()?;
    site.create_at(&relay)?;
    site.start()?;
    site.qb.ok(&["relay", "register", &relay.url(), "--org", "bench", "-y"])?;
    eventually(LIMIT, "the agent knocks", || {
        ensure!(site.nodes()?.len() == 1, "it does not");
        Ok(())
    })?;
    site.qb.ok(&["node", "authorize", "node-1", "-y"])?;
    let key = site.qb.ok(&["key", "export-public", "far-publisher"])?.stdout;
    site.qb.ok(&["bundle", "trust", "-y", "own", key.trim()])?;

    let file = dir.path().join("new.qbb").display().to_string();
    let build = |release: &Release| -> Result<u64> {
        let (from, version) = (release.folder.display().to_string(), release.version.as_str());
        site.qb.ok(&[
            "bundle",
            "build",
            "--driver",
            driver,
            "--version",
            version,
            "--from",
            &from,
            "-o",
            &file,
        ])?;
        Ok(std::fs::metadata(&file)?.len())
    };
    build(old)?;
    let begun = Instant::now();
    site.qb.ok(&["bundle", "push", &file])?;
    let at_socket = begun.elapsed();
    std::fs::remove_file(&file)?;

    let (size, door) = (build(new)?, format!("--door=relay:{}", relay.url()));
    eventually(LIMIT, "the relay reaches the site", || {
        let listed = site.qb.ok(&[&door, "bundle", "list", "-o", "name"])?.stdout;
        ensure!(!listed.trim().is_empty(), "it lists no bundle");
        Ok(())
    })?;
    let (begun, mut said) = (Instant::now(), String::new());
    let sent = meter.count(|| site.qb.ok(&[&door, "bundle", "push", &file]).map(|ran| said = ran.stderr))?;
    // The programs in a bundle of the agent are compressed already.
    let program = |name: &str| std::fs::metadata(new.folder.join(name)).map(|file| file.len());
    let files = if driver == "agent" { program("qb-agent")? + program("qb-exec")? } else { size };
    print(
        "transfer",
        &json!({ "of": driver, "site_has": old.version, "pushed": new.version,
            "files_mib": files >> 20, "bundle_mib": size >> 20,
            "sent_mib": sent >> 20, "sent_over_bundle": (sent as f64 / size as f64 * 1e3).round() / 1e3,
            "through_relay_ms": ms(begun.elapsed()), "first_at_socket_ms": ms(at_socket),
            "qb_said": said.lines().find(|line| line.starts_with("Sent ")) }),
    )
}
