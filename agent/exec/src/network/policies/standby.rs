//! `qb-network.service`: restores the pod network and enforces network policies while the executor does not.
//!
//! The executor rewrites a file in memory as a heartbeat. When that stops changing, this service takes over, and it stands
//! back at the next change. While the executor runs, it reads nothing from the API and changes nothing: it only passes on
//! how often the firewall has changed, which the executor may not ask the kernel.

use std::convert::Infallible;
use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime};

use qb_model::settings::Subnet;
use tokio::time::sleep;

use super::follow::{Node, follow};
use super::rules::Cluster;
use super::{HEARTBEAT, HEARTBEAT_EVERY, on_host};
use crate::host::Host;
use crate::host::cluster_dir::clusters_below;
use crate::host::helper;
use crate::host::jobs::order::{HostJob, Lane, Work};
use crate::kubernetes::client::ApiError;
use crate::kubernetes::control_plane::ControlPlane;
use crate::network;
use crate::service::progress::StepError;

/// Heartbeats in a row that the executor may miss, as it does when it restarts.
const MISSED: u32 = 2;
/// How often the heartbeat is read while this service does the work.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// How often the pod network is compared with what it should be.
const RESTORE_EVERY: Duration = Duration::from_secs(30);
/// Pause after a failure.
const RETRY: Duration = Duration::from_secs(3);
/// Where the status of programs that it runs is written.
const RUNTIME: &str = "/run/qb/network";

/// Runs the service for the clusters below the executor's directory `root`. It changes nothing while `hold` exists.
///
/// # Errors
/// It cannot start. It does not return otherwise.
pub fn run_network_standby(root: &Path, hold: &Path) -> io::Result<Infallible> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        qb_service::ready("standing by");
        loop {
            let last = until_silent().await;
            eprintln!("the executor does not run: taking over the pod network and network policies");
            tokio::select! {
                () = until_changed(last) => eprintln!("the executor runs again: standing by"),
                () = keep_network(root, hold, last) => {}
            }
        }
    })
}

/// The time of the last heartbeat. It is only compared with itself, so a change of the clock does no harm.
fn heartbeat() -> Option<SystemTime> {
    std::fs::metadata(HEARTBEAT).and_then(|file| file.modified()).ok()
}

/// Whether there was a heartbeat after `last`. The file is removed when the executor stops.
fn has_beaten(last: Option<SystemTime>) -> bool {
    heartbeat().is_some_and(|now| Some(now) != last)
}

async fn until_silent() -> Option<SystemTime> {
    loop {
        network::changes::publish_firewall_generation(Path::new("/"));
        let last = heartbeat();
        sleep(HEARTBEAT_EVERY * MISSED).await;
        if !has_beaten(last) {
            return last;
        }
    }
}

async fn until_changed(last: Option<SystemTime>) {
    while !has_beaten(last) {
        sleep(POLL_EVERY).await;
    }
}

/// Does the executor's work for the pod network. Never returns.
async fn keep_network(root: &Path, hold: &Path, last: Option<SystemTime>) {
    let mut reported = String::new();
    loop {
        let Err(error) = keep_cluster(root, hold, last).await;
        log_and_pause(&mut reported, &error).await;
    }
}

/// Logs a failure unless it is the same as the one `reported` last, and waits for the next attempt.
async fn log_and_pause(reported: &mut String, error: &StepError) {
    if std::mem::replace(reported, error.text.clone()) != error.text {
        eprintln!("{}; {}", error.text, error.remedy);
    }
    sleep(RETRY).await;
}

async fn keep_cluster(root: &Path, hold: &Path, last: Option<SystemTime>) -> Result<Infallible, StepError> {
    let clusters = clusters_below(root).map_err(|e| StepError::disk(root.display(), &e))?;
    // A machine is in one cluster at most.
    let cluster = clusters.into_iter().next().ok_or_else(|| {
        StepError::new("this machine is not in a cluster", "run `systemctl disable --now qb-network`")
    })?;
    let host = helper::open(root, Path::new(RUNTIME), Lane::Peers, &HostJob::new(cluster, Work::Restore))?;
    let own = network::on_host::own_pods(&host.dir)?;
    let standby = Standby { host, own, hold, last, changing: tokio::sync::Mutex::default() };
    // Each goes on while the other fails: a route that cannot be set must not leave new pods without their policies.
    let network = async {
        let mut reported = String::new();
        loop {
            match standby.restore().await {
                Ok(()) => sleep(RESTORE_EVERY).await,
                Err(error) => log_and_pause(&mut reported, &error).await,
            }
        }
    };
    let policies = async {
        let mut reported = String::new();
        loop {
            let Err(error) = follow(&standby).await;
            log_and_pause(&mut reported, &error.into()).await;
        }
    };
    tokio::select! {
        biased;
        never = network => never,
        // Without a network of qb's, an add-on enforces the policies.
        never = policies, if own.is_some() => never,
    }
}

struct Standby<'a> {
    host: Host,
    /// The network of this node's pods.
    own: Option<Subnet>,
    hold: &'a Path,
    /// The executor's last heartbeat.
    last: Option<SystemTime>,
    /// Held while rules are changed.
    changing: tokio::sync::Mutex<()>,
}

impl Standby<'_> {
    /// Fails if the host must not be changed now.
    fn check_turn(&self) -> Result<(), StepError> {
        if has_beaten(self.last) {
            return Err(StepError::new("the executor runs again", "it takes over"));
        }
        crate::service::exec::inner::check_not_held(self.hold)
    }

    async fn restore(&self) -> Result<(), StepError> {
        let _alone = self.changing.lock().await;
        self.check_turn()?;
        for what in on_host::restore_with_network(&self.host).await? {
            eprintln!("restored the {what}");
        }
        Ok(())
    }
}

impl Node for Standby<'_> {
    fn control_plane(&self) -> Option<ControlPlane> {
        ControlPlane::at(crate::host::dir::Dir::open(self.host.dir.path()).ok()?, &self.host.cluster)
    }

    async fn enforce(&self, objects: Option<Cluster>) -> Result<(), ApiError> {
        let rules = objects.zip(self.own).map(|(objects, own)| objects.rules(own)).unwrap_or_default();
        let _alone = self.changing.lock().await;
        if on_host::stored(&self.host.dir).ok().as_ref() != Some(&rules) {
            self.check_turn()?;
            on_host::replace(&self.host, &rules).await?;
        }
        Ok(())
    }
}
