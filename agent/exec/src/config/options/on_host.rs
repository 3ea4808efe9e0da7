//! Writes what published options mean on this host. They count as applied once the running processes have them. If the
//! API server or the kubelet was healthy before and is not with them, the old files are put back.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use qb_drivers::host_step::HostUnit;
use qb_drivers::options::keyring::Keyring;
use qb_drivers::options::render::{COMPONENTS, FILES};
use qb_drivers::options::{self, Published};
use qb_model::alerts::Metric;
use qb_model::board::Measure;
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

use super::change::{Change, manifest_path};
use super::kubelet_health::{healthy_kubelet, kubelet_starts};
use super::stored::{read, store, stored, write};
use super::{pods, processes};
use crate::config::groups;
use crate::host::Host;
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::host::owned_files::OwnedFiles;
use crate::kubernetes::kubeadm::MANIFESTS;
use crate::kubernetes::pod_identity::KUBELET_UNIT;
use crate::kubernetes::static_pods::{Watchdog, restart_kubelet};
use crate::kubernetes::{api, containers, old_server, stray_manifests};
use crate::security::certificates::on_host::check_others;
use crate::service::progress::StepError;

/// The kubelet's configuration. A change of it restarts the kubelet.
pub(super) const KUBELET: &str = "var/lib/kubelet/config.yaml";
/// The file in the cluster's directory that says that this restart is still due.
pub(super) const KUBELET_MARKER: &str = "restart-kubelet";
const STORE: &str = "var/lib/etcd";
const RUNTIME_UNIT: &str = "etc/systemd/system/qb-containerd.service";
/// The runtime's configuration, below the cluster's directory.
const RUNTIME_CONFIG: &str = "config/containerd.toml";
/// The key that signs tokens of service accounts. All control plane nodes and every backup have the same.
const SEED: &str = "etc/kubernetes/pki/sa.key";
/// How long an API server may take to end and to serve again.
const START_LIMIT: Duration = Duration::from_secs(200);
const CHECK_PAUSE: Duration = Duration::from_millis(200);

/// Whether this host has an API server that cannot read the cluster's Secrets.
pub(super) fn is_locked_out(root: &Dir, published: &Published) -> bool {
    read(root, &manifest_path(COMPONENTS[0]))
        .ok()
        .flatten()
        .is_some_and(|manifest| published.locks_out(&manifest))
}

/// The files that the API server's flags name. The keys for Secrets follow from the cluster's identity, so they are never
/// sent by themselves, and whoever can restore a backup has them.
fn files(root: &Dir, published: &Published) -> Result<Vec<(String, Zeroizing<String>)>, StepError> {
    let seed = read(root, SEED)?.ok_or_else(|| StepError::damaged(SEED))?;
    let files = published.files(&Keyring::parse(&seed).ok_or_else(|| StepError::damaged(SEED))?);
    Ok(files.into_iter().map(|(name, text)| (format!("{FILES}/{name}"), Zeroizing::new(text))).collect())
}

/// Writes those files again after the key for service accounts has changed. The API server reads them at its next start.
pub(crate) fn write_keys(host: &Host) -> Result<(), StepError> {
    let is_control_plane = read(&host.root, &manifest_path(COMPONENTS[0]))?.is_some();
    let Some(published) = stored(&host.dir)?.filter(|_| is_control_plane) else { return Ok(()) };
    files(&host.root, &published)?.iter().try_for_each(|(path, text)| write(&host.root, path, text))
}

