//! Moves the cluster's directory out of qb's, while the node runs from it.
//!
//! It is copied first, and then exchanged with a link to the copy in one system call. Running containers need that link:
//! containerd has stored the path of `runc` for each of them.
//!
//! Every function takes the host's root directory, and the cluster's directory below it.

use std::fs;
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, symlink};
use std::path::Path;

use qb_drivers::kubeadm::hand_back::HOME;
use rustix::fs::{CWD, RenameFlags, XattrFlags, lgetxattr, lsetxattr, renameat_with};

use crate::host::dir::Dir;
use crate::host::selinux_label::{ATTRIBUTE, BYTES};
use crate::service::progress::StepError;

/// The file in [`HOME`] that shows that qb made it. The package's scripts know this name, too.
pub(super) const MARKER: &str = "released";
/// The folders that are copied as they are. In all other files, the directory's old path is replaced.
const VERBATIM: [&str; 3] = ["addons", "backups", "bundle"];
/// Bytes of a file that may name a path.
const TEXT_BYTES: u64 = 4 << 20;
const UNITS: &str = "etc/systemd/system";
/// The programs that an administrator, or kubeadm, looks for in the search path.
const COMMANDS: [&str; 5] = ["crictl", "etcdctl", "kubeadm", "kubectl", "kubelet"];

fn failed(path: &Path) -> impl FnOnce(io::Error) -> StepError {
    move |error| StepError::disk(path.display(), &error)
}

/// The old and the new path of the directory, as files of the host name them.
struct Paths(String, String);

impl Paths {
    fn of(root: &Path, dir: &Path) -> Self {
        Self(format!("/{}/", dir.strip_prefix(root).unwrap_or(dir).display()), format!("/{HOME}/"))
    }

    /// The text of a file with the new path; none if it does not name the old one.
    fn replaced(&self, file: &Path) -> io::Result<Option<String>> {
        if fs::metadata(file)?.len() > TEXT_BYTES {
            return Ok(None);
        }
        let text = String::from_utf8(fs::read(file)?).ok().filter(|text| text.contains(&self.0));
        Ok(text.map(|text| text.replace(&self.0, &self.1)))
    }
}

/// Copies the directory, or brings an earlier copy up to date.
///
/// # Errors
/// [`HOME`] is somebody else's, or the disk fails or is full.
pub(super) fn copy(root: &Path, dir: &Path) -> Result<(), StepError> {
    let (home, paths) = (root.join(HOME), Paths::of(root, dir));
    make_dir(&home).map_err(failed(&home))?;
    if !has_begun(root) {
        if fs::read_dir(&home)
            .map_err(failed(&home))?
            .any(|entry| entry.is_ok_and(|e| e.file_name() != "lost+found"))
        {
            return Err(StepError::new(
                format!("/{HOME} exists already and is not qb's"),
                format!("move it away (`mv /{HOME} /root/`); the step is tried again"),
            ));
        }
        let text =
            "While this file exists, qb does not change this machine. See /etc/kubernetes/RELEASED.md.\n";
        fs::write(home.join(MARKER), text).map_err(failed(&home))?;
    }
    for entry in fs::read_dir(dir).map_err(failed(dir))? {
        let name = entry.map_err(failed(dir))?.file_name();
        // Only qb reads these keys, and with the site's log they would open earlier secrets, too.
        if name == crate::security::secrets::FOLDER {
            continue;
        }
        let paths = (!VERBATIM.iter().any(|verbatim| name == *verbatim)).then_some(&paths);
        match copy_entry(&dir.join(&name), &home.join(&name), paths) {
            // The executor's own records come and go.
            Err(error) if error.kind() == io::ErrorKind::NotFound && !dir.join(&name).exists() => {}
            copied => copied.map_err(failed(&home.join(&name)))?,
        }
    }
    sync(&home)
}

fn make_dir(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
}

fn sync(path: &Path) -> Result<(), StepError> {
    fs::File::open(path).and_then(|dir| Ok(rustix::fs::syncfs(dir)?)).map_err(failed(path))
}

