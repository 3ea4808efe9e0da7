//! Backups of a volume: restic through the agent's code to a share, beside restic alone to the same disk. The node writes to
//! the share itself, so the mesh is not measured.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_targets::Store;
use qb_targets::restic::{Repositories, Repository, Server};
use serde_json::json;

const NAME: &str = "bench-01010101.volumes-prod.0202020202020202-0303030303030303";
/// MiB of each file of the volume. One MiB of each changes.
const FILE_MIB: u64 = 100;

/// The most memory that a process has had, in MiB.
fn peak_mib(process: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let kib =
        status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB")?.parse().ok());
    kib.unwrap_or(0_u64) >> 10
}

/// Runs restic in a folder. Returns its seconds and its peak memory in MiB.
fn restic(dir: &Path, repository: &str, args: &str) -> Result<(f64, u64)> {
    rustix::fs::sync();
    let (mut command, begun, mut peak) = (Command::new("restic"), Instant::now(), 0);
    command.env("RESTIC_REPOSITORY", repository).env("RESTIC_PASSWORD", "invented").current_dir(dir);
    let started = command.arg("--cache-dir=cache").args(args.split(' ')).stdout(Stdio::null()).spawn();
    let mut child = started.context("restic is missing: `.ci/setup restic` installs it")?;
    loop {
        if let Some(status) = child.try_wait()? {
            ensure!(status.success(), "restic {args} ended with {status}");
            return Ok(((begun.elapsed().as_secs_f64() * 100.0).round() / 100.0, peak));
        }
        peak = peak.max(peak_mib(&child.id().to_string()));
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn bytes_below(folder: &Path) -> Result<u64> {
    let size = |entry: fs::DirEntry| {
        if entry.file_type()?.is_dir() { bytes_below(&entry.path()) } else { Ok(entry.metadata()?.len()) }
    };
    fs::read_dir(folder)?.map(|entry| size(entry?)).sum()
}

fn random_mib() -> Result<Vec<u8>> {
    let mut piece = vec![0; 1 << 20];
    getrandom::fill(&mut piece).map_err(|e| anyhow!("{e}"))?;
    Ok(piece)
}

/// Prints one line for each size in GiB and each way. It needs three times that size in the temporary folder.
///
/// # Errors
/// restic is missing or fails, or the disk is full.
pub fn run(sizes: &[u64]) -> Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    for gib in sizes {
        let temp = tempfile::Builder::new().prefix("qb-bench-").tempdir()?;
        let (dir, mib) = (temp.path(), gib << 10);
        ["volume", "qb"].iter().try_for_each(|name| fs::create_dir(dir.join(name)))?;
        let mut files = Vec::new();
        for start in (0..mib).step_by(FILE_MIB as usize) {
            let mut file = File::create(dir.join(format!("volume/{start}")))?;
            for _ in start..mib.min(start + FILE_MIB) {
                file.write_all(&random_mib()?)?;
            }
            files.extend((start + FILE_MIB <= mib).then_some(file));
        }
        let holder = Repositories::new(Store::folder(dir.join("qb")), dir.into());
        let server = runtime.block_on(Server::start(vec![Repository::at(&holder, NAME)]))?;
        let ways = [
            ("restic", "restic".to_owned()),
            ("qb", format!("rest:http://qb:{}@127.0.0.1:{}/0/", server.token, server.port)),
        ];
        let mut first = Vec::new();
        for (name, repository) in &ways {
            restic(dir, repository, "init")?;
            first.push((restic(dir, repository, "backup volume")?, bytes_below(&dir.join(name))?));
        }
        for file in files {
            file.write_all_at(&random_mib()?, (FILE_MIB / 2) << 20)?;
        }
        for (_, repository) in &ways {
            restic(dir, repository, "backup volume")?;
        }
        fs::remove_dir_all(dir.join("volume"))?;
        for ((name, repository), ((first_s, first_mib), bytes)) in ways.iter().zip(first) {
            let added = bytes_below(&dir.join(name))?.saturating_sub(bytes);
            let (restore_s, restore_mib) = restic(dir, repository, "restore latest --target=back")?;
            ensure!(bytes_below(&dir.join("back"))? == mib << 20, "the restored volume has another size");
            fs::remove_dir_all(dir.join("back"))?;
            let figures = json!({
                "by": name, "gib": gib, "first_backup_s": first_s, "added_after_1_percent_mib": added >> 20, "restore_s": restore_s,
                "restic_peak_mib": first_mib.max(restore_mib), "agent_peak_mib": (*name == "qb").then(|| peak_mib("self")),
            });
            super::print("volumes", &figures)?;
        }
    }
    Ok(())
}
