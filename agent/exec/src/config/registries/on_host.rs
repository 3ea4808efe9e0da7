//! Writes containerd's files for the stored registries. containerd is restarted only if a login or the proxy has changed;
//! containers outlive that.

use std::borrow::Cow;
use std::collections::BTreeMap;

use qb_drivers::host_step::{HostFile, HostPlace, HostUnit};
use qb_drivers::registries::{FOLDER, OWN_FILE, PROXY_FILE, RUNTIME_CONFIG, Setup};

use super::{STORED, stored};
use crate::config::options::stored::{read, write};
use crate::host::Host;
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::host::owned_files::OwnedFiles;
use crate::service::progress::StepError;

/// Has containerd's unit read [`PROXY_FILE`]. Every user of the machine can read a unit's own `Environment`.
const DROP_IN: &str = "etc/systemd/system/qb-containerd.service.d/50-qb-proxy.conf";
/// Exists while a restart is due, since after an interruption the files no longer show that. Options use it, too.
const RESTART: &str = "restart-containerd";

/// The files of the cluster's directory that differ.
#[derive(Default)]
struct Changes {
    write: BTreeMap<String, String>,
    remove: Vec<String>,
}

impl Changes {
    fn of(dir: &Dir, setup: &Setup) -> Result<Self, StepError> {
        let (wanted, mut all) = (setup.files(), Self::default());
        for path in present(dir)?.into_iter().filter(|path| !wanted.contains_key(path)) {
            // What cannot be read as text is not qb's.
            if matches!(read(dir, &path), Ok(Some(text)) if text.starts_with(OWN_FILE)) {
                all.remove.push(path);
            }
        }
        for (path, text) in wanted {
            match read(dir, &path)? {
                Some(found) if *found == text => {}
                Some(found) if !found.starts_with(OWN_FILE) => {
                    let shown = dir.path().join(&path);
                    let text = format!("{} exists already and is not qb's", shown.display());
                    return Err(StepError::new(text, "move it away; it is tried again"));
                }
                _ => drop(all.write.insert(path, text)),
            }
        }
        let config = read(dir, RUNTIME_CONFIG)?.ok_or_else(|| StepError::damaged(RUNTIME_CONFIG))?;
        let new = setup.runtime_config(&config, &dir.path().to_string_lossy());
        all.write.extend((new != *config).then(|| (RUNTIME_CONFIG.to_owned(), new)));
        Ok(all)
    }

    /// Writes certificates before the `hosts.toml` that names them, and removes them after it.
    fn apply(&self, dir: &Dir) -> Result<(), StepError> {
        let is_hosts = |path: &str| path.ends_with("/hosts.toml");
        for hosts in [false, true] {
            let some = self.write.iter().filter(|(path, _)| is_hosts(path) == hosts);
            some.into_iter().try_for_each(|(path, text)| write(dir, path, text))?;
        }
        for hosts in [true, false] {
            for path in self.remove.iter().filter(|path| is_hosts(path) == hosts) {
                remove(dir, path)?;
            }
        }
        Ok(())
    }
}

/// The paths of the files that may be qb's.
fn present(dir: &Dir) -> Result<Vec<String>, StepError> {
    let (mut all, folder) = (vec![PROXY_FILE.to_owned()], rel_path(FOLDER)?);
    if dir.has_dir(&folder) {
        for host in dir.sub(&folder).and_then(|it| it.names()).map_err(|e| StepError::disk(FOLDER, &e))? {
            all.extend(["hosts.toml", "ca.crt", "client.pem"].map(|name| format!("{FOLDER}/{host}/{name}")));
        }
    }
    Ok(all)
}

/// Removes a file, and its folder if that is empty then: it would hide the mirrors of all registries.
fn remove(dir: &Dir, path: &str) -> Result<(), StepError> {
    let (disk, folder) =
        (|e| StepError::disk(path, &e), rel_path(path.rsplit_once('/').unwrap_or_default().0)?);
    dir.remove(&rel_path(path)?).map_err(disk)?;
    if dir.sub(&folder).and_then(|it| it.names()).map_err(disk)?.is_empty() {
        // Unlike `remove_tree`, this leaves a folder that has files with unusual names.
        let _ = std::fs::remove_dir(dir.path().join(folder.as_str()));
    }
    Ok(())
}

/// The drop-in, if the proxy needs it and the host lacks it. It stays until the node leaves, and does nothing without
/// its file.
fn missing_drop_in(root: &Dir, dir: &Dir, setup: &Setup) -> Result<Option<String>, StepError> {
    let text = format!("[Service]\nEnvironmentFile=-{}\n", dir.path().join(PROXY_FILE).display());
    let is_missing = setup.files().contains_key(PROXY_FILE) && read(root, DROP_IN)?.as_deref() != Some(&text);
    Ok(is_missing.then_some(text))
}

/// Whether the files are as wanted, and no restart is due.
pub(super) fn is_applied(root: &Dir, dir: &Dir, setup: &Setup) -> Result<bool, StepError> {
    let all = Changes::of(dir, setup)?;
    Ok(all.write.is_empty()
        && all.remove.is_empty()
        && missing_drop_in(root, dir, setup)?.is_none()
        && read(dir, RESTART)?.is_none())
}

