//! Hands this node back as plain kubeadm, and keeps qb away from it afterwards. The steps are those of
//! [`qb_drivers::kubeadm::hand_back`].
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | whether a machine was handed back, and what that means for orders; the steps on services |
//! | `home.rs` | in the helper: moves the cluster's directory out of qb's |
//! | `cluster.rs` | in the helper: changes the cluster through its API |

mod cluster;
pub(crate) mod home;

use std::path::Path;
use std::time::Duration;

use qb_drivers::host_step::HandBack;
use qb_drivers::kubeadm::hand_back::shared::{ALLOCATE, kubelet_patch};
use qb_drivers::kubeadm::hand_back::{NETWORK_READY, NETWORK_UNIT};
use qb_model::assignment::{Assignment, Stage};
use qb_model::basics::driver::capabilities;

pub(crate) use self::home::has_begun;
use crate::config::groups::on_host::{RECORD, record_at};
use crate::config::options::processes;
use crate::config::options::stored::{read, write};
use crate::host::Host;
use crate::host::cluster_dir::cluster_dir;
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::kubernetes::kubeadm::MANIFESTS;
use crate::kubernetes::static_pods::Watchdog;
use crate::service::progress::StepError;

/// How long a service may take to start without making progress.
const START_LIMIT: Duration = Duration::from_secs(90);
const POLL_PAUSE: Duration = Duration::from_millis(250);
const CONTROLLER_MANAGER: &str = "kube-controller-manager";

/// Whether nothing is left to do for an order, since this machine was handed back. `own` is the executor's directory.
///
/// A site that was restored from an older backup takes the machine for a member again. It may let it go, but not change
/// or reset it.
///
/// # Errors
/// The order would change the node.
pub(crate) fn settles(root: &Path, own: &Dir, order: &Assignment) -> Result<bool, StepError> {
    if !capabilities(order.driver.as_str()).kubernetes {
        return Ok(false);
    }
    let at = cluster_dir(&order.cluster).map_err(StepError::damaged)?;
    let is_switched = matches!(own.link(&at), Ok(Some(_)));
    match order.stage {
        Stage::HandBack => Ok(is_switched || (has_begun(root) && !own.has_dir(&at))),
        // Somebody has removed the released node, and the name is used again.
        _ if !has_begun(root) && is_switched => {
            own.remove(&at).map(|()| false).map_err(|e| StepError::disk(&at, &e))
        }
        _ if !has_begun(root) => Ok(false),
        Stage::Leave => Ok(true),
        _ => Err(StepError::new(
            "this machine is a node of a cluster that was released, so qb does not change it any more",
            "release that cluster once more, or detach this machine; to use it again, adopt its cluster under another name",
        )),
    }
}

/// Carries a step out.
pub(crate) async fn apply(host: &Host, step: &HandBack) -> Result<(), StepError> {
    match step {
        HandBack::Copy => home::copy(host.root.path(), host.dir.path()),
        HandBack::Share { members } => cluster::share(host, members).await,
        HandBack::AllocateRanges => allocate_ranges(host).await,
        HandBack::StartNetwork => start_network(host).await,
        HandBack::Switch => {
            write_patches(host)?;
            home::prepare_switch(host.root.path(), host.dir.path())?;
            host.units.reload().await?;
            home::switch(host.root.path(), host.dir.path())
        }
    }
}

/// Makes the folder for `kubeadm upgrade --patches`. Every node has it, so that one command fits all.
fn write_patches(host: &Host) -> Result<(), StepError> {
    const KUBELET: &str = "var/lib/kubelet/config.yaml";
    host.dir.make_dirs(&rel_path("patches")?).map_err(|e| StepError::disk("patches", &e))?;
    let config = read(&host.root, KUBELET)?.ok_or_else(|| StepError::damaged(format!("/{KUBELET}")))?;
    let patch = kubelet_patch(&config, &record_at(&host.dir, RECORD)?.applied).map_err(|why| {
        StepError::new(format!("/{KUBELET}: {why}"), "fix that file; the step is tried again")
    })?;
    patch.map_or(Ok(()), |patch| write(&host.dir, "patches/kubeletconfiguration.json", &patch))
}

async fn allocate_ranges(host: &Host) -> Result<(), StepError> {
    let (path, off) = (format!("{MANIFESTS}/{CONTROLLER_MANAGER}.yaml"), format!("--{ALLOCATE}=false"));
    let manifest = read(&host.root, &path)?.ok_or_else(|| StepError::damaged(format!("/{path}")))?;
    if manifest.contains(&off) {
        write(&host.root, &path, &manifest.replace(&off, &format!("--{ALLOCATE}=true")))?;
    }
    let runs = || {
        let all = processes::find(host.root.path(), CONTROLLER_MANAGER);
        !all.is_empty() && all.iter().all(|(_, arguments)| !arguments.contains(&off))
    };
    let remedy = "`qb node logs NODE kubelet` shows why";
    wait(host, "the controller manager to restart", remedy, Some(Watchdog::start()), runs).await
}

async fn start_network(host: &Host) -> Result<(), StepError> {
    crate::network::options::hand_back(host)?;
    host.units.reload().await?;
    host.units.enable(NETWORK_UNIT, true).await?;
    host.units.reload().await?;
    // A stop removes the file of an earlier attempt, and leaves routes and rules as they are.
    host.units.restart(NETWORK_UNIT).await?;
    let is_ready = || host.root.path().join(NETWORK_READY).exists();
    let remedy = format!("a control plane node must be on; `journalctl -u {NETWORK_UNIT}` here shows more");
    wait(host, &format!("{NETWORK_UNIT} to read the Nodes"), &remedy, None, is_ready).await
}

/// Waits for a service, or with a `watchdog` for a static pod.
async fn wait(
    host: &Host,
    what: &str,
    remedy: &str,
    mut watchdog: Option<Watchdog>,
    is_done: impl Fn() -> bool,
) -> Result<(), StepError> {
    let mut timer = host.stall_timer(START_LIMIT);
    host.status.set(&format!("waiting for {what}"));
    while !is_done() {
        if let Some(watchdog) = &mut watchdog {
            watchdog.pod_is_missing(host).await;
        }
        if let Err(stalled) = timer.check() {
            let remedy = format!("{remedy}; the step is tried again");
            return Err(StepError::new(format!("this node waits for {what}, and {stalled}"), remedy));
        }
        tokio::time::sleep(POLL_PAUSE).await;
    }
    Ok(())
}
