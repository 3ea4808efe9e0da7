//! Writes what published options mean on this host. If the API server served before and does not with them, the old
//! manifests are put back.

use std::path::Path;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_drivers::host_step::HostUnit;
use qb_drivers::options::render::{COMPONENTS, FILES};
use qb_drivers::options::{self, Published};
use sha2::{Digest as _, Sha256};
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

use super::stored::{read, store, write};
use crate::certificates::on_host::check_others;
use crate::dir::Dir;
use crate::host::Host;
use crate::host::files::rel_path;
use crate::kubernetes::api;
use crate::kubernetes::containers::running;
use crate::kubernetes::kubeadm::MANIFESTS;
use crate::progress::StepError;

const KUBELET: &str = "var/lib/kubelet/config.yaml";
const STORE: &str = "var/lib/etcd";
const KUBELET_UNIT: &str = "etc/systemd/system/kubelet.service";
const RUNTIME_UNIT: &str = "etc/systemd/system/qb-containerd.service";
/// The runtime's configuration, below the cluster's directory.
const RUNTIME_CONFIG: &str = "config/containerd.toml";
/// The key that signs tokens of service accounts. All control plane nodes and every backup have the same.
const SEED: &str = "etc/kubernetes/pki/sa.key";
/// How long an API server may take to end and to serve again.
const START_LIMIT: Duration = Duration::from_secs(200);
/// The remedy after the old manifests were put back.
pub(super) const PUT_BACK: &str =
    "the options of before are in force again; correct them with `qb cluster set`";

/// A file that is to change.
pub(super) struct Change {
    path: String,
    before: Option<Zeroizing<String>>,
    after: Zeroizing<String>,
}

fn manifest_path(component: &str) -> String {
    format!("{MANIFESTS}/{component}.yaml")
}

/// Whether this host has an API server that cannot read the cluster's Secrets.
pub(super) fn is_locked_out(root: &Dir, published: &Published) -> bool {
    read(root, &manifest_path(COMPONENTS[0]))
        .ok()
        .flatten()
        .is_some_and(|manifest| published.locks_out(&manifest))
}

/// The key for Secrets with this number, in base64. It follows from the cluster's identity, so it is never sent anywhere,
/// and whoever can restore a backup has it.
fn secrets_key(seed: &str, number: u32) -> String {
    let mut hash = Sha256::new_with_prefix(format!("qb/secrets-key/{number}\n"));
    seed.split_whitespace().for_each(|part| hash.update(part));
    STANDARD.encode(hash.finalize())
}

/// The files that are not as the options want them, in the order in which they are written. `home` is the cluster's
/// directory.
pub(super) fn changes(root: &Dir, home: &Path, published: &Published) -> Result<Vec<Change>, StepError> {
    let wrong = |what: &str, text: String| {
        StepError::new(format!("{what}: {text}"), "correct that; it is tried again")
    };
    let is_known = |name: &String| options::OPTIONS.iter().any(|row| row.name == name);
    if let Some(unknown) = published.managed.iter().find(|name| !is_known(name)) {
        return Err(wrong(unknown, "this release of qb has no such option".to_owned()));
    }
    options::check(&published.options, u32::MAX).map_err(|text| wrong("the options", text))?;
    if published.read_keys > 999 || published.write_key > published.read_keys {
        return Err(wrong("the options", "they name a key that cannot be".to_owned()));
    }
    let mut all = Vec::new();
    if read(root, &manifest_path(COMPONENTS[0]))?.is_some() {
        let seed = read(root, SEED)?.ok_or_else(|| StepError::damaged(SEED))?;
        for (name, text) in published.files(|number| secrets_key(&seed, number)) {
            let path = format!("{FILES}/{name}");
            let (before, after) = (read(root, &path)?, Zeroizing::new(text));
            all.extend((before.as_ref() != Some(&after)).then_some(Change { path, before, after }));
        }
    }
    let home = home.to_string_lossy();
    let below_home = |path: &str| format!("{}/{path}", home.trim_start_matches('/'));
    if let Some((path, text)) = published.mirror_file() {
        let (before, after) = (read(root, &below_home(path))?, Zeroizing::new(text));
        all.extend((before.as_ref() != Some(&after)).then_some(Change {
            path: below_home(path),
            before,
            after,
        }));
    }
    let mut edit = |path: String, with: &dyn Fn(&str) -> Result<Option<String>, String>| {
        let Some(before) = read(root, &path)? else { return Ok(()) };
        let after = with(&before).map_err(|text| wrong(&path, text))?;
        all.extend(after.map(|after| Change { path, before: Some(before), after: Zeroizing::new(after) }));
        Ok::<_, StepError>(())
    };
    for component in COMPONENTS {
        edit(manifest_path(component), &|text| published.manifest(component, text))?;
    }
    edit(below_home(RUNTIME_CONFIG), &|text| Ok(published.runtime_config(text, &home)))?;
    edit(RUNTIME_UNIT.to_owned(), &|text| Ok(published.runtime_unit(text)))?;
    // Whatever is written here is root's alone.
    let hide = |path: &str, text: &str| {
        let is_open =
            rel_path(path).is_ok_and(|at| matches!(root.mode(&at), Ok(Some(mode)) if mode & 0o077 != 0));
        (published.is_on(options::CIS) && is_open).then(|| text.to_owned())
    };
    edit(KUBELET_UNIT.to_owned(), &|text| Ok(hide(KUBELET_UNIT, text)))?;
    edit(KUBELET.to_owned(), &|text| Ok(published.kubelet(text)?.or_else(|| hide(KUBELET, text))))?;
    Ok(all)
}

