//! Copies sealed backups of the site and of its clusters to the targets that owners named. Of a target's writers, the first
//! that answers does that. What is due follows from what the target lists, so nothing is stored here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use parking_lot::Mutex;
use qb_backup::{SiteDescription, Span};
use qb_model::alerts::Metric;
use qb_model::board::Measure;
use qb_model::standing::{Schedule, Target};
use qb_model::state::SiteState;
use qb_model::{Digest, Millis, Name, NodeId};
use qb_targets::{Kept, Listing, Store, StoredCopy, Verified};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use tempfile::NamedTempFile;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::{audit_copies, successors};
use crate::context::files;
use crate::context::text::clean_line;
use crate::messages::kind;

use crate::site::archive::Archive;
use crate::site::epochs::{self, EpochManager};
use crate::software::bundles::{self, Bundles, backups};

/// How often a writer looks for new backups.
const CHECK_EVERY: Duration = Duration::from_secs(10);
/// How often a target is listed although nothing is new: somebody may have emptied it.
const LIST_EVERY: Duration = Duration::from_secs(3_600);
/// The longest pause after failures, which double it.
const LONGEST_PAUSE: Duration = Duration::from_secs(600);
/// How often a backup of the site is made again because it lacks the newest essentials, and the pause before each time.
const AWAIT_SIGNATURES: (u32, Duration) = (10, Duration::from_secs(1));
/// Most copies that are reported.
const MAX_REPORTED: usize = 1_000;
/// After so many deletions have failed, the rest is left for the next attempt: each may take a minute.
const FAILED_DELETIONS: u32 = 10;
/// The folder, below the agent's state, of files on their way.
pub(super) const OUTGOING: &str = "outgoing";
/// Bytes that must stay free beside them: the site's log, and often etcd, are on the same disk.
const SPARE: u64 = 256 << 20;

/// How a target stands.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TargetStatus {
    /// When it was last tried.
    pub checked: Millis,
    /// What failed then.
    pub error: Option<String>,
    /// Names and sizes of this site's copies, newest first.
    pub copies: Vec<(String, u64)>,
    /// What cannot be done there, and what would allow it.
    #[serde(default)]
    pub note: Option<String>,
}

/// The targets that this node writes to.
pub struct BackupTargets {
    bundles: Arc<Bundles>,
    epochs: Arc<EpochManager>,
    archive: Arc<Archive>,
    statuses: Mutex<BTreeMap<Name, (Target, TargetStatus)>>,
}

/// What a restore must not forget: rights, machines and clusters. When it changes, the site is backed up at once.
type Essentials = (Digest, Vec<NodeId>, Vec<Name>);

fn essentials(state: &SiteState) -> Essentials {
    (
        state.trust().head(),
        state.nodes().keys().copied().collect(),
        state.clusters().keys().cloned().collect(),
    )
}

/// What a target should have.
#[derive(PartialEq)]
struct Due {
    /// The essentials of the site, and the number of the schedule's period.
    site: (Essentials, u64),
    /// The newest backup of each cluster.
    clusters: BTreeMap<Name, (Millis, Digest)>,
    /// The segments of the audit archive.
    audit: Vec<Span>,
    schedule: Option<Schedule>,
}

/// What a writer has done for a target since it started.
#[derive(Default)]
struct Written {
    /// What the newest copy of the site was due for, and its name.
    site: Option<((Essentials, u64), String)>,
    verified: Verified,
    /// This site's copies that the target has.
    copies: Vec<StoredCopy>,
    /// The surplus copies that could not be deleted yet, by name.
    kept: BTreeMap<String, Kept>,
    note: Option<&'static str>,
    /// Whether segments of the audit archive are left for the next round.
    lacks_segments: bool,
}

impl BackupTargets {
    /// Starts without any.
    pub fn new(bundles: Arc<Bundles>, epochs: Arc<EpochManager>, archive: Arc<Archive>) -> Self {
        Self { bundles, epochs, archive, statuses: Mutex::default() }
    }

