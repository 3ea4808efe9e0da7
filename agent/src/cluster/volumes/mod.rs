//! Backups of the contents of volumes. The executor runs restic, and the agent carries its encrypted files to the machines
//! that write to targets, and to neighbours. [`qb_targets::restic`] draws the way.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | when this node backs up or restores, and what it remembers of that |
//! | `backup.rs`, `restore.rs` | the two jobs |
//! | `places.rs` | finds and reaches the repositories of the site |
//! | `holder.rs` | answers other nodes' requests for repositories, as far as they may ask |

mod backup;
mod holder;
pub mod places;
pub mod restore;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use qb_exec::{RemoteError, RemoteExec, VolumeRequest};
use qb_model::action::VolumeBackups;
use qb_model::alerts::Metric;
use qb_model::assignment::Citation;
use qb_model::board::Measure;
use qb_model::board::remedy::without_retry;
use qb_model::limits::HOUR_MS;
use qb_model::state::SiteState;
use qb_model::{Millis, Name, NodeId};
use qb_portal::view::NodeVolumesView;
use serde::{Deserialize, Serialize};

use super::grounds;
use crate::context::files;
use crate::context::node::Node;
use crate::context::text::clean_line;

/// The file, below the agent's state, with the [`Record`].
const RECORD: &str = "volumes.json";
const RECORD_BYTES: u64 = 8 << 20;
/// Milliseconds after a first failure. Each further one multiplies that by four.
const RETRY_MS: u64 = 15_000;
/// The longest sleep, since the site's time may jump.
const LONGEST_SLEEP_MS: u64 = 60_000;

/// What this node remembers across restarts.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct Record {
    view: NodeVolumesView,
    /// The machines that keep its copies. They change only when one leaves, since a new one needs all data again.
    neighbours: Vec<NodeId>,
    /// When each place had its last upkeep.
    upkept: BTreeMap<String, Millis>,
    /// The orders that the last backup followed; empty to back up at once.
    orders: Vec<String>,
    /// How many backups in a row have failed in some part, and when the last one ended.
    failures: (u32, Millis),
}

/// What the site asks of this node's backups.
#[derive(Debug, Clone, PartialEq)]
struct Wanted {
    policy: VolumeBackups,
    cites: Citation,
    /// The digests of that intent and of the latest `cluster.backup`.
    intents: Vec<String>,
    /// Those, and the addresses of the targets. A change makes a backup due.
    orders: Vec<String>,
    every_ms: u64,
}

fn wanted(state: &SiteState, me: &NodeId) -> Option<Wanted> {
    let cluster = state.cluster(state.node(me).filter(|own| own.phase.serves())?.phase.cluster()?)?;
    let (policy, cites) = state.volume_backups(&cluster.name)?;
    let asked = cluster.backup.map(|backup| backup.cites.digest);
    let intents = Vec::from_iter([cites.digest].into_iter().chain(asked).map(|digest| digest.to_string()));
    let orders =
        intents.iter().cloned().chain(state.backup_targets().map(|target| target.url.clone())).collect();
    let every_ms = state.backup_schedule().unwrap_or_default().every_ms();
    Some(Wanted { policy: policy.clone(), cites, intents, orders, every_ms })
}

impl Record {
    /// Milliseconds until the next backup.
    fn pause_ms(&self, orders: &[String], every_ms: u64, now: Millis) -> u64 {
        let Some(taken) = self.view.taken.filter(|taken| *taken <= now && self.orders == orders) else {
            return 0;
        };
        let scheduled = every_ms.saturating_sub(now.since(taken));
        match self.failures {
            (0, _) => scheduled,
            (count, ended) => {
                scheduled.min((RETRY_MS << (2 * (count - 1).min(8))).saturating_sub(now.since(ended)))
            }
        }
    }
}

/// This node's backups of volumes, and the repositories that it holds for others.
pub struct Volumes {
    node: Arc<Node>,
    record: Mutex<Record>,
    holders: holder::Holders,
}

/// The executor's error without its promise to try again, which is for the caller to make.
fn explain(error: &RemoteError) -> String {
    clean_line(&match error {
        RemoteError::Stopped(error) => {
            without_retry(&error.remedy).fold(error.text.clone(), |text, part| text + "; " + part)
        }
        other => other.to_string(),
    })
}

impl Volumes {
    /// Reads the record. Without a readable one, the next backup is due at once and may choose other neighbours.
    pub fn open(node: Arc<Node>) -> Self {
        let bytes = files::read_bounded(&node.config.state.join(RECORD), RECORD_BYTES).ok().flatten();
        let mut record: Record =
            bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default();
        record.view.running_since = None;
        Self { node, record: Mutex::new(record), holders: Mutex::default() }
    }

    /// Changes the record, and stores it.
    async fn update(&self, change: impl FnOnce(&mut Record)) -> Result<(), String> {
        let bytes = {
            let mut record = self.record.lock();
            change(&mut record);
            serde_json::to_vec(&*record).map_err(|e| e.to_string())?
        };
        let file = self.node.config.state.join(RECORD);
        let written = tokio::task::spawn_blocking(move || files::write_atomic(&file, &bytes, 0o600)).await;
        written.map_err(|e| e.to_string())?.map_err(|e| e.to_string())
    }

