//! The logs of the host, which only the helper may read: faults in the kernel's, and the last lines of services.

use std::fs::File;
use std::io::{ErrorKind, Read as _};

use qb_model::alerts::Metric;
use qb_model::board::Measure;
use qb_model::inspection::ServiceLog;
use rustix::fs::{Mode, OFlags};

use crate::host::Host;
use crate::host::programs::{Call, SystemProgram};
use crate::host::redact::last_lines;
use crate::service::progress::StepError;

/// The services whose lines are shown.
pub(crate) const SERVICES: [&str; 4] = ["kubelet", "qb-containerd", "qb-agent", "qb-exec"];
/// What the kernel says when hardware, a file system or it itself fails.
const FAULTS: [&str; 11] = [
    "I/O error",
    "critical medium error",
    "EXT4-fs error",
    "BTRFS error",
    "Metadata corruption",
    "Hardware Error",
    "blocked for more than",
    "BUG: ",
    "Oops: ",
    "NETDEV WATCHDOG",
    "not responding, ",
];
/// Seconds for which a fault counts.
const WINDOW_S: u64 = 3_600;
/// Most records that are read: more than the largest usual buffer holds.
const RECORDS: usize = 100_000;

/// The faults of the last hour; none where the kernel's log is closed, as in a container.
pub(super) fn kernel_faults(host: &Host) -> Option<Measure> {
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let mut log = File::from(rustix::fs::open(host.root.path().join("dev/kmsg"), flags, Mode::empty()).ok()?);
    let mut record = [0; 8_192];
    let records = std::iter::from_fn(|| match log.read(&mut record) {
        // The kernel wrote over the next record.
        Err(e) if e.kind() == ErrorKind::BrokenPipe => Some(String::new()),
        Ok(0) | Err(_) => None,
        Ok(length) => Some(String::from_utf8_lossy(&record[..length]).into_owned()),
    });
    Some(faults(records.take(RECORDS), crate::machine::facts::load().uptime_s))
}

/// Counts faults among records of the form `PRIORITY,NUMBER,MICROSECONDS,FLAGS;TEXT`, and quotes the last.
fn faults(records: impl Iterator<Item = String>, uptime_s: u64) -> Measure {
    let fault = |record: String| {
        let (head, text) = record.lines().next()?.split_once(';')?;
        let number = |at| head.split(',').nth(at)?.parse::<u64>().ok();
        // Programs write there, too, with priorities from 8 on.
        let counts = number(0)? < 8 && number(2)? / 1_000_000 + WINDOW_S >= uptime_s;
        (counts && FAULTS.iter().any(|fault| text.contains(fault))).then(|| text.to_owned())
    };
    let (count, last) =
        records.filter_map(fault).fold((0, String::new()), |(count, _), text| (count + 1, text));
    Metric::KernelErrors.at(count, last)
}

/// The last lines of the services of qb and Kubernetes.
pub(crate) async fn of_services(host: &Host) -> Result<Vec<ServiceLog>, StepError> {
    let mut all = Vec::new();
    for service in SERVICES {
        let args =
            ["--quiet", "--no-pager", "--no-hostname", "--output=short-iso", "--lines=20", "--unit", service];
        let call = Call::system(SystemProgram::Journalctl, args).max_output(1 << 20);
        let text =
            host.programs.run(call).await?.success("journalctl", "systemctl status systemd-journald")?;
        all.push(ServiceLog { service: service.to_owned(), lines: last_lines(&text) });
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recent_faults_of_the_kernel_itself_are_counted() {
        let records = [
            "3,1,5000000,-;I/O error, dev sda, sector 8",
            "3,2,7000000000,-;INFO: task etcd:812 blocked for more than 120 seconds.",
            "2,3,7100000000,-;EXT4-fs error (device sda1): bad entry\n SUBSYSTEM=block",
            "6,4,7100000001,-;cni0: port 1 entered forwarding state",
            "14,5,7100000002,-;somebody: I/O error",
            "",
        ];
        let found = faults(records.into_iter().map(str::to_owned), 7_200);
        assert_eq!(found, Metric::KernelErrors.at(2, "EXT4-fs error (device sda1): bad entry"));
    }
}
