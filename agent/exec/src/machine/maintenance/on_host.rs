//! In the helper: restarts the machine or switches it off. Both go through logind, which honours delay locks, so that the
//! kubelet ends the pods that are left in order.

use std::time::Duration;

use crate::host::Host;
use crate::host::jobs::order::Outcome;
use crate::host::programs::SystemProgram::Systemctl;
use crate::host::programs::{Call, Output};
use crate::service::progress::StepError;

/// Time limit for systemd's answer.
const LIMIT: Duration = Duration::from_secs(300);
const REMEDY: &str = "`qb node logs NODE qb-host-machine` shows more";

async fn systemctl(host: &Host, args: &[&str]) -> Result<Output, StepError> {
    host.programs.run(Call::system(Systemctl, args.iter().copied()).limit(LIMIT)).await
}

/// Restarts the machine. From systemd 257 on, a blocking inhibitor lock binds root, too: [`Outcome::Inhibited`].
pub(crate) async fn reboot(host: &Host) -> Result<Outcome, StepError> {
    let output = systemctl(host, &["--no-block", "reboot"]).await?;
    // systemd 257 does not name the cause.
    if !output.is_ok() && ["inhibit", "Access denied"].iter().any(|word| output.tail.contains(word)) {
        return Ok(Outcome::Inhibited);
    }
    output.success("systemctl reboot", REMEDY).map(|_| Outcome::Done)
}

/// Switches the machine off in spite of blocking inhibitor locks: a battery may be running out.
pub(crate) async fn power_off(host: &Host) -> Result<(), StepError> {
    let output = systemctl(host, &["--no-block", "--ignore-inhibitors", "poweroff"]).await?;
    if output.is_ok() {
        return Ok(());
    }
    // logind lets even root override a lock only if polkit agrees, and servers often have no polkit. The service manager
    // knows no locks: it stops all units in order, and the pods with them.
    eprintln!("switching off without logind, which answers: {}", output.tail.trim());
    let output =
        systemctl(host, &["--no-block", "--job-mode=replace-irreversibly", "start", "poweroff.target"])
            .await?;
    output.success("systemctl start poweroff.target", REMEDY).map(drop)
}
