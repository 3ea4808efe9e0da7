//! In the helper: ends the pods of the control plane whose manifests change, so that the new ones start at once.
//!
//! A kubelet starts a static pod only when its predecessor has ended, and checks that again only every 10 to 15 s. So each
//! manifest is written twice: first with a label, which ends the old pod; then without, when that pod has gone. Both have the
//! new options, so an interruption leaves a pod that starts.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::time::Duration;

use qb_drivers::options::render::COMPONENTS;
use qb_drivers::options::restart;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use super::on_host::{Change, manifest_path};
use super::processes;
use super::stored::write;
use crate::host::Host;
use crate::kubernetes::containers::{ctr, running};
use crate::progress::StepError;

/// How long an API server that takes no new connections may finish its requests. Watches or streams of logs would keep it
/// running for 30 s.
const END_LIMIT: Duration = Duration::from_secs(8);
/// How long the old pods are waited for. Later, the kubelet replaces them at its own pace.
const WAIT_LIMIT: Duration = Duration::from_secs(60);
const CHECK_PAUSE: Duration = Duration::from_millis(100);

/// A pod that is told to end.
struct OldPod<'a> {
    change: &'a Change,
    interim: String,
    /// Its slice in systemd. To remove that is the last thing that the kubelet does for a pod.
    slice: String,
}

/// An API server that is killed if it does not end in time.
struct OldServer<'a> {
    address: &'a str,
    containers: BTreeSet<String>,
    /// Since when it refuses connections.
    closed: Option<Instant>,
}

/// Replaces the pods whose manifests are among `all`. The files that they name must have been written. A pod that does not
/// run, or not in a slice of systemd, is left out. `server` is the address of this node's API server.
///
/// # Errors
/// A manifest cannot be written, or the container runtime or systemd does not answer.
pub(super) async fn replace(host: &Host, all: &[Change], server: &str) -> Result<(), StepError> {
    let (mut pods, mut old_server) = (Vec::new(), None);
    for component in COMPONENTS {
        let Some(change) = all.iter().find(|change| change.path == manifest_path(component)) else {
            continue;
        };
        let slice = processes::pod_slice(host.root.path(), component);
        let Some((interim, slice)) = restart::interim(&change.after).zip(slice) else { continue };
        // An interrupted attempt has left it, so it would end nothing.
        if change.before.as_deref() == Some(&interim) {
            continue;
        }
        if component == COMPONENTS[0] && !restart::has_own_grace_period(&change.after) {
            let containers = running(host, component).await?;
            old_server = Some(OldServer { address: server, containers, closed: None });
        }
        pods.push(OldPod { change, interim, slice });
    }
    for pod in &pods {
        write(&host.root, &pod.change.path, &pod.interim)?;
    }
    let until = Instant::now() + WAIT_LIMIT;
    while !pods.is_empty() && Instant::now() < until {
        let mut ended = Vec::new();
        for pod in std::mem::take(&mut pods) {
            let is_there = host.units.status(&pod.slice).await?.active == "active";
            if is_there { pods.push(pod) } else { ended.push(pod) }
        }
        // The kubelet notes the end a moment after it has removed the slice.
        sleep(CHECK_PAUSE).await;
        for pod in ended {
            write(&host.root, &pod.change.path, &pod.change.after)?;
        }
        if let Some(server) = &mut old_server {
            server.kill_if_late(host).await?;
        }
    }
    Ok(())
}

impl OldServer<'_> {
    /// A server that the kubelet has not told to end, or that waits for a load balancer, still listens and is never killed.
    async fn kill_if_late(&mut self, host: &Host) -> Result<(), StepError> {
        let Some(closed) = self.closed else {
            let answer = timeout(CHECK_PAUSE, TcpStream::connect(self.address)).await;
            let is_refused = matches!(answer, Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused);
            self.closed = is_refused.then(Instant::now);
            return Ok(());
        };
        if closed.elapsed() >= END_LIMIT {
            for container in std::mem::take(&mut self.containers) {
                // It may have ended, so the exit status does not matter.
                host.programs.run(ctr(&["tasks", "kill", "--signal", "SIGKILL", &container])).await?;
            }
        }
        Ok(())
    }
}