/// Applies the options. `server` is the address of this node's API server; none on a worker.
pub(crate) async fn apply(host: &Host, published: &Published, server: Option<&str>) -> Result<(), StepError> {
    let all = changes(&host.root, host.dir.path(), published)?;
    let changes = |path: &str| all.iter().any(|change| change.path == path);
    if server.is_some() && published.is_on(options::CIS) {
        // kubeadm leaves the mode of a folder that was there, as that of a disk for the store.
        let closed = host.root.sub(&rel_path(STORE)?).and_then(|store| store.close_to_others());
        closed.map_err(|e| {
            StepError::new(format!("cannot set the mode of /{STORE}: {e}"), "it is tried again")
        })?;
    }
    let server = server.filter(|_| changes(&manifest_path(COMPONENTS[0])));
    let (mut served, mut old) = (false, Default::default());
    if let Some(server) = server {
        served = !is_locked_out(&host.root, published) && api::is_ready(host, server, None).await?;
        if served {
            check_others(host).await?;
        }
        old = running(host, COMPONENTS[0]).await?;
    }
    all.iter().try_for_each(|change| write(&host.root, &change.path, &change.after))?;
    if changes(RUNTIME_UNIT) || changes(KUBELET_UNIT) {
        host.units.reload().await?;
    }
    // Containers outlive their runtime.
    if changes(RUNTIME_UNIT) || all.iter().any(|change| change.path.ends_with(RUNTIME_CONFIG)) {
        host.units.restart(HostUnit::Containerd.name()).await?;
    }
    if changes(KUBELET) {
        host.units.restart(HostUnit::Kubelet.name()).await?;
    }
    if let Some(server) = server {
        let until = Instant::now() + START_LIMIT;
        while running(host, COMPONENTS[0]).await?.is_subset(&old)
            || !api::is_ready(host, server, None).await?
        {
            if Instant::now() > until {
                return Err(give_up(host, &all, served)?);
            }
            sleep(Duration::from_secs(1)).await;
        }
        remove_unused(host, published)?;
    }
    store(&host.dir, published)
}

/// The error for an API server that does not start, after what was there is put back if that served.
fn give_up(host: &Host, all: &[Change], served: bool) -> Result<StepError, StepError> {
    let text = format!(
        "the API server does not serve with them after {} s; /var/log/pods shows why",
        START_LIMIT.as_secs()
    );
    if !served {
        return Ok(StepError::new(text, "it is tried again"));
    }
    for change in all.iter().filter(|change| change.path.starts_with(MANIFESTS)) {
        change.before.iter().try_for_each(|before| write(&host.root, &change.path, before))?;
    }
    Ok(StepError::new(text, PUT_BACK))
}

fn remove_unused(host: &Host, published: &Published) -> Result<(), StepError> {
    let Ok(folder) = host.root.sub(&rel_path(FILES)?) else { return Ok(()) };
    let (used, disk) = (published.files(|_| String::new()), |e| StepError::disk(FILES, &e));
    let mut unused = folder.names().map_err(disk)?;
    unused.retain(|name| used.iter().all(|(used, _)| used != name.as_str()));
    unused.iter().try_for_each(|name| folder.remove(name).map_err(disk))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_of_a_cluster_never_change() {
        // Stored Secrets and every backup depend on this value.
        assert_eq!(secrets_key("a\nb\n", 1), "oIOhEWggJTdIMhSSZhCkTTLkmAAOHrLQmRbltS6dIro=");
        assert_eq!(secrets_key("a\r\nb", 1), secrets_key("a\nb\n", 1));
        assert_ne!(secrets_key("a\nb\n", 2), secrets_key("a\nb\n", 1));
    }
}
