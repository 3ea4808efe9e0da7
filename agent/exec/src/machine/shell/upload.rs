//! Replaces a file only once all of its new content has arrived.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::PathBuf;

use rustix::fs::{XattrFlags, fsetxattr, getxattr};

/// The extended attributes that decide who may read a file.
const ATTRIBUTES: [&str; 2] = ["security.selinux", "system.posix_acl_access"];

/// A private temporary file beside its target. It is removed if it is dropped before [`Self::commit`].
pub(super) struct Upload {
    pub(super) file: File,
    temporary: PathBuf,
    target: PathBuf,
    mode: u32,
}

impl Upload {
    /// Begins to write `path`, or `name` in it if it is a directory. Symbolic links are followed, as by `cp`.
    pub(super) fn begin(path: &str, name: &str, mode: u32) -> io::Result<Self> {
        let mut target = PathBuf::from(path);
        if target.is_dir() || path.ends_with('/') {
            target.push(name);
        }
        if target.try_exists()? {
            target = target.canonicalize()?;
            if !target.is_file() {
                return Err(io::Error::other("it is not a regular file"));
            }
        }
        let random = getrandom::u64().map_err(|e| io::Error::other(e.to_string()))?;
        // The kubelet ignores hidden files among its manifests.
        let temporary = target.with_file_name(format!(".qb-upload-{random:016x}"));
        let file = File::options().write(true).create_new(true).mode(0o600).open(&temporary)?;
        Ok(Self { file, temporary, target, mode: mode & 0o755 })
    }

    /// Puts the file in place durably, with the owner and permissions of the one that it replaces.
    pub(super) fn commit(mut self) -> io::Result<()> {
        if let Ok(old) = self.target.metadata() {
            fchown(&self.file, Some(old.uid()), Some(old.gid()))?;
            self.mode = old.mode() & 0o7777;
            let mut value = [0_u8; 4096];
            for name in ATTRIBUTES {
                if let Ok(length) = getxattr(&self.target, name, &mut value[..]) {
                    match fsetxattr(&self.file, name, &value[..length], XattrFlags::empty()) {
                        // Some file systems have one label for all files.
                        Err(rustix::io::Errno::NOTSUP) => {}
                        set => set?,
                    }
                }
            }
        }
        self.file.set_permissions(Permissions::from_mode(self.mode))?;
        self.file.sync_all()?;
        fs::rename(&self.temporary, &self.target)?;
        File::open(self.target.with_file_name("."))?.sync_all()
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        // After a commit it is gone already.
        let _ = fs::remove_file(&self.temporary);
    }
}
