//! Hands an administrator's join token to the agent: moves it from `/etc/qb` to the agent's directory before the agent
//! starts. The agent has no privileges, and could neither read root's file nor delete it later.

use std::fs::{self, OpenOptions};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::Path;

use qb_drivers::{PathError, RelPath};
use qb_model::token::SECRET_BYTES;
use rustix::fs::OFlags;
use zeroize::Zeroizing;

use crate::host::dir::Dir;

/// Name of the file in the agent's directory.
const NAME: &str = "join.token";

/// Moves the file into the agent's directory, readable for its owner only. It replaces an older token there. Returns
/// the permissions that the file had; none if there is no file.
///
/// # Errors
/// It is a link, not a regular file, or too long, or a disk cannot be written.
pub fn hand_over(from: &Path, state: &Path) -> io::Result<Option<u32>> {
    let flags = i32::try_from((OFlags::NOFOLLOW | OFlags::NONBLOCK).bits()).unwrap_or_default();
    let mut file = match OpenOptions::new().read(true).write(true).custom_flags(flags).open(from) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let meta = file.metadata()?;
    if !meta.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut secret = Zeroizing::new(Vec::new());
    (&mut file).take(SECRET_BYTES + 1).read_to_end(&mut secret)?;
    if secret.len() as u64 > SECRET_BYTES {
        return Err(io::Error::other("it is too long for a join token"));
    }
    // The agent owns this directory and may put anything there: links are not followed, and only a new file is
    // written.
    let dir = Dir::open(state)?;
    let owner = fs::symlink_metadata(state)?;
    let (new, last) = (clean(&format!(".{NAME}.new"))?, clean(NAME)?);
    dir.remove(&new)?;
    let mut copy = dir.create_new(&new, 0o600)?;
    copy.write_all(&secret)?;
    fchown(&copy, Some(owner.uid()), Some(owner.gid()))?;
    copy.sync_all()?;
    dir.rename(&new, &last)?;
    file.rewind()?;
    file.write_all(&vec![0; secret.len()])?;
    file.sync_all()?;
    fs::remove_file(from)?;
    Ok(Some(meta.mode() & 0o777))
}

fn clean(name: &str) -> io::Result<RelPath> {
    name.parse().map_err(|e: PathError| io::Error::other(e))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use super::*;

    #[test]
    fn a_token_is_moved_and_a_link_is_not_followed() {
        let temp = tempfile::tempdir().unwrap();
        let (from, state) = (temp.path().join("etc.token"), temp.path().join("agent"));
        fs::create_dir(&state).unwrap();
        let kept = state.join("join.token");
        assert_eq!(hand_over(&from, &state).unwrap(), None);
        // A second one takes the place of the first.
        for text in ["one", "two"] {
            fs::write(&from, text).unwrap();
            fs::set_permissions(&from, fs::Permissions::from_mode(0o644)).unwrap();
            assert_eq!(hand_over(&from, &state).unwrap(), Some(0o644));
            assert!(!from.exists());
            assert_eq!(fs::read_to_string(&kept).unwrap(), text);
            assert_eq!(fs::metadata(&kept).unwrap().permissions().mode() & 0o777, 0o600);
        }
        // The agent's user may have put a link where the token goes: what it leads to stays.
        let other = temp.path().join("other");
        fs::write(&other, "secret").unwrap();
        fs::remove_file(&kept).unwrap();
        symlink(&other, &kept).unwrap();
        fs::write(&from, "three").unwrap();
        hand_over(&from, &state).unwrap();
        assert_eq!(fs::read_to_string(&kept).unwrap(), "three");
        symlink(&other, &from).unwrap();
        assert!(hand_over(&from, &state).is_err());
        assert_eq!(fs::read_to_string(&other).unwrap(), "secret");
        fs::remove_file(&from).unwrap();
        fs::write(&from, "x".repeat(600)).unwrap();
        assert!(hand_over(&from, &state).is_err() && from.exists());
        assert_eq!(fs::read_to_string(&kept).unwrap(), "three");
    }
}
