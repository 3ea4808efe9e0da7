//! The commands of zypper.
//!
//! Security patches are installed by name. `zypper patch` would skip those with a message, download only those for zypper
//! itself while there are any, and install none at all if one conflicts with a lock.

use qb_drivers::updates::zypper::{self, NOT_FOUND, Patch, REBOOT, RESTART};
use qb_drivers::updates::{CORE_PACKAGES, HELD, marks_fixes, may_skip};
use qb_model::board::PendingUpdate;

use super::{Mode, Packages, checked, files};
use crate::host::programs::Output;
use crate::host::programs::SystemProgram::Zypper;
use crate::service::progress::StepError;

const OPTIONS: [&str; 3] = ["--non-interactive", "--non-interactive-include-reboot-patches", "--no-refresh"];

async fn enabled(packages: &Packages<'_>) -> Result<Vec<String>, StepError> {
    Ok(zypper::repositories(&packages.query(Zypper, &[&OPTIONS[..], &["--xmlout", "repos"]].concat()).await?))
}

/// The repositories without cached metadata, which zypper would fetch even with `--no-refresh`.
pub(super) async fn never_fetched(packages: &Packages<'_>) -> Result<Vec<String>, StepError> {
    let (mut all, cache) = (enabled(packages).await?, packages.host.root.path().join(files::ZYPPER_CACHE));
    all.retain(|alias| !cache.join(alias.replace('/', "_")).exists());
    Ok(all)
}

/// The arguments of a command that uses the repositories that are not skipped.
async fn command(packages: &Packages<'_>, words: &[&str]) -> Result<Vec<String>, StepError> {
    let mut args: Vec<String> = OPTIONS.iter().chain(words).map(|word| (*word).to_owned()).collect();
    if !packages.skipped.is_empty() {
        let used = enabled(packages).await?.into_iter().filter(|alias| !packages.skipped.contains(alias));
        args.extend(used.flat_map(|alias| ["--repo".to_owned(), alias]));
    }
    Ok(args)
}

async fn list(packages: &Packages<'_>, words: &[&str]) -> Result<String, StepError> {
    let args = command(packages, &[&["--xmlout"], words].concat()).await?;
    packages.query(Zypper, &Vec::from_iter(args.iter().map(String::as_str))).await
}

/// Whether a repository's cache shows that it is not the distribution's own.
async fn is_third_party(packages: &Packages<'_>, alias: &str) -> Result<bool, StepError> {
    let args = [&OPTIONS[..], &["search", "--match-exact", "--repo", alias], &CORE_PACKAGES].concat();
    Ok(packages.run(Zypper, &args).await?.status == Some(NOT_FOUND))
}

/// Returns whether a repository publishes patches.
pub(super) async fn refresh(packages: &mut Packages<'_>) -> Result<bool, StepError> {
    let root = packages.host.root.path();
    let has_failed = !packages.run(Zypper, &[OPTIONS[0], "refresh"]).await?.is_ok();
    let all = enabled(packages).await?;
    // Its messages have the names of repositories, which need not differ, and not their aliases.
    for alias in all.iter().filter(|_| has_failed) {
        let output = packages.run(Zypper, &[OPTIONS[0], "refresh", "--repo", alias]).await?;
        if let Err(error) = checked(output, &format!("zypper refresh {alias}")) {
            if !may_skip(alias, !is_third_party(packages, alias).await?, &files::advisories(root)) {
                return Err(error);
            }
            packages.skipped.push(alias.clone());
        }
    }
    Ok(marks_fixes(&all, &files::advisories(root)))
}

pub(super) async fn pending(packages: &Packages<'_>) -> Result<Vec<PendingUpdate>, StepError> {
    let update = |name, security, is_held| PendingUpdate {
        name,
        security,
        kept_back: if is_held { HELD } else { "" }.to_owned(),
    };
    let patches = zypper::patches(&list(packages, &["list-patches"]).await?).into_iter().map(|patch| {
        let refused = packages.refused.iter().find(|one| one.name == patch.name).cloned();
        refused.unwrap_or_else(|| update(patch.name, true, patch.is_locked))
    });
    let mut all: Vec<PendingUpdate> = patches.collect();
    let allowed = zypper::packages(&list(packages, &["list-updates"]).await?);
    let locks = files::text(&packages.host.root.path().join("etc/zypp/locks")).unwrap_or_default();
    if !locks.trim().is_empty() {
        let mut held = zypper::packages(&list(packages, &["list-updates", "--all"]).await?);
        held.retain(|name| !allowed.contains(name) && zypper::is_held(&locks, name));
        all.extend(held.into_iter().map(|name| update(name, false, true)));
    }
    all.extend(allowed.into_iter().map(|name| update(name, false, false)));
    Ok(all)
}

async fn transact(
    packages: &Packages<'_>,
    mode: Mode,
    verb: &str,
    names: &[Patch],
) -> Result<Output, StepError> {
    let mut args = command(packages, &[verb]).await?;
    args.extend((mode == Mode::Download).then(|| "--download-only".to_owned()));
    args.extend(names.iter().map(|patch| format!("patch:{}", patch.name)));
    let mut output = packages.run(Zypper, &Vec::from_iter(args.iter().map(String::as_str))).await?;
    // One exit code can hide another.
    let asks = output.status == Some(REBOOT) || output.tail.contains("patches requires a reboot");
    if asks && mode == Mode::Install {
        // zypper itself forgets what a patch has asked for.
        let flag = packages.host.root.path().join(files::ZYPPER_REBOOT_FLAG);
        std::fs::write(flag, "").map_err(|e| StepError::disk(files::ZYPPER_REBOOT_FLAG, &e))?;
    }
    // The other codes above 100 say that a repository was skipped, a script failed, or a signal came.
    output.status = output.status.map(|code| if [REBOOT, RESTART].contains(&code) { 0 } else { code });
    Ok(output)
}

fn had_work(output: Output, doing: &str) -> Result<bool, StepError> {
    Ok(!checked(output, doing)?.lines().any(|line| line == "Nothing to do."))
}

/// Installs or downloads these patches, except for those that the solver refuses.
async fn patch(packages: &mut Packages<'_>, mode: Mode, mut wanted: Vec<Patch>) -> Result<bool, StepError> {
    loop {
        wanted.retain(|patch| !patch.is_locked && packages.refused.iter().all(|one| one.name != patch.name));
        if wanted.is_empty() {
            return Ok(false);
        }
        let output = transact(packages, mode, "install", &wanted).await?;
        let refused = zypper::conflicting(&output.tail, &wanted);
        if output.is_ok() || refused.is_empty() {
            return had_work(output, "zypper install");
        }
        eprintln!("{}", output.tail);
        packages.refused.extend(refused);
    }
}

pub(super) async fn apply(packages: &mut Packages<'_>, mode: Mode) -> Result<bool, StepError> {
    let patches = zypper::patches(&list(packages, &["list-patches"]).await?);
    let (first, others) = patches.into_iter().partition(|patch| patch.is_for_zypper);
    let mut has_work = patch(packages, mode, first).await?;
    has_work |= patch(packages, mode, others).await?;
    if !packages.security {
        has_work |= had_work(transact(packages, mode, "update", &[]).await?, "zypper update")?;
    }
    Ok(has_work)
}
