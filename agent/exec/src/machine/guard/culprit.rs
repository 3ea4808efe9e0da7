//! Who on this host probably undid a setting: the file that gives a kernel setting another value at each boot, or the
//! service that loads firewall rules.

use std::fs;
use std::path::{Path, PathBuf};

use crate::host::Host;

/// Folders with kernel settings, and the file that is read last.
const FOLDERS: [&str; 4] = ["usr/lib/sysctl.d", "run/sysctl.d", "etc/sysctl.d", "etc/sysctl.conf"];
/// Longest file that is read, in bytes.
const FILE_BYTES: u64 = 1 << 20;
/// Services that load all firewall rules anew and thereby drop those of others.
const FIREWALLS: [&str; 5] = [
    "firewalld.service",
    "ufw.service",
    "nftables.service",
    "netfilter-persistent.service",
    "iptables.service",
];

/// The file that sets this key to another value than `wanted`; none if no file does.
pub(super) fn of_setting(root: &Path, key: &str, wanted: &str) -> Option<String> {
    let mut files: Vec<PathBuf> = Vec::new();
    for folder in FOLDERS {
        let path = root.join(folder);
        if path.is_file() {
            files.push(path);
        } else {
            files.extend(fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path()));
        }
    }
    // systemd applies them in the order of their names, whatever folder they are in; sysctl.conf is read by others.
    files.sort_by_key(|path| path.file_name().map(ToOwned::to_owned));
    let differs = |path: &&PathBuf| {
        let short = fs::metadata(path).is_ok_and(|meta| meta.is_file() && meta.len() <= FILE_BYTES);
        let text = if short { fs::read_to_string(path).unwrap_or_default() } else { String::new() };
        text.lines().any(|line| {
            // A leading hyphen ignores errors.
            let line = line.trim().trim_start_matches('-');
            line.split_once('=')
                .is_some_and(|(name, value)| name.trim().replace('/', ".") == key && value.trim() != wanted)
        })
    };
    let found = files.iter().rfind(differs)?;
    Some(format!("/{}", found.strip_prefix(root).unwrap_or(found).display()))
}

/// The firewall services that run or ran since the boot, as `nftables.service`; empty if there are none.
pub(super) async fn of_firewall(host: &Host) -> String {
    let mut active = Vec::new();
    for name in FIREWALLS {
        // A service that systemd does not know is no cause.
        if host.units.status(name).await.is_ok_and(|status| status.active == "active") {
            active.push(name);
        }
    }
    active.join(" or ")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_last_file_with_another_value_is_named() {
        let temp = tempfile::tempdir().unwrap();
        let root = temp.path();
        let write = |path: &str, text: &str| {
            fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
            fs::write(root.join(path), text).unwrap();
        };
        let of = || of_setting(root, "net.ipv4.ip_forward", "1");
        write("etc/sysctl.d/90-qb-kubernetes.conf", "net.ipv4.ip_forward = 1\n");
        write("usr/lib/sysctl.d/50-default.conf", "# net.ipv4.ip_forward=0\nkernel.sysrq = 0x01b6\n");
        assert_eq!(of(), None);
        write("usr/lib/sysctl.d/10-first.conf", "net.ipv4.ip_forward=0");
        write("etc/sysctl.d/99-cis.conf", "# hardened\n-net/ipv4/ip_forward=0\r\n");
        assert_eq!(of().as_deref(), Some("/etc/sysctl.d/99-cis.conf"));
    }
}