    /// How a target stands; none unless this node has tried it with these very settings.
    pub fn status(&self, target: &Target) -> Option<TargetStatus> {
        self.statuses
            .lock()
            .get(&target.name)
            .filter(|(tried, _)| tried == target)
            .map(|(_, status)| status.clone())
    }

    /// The targets that fail, for the alert.
    pub fn measure(&self) -> Measure {
        let failed: Vec<String> = self
            .statuses
            .lock()
            .iter()
            .filter_map(|(name, (_, status))| Some(format!("{name}: {}", status.error.as_ref()?)))
            .collect();
        Metric::TargetFailed.at(failed.len() as u64, failed.join("; "))
    }

    /// Runs one task for each target that names this node, so that a slow one holds up no other.
    pub async fn run(self: Arc<Self>) {
        let node = &self.bundles.node;
        if let Err(error) = files::empty_dir(&node.config.state.join(OUTGOING), &[]) {
            tracing::warn!("cannot delete incomplete backup copies: {error}");
        }
        let (mut state, mut tasks) = (node.state.clone(), Vec::<(Target, JoinHandle<_>)>::new());
        loop {
            let site = state.latest();
            let own: Vec<&Target> =
                site.backup_targets().filter(|t| site.holders(&t.writers).contains(&node.id())).collect();
            for (target, task) in tasks.extract_if(.., |(target, _)| !own.contains(&&*target)) {
                task.abort();
                self.statuses.lock().remove(&target.name);
            }
            for target in own {
                if tasks.iter().all(|(running, _)| running != target) {
                    let serve =
                        node.cancel.clone().run_until_cancelled_owned(self.clone().serve(target.clone()));
                    tasks.push((target.clone(), node.tasks.spawn(serve)));
                }
            }
            if !matches!(node.cancel.run_until_cancelled(state.changed()).await, Some(Ok(()))) {
                return;
            }
        }
    }

    async fn serve(self: Arc<Self>, target: Target) {
        let node = &self.bundles.node;
        let (mut written, mut done, mut pause) = (Written::default(), None::<(Due, Instant)>, CHECK_EVERY);
        loop {
            let now = node.site_now();
            // A site that was restored a moment ago must not push out the backups that it may still need.
            if self.is_left_to_another(&target).await || node.site().observing().is_some() {
                self.statuses.lock().remove(&target.name);
                (done, pause) = (None, CHECK_EVERY);
            } else if let due = self.due(&node.site(), now).await
                && (written.lacks_segments
                    || done.as_ref().is_none_or(|(done, at)| *done != due || at.elapsed() >= LIST_EVERY))
            {
                let error = self
                    .update(&target, &due, &mut written)
                    .await
                    .err()
                    .map(|e| clean_line(&format!("{e:#}")));
                (done, pause) = match &error {
                    None => (Some((due, Instant::now())), CHECK_EVERY),
                    Some(error) => {
                        tracing::warn!("cannot copy backups to {}: {error}", target.name);
                        (None, (pause * 2).min(LONGEST_PAUSE))
                    }
                };
                written.copies.sort_by_key(|copy| std::cmp::Reverse(copy.taken));
                let copies =
                    written.copies.iter().take(MAX_REPORTED).map(|copy| (copy.name(), copy.bytes)).collect();
                self.statuses.lock().insert(
                    target.name.clone(),
                    (
                        target.clone(),
                        TargetStatus { checked: now, error, copies, note: written.note.map(str::to_owned) },
                    ),
                );
            }
            sleep(pause).await;
        }
    }

    /// Whether a writer before this one answers. They are asked: a node that has just begun to vote has no reports of them.
    async fn is_left_to_another(&self, target: &Target) -> bool {
        let node = &self.bundles.node;
        let mut earlier = node.site().holders(&target.writers);
        earlier.truncate(earlier.iter().position(|writer| *writer == node.id()).unwrap_or(usize::MAX));
        let outdated = successors::outdated(node, &target.writers).await;
        earlier.retain(|writer| !outdated.contains(writer));
        for writer in earlier {
            let status: Result<Option<TargetStatus>, _> =
                node.request(writer, kind::TARGET, target, CHECK_EVERY).await;
            if status.is_ok() {
                return true;
            }
        }
        false
    }

