//! In the helper: updates the system's packages with its own package manager.
//!
//! ```text
//!   prepare: refresh the lists, download ──> (drain) ──> install ──> check what is left
//! ```
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | the jobs, and what all package managers share |
//! | `apt.rs`, `dnf.rs`, `zypper.rs` | the commands of each; [`qb_drivers::updates`] reads their output |
//! | `files.rs` | what the disk shows without a command |

mod apt;
mod dnf;
pub(super) mod files;
mod zypper;

use std::time::Duration;

use qb_drivers::updates::{self, BLOCKED};
use qb_model::board::{PendingUpdate, SystemUpdates};
use tokio::time::{Instant, sleep};

use crate::host::Host;
use crate::host::clock;
use crate::host::jobs::order::{Outcome, UpdateReport};
use crate::host::programs::{Call, Output, SYSTEM_DIRS, SystemProgram};
use crate::service::progress::StepError;

/// For how long one run of a package manager may make no progress.
const LIMIT: Duration = Duration::from_secs(3_000);
/// How long to wait for another package manager before the drain, where an unattended upgrade may be running.
const LOCK_WAIT: Duration = Duration::from_secs(1_800);
/// The same on a drained machine.
const LOCK_WAIT_DRAINED: Duration = Duration::from_secs(600);
/// Pause between two attempts to get a lock.
const LOCK_PAUSE: Duration = Duration::from_secs(2);
/// Most rounds of one update. zypper updates itself first, and the lists may change meanwhile.
const ROUNDS: usize = 3;
const REMEDY: &str = "`qb node logs NODE qb-host-machine` shows more";
/// needrestart would restart services in the middle of the update, among them the unit of this helper.
const NO_RESTARTS: &[(&str, &str)] = &[("NEEDRESTART_SUSPEND", "1"), ("NEEDRESTART_MODE", "l")];
/// Lets zypper list updates without its lock, which would make the commands of others fail.
const NO_LOCK: &[(&str, &str)] = &[("ZYPP_READONLY_HACK", "1")];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Manager {
    Apt,
    Dnf,
    Zypper,
}

/// What to do with the pending updates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    Download,
    Install,
}

/// The machine's package manager, during one job.
struct Packages<'a> {
    host: &'a Host,
    manager: Manager,
    /// Whether only security updates are wanted.
    security: bool,
    skipped: Vec<String>,
    /// Updates that the solver has refused.
    refused: Vec<PendingUpdate>,
    lock_wait: Duration,
    env: &'static [(&'static str, &'static str)],
}

fn has(host: &Host, program: SystemProgram) -> bool {
    SYSTEM_DIRS.iter().any(|dir| host.root.path().join(dir).join(program.of().0).is_file())
}

/// The standard output of a program that succeeded. Otherwise the journal gets its whole output, and the error the cause.
fn checked(mut output: Output, doing: &str) -> Result<String, StepError> {
    if !output.is_ok() {
        eprintln!("{}", output.tail);
        output.tail = updates::cause(&output.tail).to_owned();
    }
    Ok(String::from_utf8_lossy(&output.success(doing, REMEDY)?).into_owned())
}

impl<'a> Packages<'a> {
    fn open(host: &'a Host, security: bool, lock_wait: Duration) -> Result<Self, StepError> {
        let all = [
            (SystemProgram::AptGet, Manager::Apt),
            (SystemProgram::Dnf, Manager::Dnf),
            (SystemProgram::Zypper, Manager::Zypper),
        ];
        let Some((_, manager)) = all.into_iter().find(|(program, _)| has(host, *program)) else {
            return Err(StepError::new(
                "no supported package manager was found (apt-get, dnf or zypper)",
                "update it by other means",
            ));
        };
        Ok(Self {
            host,
            manager,
            security,
            skipped: Vec::new(),
            refused: Vec::new(),
            lock_wait,
            env: NO_RESTARTS,
        })
    }

    /// Runs a program, and again for as long as another package manager holds a lock.
    async fn call(&self, call: Call) -> Result<Output, StepError> {
        let (call, begun) = (call.limit(LIMIT).max_output(64 << 20).env(self.env), Instant::now());
        loop {
            let mut output = self.host.programs.run(call.clone()).await?;
            output.tail = updates::without_credentials(&output.tail);
            if output.is_ok() || !updates::is_locked(&output.tail) || begun.elapsed() >= self.lock_wait {
                return Ok(output);
            }
            self.host
                .status
                .set(&format!("waiting for another package manager: {}", updates::cause(&output.tail)));
            sleep(LOCK_PAUSE).await;
        }
    }

    /// Runs a program whose output is shown as progress.
    async fn run(&self, program: SystemProgram, args: &[&str]) -> Result<Output, StepError> {
        self.call(Call::system(program, args.iter().copied()).show_output()).await
    }

    /// The standard output of a program that only reads.
    async fn query(&self, program: SystemProgram, args: &[&str]) -> Result<String, StepError> {
        checked(self.call(Call::system(program, args.iter().copied())).await?, program.of().0)
    }

