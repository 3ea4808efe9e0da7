//! Programs that neither Debian nor conda-forge has, from a folder that the person who runs the tests provides.

use std::path::PathBuf;

use super::Version;

/// Names the folder. `tests/lab/README.md` says what it holds.
pub const PROGRAMS: &str = "QB_PROGRAMS";

fn folder() -> Option<PathBuf> {
    std::env::var_os(PROGRAMS).filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// The folder with the programs of this version of Kubernetes; none if it is not provided.
pub fn kubernetes(version: Version) -> Option<PathBuf> {
    Some(folder()?.join("kubernetes").join(version.to_string())).filter(|path| path.is_dir())
}

/// A build of etcd.
#[derive(Debug, Clone)]
pub struct Etcd {
    /// Its version, such as `3.6.13`.
    pub version: String,
    /// The folder with `etcd`, `etcdctl` and `etcdutl`.
    pub folder: PathBuf,
}

/// The newest provided build of etcd 3.`minor`.
pub fn etcd(minor: u32) -> Option<Etcd> {
    let builds = std::fs::read_dir(folder()?.join("etcd")).ok()?.flatten().filter_map(|entry| {
        let version = entry.file_name().into_string().ok()?;
        let patch: u32 = version.strip_prefix(&format!("3.{minor}."))?.parse().ok()?;
        Some((patch, Etcd { version, folder: entry.path() }))
    });
    builds.max_by_key(|(patch, _)| *patch).map(|(_, etcd)| etcd)
}
