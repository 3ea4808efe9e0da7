//! SELinux labels of the files that the executor writes.

use std::io;
use std::os::fd::AsFd;

/// The extended attribute with a file's label.
pub(crate) const ATTRIBUTE: &str = "security.selinux";
/// Bytes of a label.
pub(crate) const BYTES: usize = 256;

/// Gives a new file the SELinux type of its directory. Does nothing on a host without SELinux.
///
/// A policy can give the files that a service creates another type than files from a package get. Debian's does so in
/// `/etc` (`etc_runtime_t`), and systemd may then not read them from `/etc/sysctl.d` and `/etc/modules-load.d` at boot.
///
/// # Errors
/// The policy does not allow the change.
pub(crate) fn inherit(file: impl AsFd, directory: impl AsFd) -> io::Result<()> {
    let labels = read(&file).and_then(|own| Some((own, read(directory)?)));
    let Some(label) = labels.and_then(|(own, directory)| with_type_of(&own, &directory)) else {
        return Ok(());
    };
    rustix::fs::fsetxattr(file, ATTRIBUTE, label.as_bytes(), rustix::fs::XattrFlags::empty()).map_err(|e| {
        let remedy = "`ausearch -m avc -ts recent` shows what the policy has to allow";
        io::Error::other(format!("SELinux refuses the label {label} for a new file ({e}); {remedy}"))
    })
}

/// The type in a label such as `system_u:object_r:var_lib_t:s0`, which may end with a zero byte.
pub(crate) fn type_of(label: &str) -> Option<&str> {
    label.trim_end_matches('\0').split(':').nth(2)
}

/// The label of an open file; none if it has none, as without SELinux.
fn read(file: impl AsFd) -> Option<String> {
    let mut label = [0; BYTES];
    let length = rustix::fs::fgetxattr(file, ATTRIBUTE, &mut label[..]).ok()?;
    Some(String::from_utf8_lossy(&label[..length]).trim_end_matches('\0').to_owned())
}

/// The label `own` (`user:role:type:level`) with the type of `other`; none if it has that type already.
fn with_type_of(own: &str, other: &str) -> Option<String> {
    let wanted = type_of(other)?;
    let mut fields: Vec<&str> = own.split(':').collect();
    let before = std::mem::replace(fields.get_mut(2)?, wanted);
    (before != wanted).then(|| fields.join(":"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_type_is_taken_from_the_directory() {
        let directory = "unconfined_u:object_r:etc_t:s0";
        for (own, expected) in [
            ("system_u:object_r:etc_runtime_t:s0", Some("system_u:object_r:etc_t:s0")),
            ("system_u:object_r:etc_runtime_t:s0:c1,c2", Some("system_u:object_r:etc_t:s0:c1,c2")),
            ("system_u:object_r:etc_t:s0", None),
            ("unlabeled", None),
        ] {
            assert_eq!(with_type_of(own, directory).as_deref(), expected, "{own}");
        }
        assert_eq!(with_type_of(directory, "kernel"), None);
    }
}