    /// Fetches the lists of all repositories, and notes those that are skipped.
    async fn refresh(&mut self) -> Result<(), StepError> {
        let has_security = match self.manager {
            Manager::Apt => apt::refresh(self).await?,
            Manager::Dnf => dnf::refresh(self).await?,
            Manager::Zypper => zypper::refresh(self).await?,
        };
        if self.security && !has_security {
            return Err(StepError::new(
                "no repository of this machine's distribution marks security updates; add one that does, or leave out --security",
                REMEDY,
            ));
        }
        Ok(())
    }

    /// Downloads or installs the wanted updates. Returns whether there were any.
    async fn apply(&mut self, mode: Mode) -> Result<bool, StepError> {
        match self.manager {
            Manager::Apt => apt::apply(self, mode).await,
            Manager::Dnf => dnf::apply(self, mode).await,
            Manager::Zypper => zypper::apply(self, mode).await,
        }
    }

    /// The pending updates, by the lists that the machine has.
    async fn pending(&self) -> Result<Vec<PendingUpdate>, StepError> {
        match self.manager {
            Manager::Apt => apt::pending(self).await,
            Manager::Dnf => dnf::pending(self).await,
            Manager::Zypper => zypper::pending(self).await,
        }
    }

    async fn needs_reboot(&self) -> Result<bool, StepError> {
        let root = self.host.root.path();
        if files::REBOOT_FLAGS.iter().any(|flag| root.join(flag).exists()) || files::has_newer_kernel(root) {
            return Ok(true);
        }
        match self.manager {
            Manager::Apt => apt::has_outdated_services(self).await,
            Manager::Dnf => dnf::needs_reboot(self).await,
            Manager::Zypper => Ok(false),
        }
    }

    async fn status(
        &self,
        pending: &Result<Vec<PendingUpdate>, StepError>,
    ) -> Result<SystemUpdates, StepError> {
        let mut status = SystemUpdates {
            checked: clock::now(),
            refreshed: files::refreshed(self.host.root.path()),
            needs_reboot: self.needs_reboot().await?,
            error: pending.as_ref().err().map(|error| error.text.clone()).unwrap_or_default(),
            ..updates::summary(pending.as_deref().unwrap_or_default())
        };
        status.bound();
        Ok(status)
    }

    /// Asks what is left. With `is_over`, the package manager has installed all that it can.
    async fn outcome(self, has_work: bool, is_over: bool) -> Result<Outcome, StepError> {
        let mut pending = self.pending().await;
        let is_left = |one: &&mut PendingUpdate| {
            is_over && one.kept_back.is_empty() && (one.security || !self.security)
        };
        for one in pending.iter_mut().flatten().filter(is_left) {
            BLOCKED.clone_into(&mut one.kept_back);
        }
        let verdict = match &pending {
            Ok(pending) => updates::judge(pending, self.security, &self.skipped),
            Err(error) => Err(format!("cannot check what is left: {}", error.text)),
        };
        let status = self.status(&pending).await?;
        let needs_reboot = status.needs_reboot;
        let report = Some(Box::new(UpdateReport { has_work, skipped: self.skipped, verdict, status }));
        Ok(Outcome::Updated { needs_reboot, report })
    }
}

/// Refreshes the lists and downloads the updates. It installs nothing, so it may be stopped at any time.
///
/// # Errors
/// A repository that may carry fixes fails, or a download does.
pub(crate) async fn prepare(host: &Host, security: bool) -> Result<Outcome, StepError> {
    let mut packages = Packages::open(host, security, LOCK_WAIT)?;
    packages.refresh().await?;
    let has_work = packages.apply(Mode::Download).await?;
    packages.outcome(has_work, !has_work).await
}

/// Installs the updates. `prepared` has the repositories that [`prepare`] skipped; none if it did not run.
///
/// # Errors
/// The package manager fails.
pub(crate) async fn install(
    host: &Host,
    security: bool,
    prepared: Option<&[String]>,
) -> Result<Outcome, StepError> {
    let mut packages = Packages::open(host, security, LOCK_WAIT_DRAINED)?;
    match prepared {
        Some(skipped) => packages.skipped = skipped.to_vec(),
        None => packages.refresh().await?,
    }
    let mut rounds = 0;
    while rounds < ROUNDS && packages.apply(Mode::Install).await? {
        rounds += 1;
    }
    packages.outcome(rounds > 0, true).await
}

/// Lists the pending updates without fetching or changing anything.
///
/// # Errors
/// The machine has no supported package manager.
pub(crate) async fn check(host: &Host) -> Result<SystemUpdates, StepError> {
    let mut packages = Packages { env: NO_LOCK, ..Packages::open(host, false, Duration::ZERO)? };
    if files::refreshed(host.root.path()).is_none() {
        let text = "the machine has no package lists; `qb node update` fetches them";
        return packages.status(&Err(StepError::new(text, ""))).await;
    }
    if packages.manager == Manager::Zypper {
        packages.skipped = zypper::never_fetched(&packages).await?;
    }
    packages.status(&packages.pending().await).await
}
