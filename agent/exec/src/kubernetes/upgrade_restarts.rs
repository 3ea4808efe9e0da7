//! Shortens the restarts of the control plane's pods in an upgrade.
//!
//! kubeadm replaces one manifest after the other, and waits for each pod. Most of that time nothing happens:
//!
//! | what is waited for | what is done beside kubeadm |
//! |---|---|
//! | an API server with open watches runs until the kubelet kills it, after 30 s | it is killed earlier, by [`limit_end`] |
//! | the kubelet tries a new pod only every 10 to 15 s | a change of the mirror pod wakes it |
//! | before it starts etcd, the kubelet waits 34 s for an API server that has no etcd | both restart together |
//!
//! The upgrade is correct without any of this. It only ends containers that the kubelet starts again, and never stops the
//! kubelet, so it can be interrupted anywhere.

use std::collections::BTreeSet;
use std::time::Duration;

use qb_drivers::host_step::{HostUnit, Kubeadm, Part};
use serde_json::json;
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

use super::api::kubectl;
use super::containers::{running, signal};
use super::kubeadm::MANIFESTS;
use super::old_server::limit_end;
use super::{etcd_upgrade, kubelet};
use crate::config::options::stored::read;
use crate::host::Host;
use crate::host::clock;
use crate::service::progress::StepError;

/// Pause between two readings of a manifest.
const FILE_PAUSE: Duration = Duration::from_millis(50);
/// Pause between two listings of containers that are about to end, and of others.
const ENDING_PAUSE: Duration = Duration::from_millis(250);
const LISTING_PAUSE: Duration = Duration::from_secs(1);
/// Pause between two changes of a mirror pod.
const WAKE_PAUSE: Duration = Duration::from_millis(500);
/// The annotation that changes on a mirror pod, as a JSON pointer. It goes with that pod.
const WAKE_ANNOTATION: &str = "/metadata/annotations/qb.io~1replaced-at";

/// What is read of the manifest of a part.
pub(super) struct Manifest {
    part: Part,
    image: String,
    text: Zeroizing<String>,
}

impl Manifest {
    /// None on a worker, and for the moment in which kubeadm moves the file.
    pub(super) fn read(host: &Host, part: Part) -> Result<Option<Self>, StepError> {
        let Some(text) = read(&host.root, &format!("{MANIFESTS}/{}.yaml", part.name()))? else {
            return Ok(None);
        };
        let image = text.lines().find_map(|line| line.trim().trim_start_matches("- ").strip_prefix("image:"));
        let image = image.map(|image| image.trim().to_owned());
        Ok(image.map(|image| Self { part, image, text }))
    }

    /// Waits until the containers `old` of this API server have ended. They are killed if that takes too long.
    pub(super) async fn await_server_end(
        &self,
        host: &Host,
        old: &BTreeSet<String>,
    ) -> Result<(), StepError> {
        limit_end(host, &self.text, old, await_end(host, self.part, old)).await
    }

    fn is_replaced(&self, host: &Host) -> Result<bool, StepError> {
        Ok(Self::read(host, self.part)?.is_some_and(|present| present.image != self.image))
    }

    /// Waits until kubeadm has replaced it. Returns the containers that ran before that: those of the new pod are never
    /// among them.
    async fn await_replaced(&self, host: &Host) -> Result<BTreeSet<String>, StepError> {
        let (mut old, mut due) = (BTreeSet::new(), Instant::now());
        while !self.is_replaced(host)? {
            if Instant::now() >= due {
                let present = running(host, self.part.name()).await?;
                if self.is_replaced(host)? {
                    break;
                }
                (old, due) = (present, Instant::now() + LISTING_PAUSE);
            }
            sleep(FILE_PAUSE).await;
        }
        Ok(old)
    }
}

