//! Writes what the settings of groups mean on this host. If containerd or the kubelet does not start with them, the old
//! files are put back. The record is written first, so a change that is interrupted is finished or taken back later.

use std::borrow::Cow;

use qb_drivers::groups::Settings;
use qb_drivers::groups::files::{self, Files, NVIDIA_PROGRAM, Record};
use qb_drivers::host_step::{HostFile, HostPlace, HostUnit, Kubeadm};
use qb_drivers::options::Published;

use crate::config::options::kubelet_health::kubelet_starts;
use crate::config::options::processes;
use crate::config::options::stored::{read, stored, write};
use crate::host::Host;
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::service::progress::StepError;

/// The record, in the cluster's directory.
pub(crate) const RECORD: &str = "groups.json";
/// containerd's configuration, and kubeadm's with the taint of a joining node, in the cluster's directory.
const RUNTIME: &str = "config/containerd.toml";
const JOIN_CONFIG: &str = "config/kubeadm-groups.yaml";
const KUBELET: &str = "var/lib/kubelet/config.yaml";
const KUBELET_FLAGS: &str = "var/lib/kubelet/kubeadm-flags.env";

/// Reads the record at this path; an empty one if there is none.
pub(crate) fn record_at(dir: &Dir, path: &str) -> Result<Record, StepError> {
    let Some(text) = read(dir, path)? else { return Ok(Record::default()) };
    serde_json::from_str(&text).map_err(|_| StepError::damaged(RECORD))
}

/// Reads the record from a cluster's directory.
pub(super) fn record(dir: &Dir) -> Result<Record, StepError> {
    record_at(dir, RECORD)
}

fn store(dir: &Dir, record: &Record) -> Result<(), StepError> {
    write(dir, RECORD, &serde_json::json!(record).to_string())
}

fn unreadable(why: String) -> StepError {
    StepError::new(format!("/{KUBELET}: {why}"), "fix that file; it is tried again")
}

/// What this host has now.
pub(super) struct Present {
    pub(super) record: Record,
    pub(super) files: Files,
    options: Published,
}

impl Present {
    /// Reads it from the root and the cluster's directory. Before the join, the kubelet's file is kubeadm's to write.
    pub(super) fn read(root: &Dir, dir: &Dir, is_before_join: bool) -> Result<Self, StepError> {
        let text = |dir: &Dir, path: &str| {
            read(dir, path)?.map(|text| text.as_str().to_owned()).ok_or_else(|| StepError::damaged(path))
        };
        let kubelet = (!is_before_join).then(|| text(root, KUBELET)).transpose()?;
        let files = Files { kubelet, runtime: text(dir, RUNTIME)? };
        Ok(Self { record: record(dir)?, files, options: stored(dir)?.unwrap_or_default() })
    }

    /// The files with these settings.
    pub(super) fn render(&self, settings: &Settings) -> Result<Files, StepError> {
        self.record.render(settings, &self.files, &self.options).map_err(unreadable)
    }
}

/// Applies verified settings. Before the join, that is only the runtime.
///
/// # Errors
/// A program is missing, a flag would override a setting, or a service does not start.
pub(crate) async fn apply(host: &Host, wanted: &Settings, is_before_join: bool) -> Result<(), StepError> {
    check_host(host, wanted)?;
    let mut present = Present::read(&host.root, &host.dir, is_before_join)?;
    // After an interruption, neither the files nor the services can be trusted to be the old ones.
    let was_interrupted = std::mem::replace(&mut present.record.is_changing, true);
    present.record.take_over(wanted, &present.files).map_err(unreadable)?;
    let (new, applied) = (present.render(wanted)?, present.record.applied.clone());
    let old = if was_interrupted { present.render(&applied)? } else { present.files.clone() };
    let mut record = present.record;
    record.is_joining |= is_before_join;
    store(&host.dir, &record)?;
    if let Err(why) = switch(host, &present.files, &new, was_interrupted).await {
        if let Err(again) = switch(host, &new, &old, false).await {
            let text = format!("{why}; with the old settings, too: {again}");
            return Err(StepError::new(text, "see `qb node logs NODE`; it is tried again"));
        }
        record.settle(applied);
        store(&host.dir, &record)?;
        return Err(StepError::group_rolled_back(why));
    }
    if !is_before_join && std::mem::take(&mut record.is_joining) {
        let flags = read(&host.root, KUBELET_FLAGS)?;
        flags
            .iter()
            .try_for_each(|flags| write(&host.root, KUBELET_FLAGS, &files::without_joining_taint(flags)))?;
    }
    let mut applied = wanted.clone();
    applied.retain(|name, _| !is_before_join || name == qb_drivers::groups::RUNTIME);
    record.settle(applied);
    store(&host.dir, &record)
}

