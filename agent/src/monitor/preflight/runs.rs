//! Stores the runs of preflight. Each node has its own runs in memory. The leader starts those for attaches,
//! upgrades and the schedule, so voters have them; to list all runs, a node requests all voters.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use parking_lot::Mutex;
use qb_model::alerts::Checked;
use qb_model::preflight::{Change, Finding, HostCheck, Matrix, Row, Severity};
use qb_model::{Millis, Name, NodeId};
use serde::{Deserialize, Serialize};

use super::{LANE, RunSpec};
use crate::context::node::Node;
use crate::messages::kind;
use crate::monitor::preflight::Preflight;

/// Most stored runs, and their total size in bytes. A run with 100 nodes has half a megabyte.
const MAX_STORED: (usize, usize) = (48, 16 << 20);
/// Deadline of a request to a voter.
const DEADLINE: Duration = Duration::from_secs(2);
/// Most runs of one voter that are listed.
const LISTED: usize = 64;

/// Why a run was made.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// An admin requested it.
    Asked,
    /// Nodes will be attached.
    Attach,
    /// A cluster will be upgraded.
    Upgrade,
    /// The schedule required it.
    Schedule,
}

/// The changes since the last run without errors.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Diff {
    /// The id of that run.
    pub run: String,
    /// When it began.
    pub at: Millis,
    /// What changed.
    pub changes: Vec<Change>,
}

/// The summary of a run.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RunSummary {
    /// The id of the run: 16 hexadecimal digits.
    pub id: String,
    /// Whether it has not ended yet.
    pub running: bool,
    /// When it began, by the site's time.
    pub began: Millis,
    /// Its duration in milliseconds.
    pub ms: u64,
    /// Why it was made.
    pub cause: Cause,
    /// The driver.
    pub driver: String,
    /// The cluster.
    pub cluster: Option<Name>,
    /// Number of nodes.
    pub hosts: u32,
    /// Number of findings that are errors.
    pub errors: u32,
    /// Number of findings that are warnings.
    pub warnings: u32,
    /// The first error as a sentence; empty if there is none.
    pub first: String,
}

/// A run with all its results.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Run {
    /// The summary.
    pub brief: RunSummary,
    /// What each node reports about itself.
    pub hosts: Vec<HostCheck>,
    /// The results of the nodes' probes of one another.
    pub matrix: Matrix,
    /// The problems that were found.
    pub findings: Vec<Finding>,
    /// What changed since the last run without errors, if this one has some.
    pub since_clean: Option<Diff>,
}

impl Run {
    /// A run that begins, without results.
    pub(super) fn new(spec: &RunSpec, began: Millis) -> Self {
        let brief = RunSummary {
            id: String::new(),
            running: true,
            began,
            ms: 0,
            cause: spec.cause,
            driver: spec.driver.name().to_owned(),
            cluster: spec.cluster.clone(),
            hosts: 0,
            errors: 0,
            warnings: 0,
            first: String::new(),
        };
        let (hosts, findings) = (Vec::new(), Vec::new());
        Self { brief, hosts, matrix: Matrix::default(), findings, since_clean: None }
    }
}

/// A finished run in serialized form: in memory, its matrix would need eight times as much.
struct StoredRun {
    brief: RunSummary,
    bytes: Vec<u8>,
}

#[derive(Default)]
struct Stored {
    running: Vec<Run>,
    /// Newest first.
    finished: VecDeque<StoredRun>,
}

/// The runs of this node.
#[derive(Default)]
pub struct Runs(Mutex<Stored>);

impl Runs {
    /// Stores a run that begins, and returns its new id.
    pub(super) fn start(&self, mut run: Run) -> String {
        let mut id = [0; 8];
        // Without random numbers the time is used: the id must be unique, not secret.
        if getrandom::fill(&mut id).is_err() {
            id = run.brief.began.0.to_be_bytes();
        }
        run.brief.id = format!("{:016x}", u64::from_be_bytes(id));
        let id = run.brief.id.clone();
        self.0.lock().running.push(run);
        id
    }

    fn with<T>(&self, id: &str, change: impl FnOnce(&mut Run) -> T) -> Option<T> {
        let mut stored = self.0.lock();
        stored.running.iter_mut().find(|run| run.brief.id == id).map(change)
    }

