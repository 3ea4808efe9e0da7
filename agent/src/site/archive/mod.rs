//! The audit archive: the records of the audit chain on disk, long after the replicated state has dropped them.
//!
//! Voters and the writers of backup targets keep one. It is not replicated: each machine writes segments from its own
//! state, and fetches older ones from other members. The hash chain, followed back from the state, decides what belongs
//! to it.
//!
//! | file | content |
//! |---|---|
//! | `mod.rs` | the tasks that write and fetch; reads for doors and other members |
//! | `plan.rs` | what belongs to the archive, and what it lacks. Pure |
//! | `folder.rs` | the files, and their budget |

mod folder;
mod plan;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use futures::future::join_all;
use parking_lot::Mutex;
use qb_backup::{Segment, Span};
use qb_mesh::Lane;
use qb_model::NodeId;
use qb_model::alerts::Metric;
use qb_model::board::Measure;
use qb_model::chain::AuditRecord;
use qb_model::state::SiteState;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::context::files;
use crate::context::node::Node;
use crate::context::text::clean_line;
use crate::messages::kind;
use crate::site::records::by_index;

use folder::Folder;
use plan::Recent;

/// How often the tasks look for work. The state keeps a record for two weeks, and until its segment is full.
const CHECK_EVERY: Duration = Duration::from_secs(2);
/// The longest pause between two searches for records that no member had.
const LONGEST_PAUSE: Duration = Duration::from_secs(600);
/// Free bytes below which old segments are not fetched: twice what makes the kubelet evict pods.
const FETCH_SPARE: u64 = 2 << 30;
/// Deadline of a request for a segment.
const DEADLINE: Duration = Duration::from_secs(10);
/// How many members besides the voters one search asks. The next search asks the next ones.
const OTHERS_ASKED: usize = 16;

/// The file of a segment, as one member sends it to another; empty if it has none.
#[derive(Debug, Serialize, Deserialize)]
pub struct SegmentAnswer {
    #[serde(with = "serde_bytes")]
    bytes: Vec<u8>,
}

/// This machine's audit archive.
pub struct Archive {
    node: Arc<Node>,
    folder: Folder,
    /// Why the last write failed.
    failure: Mutex<Option<String>>,
}

fn recent(state: &SiteState) -> Recent<'_> {
    Recent { beginning: state.site().0, records: state.audit().iter().map(AsRef::as_ref).collect() }
}

fn folder(state_dir: &Path, budget_mib: u32) -> Folder {
    Folder::new(state_dir.join("audit"), u64::from(budget_mib) << 20)
}

fn write_full_segments(folder: &Folder, recent: &Recent<'_>) -> Result<()> {
    while let Some(segment) = recent.unwritten(&recent.linked(&folder.spans()), folder.has_room()) {
        folder.add(&segment?)?;
    }
    Ok(())
}

/// Does one round of [`Archive::write`] in a state directory where no agent runs. Blocks.
///
/// # Errors
/// The disk fails, or is nearly full.
pub fn write_segments(state_dir: &Path, budget_mib: u32, state: &SiteState) -> Result<()> {
    let folder = folder(state_dir, budget_mib);
    folder.scan()?;
    write_full_segments(&folder, &recent(state))
}

impl Archive {
    /// Lists the segments in the state directory.
    pub fn open(node: Arc<Node>) -> Self {
        let folder = folder(&node.config.state, node.config.audit_archive_mib);
        let failure = Mutex::new(folder.scan().err().map(|error| error.to_string()));
        Self { node, folder, failure }
    }

    fn is_keeper(&self) -> bool {
        let (state, me) = (self.node.site(), self.node.id());
        let writes = || state.backup_targets().any(|target| state.holders(&target.writers).contains(&me));
        !*self.node.revoked.borrow() && (self.node.votes() || writes())
    }