/// The files that are not as the options want them, in the order in which they are written. `home` is the cluster's
/// directory.
pub(super) fn changes(root: &Dir, home: &Path, published: &Published) -> Result<Vec<Change>, StepError> {
    let wrong = |what: &str, text: String| {
        StepError::new(format!("{what}: {text}"), "fix the named file or option; it is tried again")
    };
    let is_known = |name: &String| options::OPTIONS.iter().any(|row| row.name == name);
    if let Some(unknown) = published.managed.iter().find(|name| !is_known(name)) {
        return Err(wrong(unknown, "this release of qb has no such option".to_owned()));
    }
    options::check(&published.options, u32::MAX).map_err(|text| wrong("the options", text))?;
    if published.read_keys > 999 || published.write_key > published.read_keys {
        return Err(wrong("the options", "invalid encryption key number".to_owned()));
    }
    let mut all = Vec::new();
    if read(root, &manifest_path(COMPONENTS[0]))?.is_some() {
        for (path, after) in files(root, published)? {
            let before = read(root, &path)?;
            all.extend((before.as_ref() != Some(&after)).then_some(Change { path, before, after }));
        }
    }
    // With registries of its own, a cluster has this file from there, with the certificate of the mirror.
    let mirror_file = published.mirror_file().filter(|_| !crate::config::registries::are_managed(home));
    let home = home.to_string_lossy();
    let below_home = |path: &str| format!("{}/{path}", home.trim_start_matches('/'));
    if let Some((path, text)) = mirror_file {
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
        edit(manifest_path(component), &|text| published.due_manifest(component, text))?;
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
    let of_groups = groups::on_host::record_at(root, &below_home(groups::on_host::RECORD))?.before;
    let left = qb_drivers::groups::files::options_besides(published, |name| of_groups.contains_key(name));
    edit(KUBELET.to_owned(), &|text| Ok(left.kubelet(text)?.or_else(|| hide(KUBELET, text))))?;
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
    let programs = concerned(host, published)?;
    let is_stale = |program: &&str| {
        changes(&manifest_path(program))
            || processes::mismatch(host.root.path(), program, published).is_some()
    };
    stray_manifests::check(&host.root, &Vec::from_iter(programs.iter().copied().filter(is_stale)))?;
    let restarted = server.filter(|_| changes(&manifest_path(COMPONENTS[0])));
    let (mut served, mut old) = (false, BTreeSet::new());
    if let Some(server) = restarted {
        served = !is_locked_out(&host.root, published) && api::is_ready(host, server, None).await?;
        if served {
            check_others(host).await?;
        }
        // A broken container runtime must not hold up options that may repair it.
        match containers::running(host, COMPONENTS[0]).await {
            Ok(running) => old = running,
            Err(error) => eprintln!("the old API server ends at its own pace, because {}", error.text),
        }
    }
    let manifest = read(&host.root, &manifest_path(COMPONENTS[0]))?.unwrap_or_default();
    old_server::limit_end(host, &manifest, &old, put_in_force(host, &all, server, served)).await?;
    // Orders of this node wait meanwhile, so a repeated attempt only checks.
    let restarts_pods = all.iter().any(|change| change.path.starts_with(MANIFESTS));
    let until = Instant::now() + if restarts_pods { START_LIMIT } else { Duration::ZERO };
    let mut watchdog = Watchdog::start();
    while let Some(why) = programs.iter().find_map(|program| not_in_force(host, program, published)) {
        if Instant::now() >= until {
            return Err(StepError::new(why, "it is checked again"));
        }
        watchdog.pod_is_missing(host).await;
        sleep(CHECK_PAUSE).await;
    }
    if restarted.is_some() {
        remove_unused(host, published)?;
    }
    if let Some(server) = server {
        super::endpoints::apply(host, published, server).await?;
    }
    store(&host.dir, published)?;
    crate::nodes::fencing::on_host::follow_option(host).await
}

/// Writes the files, and waits for the kubelet and the API server if they restart. `served` says that the API server was ready
/// before, so that its old manifest is worth putting back.
async fn put_in_force(
    host: &Host,
    all: &[Change],
    server: Option<&str>,
    served: bool,
) -> Result<(), StepError> {
    let changes = |path: &str| all.iter().any(|change| change.path == path);
    let watches_kubelet = changes(KUBELET) && healthy_kubelet(host).await.is_some();
    // A kubelet that restarts does not wait for old pods.
    let outdated = if server.is_some() && !changes(KUBELET) {
        for change in all.iter().filter(|change| change.path.starts_with(FILES)) {
            write(&host.root, &change.path, &change.after)?;
        }
        pods::replace(host, all).await?
    } else {
        processes::ids(host.root.path(), COMPONENTS[0])
    };
    write_and_restart(host, all).await?;
    if watches_kubelet && !kubelet_starts(host).await {
        put_back(host, all, |path| path.starts_with(MANIFESTS) || path == KUBELET)?;
        host.units.restart(HostUnit::Kubelet.name()).await?;
        return Err(StepError::options_rolled_back(
            "the kubelet does not start with the new options; its log shows why",
        ));
    }
    let Some(server) = server.filter(|_| changes(&manifest_path(COMPONENTS[0]))) else { return Ok(()) };
    let until = Instant::now() + START_LIMIT;
    let is_replaced = || {
        let present = processes::ids(host.root.path(), COMPONENTS[0]);
        !present.is_empty() && present.is_disjoint(&outdated)
    };
    let has_own_grace = all.iter().any(|change| {
        change.path == manifest_path(COMPONENTS[0]) && options::restart::has_own_grace_period(&change.after)
    });
    let (mut watchdog, mut has_started) = (Watchdog::start(), false);
    while !is_replaced() || !api::is_ready(host, server, None).await? {
        if Instant::now() > until {
            return Err(give_up(host, all, server, served).await?);
        }
        has_started = has_started || is_replaced();
        let is_draining =
            has_own_grace && !processes::ids(host.root.path(), COMPONENTS[0]).is_disjoint(&outdated);
        if !has_started && !is_draining {
            watchdog.pod_is_missing(host).await;
        }
        sleep(CHECK_PAUSE).await;
    }
    Ok(())
}

/// The programs of this node that the options concern.
fn concerned(host: &Host, published: &Published) -> Result<Vec<&'static str>, StepError> {
    let is_control_plane = read(&host.root, &manifest_path(COMPONENTS[0]))?.is_some();
    let all = COMPONENTS.into_iter().filter(|_| is_control_plane).chain(["kubelet"]);
    Ok(all.filter(|program| published.concerns(program)).collect())
}

