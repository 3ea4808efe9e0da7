//! The commands of apt and dpkg.

use qb_drivers::updates::apt::{Installed, QUERY, Sources, Survey, installs};
use qb_drivers::updates::{self, SKIPPED};
use qb_model::board::PendingUpdate;

use super::{Mode, Packages, REMEDY, checked, has};
use crate::host::programs::Call;
use crate::host::programs::SystemProgram::{AptCache, AptGet, Dpkg, DpkgQuery, Needrestart};
use crate::service::progress::StepError;

/// Answer yes, remove nothing, and keep configuration files that people changed.
const OPTIONS: [&str; 6] =
    ["-y", "--no-remove", "-o", "Dpkg::Options::=--force-confdef", "-o", "Dpkg::Options::=--force-confold"];
const UPGRADE: [&str; 2] = ["--with-new-pkgs", "upgrade"];

async fn sources(packages: &Packages<'_>) -> Result<Sources, StepError> {
    Ok(Sources::parse(&packages.query(AptCache, &["policy"]).await?))
}

/// Returns whether a repository is for security updates.
pub(super) async fn refresh(packages: &mut Packages<'_>) -> Result<bool, StepError> {
    // Otherwise a repository that cannot be reached is only a warning, and the machine would be called current.
    let output = packages.run(AptGet, &["-o", "APT::Update::Error-Mode=any", "update"]).await?;
    let sources = sources(packages).await?;
    let skipped = sources.skipped(&output.tail);
    if skipped.as_ref().is_ok_and(Vec::is_empty) {
        checked(output, "apt-get update")?;
    } else {
        eprintln!("{}", output.tail);
    }
    packages.skipped =
        skipped.map_err(|cause| StepError::new(format!("apt-get update failed: {cause}"), REMEDY))?;
    Ok(sources.has_security())
}

pub(super) async fn pending(packages: &Packages<'_>) -> Result<Vec<PendingUpdate>, StepError> {
    let installed = packages.query(DpkgQuery, &["--show", "--showformat", QUERY]).await?;
    let Installed { names, mut held, .. } = Installed::parse(&installed);
    let policy = packages.query(AptCache, &[&["policy", "--"][..], &names].concat()).await?;
    let plan = packages.query(AptGet, &[&["--simulate"][..], &UPGRADE].concat()).await?;
    let without_holds = if held.is_empty() {
        String::new()
    } else {
        packages.query(AptGet, &[&["--simulate", "--ignore-hold"][..], &UPGRADE].concat()).await?
    };
    held.extend(installs(&without_holds));
    let sources = &sources(packages).await?;
    Ok(Survey { sources, policy: &policy, installs: installs(&plan), held, skipped: &packages.skipped }
        .pending())
}

/// Whether dpkg has left work undone, as after a power cut. It first waits for a dpkg that is still running.
async fn is_interrupted(packages: &Packages<'_>) -> Result<bool, StepError> {
    let check = packages.run(AptGet, &["check"]).await?;
    if updates::is_locked(&check.tail) {
        return checked(check, "apt-get check").map(|_| false);
    }
    let installed = packages.query(DpkgQuery, &["--show", "--showformat", QUERY]).await?;
    Ok(!check.is_ok() || Installed::parse(&installed).is_unfinished)
}

/// Whether dpkg has changes that its list of packages does not show yet.
fn has_journal(packages: &Packages<'_>) -> bool {
    let entries = std::fs::read_dir(packages.host.root.path().join("var/lib/dpkg/updates"));
    entries
        .into_iter()
        .flatten()
        .flatten()
        .any(|entry| entry.file_name().to_string_lossy().parse::<u32>().is_ok())
}

async fn repair(packages: &Packages<'_>) -> Result<(), StepError> {
    // This fails on a half unpacked package, which apt then installs again.
    packages.run(Dpkg, &["--force-confdef", "--force-confold", "--configure", "--pending"]).await?;
    let output = packages.run(AptGet, &[&OPTIONS[..], &["--fix-broken", "install"]].concat()).await?;
    checked(output, "apt-get --fix-broken install").map(drop)
}

pub(super) async fn apply(packages: &Packages<'_>, mode: Mode) -> Result<bool, StepError> {
    let was_interrupted = is_interrupted(packages).await?;
    if was_interrupted {
        // apt downloads nothing in this state, and the repair restarts services, so it waits for the drain.
        if mode == Mode::Download {
            if !has_journal(packages) {
                // A repair that has to remove a package would fail after the drain.
                packages.query(AptGet, &["--simulate", "--no-remove", "--fix-broken", "install"]).await?;
            }
            return Ok(true);
        }
        repair(packages).await?;
    }
    let pending = pending(packages).await?;
    let wanted =
        pending.iter().filter(|one| one.kept_back.is_empty() && (one.security || !packages.security));
    let wanted: Vec<&str> = wanted.map(|one| one.name.as_str()).collect();
    if wanted.is_empty() {
        return Ok(was_interrupted);
    }
    let mut args = OPTIONS.to_vec();
    args.extend((mode == Mode::Download).then_some("--download-only"));
    if packages.security || pending.iter().any(|one| one.kept_back == SKIPPED) {
        args.extend(["--only-upgrade", "install", "--"].into_iter().chain(wanted));
    } else {
        args.extend(UPGRADE);
    }
    checked(packages.run(AptGet, &args).await?, "apt-get").map(|_| true)
}

/// Whether needrestart, if the machine has it, finds services that run replaced libraries. It restarts none of them.
pub(super) async fn has_outdated_services(packages: &Packages<'_>) -> Result<bool, StepError> {
    if !has(packages.host, Needrestart) {
        return Ok(false);
    }
    let output = packages.call(Call::system(Needrestart, ["-b", "-l", "-r", "l"])).await?;
    Ok(updates::has_outdated_services(&String::from_utf8_lossy(&output.stdout)))
}
