//! Copies of a cluster's backups outlive the cluster and their signer, every door finds them, and forged ones do not count.
//! A rehearsal takes no backups, so the copies are put on the disks as agents of 0.2.0 stored them.

use std::fs::{self, File};
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use qb_drivers::bundle::{ANY_ARCH, ArtifactKind, Label, Place, Tally, peek};
use qb_model::dsse::SecretKey;
use qb_model::{Digest, Millis};
use qb_tests::site::Site;
use qb_tests::wait::eventually;

use super::{SOON, authorized, cluster_is, grown, or_logs};

const HOUR_MS: u64 = 3_600_000;
const CONTROL_PLANE: &str = "node-2";
const WORKER: &str = "node-3";
const HOLDER: &str = "node-4";

#[test]
fn copies_outlive_their_cluster_and_forged_ones_do_not_count() {
    let mut fixture = authorized(129).expect("a site starts");
    let result = story(&mut fixture.site);
    or_logs(&fixture, result);
}

/// A copy that a node has signed, with its digest. Its content is its time.
pub(super) fn copy(site: &mut Site, signer: &str, cluster: &str, taken: u64) -> Result<(Digest, Vec<u8>)> {
    let seed = fs::read(site.agent(signer)?.state.join("identity/node.key"))?;
    let key = SecretKey::from_bytes(seed.as_slice().try_into()?);
    let (content, mut tally) = (taken.to_string().into_bytes(), Tally::default());
    let place = Place { path: "backup".parse()?, executable: false };
    tally.add("backup".parse()?, ArtifactKind::File(place), None, &mut content.as_slice())?;
    let label = Label {
        name: cluster.parse()?,
        driver: qb_backup::DRIVER.parse()?,
        version: "1.36.2".parse()?,
        channel: "stable".parse()?,
        arch: ANY_ARCH.to_owned(),
        created_ms: Millis(taken),
        min_agent: "0.2.0".parse()?,
    };
    let bytes = [tally.finish(label)?.sign(&[&key]), content].concat();
    Ok((peek(&bytes)?.0, bytes))
}

/// Puts a file into a node's store, as if it had arrived that many hours ago.
fn put(site: &mut Site, node: &str, (digest, bytes): &(Digest, Vec<u8>), hours: u64) -> Result<PathBuf> {
    let path = site.agent(node)?.state.join(format!("blobs/{digest}.qbb"));
    fs::write(&path, bytes)?;
    let arrived = SystemTime::now() - Duration::from_millis(hours * HOUR_MS);
    File::options().write(true).open(&path)?.set_modified(arrived)?;
    Ok(path)
}

/// Restarts a node, and waits until it has deleted unused bundles.
fn restart(site: &mut Site, node: &str) -> Result<()> {
    site.agent(node)?.stop()?;
    let unused = put(site, node, &(Digest([0xff; 32]), Vec::new()), 48)?;
    site.start_one(node)?;
    eventually(SOON, "unused bundles are deleted", || {
        ensure!(!unused.exists(), "not yet");
        Ok(())
    })
}

/// Waits until a door that holds nothing lists exactly this copy.
fn is_listed_alone(site: &mut Site, digest: &Digest) -> Result<()> {
    let door = format!("unix:{}", site.agent("node-1")?.socket().display());
    eventually(SOON, "another door lists the true copy alone", || {
        let listed = site.qb.ok(&["--door", &door, "backup", "list", "-o", "name"])?.stdout;
        ensure!(listed.trim() == digest.to_string(), "{listed}");
        Ok(())
    })
}

fn story(site: &mut Site) -> Result<()> {
    site.qb.ok(&["cluster", "create", "prod", "-y"])?;
    site.qb.ok(&["cluster", "attach", "prod", "--control-plane", CONTROL_PLANE, WORKER, "-y"])?;
    cluster_is(site, "prod", "ready")?;
    grown(site)?;
    let now = u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?;
    let real = copy(site, CONTROL_PLANE, "prod", now)?;
    let file = put(site, HOLDER, &real, 48)?;
    let newer = copy(site, WORKER, "prod", now + HOUR_MS)?;
    put(site, HOLDER, &newer, 0)?;
    for (cluster, taken) in [("prod", now + 1), ("invented", now - HOUR_MS)] {
        let forged = copy(site, WORKER, cluster, taken)?;
        put(site, WORKER, &forged, 0)?;
    }
    // More bundles than a report has room for, all of which come before the copy.
    for n in 0..40 {
        let mut digest = [0; 32];
        digest[31] = n;
        put(site, HOLDER, &(Digest(digest), Vec::new()), 0)?;
    }
    restart(site, WORKER)?;
    restart(site, HOLDER)?;
    is_listed_alone(site, &real.0)?;

    site.qb.ok(&["cluster", "delete", "prod", "--confirm", "prod"])?;
    site.qb.ok(&["node", "revoke", CONTROL_PLANE, "--confirm", CONTROL_PLANE])?;
    restart(site, HOLDER)?;
    ensure!(file.exists(), "the last copy was deleted");
    is_listed_alone(site, &real.0)?;

    let door = format!("unix:{}", site.agent("node-1")?.socket().display());
    let table = site.qb.ok(&["--door", &door, "backup", "list"])?.stdout;
    let row = table.lines().find(|line| line.starts_with("prod")).context("no row")?;
    let saved = site.dir.join("prod.backup");
    for name in [row.split_whitespace().last().context("no id")?, "latest", &real.0.to_string()] {
        site.qb.ok(&["--door", &door, "backup", "save", name, "-o", &saved.to_string_lossy()])?;
        ensure!(fs::read_to_string(&saved)? == now.to_string(), "{name} is another backup");
        fs::remove_file(&saved)?;
    }
    // Orders about a copy need its verified manifest, also after its cluster and its signer are gone.
    let id = row.split_whitespace().last().context("no id")?;
    let unconfirmed = site.qb.run(&["--door", &door, "backup", "delete", "latest"])?.ended(2)?;
    ensure!(unconfirmed.stderr.contains(&format!("--confirm {id}")), "{}", unconfirmed.stderr);
    Ok(())
}
