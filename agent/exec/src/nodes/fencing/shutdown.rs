//! The last seconds before the watchdog resets this machine. Its disks are synced, and if it was meant to go off, it is switched
//! off at once: a reset would leave it on.
//!
//! Nothing here feeds or disarms the watchdog, so a step that fails or hangs only leads to the reset.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use parking_lot::Mutex;
use qb_drivers::host_step::HostUnit;
use rustix::system::{RebootCommand, reboot};
use tokio::time::{sleep, timeout};

use super::guard::Guard;
use super::rules::WATCHDOG_S;
use super::{TICK, log_change};
use crate::host::dir::Dir;
use crate::host::supervisor::Systemd;
use crate::machine::maintenance;

/// Seconds without feeding from which a reset is likely. Killing pods takes less.
const PREPARE_S: u64 = 2;
/// Seconds without feeding from which a machine is switched off. Until then its volumes may still be unmounted.
const POWER_OFF_S: u64 = 5;
/// Time limit of a sync, which a lost volume can block for ever, and of the requests to systemd.
const WAIT: Duration = Duration::from_secs(1);

/// What is due before a reset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Wait,
    Prepare,
    PowerOffIfWanted,
}

/// The step for an armed watchdog that was last fed so many seconds ago. One that is past its timeout resets nothing.
fn step(unfed_s: Option<u64>) -> Step {
    match unfed_s {
        Some(PREPARE_S..POWER_OFF_S) => Step::Prepare,
        Some(POWER_OFF_S..WATCHDOG_S) => Step::PowerOffIfWanted,
        _ => Step::Wait,
    }
}

/// Never returns. `root` is the executor's directory.
pub(super) async fn run(guard: Arc<Mutex<Guard>>, root: PathBuf) {
    let mut logged = String::new();
    loop {
        sleep(TICK).await;
        let due = step(guard.lock().unfed_s());
        let result = match due {
            Step::Wait => Ok(()),
            Step::Prepare => tokio::join!(end_delay(), sync()).0,
            Step::PowerOffIfWanted => power_off_if_wanted(&root).await,
        };
        log_change(&mut logged, result.err().map(|error| format!("{error:#}")).unwrap_or_default());
    }
}

/// Switches this machine off if an order of qb or systemd is about to, without stopping any further unit.
///
/// # Errors
/// systemd does not answer, or the kernel refuses.
pub(super) async fn power_off_if_wanted(root: &Path) -> Result<()> {
    // Without a readable record, systemd still knows of a power-off that has begun.
    let is_ordered = Dir::open(root).is_ok_and(|dir| maintenance::is_switching_off(&dir).unwrap_or(false));
    if !is_ordered {
        let systemd = Systemd::new(PathBuf::new());
        let asked = timeout(WAIT * 2, systemd.is_switching_off()).await;
        if !asked.context("systemd does not say in time whether this machine is being switched off")?? {
            return Ok(());
        }
    }
    qb_service::print_error(
        "pods or their volumes are still in use, so this machine is switched off at once",
    );
    sync().await;
    reboot(RebootCommand::PowerOff).context("cannot switch this machine off")
}

/// Lets a shutdown begin that the kubelet delays. Only then does systemd know whether it is a power-off or a reboot.
async fn end_delay() -> Result<()> {
    let systemd = Systemd::new(PathBuf::new());
    let end = async {
        if systemd.is_shutdown_delayed().await? {
            // Its inhibitor lock ends with its process, and logind grants no new one during a shutdown.
            systemd.restart(HostUnit::Kubelet.name(), true).await?;
        }
        anyhow::Ok(())
    };
    timeout(WAIT, end).await.context("systemd does not say in time whether a shutdown is delayed")?
}

/// Writes cached data to all disks, and waits for that for [`WAIT`] at most.
async fn sync() {
    let (done, is_done) = tokio::sync::oneshot::channel();
    // Not a thread of the runtime, which would wait for it when the service ends.
    let started = std::thread::Builder::new().spawn(move || {
        rustix::fs::sync();
        _ = done.send(());
    });
    if started.is_ok() {
        _ = timeout(WAIT, is_done).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_is_switched_off_only_just_before_a_reset() {
        for (unfed_s, due) in [
            (None, Step::Wait),
            (Some(1), Step::Wait),
            (Some(2), Step::Prepare),
            (Some(4), Step::Prepare),
            (Some(5), Step::PowerOffIfWanted),
            (Some(9), Step::PowerOffIfWanted),
            (Some(10), Step::Wait),
        ] {
            assert_eq!(step(unfed_s), due, "{unfed_s:?}");
        }
    }
}