/// Awaits `kubeadm`, which does the upgrade `run`, and shortens its waits meanwhile. A failure of that is only logged. The
/// pods of an adopted node are left to kubeadm: its load balancer and its kubelet are not qb's.
pub(crate) async fn beside<T>(
    host: &Host,
    run: &Kubeadm,
    upgrades_etcd: bool,
    kubeadm: impl Future<Output = T>,
) -> T {
    let mut kubeadm = std::pin::pin!(kubeadm);
    if !crate::lifecycle::adoption::is_adopted(&host.dir) {
        tokio::select! {
            // The manifests are read before kubeadm starts.
            biased;
            followed = follow(host, run, upgrades_etcd) => {
                if let Err(error) = followed {
                    eprintln!("the upgrade goes on at kubeadm's own pace, because {}", error.text);
                }
            }
            output = &mut kubeadm => return output,
        }
    }
    kubeadm.await
}

/// Follows kubeadm from part to part. It never returns if kubeadm leaves one out, as it does in a repeated upgrade.
async fn follow(host: &Host, run: &Kubeadm, upgrades_etcd: bool) -> Result<(), StepError> {
    let mut manifests = Vec::new();
    for part in Part::ALL.into_iter().filter(|part| upgrades_etcd || *part != Part::Etcd) {
        manifests.extend(Manifest::read(host, part)?);
    }
    for manifest in manifests {
        let old = manifest.await_replaced(host).await?;
        match manifest.part {
            Part::Etcd => {
                // Clients turn to the other API servers, instead of waiting for this one.
                signal(host, "SIGTERM", &running(host, Part::ApiServer.name()).await?).await?;
                restart_with_etcd(host, &old).await?;
            }
            Part::ApiServer => {
                manifest.await_server_end(host, &old).await?;
                // No request needs this member of etcd now.
                if let Some((_, old)) = etcd_upgrade::take_newest_patch(host, run).await? {
                    restart_with_etcd(host, &old).await?;
                }
            }
            Part::ControllerManager | Part::Scheduler => wake(host, &manifest).await?,
        }
    }
    Ok(())
}

/// Waits until none of the containers `old` of a part runs.
pub(super) async fn await_end(host: &Host, part: Part, old: &BTreeSet<String>) -> Result<(), StepError> {
    while !running(host, part.name()).await?.is_disjoint(old) {
        sleep(ENDING_PAUSE).await;
    }
    Ok(())
}

/// Has etcd and the API server start at once, when the kubelet has ended the containers `old` of etcd. etcd is never killed.
async fn restart_with_etcd(host: &Host, old: &BTreeSet<String>) -> Result<(), StepError> {
    await_end(host, Part::Etcd, old).await?;
    if !running(host, Part::Etcd.name()).await?.is_empty() {
        return Ok(());
    }
    // Without etcd it answers no request, and would keep the kubelet waiting.
    signal(host, "SIGKILL", &running(host, Part::ApiServer.name()).await?).await?;
    // With its API server down, nothing else wakes the kubelet.
    host.units.restart(HostUnit::Kubelet.name()).await
}

/// Changes the mirror pod of an old manifest until the kubelet has replaced it. Each change makes it try the new pod.
async fn wake(host: &Host, manifest: &Manifest) -> Result<(), StepError> {
    let pod = format!("{}-{}", manifest.part.name(), kubelet::node_name().await?);
    loop {
        let patch = json!([
            {"op": "test", "path": "/spec/containers/0/image", "value": manifest.image},
            {"op": "add", "path": WAKE_ANNOTATION, "value": clock::now().0.to_string()},
        ]);
        let patch = format!("--patch={patch}");
        let call = kubectl(host, ["patch", "pod", &pod, "--namespace=kube-system", "--type=json", &patch])?;
        // It fails when the pod is gone or has the new image. After any other failure, the kubelet wakes by itself.
        if !host.programs.run(call).await?.is_ok() {
            return Ok(());
        }
        sleep(WAKE_PAUSE).await;
    }
}
