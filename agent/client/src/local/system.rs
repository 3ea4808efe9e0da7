//! What differs between Unix and Windows. Windows has no modes: a file inherits its rights from its folder, and those below a
//! user's profile are that user's alone.

use std::fs::{DirBuilder, File, Metadata, OpenOptions};
use std::io::{self, Read as _, Seek as _};
use std::path::Path;

pub use own::*;

/// Fills `to` with the bytes of a file from an offset.
///
/// # Errors
/// The file is shorter, or cannot be read.
pub fn read_at(mut file: &File, to: &mut [u8], offset: u64) -> io::Result<()> {
    file.seek(io::SeekFrom::Start(offset))?;
    file.read_exact(to)
}

#[cfg(unix)]
mod own {
    use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};

    use super::{DirBuilder, File, Metadata, OpenOptions, Path, io};

    /// Creates a file that does not exist, with exactly this mode.
    pub fn create_file(path: &Path, mode: u32) -> io::Result<File> {
        let file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
        file.set_permissions(std::fs::Permissions::from_mode(mode))?;
        Ok(file)
    }

    /// Creates a folder and its parents for this user alone.
    pub fn create_folder(path: &Path) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(path)
    }

    /// A file's permission bits, and whether it is another user's. Root may use everybody's.
    pub fn rights(file: &Metadata) -> Option<(u32, bool)> {
        Some((file.mode() & 0o777, !is_root() && file.uid() != rustix::process::geteuid().as_raw()))
    }

    /// Whether this is root.
    pub fn is_root() -> bool {
        rustix::process::geteuid().is_root()
    }

    /// This computer's name.
    pub fn host_name() -> String {
        rustix::system::uname().nodename().to_string_lossy().into_owned()
    }
}

#[cfg(windows)]
mod own {
    use super::{DirBuilder, File, Metadata, OpenOptions, Path, io};

    /// Creates a file that does not exist.
    pub fn create_file(path: &Path, _mode: u32) -> io::Result<File> {
        OpenOptions::new().write(true).create_new(true).open(path)
    }

    /// Creates a folder and its parents.
    pub fn create_folder(path: &Path) -> io::Result<()> {
        DirBuilder::new().recursive(true).create(path)
    }

    /// None: access lists are not read.
    pub fn rights(_file: &Metadata) -> Option<(u32, bool)> {
        None
    }

    /// Windows has no root.
    pub fn is_root() -> bool {
        false
    }

    /// This computer's name.
    pub fn host_name() -> String {
        std::env::var("COMPUTERNAME").unwrap_or_default()
    }
}

/// Checks that a command that makes this computer a node can work.
///
/// # Errors
/// This is not Linux, or not root.
pub fn check_root(command: String) -> Result<(), crate::error::Error> {
    let text = match cfg!(target_os = "linux") {
        true if is_root() => return Ok(()),
        true => "This command must be run as root.",
        false => "Run this command on the Linux machine that will become the node.",
    };
    Err(crate::error::Error::usage(text).remedy(command))
}
