//! Installs the CNI plugins of the cluster's bundle, in the directory that they share with those of add-ons.

use std::io;

use qb_drivers::RelPath;

use crate::host::Host;
use crate::host::dir::Dir;
use crate::host::files::{rel_path, tree};
use crate::host::owned_files::OwnedFiles;
use crate::lifecycle::cleanup;
use crate::network;
use crate::service::progress::StepError;

/// The tree's directory of CNI plugins, and the directory on the host where containerd and add-ons expect them.
const PLUGINS: (&str, &str) = ("cni", "opt/cni/bin");
/// Bytes of a CNI plugin.
const PLUGIN_BYTES: u64 = 256 << 20;
const PROGRAM_MODE: u32 = 0o755;

/// Path on the host and content of every CNI plugin of a tree, except those that an add-on has replaced with its own. Calico
/// does that at each start of its pod. Where the pod network is not qb's, any plugin may be an add-on's.
pub(crate) fn wanted(host: &Host, tree: &Dir) -> Result<Vec<(RelPath, Vec<u8>)>, StepError> {
    let (from, to) = PLUGINS;
    let error = |e: io::Error| StepError::disk("the bundle's CNI plugins", &e);
    let folder = tree.sub(&rel_path(from)?).map_err(|e| match e.kind() {
        io::ErrorKind::NotFound => StepError::new(
            "the bundle has no CNI plugins in cni/",
            "build the bundle again with them, and `qb bundle push` it",
        ),
        _ => error(e),
    })?;
    let mut all = Vec::new();
    let (ours, is_external) =
        (OwnedFiles::open(&host.dir, &host.root)?, network::on_host::is_external(host)?);
    let declared = Vec::from_iter(cleanup::addons::plugins(host.root.path()));
    for name in folder.names().map_err(error)? {
        let path = rel_path(&format!("{to}/{name}"))?;
        if (is_external || declared.iter().any(|one| one == path.as_str())) && ours.is_foreign(&path)? {
            continue;
        }
        let bytes = folder.read(&name, PLUGIN_BYTES).map_err(error)?.unwrap_or_default();
        all.push((path, bytes));
    }
    Ok(all)
}

pub(crate) fn are_installed(host: &Host) -> Result<bool, StepError> {
    let ours = OwnedFiles::open(&host.dir, &host.root)?;
    for (path, bytes) in wanted(host, &tree(host)?)? {
        if !ours.has(&path, &bytes, PROGRAM_MODE)? {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(crate) fn install(host: &Host) -> Result<(), StepError> {
    let mut ours = OwnedFiles::open(&host.dir, &host.root)?;
    for (path, bytes) in wanted(host, &tree(host)?)? {
        ours.write(&path, &bytes, PROGRAM_MODE)?;
    }
    Ok(())
}

/// Installs the plugins of the selected tree for a rollback, which no file of somebody else may stop.
pub(crate) fn restore(host: &Host) -> Result<(), StepError> {
    let mut ours = OwnedFiles::open(&host.dir, &host.root)?;
    for (path, bytes) in wanted(host, &tree(host)?)? {
        ours.restore(&path, &bytes, PROGRAM_MODE)?;
    }
    Ok(())
}
