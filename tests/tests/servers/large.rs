//! A copy of several parts passes from a machine's store to another machine, to a locked bucket, and back. `QB_COPY_MIB`
//! sets its size. A rehearsal takes no backups, so the copy is put on the disk as its control plane node would store it.

use std::fs::{self, File};
use std::io::{self, Read, Write as _};
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use qb_drivers::bundle::{ANY_ARCH, ArtifactKind, Label, Place, Tally, peek};
use qb_model::Millis;
use qb_model::dsse::SecretKey;
use qb_tests::servers::Server;
use qb_tests::site::Site;
use qb_tests::wait::eventually;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::buckets::Bucket;
use super::{SOON, ok, place, qb};

fn content(mib: u64) -> impl Read {
    b"qb-backup/1\n".chain(io::repeat(7).take(mib << 20))
}

fn digest(mut from: impl Read) -> Result<Vec<u8>> {
    let (mut hash, mut piece) = (Sha256::new(), vec![0; 1 << 20]);
    loop {
        match from.read(&mut piece)? {
            0 => return Ok(hash.finalize().to_vec()),
            read => hash.update(&piece[..read]),
        }
    }
}

fn store(state: &Path, mib: u64) -> Result<()> {
    let key = SecretKey::from_bytes(fs::read(state.join("identity/node.key"))?.as_slice().try_into()?);
    let (place, mut tally) = (Place { path: "backup".parse()?, executable: false }, Tally::default());
    tally.add("backup".parse()?, ArtifactKind::File(place), None, &mut content(mib))?;
    let label = Label {
        name: "prod".parse()?,
        driver: qb_backup::DRIVER.parse()?,
        version: "1.36.2".parse()?,
        channel: "stable".parse()?,
        arch: ANY_ARCH.to_owned(),
        created_ms: Millis(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis().try_into()?),
        min_agent: "0.2.0".parse()?,
    };
    let (head, part) = (tally.finish(label)?.sign(&[&key]), state.join("copy"));
    let mut file = File::create(&part)?;
    file.write_all(&head)?;
    io::copy(&mut content(mib), &mut file)?;
    Ok(fs::rename(part, state.join(format!("blobs/{}.qbb", peek(&head)?.0)))?)
}

/// Waits until the writer has tried the target since it started, without an error, and reports such a copy.
fn reported(site: &Site, limit: Duration, is_wanted: impl Fn(&[Value]) -> bool) -> Result<Vec<Value>> {
    eventually(limit, "the target has its copies", || {
        let target = site.qb.json(&["backup", "target", "list"])?[0].take();
        let copies = target["copies"].as_array().context("no copies")?;
        ensure!(target["error"].is_null() && !target["checked"].is_null() && is_wanted(copies), "{target}");
        Ok(copies.clone())
    })
}

fn story(site: &mut Site) -> Result<()> {
    let mib = std::env::var("QB_COPY_MIB").map_or(Ok(17), |mib| mib.parse())?;
    let limit = SOON + Duration::from_secs(mib / 2);
    let server = Server::minio(&site.dir.join("minio"), ([127, 0, 222, 1], 9000).into())?;
    ok(site, "cluster create prod -y")?;
    ok(site, "cluster attach prod --control-plane node-2 -y")?;
    store(&site.agent("node-2")?.state, mib)?;
    eventually(SOON, "the copy is listed", || {
        ensure!(!ok(site, "backup list -o name")?.is_empty());
        Ok(())
    })?;
    let far = place(site, &server.url, &server.secret, &server.trust)?;
    qb(site, "backup target add -y --no-wait --from node-1 --lock-days 1 far", &far)?.ended(0)?;
    let has_cluster = |copies: &[Value]| copies.iter().any(|copy| copy["cluster"] == "prod");
    let copies = reported(site, limit, has_cluster)?;
    let memory = fs::read_to_string(format!("/proc/{}/status", site.agent("node-1")?.pid()?))?;
    println!("the writer's {}", memory.lines().find(|line| line.starts_with("VmHWM")).unwrap_or_default());

    let file = site.dir.join("prod.backup");
    for (words, more) in [("save latest", Vec::new()), ("fetch", [&far[..], &["prod".into()]].concat())] {
        qb(site, &format!("backup {words} -o {}", file.display()), &more)?.ended(0)?;
        ensure!(digest(File::open(&file)?)? == digest(content(mib))?, "{words} gives other bytes");
        fs::remove_file(&file)?;
    }

    // Old copies as 0.2.0 left them: hidden by a delete marker. One is still locked.
    let name = copies[0]["name"].as_str().and_then(|name| name.split('.').next()).context("no name")?;
    let [ended, locked] = ["01", "02"].map(|month| format!("{name}.site.2025{month}01T000000Z.backup"));
    let bucket = Bucket(&server, site.dir.join("minio"));
    bucket.put_locked(&locked, "qb-backup-of-site/1", 3_600)?;
    bucket.shell(&format!(
        "s3 {ended} -X PUT -d qb-backup-of-site/1; s3 {ended} -X DELETE; s3 {locked} -X DELETE"
    ))?;
    site.agent("node-1")?.stop()?;
    site.start_one("node-1")?;
    eventually(SOON, "a schedule is signed", || {
        ok(site, "backup schedule --hourly 1 --daily 1 --monthly 1 --confirm lyon")
    })?;
    let has = |copies: &[Value], name: &str| copies.iter().any(|copy| copy["name"] == name);
    reported(site, limit, |copies| has_cluster(copies) && has(copies, &locked) && !has(copies, &ended))?;
    let listed = qb(site, "backup fetch --cluster prod -o json", &far)?.json()?;
    let versions = listed[0]["versions"].as_array();
    ensure!(versions.is_some_and(|all| all.len() == 1), "a restart stored the copy again: {listed}");

    // The running writer stores a deleted copy again, and names a hidden one that the new schedule keeps.
    bucket.shell(&format!("s3 {} -X DELETE", listed[0]["name"].as_str().context("no name")?))?;
    ok(site, "backup schedule --monthly 3 -y")?;
    eventually(limit, "the deleted copy is stored again", || {
        let listed = qb(site, "backup fetch --cluster prod -o json", &far)?.json()?;
        let said = ok(site, "backup target list")?;
        ensure!(listed[0]["deleted"] == false && said.contains("deleted or overwritten"), "{listed} {said}");
        Ok(())
    })
}

#[test]
fn a_large_copy_reaches_a_locked_bucket_once() -> Result<()> {
    super::with_three_voters(222, story)
}
