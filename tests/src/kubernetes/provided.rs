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

/// A build of a program.
#[derive(Debug, Clone)]
pub struct Build {
    /// Its version, such as `3.6.13`.
    pub version: String,
    /// The folder with its files.
    pub folder: PathBuf,
}

/// The newest provided build of a program whose version begins with `prefix`.
pub fn newest(program: &str, prefix: &str) -> Option<Build> {
    let builds = std::fs::read_dir(folder()?.join(program)).ok()?.flatten().filter_map(|entry| {
        let version = entry.file_name().into_string().ok().filter(|name| name.starts_with(prefix))?;
        let numbers: Vec<u32> = version.split('.').map(|part| part.parse().ok()).collect::<Option<_>>()?;
        Some((numbers, Build { version, folder: entry.path() }))
    });
    builds.max_by(|one, other| one.0.cmp(&other.0)).map(|(_, build)| build)
}

/// The newest provided build of etcd 3.`minor`, with `etcd`, `etcdctl` and `etcdutl`.
pub fn etcd(minor: u32) -> Option<Build> {
    newest("etcd", &format!("3.{minor}."))
}