    async fn due(&self, state: &SiteState, now: Millis) -> Due {
        let schedule = state.backup_schedule();
        let mut stored = backups::list_verified(&self.bundles).await;
        stored.retain(|backup| {
            backup.taken <= now
                && state.cluster(&backup.cluster).is_some_and(|cluster| cluster.first.is_some())
        });
        // The newest of each cluster stands first in the list, so it is collected last.
        let clusters =
            stored.into_iter().rev().map(|backup| (backup.cluster, (backup.taken, backup.digest))).collect();
        Due {
            site: (essentials(state), now.0 / schedule.unwrap_or_default().every_ms()),
            clusters,
            audit: self.archive.spans().await.unwrap_or_default(),
            schedule: state.backup_retention(),
        }
    }

    /// Gives a target what it lacks, and deletes what the signed schedule does not keep.
    async fn update(&self, target: &Target, due: &Due, written: &mut Written) -> Result<()> {
        let (node, state) = (&self.bundles.node, self.bundles.node.site());
        let secret = successors::open(node, &target.url, &target.writers);
        let store = Store::open(
            target,
            &secret.context(
                "the target's secret was not sealed or handed to this machine: add the target again",
            )?,
        )?;
        let site = StoredCopy::site_of(state.name(), state.site());
        let listed = store.list_beginning(&format!("{site}.")).await?;
        written.copies = listed.copies.iter().filter(|copy| copy.site == site).cloned().collect();
        let names: BTreeSet<String> = written.copies.iter().map(StoredCopy::name).collect();
        written.verified.check(&listed);
        written.kept.retain(|name, kept| names.contains(name) && node.site_now() < kept.until);

        let has_site = written
            .site
            .as_ref()
            .is_some_and(|(of, name)| *of == due.site && written.verified.contains(name));
        let of_site = (!has_site).then(|| (None, node.site_now(), None));
        let of_clusters =
            due.clusters.iter().map(|(name, (taken, digest))| (Some(name.clone()), *taken, Some(*digest)));
        let copy = |(cluster, taken, bundle)| {
            (StoredCopy { site: site.clone(), cluster, segment: None, taken, bytes: 0 }, bundle)
        };
        let wanted: Vec<_> = of_site.into_iter().chain(of_clusters).map(copy).collect();
        // First, since the new copies may need that room.
        let names: Vec<String> = wanted.iter().map(|(copy, _)| copy.name()).collect();
        let cleaned = store.clean_up(&site, &names).await.context("cannot delete an abandoned upload");
        written.note = listed.note.or(cleaned.as_ref().ok().copied().flatten());
        let mut result = Ok(());
        for (mut copy, bundle) in wanted {
            if bundle.is_some() && written.verified.contains(&copy.name()) {
                continue;
            }
            // One that fails holds up no other.
            let sent = self.send((&store, &listed), &mut copy, bundle).await;
            if let Ok(version) = &sent {
                if bundle.is_none() {
                    written.site = Some((due.site.clone(), copy.name()));
                }
                written.copies.retain(|other| other.name() != copy.name());
                written.verified.insert(&copy, version.clone());
                written.copies.push(copy);
            }
            result = result.and(sent.map(drop));
        }
        result = result.and(cleaned.map(drop));
        // Also after a failure: the target may be full.
        let (all, now) = (written.copies.clone(), node.site_now());
        let surplus = match due.schedule {
            Some(schedule) => written.verified.surplus((&all, &listed), schedule, target.lock_days, now),
            None => Vec::new(),
        };
        let hidden = written.verified.note((&all, &listed), &surplus);
        let mut failures = 0;
        for copy in surplus {
            if written.kept.contains_key(&copy.name()) {
                continue;
            }
            match store.delete(&listed, copy, node.site_now()).await.context("cannot delete an old copy") {
                Ok(Some(kept)) => drop(written.kept.insert(copy.name(), kept)),
                Ok(None) => written.copies.retain(|other| other != copy),
                Err(error) => {
                    (result, failures) = (result.and(Err(error)), failures + 1);
                    if failures == FAILED_DELETIONS {
                        break;
                    }
                }
            }
        }
        written.note = hidden.or(written.kept.values().find_map(|kept| kept.note)).or(written.note);
        // Last, since backups are more urgent, and deletions may have made room.
        result?;
        let folder = node.config.state.join(OUTGOING);
        let sent = audit_copies::send(node, &self.archive, (&store, &listed), &due.audit, &folder).await;
        written.lacks_segments = !sent.context("the audit archive")?;
        Ok(())
    }

