//! Keeps what qb sets on a host of a Kubernetes cluster as it was set: kernel settings, links, routes, firewall rules and
//! images. Others change these: a firewall that is loaded again, a hardening guide, a full disk.
//!
//! ```text
//!   every 30 s: a helper compares, sets again, and records what it had to repair
//!   3 repairs within an hour: the site shows it as a problem of this node, with who is probably the cause
//! ```
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | in the executor: when to compare, and what to report |
//! | `on_host.rs` | in the helper: compares and repairs |
//! | `record.rs` | the recorded repairs, and when they are a problem. Pure |
//! | `kubelet_certificate.rs` | makes a new one after a machine was off for long |
//! | `admin_credential.rs` | takes `admin.conf` out of `system:masters` |
//! | `logs.rs` | faults in the kernel's log, last lines of services |
//! | `culprit.rs` | who on this host sets something else |

mod admin_credential;
mod culprit;
mod kubelet_certificate;
pub(crate) mod logs;
pub(crate) mod on_host;
mod record;

use std::sync::Arc;
use std::time::Duration;

use qb_model::ids::Name;
use qb_model::inspection::ServiceLog;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::clock;
use crate::cluster_dir::cluster_dir;
use crate::exec::Exec;
use crate::jobs::order::{HostJob, Lane, Outcome, Work};
use crate::jobs::runner::Task;
use crate::supervisor::UnitHealth;

/// How often the host is compared.
const CHECK_EVERY: Duration = Duration::from_secs(30);
/// The images are compared when containerd has written this file, and every so many times: that starts another program.
const IMAGES: (&str, u32) = ("/var/lib/qb/containerd/io.containerd.metadata.v1.bolt/meta.db", 10);
/// How long one repair may take: importing all images of a bundle on a slow disk.
const TIME_LIMIT: Duration = Duration::from_secs(900);
/// The name under which often undone settings are reported, beside the cluster's services.
const LABEL: &str = "host settings";

impl Exec {
    /// Starts comparing. It ends with this executor.
    pub(crate) fn start_guard(&self) {
        if self.0.helpers().is_err() {
            // Without helpers there are no clusters of the driver `kubeadm`.
            return;
        }
        let inner = Arc::downgrade(&self.0);
        tokio::spawn(async move {
            let mut seen = None;
            for turn in 1_u32.. {
                sleep(CHECK_EVERY).await;
                let written = tokio::fs::metadata(IMAGES.0).await.and_then(|file| file.modified()).ok();
                let images = std::mem::replace(&mut seen, written) != written || turn % IMAGES.1 == 0;
                let Some(inner) = inner.upgrade() else { return };
                let exec = Self(inner);
                for cluster in exec.clusters().unwrap_or_default() {
                    if exec.is_kubernetes(&cluster) {
                        exec.guard(&cluster, images).await;
                    }
                }
            }
        });
    }

    async fn guard(&self, cluster: &Name, images: bool) {
        // An order of this node changes the same things and goes first.
        let Ok(_running) = Arc::clone(&self.0.running).try_lock_owned() else { return };
        let (Ok(helpers), Ok(())) = (self.0.helpers(), self.0.check_not_held()) else { return };
        let task = Task {
            lane: Lane::Peers,
            title: "compare the host's settings",
            job: HostJob::new(cluster.clone(), Work::Guard { images, others: self.asked_pods(cluster) }),
            limit: TIME_LIMIT,
        };
        let done = self.0.runner.run(helpers, task, &CancellationToken::new(), |_| ()).await;
        if let Ok(Outcome::Guarded { answers, measures }) = &done {
            answers.iter().for_each(|answers| self.add_look(cluster, answers));
            self.0.watched().entry(cluster.clone()).or_default().of_host.clone_from(measures);
        }
        self.0.record_result(cluster, crate::exec::problems::GUARDING, &done.map(drop));
    }

    /// The last lines of the services of qb and Kubernetes on this node of a cluster.
    pub(crate) async fn service_logs(&self, cluster: &Name) -> Result<Vec<ServiceLog>, String> {
        self.0.check_has_cluster(cluster).map_err(|e| e.text)?;
        let helpers = self.0.helpers().map_err(|e| e.text)?;
        let job = HostJob::new(cluster.clone(), Work::Logs);
        let task = Task { lane: Lane::Bindings, title: "read the journal", job, limit: CHECK_EVERY };
        match self.0.runner.run(helpers, task, &CancellationToken::new(), |_| ()).await.map_err(|e| e.text)? {
            Outcome::Logs(logs) => Ok(logs),
            _ => Err("the helper sent no lines".to_owned()),
        }
    }

    /// Settings that others undo again and again or that cannot be set, as if they were a service that does not run.
    pub(crate) fn undone_settings(&self, cluster: &Name) -> Option<UnitHealth> {
        let failed =
            self.0.problems().guarding(cluster).map(|e| (format!("wrong: {}", e.text), clock::now()));
        let often = || {
            let dir = self.0.root.sub(&cluster_dir(cluster).ok()?).ok()?;
            record::read(&dir).ok()?.problem(clock::now())
        };
        let (detail, since) = failed.or_else(often)?;
        Some(UnitHealth { since, ..UnitHealth::unwell(LABEL, &detail) })
    }
}