fn check_host(host: &Host, wanted: &Settings) -> Result<(), StepError> {
    // Without it no pod would start on this node, those of the control plane included.
    if files::uses_nvidia(wanted) && !host.root.path().join(NVIDIA_PROGRAM.trim_start_matches('/')).is_file()
    {
        let remedy = "install NVIDIA's container toolkit there; it is tried again";
        return Err(StepError::new(format!("runtime=nvidia needs {NVIDIA_PROGRAM} on this machine"), remedy));
    }
    for (_, arguments) in processes::find(host.root.path(), "kubelet") {
        if let Some((flag, name)) = files::overriding(wanted, &arguments) {
            let text = format!("the kubelet runs with {flag}, which overrides {name}");
            return Err(StepError::new(text, "remove that flag and restart the kubelet"));
        }
    }
    Ok(())
}

/// Writes the files that differ, and restarts the services that read them; with `restarts_all`, both in any case.
/// Containers outlive either.
async fn switch(host: &Host, from: &Files, to: &Files, restarts_all: bool) -> Result<(), String> {
    if to.runtime != from.runtime || restarts_all {
        write(&host.dir, RUNTIME, &to.runtime).map_err(|error| error.text)?;
        crate::kubernetes::sandboxes::protect(host.root.path());
        let started = host.units.restart(HostUnit::Containerd.name()).await;
        started.map_err(|error| format!("containerd does not start: {}", error.text))?;
    }
    if let Some(text) = to.kubelet.as_ref().filter(|_| to.kubelet != from.kubelet || restarts_all) {
        write(&host.root, KUBELET, text).map_err(|error| error.text)?;
        host.units.restart(HostUnit::Kubelet.name()).await.map_err(|error| error.text)?;
        if !kubelet_starts(host).await {
            return Err("the kubelet does not start (`qb node logs NODE kubelet` shows why)".to_owned());
        }
    }
    Ok(())
}

/// The files of an order, with the default runtime that this node has. So pods keep getting it during an upgrade.
pub(crate) fn with_runtime<'a>(dir: &Dir, files: &'a [HostFile]) -> Result<Cow<'a, [HostFile]>, StepError> {
    let (applied, mut all) = (record(dir)?.applied, Cow::Borrowed(files));
    if files::uses_nvidia(&applied) {
        let is_config =
            |place: &HostPlace| matches!(place, HostPlace::Cluster(path) if path.as_str() == RUNTIME);
        for file in all.to_mut().iter_mut().filter(|file| is_config(&file.place)) {
            file.content = files::runtime(&applied, &file.content);
        }
    }
    Ok(all)
}

/// The run of `kubeadm init` or `join` that registers a node of a group with a taint. Any other is returned as it is.
pub(crate) fn tainted(host: &Host, run: &Kubeadm) -> Result<Kubeadm, StepError> {
    let is_joining = record(&host.dir)?.is_joining;
    let Some(path) = run.config.as_ref().filter(|_| is_joining) else { return Ok(run.clone()) };
    let config = read(&host.dir, path.as_str())?.and_then(|text| files::with_joining_taint(&text).ok());
    write(&host.dir, JOIN_CONFIG, &config.ok_or_else(|| StepError::damaged(path))?)?;
    Ok(Kubeadm { config: Some(rel_path(JOIN_CONFIG)?), ..run.clone() })
}
