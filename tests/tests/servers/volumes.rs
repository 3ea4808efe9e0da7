//! restic's repositories at real servers, through the code that agents use.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use qb_model::standing::Target;
use qb_targets::Store;
use qb_targets::restic::{Repositories, Repository, Server as Bridge};
use qb_tests::servers::Server;

const NAME: &str = "lyon-01010101.volumes-prod.0202020202020202-0303030303030303";

fn restic(bridge: &Bridge, dir: &Path, args: &str) -> Result<String> {
    let repository = format!("rest:http://qb:{}@127.0.0.1:{}/0/", bridge.token, bridge.port);
    let mut command = Command::new("restic");
    command.env("RESTIC_REPOSITORY", repository).env("RESTIC_PASSWORD", "invented").current_dir(dir);
    let output = command.arg("--no-cache").args(args.split(' ')).output()?;
    ensure!(
        output.status.success(),
        "restic {args}: {} {:?}",
        String::from_utf8_lossy(&output.stderr),
        bridge.error(0)
    );
    Ok(String::from_utf8(output.stdout)?)
}

fn story(server: &Server, lock_days: u16) -> Result<()> {
    let (dir, runtime) = (tempfile::tempdir()?, tokio::runtime::Runtime::new()?);
    let (url, trust) = (server.url.clone(), server.trust.lines().map(str::to_owned).collect());
    let target = Target {
        name: "far".parse()?,
        url,
        region: String::new(),
        trust,
        kib_per_s: 0,
        lock_days,
        writers: Vec::new(),
    };
    let repository =
        Repository::at(&Repositories::new(Store::open(&target, &server.secret)?, dir.path().into()), NAME);
    ensure!(runtime.block_on(repository.prepare())? && runtime.block_on(repository.siblings())?.is_empty());
    let bridge = runtime.block_on(Bridge::start(vec![repository.clone()]))?;
    let (run, mut content) = (|args| restic(&bridge, dir.path(), args), vec![0; 3 << 20]);
    run("init")?;
    for _ in 0..2 {
        getrandom::fill(&mut content).map_err(|e| anyhow::anyhow!("{e}"))?;
        fs::write(dir.path().join("rows"), &content)?;
        run("backup rows")?;
    }
    run("forget --keep-last=1 --prune")?;
    run("check --read-data")?;
    ensure!(run("list snapshots --quiet")?.lines().count() == 1, "the old snapshot is still listed");
    run("restore latest --target=back")?;
    ensure!(fs::read(dir.path().join("back/rows"))? == content, "the restored file differs");
    ensure!(!runtime.block_on(repository.prepare())? && runtime.block_on(repository.siblings())? == [NAME]);
    Ok(())
}

#[test]
fn restic_backs_up_prunes_and_restores_at_each_kind_of_server() -> Result<()> {
    let (dir, at) = (tempfile::tempdir()?, |port| ([127, 0, 178, 1], port).into());
    story(&Server::minio(&dir.path().join("minio"), at(9000))?, 1)?;
    story(&Server::garage(&dir.path().join("garage"), at(3900))?, 0)?;
    story(&Server::ssh(&dir.path().join("ssh"), at(2222))?, 0)
}