    /// Stores the nodes' answers to the request to open ports.
    pub(super) fn record_hosts(&self, id: &str, checks: &[HostCheck]) {
        self.with(id, |run| {
            run.brief.hosts = checks.len() as u32;
            run.matrix = Matrix::new(checks.len());
            run.hosts = checks.to_vec();
        });
    }

    /// Stores the row of one node.
    ///
    /// # Errors
    /// The row does not fit the request.
    pub(super) fn record_row(&self, id: &str, from: usize, row: Row) -> Result<(), String> {
        let stored =
            self.with(id, |run| run.matrix.take(from, row, &run.hosts, &crate::context::text::clean));
        stored.unwrap_or(Ok(()))
    }

    /// All rows that have arrived.
    pub(super) fn matrix(&self, id: &str, hosts: usize) -> Matrix {
        self.with(id, |run| run.matrix.clone()).unwrap_or_else(|| Matrix::new(hosts))
    }

    /// Ends a run with its results.
    pub(super) fn finish(
        &self,
        id: &str,
        (hosts, findings, since_clean): (Vec<HostCheck>, Vec<Finding>, Option<Diff>),
        ms: u64,
    ) -> Run {
        let mut stored = self.0.lock();
        // Every run is added by `start` and ended once.
        let at = stored.running.iter().position(|run| run.brief.id == id).expect("a run ends once");
        let mut run = stored.running.remove(at);
        let errors = findings.iter().filter(|f| f.severity == Severity::Error).count();
        run.brief.running = false;
        run.brief.ms = ms;
        run.brief.hosts = hosts.len() as u32;
        // Errors come first.
        run.brief.first = match findings.first().filter(|finding| finding.severity == Severity::Error) {
            Some(finding) => format!("{} {}: {}", finding.code, finding.subject, finding.text),
            None => String::new(),
        };
        (run.brief.errors, run.brief.warnings) = (errors as u32, (findings.len() - errors) as u32);
        (run.hosts, run.findings, run.since_clean) = (hosts, findings, since_clean);
        // An intent that waits for a remedy is checked every few seconds: equal results replace each other.
        let is_same = |finished: &StoredRun| {
            let of = |brief: &RunSummary| {
                (brief.cause, brief.cluster.clone(), brief.hosts, brief.errors, brief.warnings)
            };
            run.brief.errors > 0 && run.brief.cause != Cause::Asked && of(&finished.brief) == of(&run.brief)
        };
        if stored.finished.front().is_some_and(is_same) {
            stored.finished.pop_front();
        }
        if let Ok(bytes) = postcard::to_vec(&run) {
            stored.finished.push_front(StoredRun { brief: run.brief.clone(), bytes });
            stored.trim();
        }
        run
    }

    /// The summaries of all runs, newest first.
    pub fn briefs(&self) -> Vec<RunSummary> {
        let stored = self.0.lock();
        let running = stored.running.iter().rev().map(|run| &run.brief);
        running.chain(stored.finished.iter().map(|finished| &finished.brief)).cloned().collect()
    }

    /// The result of the latest check of each serving cluster.
    pub fn latest_checks(&self) -> BTreeMap<Name, Checked> {
        let stored = self.0.lock();
        let mut all = BTreeMap::new();
        for brief in stored.finished.iter().map(|finished| &finished.brief) {
            let is_check = matches!(brief.cause, Cause::Asked | Cause::Schedule);
            if let Some(cluster) = brief.cluster.as_ref().filter(|_| is_check) {
                let of = || Checked { at: brief.began, errors: brief.errors, first: brief.first.clone() };
                all.entry(cluster.clone()).or_insert_with(of);
            }
        }
        all
    }

    /// A run with all its results.
    pub fn find(&self, id: &str) -> Option<Run> {
        let stored = self.0.lock();
        let running = stored.running.iter().find(|run| run.brief.id == id).cloned();
        running.or_else(|| {
            let finished = stored.finished.iter().find(|finished| finished.brief.id == id)?;
            postcard::from_bytes(&finished.bytes).ok()
        })
    }
}

