//! In the helper: ends the pods of the control plane whose manifests change, so that the new ones start at once.
//!
//! A kubelet starts a static pod only when its predecessor has ended, and checks that again only every 10 to 15 s. So each
//! manifest is written twice: first with a label, which ends the old pod; then without, when that pod has gone. Both have the
//! new options, so an interruption leaves a pod that starts.

use std::collections::BTreeSet;
use std::time::Duration;

use qb_drivers::options::render::COMPONENTS;
use qb_drivers::options::restart;
use tokio::time::{Instant, sleep};

use super::change::{Change, manifest_path};
use super::processes;
use super::stored::{read, write};
use crate::host::Host;
use crate::service::progress::StepError;

/// How long the old pods are waited for. Later, the kubelet replaces them at its own pace.
const WAIT_LIMIT: Duration = Duration::from_secs(60);
const CHECK_PAUSE: Duration = Duration::from_millis(100);
/// How long after the removal of a slice the kubelet has noted the end of its pod. Its housekeeping can remove the slice while
/// the pod's worker still waits for the volumes. A manifest that comes too early costs 10 to 15 s.
const NOTED_AFTER: Duration = Duration::from_millis(500);

/// A pod that is told to end.
struct OldPod<'a> {
    change: &'a Change,
    interim: String,
    /// Its slice in systemd. To remove that is the last thing that the kubelet does for a pod.
    slice: String,
    /// Since when that is gone.
    ended: Option<Instant>,
}

/// Replaces the pods whose manifests are among `all`. The files that they name must have been written. A pod that does not
/// run, or not in a slice of systemd, is left out. The caller writes the manifests once more, since this may give up.
///
/// Returns the process ids of API servers that the kubelet will end: the old one, and one of the interim manifest.
///
/// # Errors
/// The API server's manifest cannot be read.
pub(crate) async fn replace(host: &Host, all: &[Change]) -> Result<BTreeSet<u32>, StepError> {
    let mut outdated = processes::ids(host.root.path(), COMPONENTS[0]);
    if let Err(error) = write_twice(host, all).await {
        eprintln!("the kubelet replaces the pods at its own pace, because {}", error.text);
    }
    let path = manifest_path(COMPONENTS[0]);
    let present = read(&host.root, &path)?;
    if all.iter().any(|change| change.path == path && present.as_ref() != Some(&change.after)) {
        outdated.extend(processes::ids(host.root.path(), COMPONENTS[0]));
    }
    Ok(outdated)
}

async fn write_twice(host: &Host, all: &[Change]) -> Result<(), StepError> {
    let mut pods = Vec::new();
    for component in COMPONENTS {
        let Some(change) = all.iter().find(|change| change.path == manifest_path(component)) else {
            continue;
        };
        let slice = processes::pod_slice(host.root.path(), component);
        let Some((interim, slice)) = restart::interim(&change.after).zip(slice) else { continue };
        // An interrupted attempt has left it, so it would end nothing.
        if change.before.as_deref() != Some(&interim) {
            pods.push(OldPod { change, interim, slice, ended: None });
        }
    }
    for pod in &pods {
        write(&host.root, &pod.change.path, &pod.interim)?;
    }
    let until = Instant::now() + WAIT_LIMIT;
    while !pods.is_empty() && Instant::now() < until {
        sleep(CHECK_PAUSE).await;
        for mut pod in std::mem::take(&mut pods) {
            if pod.ended.is_none() && host.units.status(&pod.slice).await?.active != "active" {
                pod.ended = Some(Instant::now());
            }
            if pod.ended.is_some_and(|ended| ended.elapsed() >= NOTED_AFTER) {
                write(&host.root, &pod.change.path, &pod.change.after)?;
            } else {
                pods.push(pod);
            }
        }
    }
    Ok(())
}