/// Why a program does not run with the options; none if it does.
fn not_in_force(host: &Host, program: &str, published: &Published) -> Option<String> {
    if processes::find(host.root.path(), program).is_empty() {
        return Some(format!("{program} does not run; the kubelet's log or /var/log/pods shows why"));
    }
    processes::mismatch(host.root.path(), program, published)
}

/// The value for the alert if a process lacks options that count as applied, although its files have them. Programs that do
/// not run have alerts of their own, and files that differ or cannot be read are reported when the options are applied again.
pub(crate) fn measure(host: &Host) -> Option<Measure> {
    let published = stored(&host.dir).ok()??;
    let differs = |program| Some((program, processes::mismatch(host.root.path(), program, &published)?));
    let (program, mut text) = concerned(host, &published).ok()?.into_iter().find_map(differs)?;
    if let Err(stray) = stray_manifests::check(&host.root, &[program]) {
        text = format!("{text}: {}", stray.text);
    }
    changes(&host.root, host.dir.path(), &published)
        .ok()?
        .is_empty()
        .then(|| Metric::OptionsStale.at(1, text))
}

/// Writes the files and restarts the services that read them. A marker in the cluster's directory records each restart that is
/// due, since after an interruption the files no longer show that.
async fn write_and_restart(host: &Host, all: &[Change]) -> Result<(), StepError> {
    let changes = |path: &&str| all.iter().any(|change| change.path.ends_with(path));
    // Containers outlive their runtime.
    let services = [
        (HostUnit::Containerd, "restart-containerd", [RUNTIME_UNIT, RUNTIME_CONFIG].iter().any(changes)),
        (HostUnit::Kubelet, KUBELET_MARKER, changes(&KUBELET)),
    ];
    for (unit, marker, _) in services.iter().filter(|(.., is_due)| *is_due) {
        write(&host.dir, marker, unit.name())?;
    }
    let mut ours = OwnedFiles::open(&host.dir, &host.root)?;
    for change in all {
        // An upgrade refuses a unit whose digest qb has not recorded.
        match rel_path(&change.path)? {
            at if change.path == RUNTIME_UNIT && !ours.is_foreign(&at)? => {
                ours.write(&at, change.after.as_bytes(), 0o644)?;
            }
            _ => write(&host.root, &change.path, &change.after)?,
        }
    }
    // A restart of the kubelet reloads, too.
    if changes(&KUBELET_UNIT) && !changes(&KUBELET) {
        host.units.reload().await?;
    }
    for (unit, marker, _) in services {
        if read(&host.dir, marker)?.is_some() {
            host.units.reload().await?;
            crate::kubernetes::sandboxes::protect(host.root.path());
            host.units.restart(unit.name()).await?;
            host.dir.remove(&rel_path(marker)?).map_err(|e| StepError::disk(marker, &e))?;
        }
    }
    Ok(())
}

/// The error for an API server that does not start, after what was there is put back if that served.
async fn give_up(host: &Host, all: &[Change], server: &str, served: bool) -> Result<StepError, StepError> {
    let text = format!(
        "the API server is not ready with the new options after {} s; /var/log/pods shows why",
        START_LIMIT.as_secs()
    );
    if !served {
        return Ok(StepError::new(text, "it is tried again"));
    }
    put_back(host, all, |path| path.starts_with(MANIFESTS))?;
    // Any other error would hide that the options were taken back.
    if let Err(error) = start_old_server(host, server).await {
        eprintln!("the kubelet may not start the old API server, because {}", error.text);
    }
    Ok(StepError::options_rolled_back(text))
}

/// Has the kubelet run the manifest that was put back. If it has restarted since the change, it has reached no API server,
/// and would neither end the failing pod nor start another.
async fn start_old_server(host: &Host, server: &str) -> Result<(), StepError> {
    if api::is_ready(host, server, None).await? {
        return Ok(());
    }
    let killed = match containers::running(host, COMPONENTS[0]).await {
        Ok(failing) => containers::signal(host, "SIGKILL", &failing).await,
        Err(error) => Err(error),
    };
    restart_kubelet(host).await.and(killed)
}

fn put_back(host: &Host, all: &[Change], is_chosen: impl Fn(&str) -> bool) -> Result<(), StepError> {
    for change in all.iter().filter(|change| is_chosen(&change.path)) {
        change.before.iter().try_for_each(|before| write(&host.root, &change.path, before))?;
    }
    Ok(())
}

fn remove_unused(host: &Host, published: &Published) -> Result<(), StepError> {
    let Ok(folder) = host.root.sub(&rel_path(FILES)?) else { return Ok(()) };
    let (used, disk) = (published.files(&Keyring::default()), |e| StepError::disk(FILES, &e));
    let mut unused = folder.names().map_err(disk)?;
    unused.retain(|name| used.iter().all(|(used, _)| used != name.as_str()));
    unused.iter().try_for_each(|name| folder.remove(name).map_err(disk))
}
