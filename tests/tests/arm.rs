//! A site of both architectures: the agent for arm64 runs under qemu-user beside this machine's. `just test-arm`.

use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use anyhow::{Result, ensure};
use qb_tests::binaries::Binaries;
use qb_tests::fleet::beside;
use qb_tests::site::{Layout, Site};
use qb_tests::wait::eventually;
use serde_json::Value;

/// How long anything may take under emulation.
const LIMIT: Duration = Duration::from_secs(120);
/// Where Debian's `libc6-arm64-cross` has its libraries.
const LIBRARIES: &str = "/usr/aarch64-linux-gnu";

#[test]
fn machines_of_both_architectures_agree_on_one_state() -> Result<()> {
    let dir = tempfile::Builder::new().prefix("qb").tempdir()?;
    let program = beside("QB_ARM_DIR", "portable-aarch64")?.join("qb-agent");
    ensure!(program.is_file(), "{} is missing: just test-arm", program.display());
    let emulated = dir.path().join("qb-agent");
    std::fs::write(
        &emulated,
        format!("#!/bin/sh\nexec qemu-aarch64 -L {LIBRARIES} '{}' \"$@\"\n", program.display()),
    )?;
    std::fs::set_permissions(&emulated, std::fs::Permissions::from_mode(0o755))?;
    let layout = Layout { dir: dir.path().join("s"), name: "lyon".into(), net: [127, 0, 60] };
    let mut site = Site::open_of(&layout, &Binaries::find()?, 3)?;
    site.agent("node-3")?.program = emulated;
    site.ports_free()?;
    site.create()?;
    story(&mut site).map_err(|e| anyhow::anyhow!("{}\n{e:#}", site.tails(25)))
}

fn story(site: &mut Site) -> Result<()> {
    site.start()?;
    eventually(LIMIT, "all knock", || {
        ensure!(site.nodes()?.len() == 3);
        Ok(())
    })?;
    site.qb.ok(&["node", "authorize", "--waiting", "-y"])?;
    eventually(LIMIT, "all vote", || {
        ensure!(site.view()?.voters.len() == 3);
        Ok(())
    })?;
    let node: Value = site.qb.json(&["node", "show", "node-3"])?;
    ensure!(node["facts"]["arch"] == "aarch64", "{node}");

    let doors = [site.agent("node-2")?.socket(), site.agent("node-3")?.socket()];
    eventually(LIMIT, "the founder has signed that three vote", || {
        for door in &doors {
            let shown: Value = qb_tests::http::get(door, "/v1/sites/lyon/attestation")?;
            ensure!(shown["voters"].as_array().is_some_and(|links| !links.is_empty()), "{shown}");
        }
        site.qb.ok(&["site", "verify"])
    })?;

    // From here on nothing is written or signed without the machine with ARM.
    site.agent("node-1")?.kill();
    site.qb.ok(&["node", "label", "node-3", "cpu=arm", "-y", "--wait=2m"])?;
    let backup = site.dir.join("site.backup");
    // A backup is a state whose hash a majority of the voters has signed.
    eventually(LIMIT, "both sign the same state", || {
        site.qb.ok(&["site", "backup", &backup.to_string_lossy(), "--no-passphrase"])
    })?;
    let own: Value = qb_tests::http::get(&site.agent("node-3")?.socket(), "/v1/sites/lyon/nodes/node-3")?;
    ensure!(own["labels"].to_string().contains("arm"), "{own}");
    Ok(())
}