/// Whether applying them restarts containerd.
pub(super) fn needs_restart(root: &Dir, dir: &Dir, setup: &Setup) -> Result<bool, StepError> {
    let all = Changes::of(dir, setup)?;
    let is_read_at_start = |path: &String| [RUNTIME_CONFIG, PROXY_FILE].contains(&path.as_str());
    Ok(all.write.keys().chain(&all.remove).any(is_read_at_start)
        || missing_drop_in(root, dir, setup)?.is_some()
        || read(dir, RESTART)?.is_some())
}

/// Applies the stored registries.
pub(crate) async fn apply(host: &Host) -> Result<(), StepError> {
    let (dir, unit) = (&host.dir, HostUnit::Containerd.name());
    let setup = stored(dir)?.ok_or_else(|| StepError::damaged(STORED))?;
    let (all, drop_in) = (Changes::of(dir, &setup)?, missing_drop_in(&host.root, dir, &setup)?);
    let is_unit_new = drop_in.is_some();
    if needs_restart(&host.root, dir, &setup)? {
        write(dir, RESTART, unit)?;
    }
    let before = read(dir, RUNTIME_CONFIG)?;
    all.apply(dir)?;
    if let Some(text) = drop_in {
        OwnedFiles::open(dir, &host.root)?.write(&rel_path(DROP_IN)?, text.as_bytes(), 0o644)?;
    }
    if read(dir, RESTART)?.is_none() {
        return Ok(());
    }
    if is_unit_new || host.units.status(unit).await?.stale {
        host.units.reload().await?;
    }
    crate::kubernetes::sandboxes::protect(host.root.path());
    if let Err(error) = host.units.restart(unit).await {
        if let Some(before) = before.filter(|_| all.write.contains_key(RUNTIME_CONFIG)) {
            write(dir, RUNTIME_CONFIG, &before)?;
            host.units.restart(unit).await?;
        }
        let text = format!("containerd does not start with the new registries: {}", error.text);
        return Err(StepError::new(text, "see `qb node logs NODE qb-containerd`"));
    }
    dir.remove(&rel_path(RESTART)?).map_err(|e| StepError::disk(RESTART, &e))
}

/// The files of an order, with the stored registries in containerd's configuration. So a node can pull throughout an
/// upgrade.
pub(crate) fn with_registries<'a>(
    dir: &Dir,
    files: &'a [HostFile],
) -> Result<Cow<'a, [HostFile]>, StepError> {
    let Some(setup) = stored(dir)? else { return Ok(Cow::Borrowed(files)) };
    let mut all = files.to_vec();
    for file in &mut all {
        if matches!(&file.place, HostPlace::Cluster(path) if path.as_str() == RUNTIME_CONFIG) {
            file.content = setup.runtime_config(&file.content, &dir.path().to_string_lossy());
        }
    }
    Ok(Cow::Owned(all))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use qb_drivers::registries::Login;
    use qb_model::action::Registry;

    use super::*;

    fn setup(host: &str) -> Setup {
        let registry = Registry { insecure: true, ..Registry::empty(&"blue".parse().unwrap(), host) };
        let login = Login { user: "u".into(), password: "p".into(), ..Login::default() };
        let (registries, logins) = ([(host.into(), registry)].into(), [(host.into(), login)].into());
        Setup { registries, logins, ..Setup::default() }
    }

    fn cluster() -> (tempfile::TempDir, Dir) {
        let temp = tempfile::tempdir().unwrap();
        let dir = Dir::create(&temp.path().join("blue")).unwrap();
        write(&dir, RUNTIME_CONFIG, "version = 2\n").unwrap();
        (temp, dir)
    }

    #[test]
    fn only_the_files_of_qb_are_replaced_and_removed() {
        let (_temp, dir) = cluster();
        let theirs = format!("{FOLDER}/b.example/hosts.toml");
        write(&dir, &theirs, "server = 'https://b.example'").unwrap();
        for setup in [setup("a.example:5000"), Setup::default()] {
            assert!(!is_applied(&dir, &dir, &setup).unwrap());
            Changes::of(&dir, &setup).unwrap().apply(&dir).unwrap();
            assert!(is_applied(&dir, &dir, &setup).unwrap());
            let has_folder = dir.path().join(FOLDER).join("a.example_5000_").exists();
            assert_eq!(has_folder, !setup.registries.is_empty());
        }
        assert!(!read(&dir, RUNTIME_CONFIG).unwrap().unwrap().contains("auth"));
        assert!(is_applied(&dir, &dir, &setup("b.example")).unwrap_err().text.contains("is not qb's"));
        assert!(read(&dir, &theirs).unwrap().is_some());
    }

    #[test]
    fn an_upgrade_keeps_the_logins() {
        let (_temp, dir) = cluster();
        let place = HostPlace::Cluster(RUNTIME_CONFIG.parse().unwrap());
        let files = [HostFile { place, content: "version = 2\n".into(), mode: 0o600 }];
        assert_eq!(*with_registries(&dir, &files).unwrap(), files);
        write(&dir, STORED, &serde_json::to_string(&setup("a.example")).unwrap()).unwrap();
        assert!(with_registries(&dir, &files).unwrap()[0].content.contains("auth = \"dTpw\""));
    }
}
