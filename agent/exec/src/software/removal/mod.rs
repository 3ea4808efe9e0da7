//! Removal of the package. It is refused while the machine carries a cluster, unless an administrator on the machine
//! allows it. Then everything of the cluster is removed, too.

pub(crate) mod on_host;

use std::io;
use std::path::Path;

use qb_model::ids::{Name, NodeId};
use qb_model::words::words;

use crate::host::cluster_dir::clusters_below;
use crate::service::exec::floor;
use crate::software::removal;

/// Bytes of the file that allows the removal: two words.
const ALLOWANCE_BYTES: usize = 64;

/// Why the package cannot be removed, or the removal cannot be allowed.
#[derive(Debug, thiserror::Error)]
pub enum RemovalError {
    /// The machine carries clusters.
    #[error(
        "this machine carries {}: detach it first with `qb cluster detach {} {host}`; if its site can no longer reach it, run `/usr/libexec/qb/qb-exec allow-removal WORD WORD` as root on this machine, with the last two words that `qb-agent id` shows for the node, and remove the package again",
        clusters.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
        clusters.first().map(ToString::to_string).unwrap_or_default()
    )]
    Carries {
        /// The clusters.
        clusters: Vec<Name>,
        /// The machine's host name.
        host: String,
    },
    /// The machine is a node of this adopted cluster.
    #[error(
        "this machine is a node of the adopted cluster {0}: run `qb cluster release {0}` first; if its site can no longer reach it, run `/usr/libexec/qb/qb-exec allow-removal WORD WORD` as root on this machine, with the last two words that `qb-agent id` shows for the node; either way the node keeps running"
    )]
    Adopted(Name),
    /// The words are not those of this machine's node.
    #[error("these are not the last two words of this machine's node: `qb-agent id` shows them")]
    Words,
    /// The machine never accepted an order, so that nothing needs to be allowed.
    #[error("this machine was never in a cluster: the package can be removed without this command")]
    Unknown,
    /// Something of a cluster could not be removed.
    #[error("cannot remove everything of {cluster} from this machine: {why}")]
    Left {
        /// The cluster.
        cluster: Name,
        /// What is left, and what to do.
        why: String,
    },
    /// A file cannot be read or written.
    #[error("{path}: {source}; run this as root")]
    Io {
        /// The file.
        path: String,
        /// The system's error.
        source: io::Error,
    },
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> RemovalError {
    let path = path.display().to_string();
    move |source| RemovalError::Io { path, source }
}

/// Checks whether the package may be removed. `root` is the executor's directory, `allowed` the file that allows the
/// removal. Changes nothing.
///
/// # Errors
/// The machine carries clusters and nobody allowed the removal, or files cannot be read.
pub fn check(root: &Path, allowed: &Path) -> Result<(), RemovalError> {
    let clusters = clusters_below(root).map_err(io_error(root))?;
    if clusters.is_empty() {
        return Ok(());
    }
    let node = floor::node_below(root).map_err(io_error(root))?;
    let words = match std::fs::File::open(allowed)
        .and_then(|file| qb_model::text_file::read(file, ALLOWANCE_BYTES as u64))
    {
        Ok(words) => words,
        Err(e)
            if matches!(
                e.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::FileTooLarge | io::ErrorKind::InvalidData
            ) =>
        {
            String::new()
        }
        Err(e) => return Err(io_error(allowed)(e)),
    };
    if node.is_some_and(|node| words.trim() == last_words(node).join(" ")) {
        return Ok(());
    }
    if let Some(cluster) = clusters.iter().find(|cluster| is_adopted(root, cluster)) {
        return Err(RemovalError::Adopted(cluster.clone()));
    }
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    Err(RemovalError::Carries { clusters, host })
}

/// Removes all clusters from this machine, if the removal of the package is allowed. Kubelet, containers, mounts and
/// networks do not belong to the package: they would continue to run, and use files that it removes.
///
/// # Errors
/// The removal is not allowed, or something cannot be removed.
pub fn give_up(root: &Path, allowed: &Path) -> Result<(), RemovalError> {
    check(root, allowed)?;
    for cluster in clusters_below(root).map_err(io_error(root))? {
        if let Err(e) = removal::on_host::remove_cluster(root, &cluster) {
            return Err(RemovalError::Left { cluster, why: format!("{}; {}", e.text, e.remedy) });
        }
    }
    Ok(())
}

/// Allows the removal until the next boot, if the words are the last two of the node's.
///
/// # Errors
/// The words are wrong, nothing needs to be allowed, or the file cannot be written.
pub fn allow(root: &Path, allowed: &Path, words: [&str; 2]) -> Result<(), RemovalError> {
    let node = floor::node_below(root).map_err(io_error(root))?.ok_or(RemovalError::Unknown)?;
    if words.map(str::to_lowercase) != last_words(node) {
        return Err(RemovalError::Words);
    }
    if let Some(dir) = allowed.parent() {
        std::fs::create_dir_all(dir).map_err(io_error(dir))?;
    }
    std::fs::write(allowed, last_words(node).join(" ")).map_err(io_error(allowed))
}

fn is_adopted(root: &Path, cluster: &Name) -> bool {
    let dir =
        crate::host::dir::Dir::open(&root.join(crate::host::cluster_dir::CLUSTERS).join(cluster.as_str()));
    dir.is_ok_and(|dir| crate::lifecycle::adoption::is_adopted(&dir))
}

fn last_words(node: NodeId) -> [&'static str; 2] {
    let [.., before, last] = words(&node.0);
    [before, last]
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::host::dir::Dir;
    use crate::service::exec::floor::Floor;

    #[test]
    fn a_machine_that_carries_a_cluster_keeps_the_package() {
        let temp = tempfile::tempdir().unwrap();
        let (root, allowed) = (temp.path().join("exec"), temp.path().join("run/removal-allowed"));
        check(&root, &allowed).unwrap();
        let dir = Dir::create(&root).unwrap();
        dir.make_dirs(&"clusters".parse().unwrap()).unwrap();
        check(&root, &allowed).unwrap();
        give_up(&root, &allowed).unwrap();
        dir.make_dirs(&"clusters/blue".parse().unwrap()).unwrap();
        let text = check(&root, &allowed).unwrap_err().to_string();
        // Without the permission nothing is removed.
        assert_eq!(give_up(&root, &allowed).unwrap_err().to_string(), text);
        assert!(root.join("clusters/blue").is_dir());
        assert!(text.contains("carries blue") && text.contains("qb cluster detach blue "), "{text}");
        assert!(matches!(allow(&root, &allowed, ["a", "b"]), Err(RemovalError::Unknown)));
        let node = NodeId([3; 32]);
        Floor::open(&dir).unwrap().record_node(&dir, node).unwrap();
        let [before, last] = last_words(node);
        assert!(matches!(allow(&root, &allowed, [last, before]), Err(RemovalError::Words)));
        std::fs::create_dir_all(allowed.parent().unwrap()).unwrap();
        // An empty file does not allow the removal: it lacks the two words.
        std::fs::write(&allowed, "").unwrap();
        assert!(check(&root, &allowed).is_err());
        allow(&root, &allowed, [&before.to_uppercase(), last]).unwrap();
        check(&root, &allowed).unwrap();
    }
}
