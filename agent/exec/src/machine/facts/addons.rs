//! Checks what the add-ons of the catalogue need of this machine.

use std::fs;
use std::path::Path;

use qb_drivers::addon_sets::hosts;
use qb_model::preflight::Proto;
use qb_model::preflight::addons::Probe;

use super::ports::{port_holders, process_name, processes};
use super::read_text;
use super::unprivileged::distribution;
use crate::host::programs::SYSTEM_DIRS;

/// The ids of all needs that the machine does not meet. The node that asks knows which add-ons the cluster has.
pub(super) fn unmet_needs(root: &Path, is_member: bool) -> Vec<String> {
    let all = hosts::ALL.iter().flat_map(|addon| addon.needs.checks);
    all.filter(|need| !passes(root, need.probe, is_member)).map(|need| need.id.to_owned()).collect()
}

/// Why the pods of an add-on cannot start on this member, and the remedy. Works inside the executor's sandbox.
pub(crate) fn obstacle(root: &Path, addon: &str) -> Option<(&'static str, String)> {
    let mut all = hosts::of(addon)?.needs.checks.iter();
    let need = all.find(|need| need.is_required && !passes(root, need.probe, true))?;
    Some((need.problem, need.remedy_for(&distribution(root))))
}

fn passes(root: &Path, probe: Probe, is_member: bool) -> bool {
    let has = |program: &str| {
        let mut folders = SYSTEM_DIRS.iter().chain(&["usr/local/sbin", "usr/local/bin"]);
        folders.any(|folder| root.join(folder).join(program).is_file())
    };
    match probe {
        Probe::Program(program) => has(program),
        Probe::ProgramIf { program, path } => has(program) || !root.join(path).exists(),
        Probe::Daemon { process, configuration, exemptions } => {
            configuration.iter().any(|path| has_exemption(&root.join(path), exemptions))
                || !processes(root).any(|(_, folder)| process_name(&folder) == process)
        }
        Probe::FreePort(port) => is_member || port_holders(root, &[(Proto::Tcp, port)]).is_empty(),
        Probe::Kernel(major, minor) => {
            let release = read_text(&root.join("proc/sys/kernel/osrelease")).unwrap_or_default();
            let mut numbers = release.split(['.', '-']).map_while(|part| part.trim().parse::<u32>().ok());
            numbers.next().zip(numbers.next()).is_none_or(|found| found >= (major, minor))
        }
    }
}

/// Whether a file, or a `*.conf` file of a directory, has a line with both words of a pair outside of a comment.
fn has_exemption(path: &Path, exemptions: &[[&str; 2]]) -> bool {
    let inside = fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
    let files =
        inside.filter(|file| file.extension().is_some_and(|end| end == "conf")).chain([path.to_owned()]);
    files.filter_map(|file| read_text(&file)).any(|text| {
        let mut lines = text.lines().filter_map(|line| line.split('#').next());
        lines.any(|line| exemptions.iter().any(|words| words.iter().all(|word| line.contains(word))))
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn needs_follow_the_machine() {
        let root = tempfile::tempdir().unwrap();
        assert_eq!(obstacle(root.path(), "longhorn").unwrap().0, "iscsiadm is missing");
        fs::create_dir_all(root.path().join("proc/7/fd")).unwrap();
        std::os::unix::fs::symlink("socket:[42]", root.path().join("proc/7/fd/3")).unwrap();
        for (file, text, unmet) in [
            ("usr/sbin/iscsiadm", "", "mount.nfs"),
            ("sbin/mount.nfs", "", ""),
            ("proc/7/comm", "multipathd\n", "multipathd"),
            ("etc/multipath.conf", "blacklist {\n# devnode \"^sd[a-z0-9]+\"\n}", "multipathd"),
            ("etc/multipath/conf.d/a.conf.bak", "blacklist {\n devnode \"^sd[a-z0-9]+\"\n}", "multipathd"),
            ("etc/multipath/conf.d/a.conf", "blacklist {\n devnode \"^sd[a-z0-9]+\"\n}", ""),
            ("proc/sys/kernel/osrelease", "5.4.0-9-generic\n", "linux-5.10"),
            ("proc/sys/kernel/osrelease", "6.1.0\n", ""),
            ("proc/driver/nvidia/version", "", "nvidia-container-runtime"),
            ("usr/local/bin/nvidia-container-runtime", "", ""),
            ("proc/self/net/tcp", "0: 00000000:1F91 00000000:0000 0A 0:0 0:0 0 0 0 42 1 0\n", "port-8081"),
        ] {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
            assert_eq!(unmet_needs(root.path(), false).join(" "), unmet, "{file}");
            assert_eq!(obstacle(root.path(), "longhorn"), None);
        }
        assert_eq!(unmet_needs(root.path(), true), [""; 0], "on a member, the add-on has its port");
    }
}