    /// The executor, and the request that cites an order about the volumes of a node.
    fn request(&self, cites: &Citation, of: &NodeId) -> Result<(&RemoteExec, VolumeRequest), String> {
        let (exec, state) = (self.node.exec.get().and_then(|exec| exec.remote()), self.node.site());
        let exec = exec.ok_or("backups of volumes need the packaged executor: install qb-agent")?;
        let intent =
            grounds::cited(&state, cites).ok_or("the signed intent is missing from this node's state")?;
        let host = state.node(of).ok_or("the node has left the site")?.host.clone();
        Ok((exec, VolumeRequest { intent, grounds: grounds::of_trust(&state), host }))
    }

    /// What this node reports; none unless it is to back up or restore volumes.
    fn view(&self) -> Option<NodeVolumesView> {
        let (state, me) = (self.node.site(), self.node.id());
        let own = state.node(&me)?;
        let cluster: &Name = own.phase.cluster()?;
        let mut view = self.record.lock().view.clone();
        let restore = state.volume_restore(&me).map(|(_, cites)| cites.digest.to_string());
        let restore = view.restore.take().filter(|it| Some(&it.intent) == restore.as_ref());
        if wanted(&state, &me).is_none() {
            restore.as_ref()?;
            view = NodeVolumesView::default();
        } else if view.cluster != cluster.as_str() {
            view = NodeVolumesView { running_since: view.running_since, ..NodeVolumesView::default() };
        }
        Some(NodeVolumesView { host: own.host.to_string(), cluster: cluster.to_string(), restore, ..view })
    }

    /// The volumes that lack a backup, for the alert.
    pub fn measure(&self) -> Option<Measure> {
        self.holders.lock().values().for_each(|(_, holder)| holder.sweep());
        let every_ms = wanted(&self.node.site(), &self.node.id())?.every_ms;
        let view = self.view()?;
        let volumes =
            view.volumes.iter().filter_map(|it| Some(format!("{}: {}", it.claim, it.problem.as_ref()?)));
        let hours = view.running_since.map_or(0, |since| self.node.site_now().since(since)) / HOUR_MS;
        let slow = (hours > every_ms / HOUR_MS + 2)
            .then(|| format!("the backup has been running for {hours} hours"));
        let all = Vec::from_iter(slow.into_iter().chain(view.problems.iter().cloned()).chain(volumes));
        Some(Metric::VolumesNotBackedUp.at(all.len() as u64, clean_line(&all.join("; "))))
    }

    /// Backs up and restores until it is dropped. A restore interrupts a backup, and an earlier restore.
    pub async fn run(self: Arc<Self>) {
        let (me, mut changes) = (self.node.id(), self.node.state.clone());
        let ordered =
            |state: &SiteState| state.volume_restore(&me).map(|(order, cites)| (order.clone(), cites));
        let Some(mut link) = self.node.exec.get().map(|exec| exec.link()) else { return };
        while link.wait_for(|status| status.waits.is_empty()).await.is_ok() {
            let (restore, backup) = {
                let state = changes.latest();
                (ordered(&state), wanted(&state, &me))
            };
            let now = self.node.site_now();
            let pause_ms =
                backup.as_ref().map(|it| self.record.lock().pause_ms(&it.orders, it.every_ms, now));
            let unfinished = restore.as_ref().filter(|(_, cites)| !self.has_ended(cites));
            let is_idle = unfinished.is_none() && pause_ms != Some(0);
            let work = async {
                match (unfinished, backup.as_ref().zip(pause_ms)) {
                    (Some((order, cites)), _) => self.restore(order, cites).await,
                    (None, Some((wanted, 0))) => self.back_up(wanted).await,
                    (None, Some((_, ms))) => {
                        tokio::time::sleep(Duration::from_millis(ms.min(LONGEST_SLEEP_MS))).await;
                    }
                    (None, None) => std::future::pending().await,
                }
            };
            // A backup that is switched off goes on to its end, so that the pods' commands after it run.
            let interrupts = |state: &SiteState| {
                let order = ordered(state);
                (order != restore && (order.is_some() || unfinished.is_some()))
                    || (is_idle && wanted(state, &me) != backup)
            };
            tokio::select! {
                () = work => {}
                changed = changes.wait_for(|state| interrupts(state)) => if changed.is_err() { return },
            }
            self.record.lock().view.running_since = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_due_by_the_schedule_by_an_order_and_ever_later_after_failures() {
        let orders = vec!["a".to_owned()];
        let record = |taken: Option<u64>, failures| Record {
            view: NodeVolumesView { taken: taken.map(Millis), ..NodeVolumesView::default() },
            orders: orders.clone(),
            failures: (failures, Millis(100_000)),
            ..Record::default()
        };
        for (taken, failures, pause_ms) in [
            (None, 0, 0),
            (Some(40_000), 0, 540_000),
            (Some(200_000), 0, 0),
            (Some(40_000), 1, 15_000),
            (Some(40_000), 3, 240_000),
            (Some(40_000), u32::MAX, 540_000),
        ] {
            assert_eq!(record(taken, failures).pause_ms(&orders, 600_000, Millis(100_000)), pause_ms);
        }
        assert_eq!(record(Some(40_000), 0).pause_ms(&[], 600_000, Millis(100_000)), 0);
    }
}
