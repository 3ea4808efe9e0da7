//! Virtual machines: hosts with a kernel of their own, under qemu with software emulation.
//!
//! The scripts `tests/lab/vm-*.sh` make the tree and the disk and start qemu. Commands reach the machine by SSH, over
//! the laboratory's bridge.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

use super::host::Host;
use super::place::{MACHINE, Place, address};
use super::release::Kind;
use super::{Lab, faults, net, system, tree};

/// How many times longer than on an ordinary host a command may take.
pub(super) const SLOWDOWN: u32 = 10;
/// Pause between two checks of a virtual machine, whose one processor each check takes from what is waited for.
pub(super) const POLL_PAUSE: Duration = Duration::from_secs(2);
/// Time limit for making a tree or a disk.
const LIMIT: Duration = Duration::from_secs(1200);
/// Size of a disk. Its file is sparse.
const DISK_SIZE: &str = "32G";
/// Programs of this machine that virtual machines need.
const TOOLS: [&str; 6] = ["debugfs", "e2fsck", "mke2fs", "qemu-system-x86_64", "ssh", "ssh-keygen"];
/// Packages that a virtual machine has besides those of its kind. This kernel mounts an NVMe disk without modules.
const PACKAGES: [&str; 4] = ["linux-image-cloud-amd64", "openssh-server", "tiny-initramfs", "udev"];

const DISK_SCRIPT: &str = include_str!("../../lab/vm-disk.sh");
const BOOT_SCRIPT: &str = include_str!("../../lab/vm-boot.sh");
const UPDATES_SCRIPT: &str = include_str!("../../lab/vm-updates.sh");

/// What a virtual machine has besides its [`Kind`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Vm {
    /// Whether SELinux enforces Debian's policy. Otherwise the kernel has AppArmor enabled, as Debian ships it.
    pub selinux: bool,
    /// More packages.
    pub include: BTreeSet<String>,
}

impl Vm {
    fn packages(&self) -> Vec<&str> {
        let policy = self.selinux.then_some("selinux-policy-default");
        PACKAGES.into_iter().chain(policy).chain(self.include.iter().map(String::as_str)).collect()
    }

    /// The root tree of the kind with this machine's packages, made if there is none yet.
    pub(super) fn ensure_tree(&self, place: &Place, kind: &Kind) -> Result<PathBuf> {
        let missing: Vec<_> = TOOLS.into_iter().filter(|tool| system::find(tool).is_none()).collect();
        ensure!(missing.is_empty(), "virtual machines need {}: run .ci/setup vm", missing.join(", "));
        let base = tree::ensure_tree(place, kind)?;
        let packages = self.packages();
        let key = format!("{}-vm-{:08x}", kind.key(), crc32c::crc32c(packages.join(",").as_bytes()));
        tree::ensure(place, &key, |new| tree::add_packages(&base, kind.release, &packages, new))
    }

    /// Makes the disk of a host from its tree and from the files in its `disk/upper`.
    pub(super) fn make_disk(&self, place: &Place, host: u8, kind: &Kind) -> Result<()> {
        let mut command = system::program("sh");
        command.args(["-c", DISK_SCRIPT, "vm-disk.sh"]).arg(self.ensure_tree(place, kind)?);
        command.args([&address(host), &address(MACHINE), DISK_SIZE]).current_dir(place.host_dir(host));
        run_script(command, "vm-disk.sh")
    }

    /// Arguments of `sh` that start qemu, in the host's folder.
    pub(super) fn boot_arguments(&self, place: &Place, host: u8) -> Vec<String> {
        let net = net::path(&place.net()).display().to_string();
        let options = if self.selinux { "security=selinux enforcing=1" } else { "" };
        let (tap, mac) = (faults::port(host), net::mac(host));
        ["-c", BOOT_SCRIPT, "vm-boot.sh", &net, &tap, &mac, options].map(str::to_owned).into()
    }
}

impl Lab {
    /// Gives a host's apt one source, `/srv/apt`, with the newest versions of these packages as `NAME.deb`, and what
    /// they need. Security updates come from the mirror's address with `-security` appended.
    ///
    /// # Errors
    /// The mirror does not answer, or the host has the newest version of all of them.
    pub fn offer_updates(&self, host: &Host, packages: &[&str]) -> Result<()> {
        let dir = tempfile::tempdir_in(&self.place.dir)?;
        fs::write(dir.path().join("status"), host.read_file("/var/lib/dpkg/status")?)?;
        let mut command = system::program("sh");
        command.args(["-c", UPDATES_SCRIPT, "vm-updates.sh", &tree::mirror()?]);
        command.arg(host.kind()?.release.to_string()).args(packages).current_dir(&dir);
        run_script(command, "vm-updates.sh")?;
        for file in fs::read_dir(dir.path().join("source"))? {
            let file = file?;
            host.push(&file.path(), &format!("/srv/apt/{}", file.file_name().to_string_lossy()))?;
        }
        // apt would keep back a kernel whose recommended packages the source lacks.
        host.write_file("/etc/apt/apt.conf.d/lab", b"APT::Install-Recommends false;\n", 0o644)?;
        host.write_file("/etc/apt/sources.list", b"deb [trusted=yes] file:/srv/apt ./\n", 0o644)
    }
}

fn run_script(command: Command, name: &str) -> Result<()> {
    let done = system::run(command, b"", LIMIT)?;
    system::Done { line: name.to_owned(), ..done }.ok().map(drop)
}

/// Whether a process is qemu.
pub(super) fn is_qemu(pid: u32) -> bool {
    fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name.starts_with("qemu-system"))
}

/// `ssh`, which runs a command on a host; with `terminal`, the command gets one.
pub(super) fn ssh(place: &Place, host: u8, args: &[&str], terminal: bool) -> Command {
    let mut command = system::program("nsenter");
    command.args([
        net::within(&place.net()).as_str(),
        "ssh",
        "-F",
        "ssh_config",
        if terminal { "-t" } else { "-T" },
    ]);
    command.arg(format!("h{host}")).arg(command_line(args)).current_dir(place.host_dir(host));
    command
}

/// Ends the shared SSH connection of the host with this folder: a machine that went off has not closed it.
pub(super) fn hang_up(dir: &Path) -> Result<()> {
    if !dir.join("ssh.sock").exists() {
        return Ok(());
    }
    let mut command = system::program("ssh");
    command.args(["-F", "ssh_config", "-O", "exit", "host"]).current_dir(dir);
    // It fails if the connection has ended by itself.
    system::run(command, b"", system::TOOL).map(drop)
}

/// The line from which the host's shell reads exactly these arguments.
fn command_line(args: &[&str]) -> String {
    args.iter().fold("exec".to_owned(), |line, arg| format!("{line} '{}'", arg.replace('\'', r"'\''")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_pass_a_shell_unchanged() {
        let args = ["printf", "[%s]", "it's", "", "$HOME `id` \"a\"\n*"];
        let done = system::tool("sh", ["-c", &command_line(&args)], "").expect("it runs");
        assert_eq!(String::from_utf8_lossy(&done.stdout), "[it's][][$HOME `id` \"a\"\n*]");
    }
}
