//! Facts about this machine: everything that agent and executor learn about it is read here. Nothing is judged, and
//! what cannot be read is left out. Most functions take the directory that stands for `/`, which tests replace.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | what the machine is: name, cores, memory, disk, operating system |
//! | `machine.rs` | which machine it is: digests of its id and its network cards |
//! | `load.rs` | how loaded it is |
//! | `addresses.rs` | its IP addresses and network links |
//! | `interfaces.rs` | the kernel's list of them, which is kept until it changes |
//! | `ports.rs` | which process listens on a port |
//! | `kernel.rs` | modules, settings, options, control groups, swap, routes |
//! | `unprivileged.rs` | for preflight: what any program may read |
//! | `privileged.rs` | for preflight: what only root may read, also `other_runtimes.rs`, `selinux.rs`, `restrictions.rs`, `firewall.rs` and `disk_latency.rs` |

pub(crate) mod addons;
pub mod addresses;
mod disk_latency;
mod firewall;
pub(crate) mod interfaces;
pub(crate) mod kernel;
mod load;
pub mod machine;
mod other_runtimes;
mod ports;
pub(crate) mod privileged;
mod restrictions;
mod selinux;
pub mod unprivileged;
pub mod vitals;

use std::io::Read as _;
use std::net::IpAddr;
use std::path::Path;

use qb_model::facts::Facts;
use qb_model::ids::HostName;

pub use firewall::firewall_accepts;
pub use load::{Load, load};
pub use ports::port_holder;
pub use privileged::{SurveyRequest, has_cluster, survey_as_root};

/// Bytes of any file that is read here: a distribution's list of modules has 600 KiB.
const FILE_BYTES: u64 = 4 << 20;

/// Why facts could not be gathered.
#[derive(Debug, thiserror::Error)]
pub enum FactsError {
    /// The machine's name is not a host name.
    #[error(
        "this machine is called {0:?}, which is not a host name: `hostnamectl set-hostname NAME`, or `host_name` in the agent's configuration"
    )]
    Host(String),
    /// The state directory's file system cannot be read.
    #[error("the file system of {path} cannot be read: {source}; check that it is mounted")]
    Disk {
        /// The directory.
        path: String,
        /// The system's error.
        source: std::io::Error,
    },
}

/// What the agent's configuration says about its machine.
#[derive(Debug, Clone, Copy)]
pub struct FactsConfig<'a> {
    /// The address that the agent listens on.
    pub address: IpAddr,
    /// Failure domain; empty if not known.
    pub zone: &'a str,
    /// The agent's state directory.
    pub state_dir: &'a Path,
    /// A host name instead of the machine's own, where several agents share one machine.
    pub host: Option<&'a HostName>,
    /// Version of the agent.
    pub agent: &'a str,
}

/// Gathers what this machine is.
///
/// # Errors
/// The machine has no usable name, or the file system of its state directory cannot be read.
pub fn gather_facts(config: FactsConfig<'_>) -> Result<Facts, FactsError> {
    let system = rustix::system::uname();
    let text = |part: &std::ffi::CStr| part.to_string_lossy().into_owned();
    let host = host_name(config.host)?;
    let disk = rustix::fs::statvfs(config.state_dir).map_err(|errno| FactsError::Disk {
        path: config.state_dir.display().to_string(),
        source: errno.into(),
    })?;
    let read = |path: &str| read_text(Path::new(path)).unwrap_or_default();
    Ok(Facts {
        host,
        addresses: vec![config.address.to_string()],
        cores: std::thread::available_parallelism().map_or(1, |n| u32::try_from(n.get()).unwrap_or(u32::MAX)),
        memory_bytes: load::memory(&read("/proc/meminfo"), "MemTotal:").unwrap_or(0),
        disk_bytes: usable_blocks(&disk).saturating_mul(disk.f_frsize),
        disk_free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
        os: pretty_name(&read("/etc/os-release")),
        kernel: text(system.release()),
        arch: text(system.machine()),
        agent: config.agent.to_owned(),
        zone: config.zone.to_owned(),
    })
}

/// The configured host name, else the machine's own.
///
/// # Errors
/// The machine's own name is not a host name.
pub fn host_name(configured: Option<&HostName>) -> Result<HostName, FactsError> {
    if let Some(name) = configured {
        return Ok(name.clone());
    }
    let name = rustix::system::uname().nodename().to_string_lossy().to_ascii_lowercase();
    name.parse().map_err(|_| FactsError::Host(name))
}

/// `PRETTY_NAME="Debian GNU/Linux 12 (bookworm)"`.
fn pretty_name(os_release: &str) -> String {
    let line = os_release.lines().find_map(|line| line.strip_prefix("PRETTY_NAME="));
    line.unwrap_or("Linux").trim().trim_matches('"').chars().filter(|c| !c.is_control()).take(80).collect()
}

/// Whether the machine is itself a container.
pub(crate) fn is_nested(root: &Path) -> bool {
    // systemd writes into this file what kind of container it runs in.
    root.join("run/systemd/container").exists()
}

/// Whether a time service keeps the machine's clock right. Only systemd's own service reports that; with any other one
/// this is false.
pub fn is_clock_synchronized(root: &Path) -> bool {
    root.join("run/systemd/timesync/synchronized").exists()
}

/// A file's text; none if it is missing, unreadable, or no text.
fn read_text(path: &Path) -> Option<String> {
    // The kernel's files name no size, and a buffer that has to grow would cost a system call each time.
    let mut text = String::with_capacity(4_096);
    std::fs::File::open(path).ok()?.take(FILE_BYTES).read_to_string(&mut text).ok()?;
    Some(text)
}

/// The blocks of a disk without the free ones that are reserved, as `df` counts: a reserve is not in use.
fn usable_blocks(disk: &rustix::fs::StatVfs) -> u64 {
    disk.f_blocks.saturating_sub(disk.f_bfree).saturating_add(disk.f_bavail)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_reserve_of_a_disk_is_not_part_of_its_size() {
        let mut disk = rustix::fs::statvfs("/").unwrap();
        (disk.f_blocks, disk.f_bfree, disk.f_bavail) = (1_000, 700, 200);
        assert_eq!(usable_blocks(&disk), 500);
    }

    #[test]
    fn this_machine_has_facts() {
        let name: HostName = "lyon-r1-01".parse().unwrap();
        let facts = gather_facts(FactsConfig {
            address: "127.0.1.1".parse().unwrap(),
            zone: "rack-1",
            state_dir: Path::new("/tmp"),
            host: Some(&name),
            agent: "0.1.0",
        })
        .unwrap();
        assert_eq!(facts.host, name);
        assert!(facts.cores > 0 && facts.memory_bytes > 0 && facts.disk_bytes > facts.disk_free_bytes / 2);
    }

    #[test]
    fn the_operating_system_has_a_name() {
        assert_eq!(pretty_name("NAME=x\nPRETTY_NAME=\"Debian GNU/Linux 12\"\n"), "Debian GNU/Linux 12");
        assert_eq!(pretty_name(""), "Linux");
    }
}