impl Stored {
    /// Removes the oldest runs, except each cluster's newest one without errors: later runs are compared with
    /// it.
    fn trim(&mut self) {
        let size =
            |over: &VecDeque<StoredRun>| over.iter().map(|finished| finished.bytes.len()).sum::<usize>();
        while self.finished.len() > MAX_STORED.0
            || size(&self.finished) > MAX_STORED.1 && self.finished.len() > 1
        {
            let is_last_clean = |at: usize| {
                let this = &self.finished[at].brief;
                let same = |finished: &StoredRun| {
                    (&finished.brief.cluster, &finished.brief.driver) == (&this.cluster, &this.driver)
                        && finished.brief.errors == 0
                };
                this.errors == 0 && !self.finished.iter().take(at).any(same)
            };
            let oldest = (1..self.finished.len()).rev().find(|at| !is_last_clean(*at));
            self.finished.remove(oldest.unwrap_or(self.finished.len() - 1));
        }
    }
}

/// The voters other than this node.
fn voters(node: &Node) -> Vec<NodeId> {
    node.voters().into_iter().filter(|voter| *voter != node.id()).take(5).collect()
}

/// The summaries of the runs of this node and of all voters, newest first.
pub async fn all(preflight: &Preflight) -> Vec<RunSummary> {
    let voters = voters(&preflight.node);
    let requests = voters.iter().map(|voter| async {
        let runs = preflight.node.request::<_, Vec<RunSummary>>(*voter, kind::RUNS, &(), DEADLINE).await;
        let mut runs = runs.unwrap_or_default();
        runs.truncate(LISTED);
        // The id is used to find a run among all of them, so it must have the right form.
        runs.retain(|run| run.id.len() == 16 && run.id.bytes().all(|b| b.is_ascii_hexdigit()));
        runs.iter_mut().for_each(|run| run.driver = crate::context::text::clean(&run.driver));
        runs
    });
    let mut runs = preflight.runs.briefs();
    for run in futures::future::join_all(requests).await.concat() {
        if !runs.iter().any(|known| known.id == run.id) {
            runs.push(run);
        }
    }
    runs.sort_by_key(|run| std::cmp::Reverse((run.began, run.id.clone())));
    runs
}

/// A run with all its results, from this node or from a voter.
pub async fn find(preflight: &Preflight, id: &str) -> Option<Run> {
    if let Some(run) = preflight.runs.find(id) {
        return Some(run);
    }
    for voter in voters(&preflight.node) {
        match preflight.node.request_on::<_, Option<Run>>(LANE, voter, kind::RUN, &id, DEADLINE).await {
            Ok(Some(run)) if run.brief.id == id => return Some(run),
            Ok(_) => {}
            Err(e) => tracing::debug!(%voter, "cannot fetch a run of preflight from a voter: {e}"),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn run(cluster: &str) -> Run {
        let driver = qb_drivers::driver(&"kubeadm".parse().unwrap()).unwrap();
        let cluster = Some(cluster.parse().unwrap());
        let cause = Cause::Asked;
        let spec = RunSpec { driver, version: None, placed: vec![], cluster, cause, ignored: vec![] };
        Run::new(&spec, Millis(7))
    }

    fn finding() -> Finding {
        let text = String::new;
        let severity = Severity::Error;
        let (subject, found, wanted, remedy) = (text(), text(), text(), text());
        Finding { code: text(), severity, subject, text: text(), found, wanted, remedy }
    }

    #[test]
    fn the_last_run_without_errors_outlives_the_others() {
        let runs = Runs::default();
        let clean = runs.start(run("blue"));
        assert!(runs.briefs()[0].running && runs.find(&clean).is_some());
        runs.finish(&clean, (vec![], vec![], None), 9);
        for n in 0..100 {
            let id = runs.start(run(if n % 2 == 0 { "blue" } else { "green" }));
            runs.finish(&id, (vec![], vec![finding()], None), 9);
        }
        assert_eq!(runs.briefs().len(), MAX_STORED.0);
        let found = runs.find(&clean).unwrap();
        assert!(!found.brief.running && found.brief.ms == 9);
        let newer = runs.start(run("blue"));
        runs.finish(&newer, (vec![], vec![], None), 9);
        for _ in 0..MAX_STORED.0 {
            let id = runs.start(run("green"));
            runs.finish(&id, (vec![], vec![finding()], None), 9);
        }
        assert!(runs.find(&clean).is_none() && runs.find(&newer).is_some());
    }
}
