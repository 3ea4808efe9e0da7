//! The commands of dnf. Versions 4 and 5 take the same ones.

use qb_drivers::updates::{CORE_PACKAGES, dnf, marks_fixes, may_skip};
use qb_model::board::PendingUpdate;

use super::{Mode, Packages, checked, files};
use crate::host::programs::SystemProgram::Dnf;
use crate::host::programs::{Call, Output};
use crate::service::progress::StepError;

/// Many repositories ask to be skipped silently when they fail.
const STRICT: &str = "--setopt=*.skip_if_unavailable=0";
/// Only read the cache, which may lack a repository.
const OFFLINE: [&str; 3] = ["-q", "--cacheonly", "--setopt=*.skip_if_unavailable=1"];
/// dnf 4 takes `all`, and dnf 5 `*`.
const WITHOUT_HOLDS: [&str; 2] = ["--setopt=disable_excludes=all,*", "--disableplugin=versionlock"];
/// Exit code of `check-update` if there are updates.
const HAS_UPDATES: i32 = 100;

fn call(packages: &Packages<'_>, args: &[&str]) -> Call {
    let disabled = packages.skipped.iter().map(|name| format!("--disablerepo={name}"));
    Call::system(Dnf, disabled.chain(args.iter().map(|arg| (*arg).to_owned())))
}

/// The distribution's own repositories among those that are enabled and cached.
async fn of_distribution(packages: &Packages<'_>) -> Result<Vec<String>, StepError> {
    let args = [&OFFLINE[..], &WITHOUT_HOLDS, &["repoquery", "--queryformat", "%{repoid}\n"], &CORE_PACKAGES]
        .concat();
    let output = checked(packages.call(call(packages, &args)).await?, "dnf repoquery")?;
    Ok(output.split_whitespace().map(str::to_owned).collect())
}

/// Returns whether the distribution publishes advisories. Those of EPEL, for one, do not count.
pub(super) async fn refresh(packages: &mut Packages<'_>) -> Result<bool, StepError> {
    loop {
        let output =
            packages.call(call(packages, &["-y", STRICT, "--refresh", "makecache"]).show_output()).await?;
        // Without a cache the query may fail, too, and the first failure says why.
        let (own, advisories) =
            (of_distribution(packages).await, files::advisories(packages.host.root.path()));
        let is_unrelated =
            |name: &String| own.as_ref().is_ok_and(|own| may_skip(name, own.contains(name), &advisories));
        let failed = dnf::failed_repository(&output.tail).map(str::to_owned);
        let Some(name) = failed.filter(|name| !packages.skipped.contains(name) && is_unrelated(name)) else {
            checked(output, "dnf makecache")?;
            return Ok(marks_fixes(&own?, &advisories));
        };
        eprintln!("{}", output.tail);
        packages.skipped.push(name);
    }
}

async fn check_update(packages: &Packages<'_>, before: &[&str], after: &[&str]) -> Result<String, StepError> {
    let output =
        packages.call(call(packages, &[&OFFLINE[..], before, &["check-update"], after].concat())).await?;
    let status = output.status.map(|code| if code == HAS_UPDATES { 0 } else { code });
    checked(Output { status, ..output }, "dnf check-update")
}

pub(super) async fn pending(packages: &Packages<'_>) -> Result<Vec<PendingUpdate>, StepError> {
    let all = check_update(packages, &WITHOUT_HOLDS, &[]).await?;
    if all.trim().is_empty() {
        return Ok(Vec::new());
    }
    let allowed = check_update(packages, &[], &[]).await?;
    Ok(dnf::pending(&allowed, &all, &check_update(packages, &WITHOUT_HOLDS, &["--security"]).await?))
}

pub(super) async fn apply(packages: &Packages<'_>, mode: Mode) -> Result<bool, StepError> {
    // The lists stay as they were at the download. An update that cannot be resolved keeps no other one back.
    let mut args = vec!["-y", STRICT, "--setopt=*.metadata_expire=-1", "--setopt=best=0", "upgrade"];
    args.extend(packages.security.then_some("--security"));
    args.extend((mode == Mode::Download).then_some("--downloadonly"));
    let output = checked(packages.call(call(packages, &args).show_output()).await?, "dnf upgrade")?;
    Ok(!output.lines().any(|line| line == "Nothing to do."))
}

pub(super) async fn needs_reboot(packages: &Packages<'_>) -> Result<bool, StepError> {
    // Without its plugin dnf ends with the same code, and prints nothing here.
    let answer =
        packages.call(call(packages, &[&OFFLINE[1..], &["needs-restarting", "-r"]].concat())).await?;
    Ok(answer.status == Some(1) && String::from_utf8_lossy(&answer.stdout).contains("eboot is required"))
}
