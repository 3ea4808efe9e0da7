//! Whether SELinux lets systemd start programs of clusters.

use std::path::Path;

use super::read_text;
use crate::host::selinux_label::{self, type_of};

/// The type of a directory below `/var/lib` that the policy has no rule for.
const INHERITED: &str = "var_lib_t";

/// Whether SELinux refuses, and does not only record, what its rules forbid.
pub(super) fn is_enforcing(root: &Path) -> bool {
    read_text(&root.join("sys/fs/selinux/enforce")).is_some_and(|text| text.trim() == "1")
}

/// The type of the executor's directory, if SELinux enforces and systemd starts nothing from there; else empty. What is
/// unpacked in a directory gets its type.
pub(super) fn useless_type(root: &Path, own: &Path) -> String {
    if !is_enforcing(root) {
        return String::new();
    }
    if !own.exists() {
        // As before the executor's first start: the policy decides which type it will get.
        return if has_rule_for(root, own) == Some(false) { INHERITED.to_owned() } else { String::new() };
    }
    let mut label = [0; selinux_label::BYTES];
    let length = rustix::fs::getxattr(own, selinux_label::ATTRIBUTE, &mut label[..]).unwrap_or_default();
    let label = String::from_utf8_lossy(&label[..length]);
    type_of(&label).filter(|kind| !is_startable(kind)).unwrap_or_default().to_owned()
}

/// Whether the active policy gives this directory a type for programs; none if its files cannot be read.
fn has_rule_for(root: &Path, directory: &Path) -> Option<bool> {
    let config = read_text(&root.join("etc/selinux/config"))?;
    let policy = config.lines().find_map(|line| line.trim().strip_prefix("SELINUXTYPE="))?;
    let files = root.join("etc/selinux").join(policy).join("contexts/files");
    let rules = read_text(&files.join("file_contexts"))?
        + &read_text(&files.join("file_contexts.local")).unwrap_or_default();
    let pattern = format!("{}(/.*)?", directory.display());
    Some(rules.lines().any(|line| {
        let mut fields = line.split_whitespace();
        fields.next() == Some(&pattern) && fields.next_back().and_then(type_of).is_some_and(is_startable)
    }))
}

/// Types of programs. A directory below `/var/lib` has `var_lib_t`, if no rule says otherwise.
fn is_startable(kind: &str) -> bool {
    kind == "bin_t" || kind.ends_with("_exec_t")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_directory_that_does_not_exist_yet_is_judged_by_the_policy() {
        let root = tempfile::tempdir().unwrap();
        let own = root.path().join("var/lib/qb/exec");
        let write = |name: &str, text: &str| {
            std::fs::create_dir_all(root.path().join(name).parent().unwrap()).unwrap();
            std::fs::write(root.path().join(name), text).unwrap();
            useless_type(root.path(), &own)
        };
        write("sys/fs/selinux/enforce", "1");
        assert_eq!(write("etc/selinux/config", "# SELINUXTYPE=mls\nSELINUXTYPE=targeted\n"), "");
        let rules = "etc/selinux/targeted/contexts/files/file_contexts";
        assert_eq!(write(rules, "/var/lib(/.*)?\tsystem_u:object_r:var_lib_t:s0\n"), "var_lib_t");
        assert_eq!(write(rules, &format!("{}(/.*)?\tsystem_u:object_r:bin_t:s0\n", own.display())), "");
    }

    #[test]
    fn types_from_which_systemd_starts_programs() {
        for (label, startable) in [
            ("system_u:object_r:var_lib_t:s0\0", Some(false)),
            ("system_u:object_r:bin_t:s0\0", Some(true)),
            ("unconfined_u:object_r:container_runtime_exec_t:s0:c1,c2", Some(true)),
            ("", None),
        ] {
            assert_eq!(type_of(label).map(is_startable), startable, "{label:?}");
        }
    }
}