fn copy_entry(from: &Path, to: &Path, paths: Option<&Paths>) -> io::Result<()> {
    let source = fs::symlink_metadata(from)?;
    if source.is_dir() {
        make_dir(to)?;
        copy_label(from, to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            copy_entry(&from.join(&name), &to.join(&name), paths)?;
        }
        return fs::set_permissions(to, source.permissions());
    }
    if source.is_symlink() {
        return replace(to, |new| symlink(fs::read_link(from)?, new));
    }
    if !source.is_file() {
        return Ok(());
    }
    if let Some(text) = paths.map(|paths| paths.replaced(from)).transpose()?.flatten() {
        return write_like(to, &text, &source);
    }
    let stamp = |file: &fs::Metadata| (file.len(), file.mtime(), file.mtime_nsec());
    if fs::symlink_metadata(to).is_ok_and(|copy| stamp(&copy) == stamp(&source)) {
        return Ok(());
    }
    replace(to, |new| {
        // A hard link needs no space, but the same file system.
        fs::hard_link(from, new).or_else(|_| {
            fs::copy(from, new)?;
            copy_label(from, new)?;
            let copy = fs::File::open(new)?;
            copy.set_modified(source.modified()?)?;
            copy.sync_all()
        })
    })
}

/// With SELinux, systemd starts only programs with the type that the package gave them.
pub(crate) fn copy_label(from: &Path, to: &Path) -> io::Result<()> {
    let mut label = [0; BYTES];
    let Ok(length) = lgetxattr(from, ATTRIBUTE, &mut label[..]) else { return Ok(()) };
    Ok(lsetxattr(to, ATTRIBUTE, &label[..length], XattrFlags::empty())?)
}

/// Replaces a file atomically with the one that `make` creates.
fn replace(path: &Path, make: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    let new = path.with_file_name(".copy.new");
    match fs::remove_file(&new) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => make(&new)?,
    }
    fs::rename(new, path)
}

/// Writes a file with the mode of another.
fn write_like(path: &Path, text: &str, other: &fs::Metadata) -> io::Result<()> {
    let (folder, name) = path.parent().zip(path.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
    let name = name.to_string_lossy().parse().map_err(io::Error::other)?;
    Dir::open(folder)?.write(&name, text.as_bytes(), other.mode() & 0o7777)
}

/// Completes the copy, points the units and their drop-ins at it, and links the commands that the host does not have.
pub(super) fn prepare_switch(root: &Path, dir: &Path) -> Result<(), StepError> {
    copy(root, dir)?;
    let paths = Paths::of(root, dir);
    for unit in ["kubelet.service", "qb-containerd.service"] {
        let drop_ins =
            fs::read_dir(root.join(UNITS).join(format!("{unit}.d"))).into_iter().flatten().flatten();
        for file in drop_ins.map(|entry| entry.path()).chain([root.join(UNITS).join(unit)]) {
            if file.is_file()
                && let Some(text) = paths.replaced(&file).map_err(failed(&file))?
            {
                fs::metadata(&file).and_then(|old| write_like(&file, &text, &old)).map_err(failed(&file))?;
            }
        }
    }
    for name in COMMANDS.into_iter().filter(|name| root.join(HOME).join("current/bin").join(name).exists()) {
        let [local, packaged] = ["usr/local/bin", "usr/bin"].map(|folder| root.join(folder).join(name));
        if !local.is_symlink()
            && !local.exists()
            && !packaged.exists()
            && let Err(error) = symlink(format!("/{HOME}/current/bin/{name}"), &local)
        {
            // Some systems mount /usr read-only. The node needs none of these links.
            eprintln!("cannot link {}: {error}; it is in /{HOME}/current/bin", local.display());
        }
    }
    Ok(())
}

/// Replaces the directory with a link to its copy.
pub(super) fn switch(root: &Path, dir: &Path) -> Result<(), StepError> {
    // Not beside the clusters, where it would count as one.
    let aside = dir.parent().unwrap_or(dir).with_file_name("handed-back");
    let remove = || match fs::remove_dir_all(&aside) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed(&aside)(error)),
        _ => Ok(()),
    };
    remove()?;
    symlink(root.join(HOME), &aside).map_err(failed(&aside))?;
    sync(&root.join(UNITS))?;
    renameat_with(CWD, &aside, CWD, dir, RenameFlags::EXCHANGE).map_err(|errno| failed(dir)(errno.into()))?;
    sync(&aside)?;
    remove()
}

/// Whether the machine with the root directory `root` was handed back, or has begun to be. That is read from the node's
/// own files, so it outlasts a purge of qb and a restore of the site. True if it cannot be checked.
pub(crate) fn has_begun(root: &Path) -> bool {
    root.join(HOME).join(MARKER).try_exists().unwrap_or(true)
}

#[cfg(test)]
#[path = "home_tests.rs"]
mod tests;