    /// Runs `work` on a thread for blocking work, with the records of the present state.
    async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Folder, &Recent<'_>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (archive, state) = (self.clone(), self.node.site());
        tokio::task::spawn_blocking(move || work(&archive.folder, &recent(&state))).await?
    }

    /// The values for the alerts.
    pub fn measure(&self) -> Vec<Measure> {
        if !self.is_keeper() {
            return Vec::new();
        }
        let (budget, failure) = (self.folder.budget, self.failure.lock().clone());
        let used =
            Metric::AuditArchiveUsed.percent(self.folder.used(), budget, format!("{} MiB", budget >> 20));
        let failed = Metric::AuditArchiveFails.at(failure.is_some().into(), failure.unwrap_or_default());
        used.into_iter().chain([failed]).collect()
    }

    /// Writes segments from the state, for as long as the agent runs.
    pub async fn write(self: Arc<Self>) {
        let mut done = None;
        loop {
            self.node.next_round(CHECK_EVERY).await;
            let now = Some((self.node.site().chain_head(), self.folder.used()));
            if done == now || !self.is_keeper() {
                continue;
            }
            let must_scan = self.failure.lock().is_some();
            let written = self.blocking(move |folder, recent| {
                if must_scan {
                    folder.scan()?;
                }
                write_full_segments(folder, recent)
            });
            let failure = written.await.err().map(|error| clean_line(&error.to_string()));
            done = now.filter(|_| failure.is_none());
            let before = std::mem::replace(&mut *self.failure.lock(), failure.clone());
            if let (None, Some(why)) = (before, failure) {
                tracing::warn!("cannot archive the audit log: {why}");
            }
        }
    }

    /// Fetches older segments from other members, for as long as the agent runs.
    pub async fn fetch(self: Arc<Self>) {
        let (mut pause, mut due, mut seen, mut turn) = (CHECK_EVERY, Instant::now(), None, 0);
        loop {
            self.node.next_round(CHECK_EVERY).await;
            if !self.is_keeper() {
                continue;
            }
            // A member that connects may have what was lacking, and a damaged segment leaves a gap.
            let members = Vec::from_iter(self.node.connected());
            let now = Some((members.len(), self.folder.used()));
            if seen != now {
                (seen, pause, due) = (now, CHECK_EVERY, due.min(Instant::now() + CHECK_EVERY));
            }
            if Instant::now() < due {
                continue;
            }
            let voters = self.other_voters();
            let others = members.iter().cycle().skip(turn % members.len().max(1));
            let others = others.take(OTHERS_ASKED.min(members.len())).filter(|it| !voters.contains(it));
            let asked = Vec::from_iter(voters.iter().chain(others).copied());
            for member in asked {
                if let Err(error) = self.fetch_from(member).await {
                    tracing::debug!(%member, "cannot fetch a segment of the audit archive: {error}");
                }
            }
            (turn, pause) = (turn + OTHERS_ASKED, (pause * 2).min(LONGEST_PAUSE));
            due = Instant::now() + pause;
        }
    }

    /// Takes from one member what this archive lacks, newest first, until that member lacks it too.
    async fn fetch_from(self: &Arc<Self>, member: NodeId) -> Result<()> {
        while self.folder.has_room() && files::free_bytes(&self.node.config.state)? >= FETCH_SPARE {
            let lacking = self.blocking(|folder, recent| Ok(recent.lacking(&recent.linked(&folder.spans()))));
            let Some(wanted) = lacking.await? else { break };
            let Some(offered) = self.ask(member, wanted, true).await? else { break };
            let stored = self.blocking(move |folder, recent| {
                recent.accept(&folder.spans(), wanted, &offered).map(|part| folder.add(&part)).transpose()
            });
            if stored.await?.is_none() {
                break;
            }
        }
        Ok(())
    }

    fn other_voters(&self) -> Vec<NodeId> {
        let connected = self.node.connected();
        self.node
            .voters()
            .into_iter()
            .filter(|voter| *voter != self.node.id() && connected.contains(voter))
            .collect()
    }

    async fn ask(&self, member: NodeId, from: u64, is_exact: bool) -> Result<Option<Segment>> {
        let SegmentAnswer { bytes } = self
            .node
            .request_on(Lane::Bulk, member, kind::AUDIT_SEGMENT, &(from, is_exact), DEADLINE)
            .await?;
        let decode = move || (!bytes.is_empty()).then(|| Segment::decode(&bytes)).transpose();
        Ok(tokio::task::spawn_blocking(decode).await??.filter(|segment| segment.span().last >= from))
    }

    /// The segments of the site's history that this machine has, oldest first.
    ///
    /// # Errors
    /// The agent is stopping.
    pub async fn spans(self: &Arc<Self>) -> Result<Vec<Span>> {
        self.blocking(|folder, recent| Ok(recent.linked(&folder.spans()))).await
    }

    /// This machine's segment with record `from`, or else its next one.
    ///
    /// # Errors
    /// The disk fails.
    pub async fn segment(self: &Arc<Self>, from: u64) -> Result<Option<Segment>> {
        self.blocking(move |folder, recent| {
            let linked = recent.linked(&folder.spans());
            let later = linked.iter().filter(|span| span.last >= from);
            later.map(|span| folder.read(span)).find_map(Result::transpose).transpose()
        })
        .await
    }

    /// Answers [`kind::AUDIT_SEGMENT`] with the segment that has record `from`, or else the next one unless `is_exact`.
    ///
    /// # Errors
    /// The disk fails.
    pub async fn serve(self: &Arc<Self>, (from, is_exact): (u64, bool)) -> Result<SegmentAnswer> {
        if is_exact && !self.folder.spans().iter().any(|span| (span.first..=span.last).contains(&from)) {
            return Ok(SegmentAnswer { bytes: Vec::new() });
        }
        let segment = self.segment(from).await?;
        let bytes = tokio::task::spawn_blocking(move || segment.map(|it| it.encode()).transpose()).await??;
        Ok(SegmentAnswer { bytes: bytes.unwrap_or_default() })
    }

    /// The next archived records from number `from` on, at most `limit`, for a reader that does not verify them. Those of
    /// another voter count only if its segments lead to this machine's state. Empty if nobody has any.
    ///
    /// # Errors
    /// The disk fails.
    pub async fn proved_records(self: &Arc<Self>, from: u64, limit: usize) -> Result<Vec<AuditRecord>> {
        let mut found = Vec::from_iter(self.segment(from).await?);
        for voter in self.other_voters() {
            if found.iter().any(|segment| segment.span().first <= from) {
                break;
            }
            match self.proved_segment(voter, from).await {
                Ok(segment) => found.extend(segment),
                Err(error) => tracing::debug!(%voter, "cannot read the audit archive: {error}"),
            }
        }
        let earliest = found.iter().min_by_key(|segment| segment.span().first);
        let records = earliest.into_iter().flat_map(Segment::records);
        Ok(records.filter(|record| record.index >= from).take(limit).cloned().collect())
    }

    /// A member's segment with record `from`, or else its next one; none unless the hash chain leads from it to the state.
    async fn proved_segment(&self, member: NodeId, from: u64) -> Result<Option<Segment>> {
        let Some(first) = self.ask(member, from, false).await? else { return Ok(None) };
        let first = tokio::task::spawn_blocking(move || first.check_bodies().map(|()| first)).await??;
        let end_of = |segment: &Segment| segment.records().last().map(AuditRecord::head);
        let mut end = end_of(&first);
        while let Some(head) = end {
            let state = self.node.site();
            if state.audit().first().is_some_and(|oldest| oldest.index <= head.index) {
                let is_known = by_index(&state, head.index).is_some_and(|record| record.head == head.hash);
                return Ok(is_known.then_some(first));
            }
            let next = self.ask(member, head.index + 1, true).await?;
            end = next.filter(|next| next.head_at(head.index) == Some(head.hash)).as_ref().and_then(end_of);
        }
        Ok(None)
    }

    /// The next records from number `from` on, at most `limit`, as whole as this machine or a voter has them. None where
    /// the state has them as well as any archive.
    ///
    /// # Errors
    /// The disk fails.
    pub async fn records(self: &Arc<Self>, from: u64, limit: usize) -> Result<Option<Vec<AuditRecord>>> {
        if from >= self.blocking(|_, recent| Ok(recent.whole_from())).await? {
            return Ok(None);
        }
        let mut found = Vec::from_iter(self.segment(from).await?);
        if found.iter().all(|own| own.span().first > from) {
            let answers =
                join_all(self.other_voters().into_iter().map(|voter| self.ask(voter, from, false))).await;
            // A voter of 0.3 has no archive, and refuses the request.
            found.extend(answers.into_iter().flatten().flatten());
        }
        let Some(segment) = found.into_iter().min_by_key(|it| it.span().first.max(from)) else {
            return Ok(None);
        };
        self.blocking(move |_, recent| {
            let first = segment.span().first;
            let digests =
                recent.records.iter().copied().filter(|record| (from..first).contains(&record.index));
            let archived = segment.records().iter().filter(|record| record.index >= from);
            Ok(Some(digests.chain(archived).take(limit).cloned().collect()))
        })
        .await
    }
}