    /// A verified backup of the site. It holds the last state that the voters have signed, which lacks an order for a
    /// moment. So it is made again until it has the present essentials; if the signatures stay away, the last one serves.
    async fn site_backup(&self) -> Result<bytes::Bytes> {
        let mut tries = 0;
        loop {
            let wanted = self.bundles.node.site();
            let bytes = epochs::backup(&self.epochs).await.map_err(|problem| anyhow!(problem.detail))?;
            let (site, copy) = (wanted.site(), bytes.clone());
            let read = tokio::task::spawn_blocking(move || qb_model::backup::read(site, &copy)).await?;
            let held = essentials(&read.context("the site's backup cannot be read back")?.state);
            if held == essentials(&wanted) || tries == AWAIT_SIGNATURES.0 {
                return Ok(bytes);
            }
            tries += 1;
            sleep(AWAIT_SIGNATURES.1).await;
        }
    }

    /// Sends the backup in a bundle, or without one a new backup of the site, and notes its size in `copy`. Returns
    /// its version.
    async fn send(
        &self,
        (store, listed): (&Store, &Listing),
        copy: &mut StoredCopy,
        bundle: Option<Digest>,
    ) -> Result<Option<String>> {
        let (bundles, state, taken) = (self.bundles.clone(), self.bundles.node.site(), copy.taken);
        let folder = bundles.node.config.state.join(OUTGOING);
        files::make_dir(&folder)?;
        let file = NamedTempFile::new_in(&folder)?;
        let mut out = file.reopen()?;
        if let Some(digest) = bundle {
            let cluster = || format!("cluster {}", copy.cluster.as_ref().map_or("", Name::as_str));
            let bundle = bundles::await_file(&bundles, &digest)
                .await
                .map_err(|why| anyhow!(why))
                .with_context(cluster)?;
            let (bytes, free) = (bundle.metadata()?.len(), files::free_bytes(&folder)?);
            let need = bytes + store.scratch_bytes(bytes) + SPARE;
            anyhow::ensure!(
                need <= free,
                "{}: its copy needs {} MiB in {}, and {} MiB are free: make room on that disk",
                cluster(),
                need >> 20,
                folder.display(),
                free >> 20
            );
            tokio::task::spawn_blocking(move || backups::unwrap(&bundles, &digest, &mut out))
                .await?
                .with_context(cluster)?;
        } else {
            let bytes = self.site_backup().await?;
            let seal = move || {
                let digest = Digest(Sha256::digest(&bytes).into());
                let about = SiteDescription { site: state.site(), name: state.name().clone(), taken, digest };
                anyhow::Ok(qb_backup::seal(
                    about,
                    &qb_backup::recipients(state.trust(), taken),
                    &[],
                    &mut &bytes[..],
                    &mut out,
                )?)
            };
            tokio::task::spawn_blocking(seal).await??;
        }
        copy.bytes = file.as_file().metadata()?.len();
        Ok(store.put(listed, copy, file.path()).await?)
    }
}
