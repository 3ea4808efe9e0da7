//! Restores volumes into new folders. A folder gets its name only when it is whole, and nothing that exists is written to.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::{fs, io};

use qb_model::action::VolumeRestore;
use qb_model::ids::Millis;
use serde::Deserialize;

use super::job::{FOLDER, Places, Report, RestoreJob};
use super::restic::{Restic, Snapshot};
use super::{OTHER_PASSWORD, OWN_PASSWORD, hooks};
use crate::host::Host;
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::service::progress::StepError;

/// In [`FOLDER`], what restic is writing.
const UNFINISHED: &str = "restoring";
/// Bytes that must stay free: etcd may be on the same disk.
const SPARE: u64 = 1 << 30;

/// The newest snapshot of each claim that an order selects, with the numbers of the places that have one of that time.
/// Then the same for claims that are left out. A snapshot that lacks files counts only if its claim has no other.
///
/// Unless it is named, a claim must be in one of the node's last two backups, of which the last may be unfinished. An older
/// one has been deleted since, or has moved to another node.
pub(super) fn choose<'a>(
    order: &VolumeRestore,
    all: &'a [(usize, Snapshot)],
) -> [Vec<Vec<&'a (usize, Snapshot)>>; 2] {
    let in_time = || all.iter().filter(|(_, it)| order.until_ms.is_none_or(|until| it.taken <= until));
    let times = BTreeSet::from_iter(in_time().map(|(_, it)| it.taken));
    let recent = times.iter().rev().take(2).min().copied().unwrap_or_default();
    let current = in_time().filter(|(_, it)| it.taken >= recent);
    let current = BTreeSet::from_iter(current.map(|(_, it)| it.claim.name.as_str()));
    let rank = |it: &Snapshot| (it.is_whole, it.taken);
    let mut newest = BTreeMap::<&str, Vec<&(usize, Snapshot)>>::new();
    for found in in_time().filter(|(_, it)| order.selects(&it.claim.name)) {
        let same = newest.entry(&found.1.claim.name).or_default();
        same.retain(|other| rank(&other.1) >= rank(&found.1));
        if same.iter().all(|other| rank(&other.1) == rank(&found.1)) {
            same.push(found);
        }
    }
    let is_wanted = |same: &Vec<&(usize, Snapshot)>| {
        same.iter().any(|(_, it)| current.contains(it.claim.name.as_str()) || it.claim.name == order.claims)
    };
    let (wanted, left) = newest.into_values().partition(is_wanted);
    [wanted, left]
}

/// What people must know about the files that a claim's snapshots lack, when `chosen` is restored.
fn lack(order: &VolumeRestore, chosen: &Snapshot, all: &[(usize, Snapshot)]) -> Option<String> {
    let name = &chosen.claim.name;
    if !chosen.is_whole {
        return Some(format!(
            "{name} has no whole backup: this one lacks files that vanished or could not be read."
        ));
    }
    let times = all.iter().filter(|(_, it)| it.claim.name == *name).map(|(_, it)| it.taken);
    let later = times
        .filter(|taken| *taken > chosen.taken && order.until_ms.is_none_or(|until| *taken <= until))
        .max()?;
    Some(format!(
        "The later backup of {name} from {} lacks files, and was not used. restic can read it.",
        utc(later)
    ))
}

fn utc(time: Millis) -> String {
    let time = i64::try_from(time.0).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    format!("{:.0}", time.unwrap_or_default())
}

pub(super) async fn run(host: &Host, job: &RestoreJob, places: &Places) -> Result<Report, StepError> {
    let mut report = Report { lines: hooks::settle(host).await?, ..Report::default() };
    let password = if job.order.repository.is_empty() { OWN_PASSWORD } else { OTHER_PASSWORD };
    let (places, mut all) = (Restic::all(host, places, password)?, Vec::new());
    for restic in &places {
        match restic.snapshots().await {
            Ok(found) => all.extend(found.into_iter().map(|snapshot| (restic.number, snapshot))),
            Err(why) => report.lines.push(format!("This place was not used: {why}")),
        }
    }
    let [wanted, left] = choose(&job.order, &all);
    for (_, Snapshot { claim, taken, .. }) in left.iter().filter_map(|same| same.first()) {
        let (name, taken) = (&claim.name, utc(*taken));
        report.lines.push(format!(
            "{name} was left out, since its last backup is from {taken}. Name it to restore it."
        ));
    }
    if wanted.is_empty() {
        report.problems.push("the repository has no backup that matches".to_owned());
    }
    for same in wanted {
        let mut errors = Vec::new();
        for (number, snapshot) in same {
            let (name, Some(restic)) = (&snapshot.claim.name, places.get(*number)) else { continue };
            match restore(restic, snapshot, &job.folder(&snapshot.claim)).await {
                Ok(()) => {
                    let (taken, place) = (utc(snapshot.taken), &restic.place.name);
                    report.lines.append(&mut errors);
                    report.lines.push(format!("The data of {name} as of {taken} was read from {place}."));
                    report.lines.extend(lack(&job.order, snapshot, &all));
                    report.restored.push(snapshot.claim.clone());
                    report.restored_as_of.push((name.clone(), snapshot.taken));
                    break;
                }
                Err(why) => errors.push(format!("cannot restore {name}: {why}")),
            }
        }
        report.problems.append(&mut errors);
    }
    host.dir.remove(&rel_path(OTHER_PASSWORD)?).map_err(|e| StepError::disk(OTHER_PASSWORD, &e))?;
    Ok(report)
}

fn make_private(folder: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)
}

fn remove(folder: &Path) -> io::Result<()> {
    fs::remove_dir_all(folder).or_else(|e| if e.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(e) })
}

async fn restore(restic: &Restic<'_>, snapshot: &Snapshot, folder: &str) -> Result<(), String> {
    #[derive(Deserialize)]
    struct Stats {
        total_size: u64,
    }
    let (root, disk) = (restic.host.root.path(), |error: io::Error| format!("/{FOLDER}: {error}"));
    let to = root.join(folder);
    if to.exists() {
        return Ok(());
    }
    make_private(to.parent().unwrap_or(root)).map_err(disk)?;
    let base = root.join(FOLDER).canonicalize().map_err(disk)?;
    let (unfinished, base) = (base.join(UNFINISHED), Dir::open(&base).map_err(disk)?);
    remove(&unfinished).map_err(disk)?;
    let need = restic.query::<Stats>(&["stats", &snapshot.id]).await?.total_size.saturating_add(SPARE);
    let free = base.free_bytes().map_err(disk)?;
    if free < need {
        return Err(format!("it needs {} MiB in /{FOLDER}, and {} MiB are free", need >> 20, free >> 20));
    }
    make_private(&unfinished).map_err(disk)?;
    let ran = restic.run(&["restore", &snapshot.id, &format!("--target={}", unfinished.display())]).await;
    let moved = ran.and_then(|_| {
        let data = unfinished.join(snapshot.folder.trim_start_matches('/'));
        // Neither a link nor `..` in a forged snapshot may lead to a folder of this machine.
        if !data.canonicalize().is_ok_and(|real| real == data && real.is_dir() && real != unfinished) {
            return Err("the snapshot lacks the volume's folder".to_owned());
        }
        base.sync_all().and_then(|()| fs::rename(&data, &to)).and_then(|()| base.sync_all()).map_err(disk)
    });
    moved.and(remove(&unfinished).map_err(disk))
}
