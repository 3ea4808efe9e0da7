//! Gathers the values that this node reports for alerts: of the machine, of the executor, and of the agent's own parts.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use qb_exec::facts::vitals::{self, Vitals};
use qb_model::alerts::{Metric, noteworthy};
use qb_model::board::Measure;
use qb_model::words::span;
use qb_model::{Millis, NodeId};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::pending::Pending;
use crate::context::events;
use crate::context::node::Node;
use crate::messages::kind;

/// How often everything is measured.
const MEASURE_EVERY: Duration = Duration::from_secs(15);
/// Every so many times the clock is compared, too, while it is right.
const CLOCK_EVERY: u32 = 4;
/// Deadline for a voter's time. Half of it is the largest error of the comparison.
const TIME_DEADLINE: Duration = Duration::from_secs(1);
/// How long a round waits for one source.
const SOURCE_DEADLINE: Duration = Duration::from_secs(2);

/// The measures of one source, with its device number if it is a file system.
type Reading = (Option<u64>, Vec<Measure>);

/// Starts a measurement, which yields none if it fails. It gets the devices that this round has measured already.
type Start = dyn Fn(&BTreeSet<u64>) -> JoinHandle<Option<Reading>> + Send + Sync;

/// Something that is measured on its own, because it can hang. It never has more than one thread or task.
struct Source {
    name: String,
    start: Box<Start>,
    query: Pending<Option<Reading>>,
    /// Stays while the source hangs or fails, so that its alerts do not end.
    last: Reading,
    missed_rounds: u32,
}

impl Source {
    fn new(
        name: &str,
        start: impl Fn(&BTreeSet<u64>) -> JoinHandle<Option<Reading>> + Send + Sync + 'static,
    ) -> Self {
        let (name, start) = (name.to_owned(), Box::new(start));
        Self { name, start, query: Pending::default(), last: Reading::default(), missed_rounds: 0 }
    }

    fn file_system(folder: PathBuf, with_space: bool) -> Self {
        Self::new(&folder.display().to_string(), move |measured| {
            let (folder, measured) = (folder.clone(), measured.clone());
            tokio::task::spawn_blocking(move || {
                let (device, measures) = vitals::file_system(&folder, with_space, &measured).unzip();
                Some((device, measures.unwrap_or_default()))
            })
        })
    }
}

fn sources(node: Arc<Node>) -> Vec<Source> {
    // The space on the agent's own disk is in every report already.
    let mut all = vec![Source::file_system(node.config.state.clone(), false)];
    all.extend(vitals::FOLDERS.map(|folder| Source::file_system(folder.into(), true)));
    let counters = Arc::new(Mutex::new(Vitals::default()));
    let kernel = move || Some((None, counters.lock().measure(Path::new("/"), Instant::now())));
    all.push(Source::new("/proc", move |_| tokio::task::spawn_blocking(kernel.clone())));
    all.push(Source::new("qb-exec", move |_| tokio::spawn(of_executor(node.clone()))));
    all
}

async fn of_executor(node: Arc<Node>) -> Option<Reading> {
    let measures = node.exec.get()?.remote()?.measures().await;
    Some((None, measures.inspect_err(|e| tracing::debug!("cannot read the executor's measures: {e}")).ok()?))
}

/// Reads the sources in turn, waiting at most `wait` for each. Of several directories on one device, the first counts.
async fn measure(sources: &mut [Source], wait: Duration) -> Vec<Measure> {
    let (mut all, mut devices) = (Vec::new(), BTreeSet::new());
    for Source { start, query, last, missed_rounds, .. } in sources {
        if let Some(Some(reading)) = query.result_within(wait, || start(&devices)).await {
            *last = reading;
        }
        *missed_rounds = if query.is_running() { missed_rounds.saturating_add(1) } else { 0 };
        if last.0.is_none_or(|device| devices.insert(device)) {
            all.extend_from_slice(&last.1);
        }
    }
    all
}

/// Measures for as long as the agent runs. `of_parts` asks the agent's own parts.
pub async fn run(
    node: Arc<Node>,
    of_parts: impl Fn() -> Vec<Measure>,
    shown: watch::Sender<Option<Vec<Measure>>>,
) {
    let (mut sources, mut clock) = (sources(node.clone()), None::<Measure>);
    for turn in (0..CLOCK_EVERY).cycle() {
        node.next_round(qb_exec::scaled(MEASURE_EVERY)).await;
        let mut all = measure(&mut sources, SOURCE_DEADLINE).await;
        for Source { name, .. } in sources.iter().filter(|source| source.missed_rounds == 2) {
            let text = format!("cannot measure {name}, which is not responding; alerts use its last values");
            tracing::warn!("{text}");
            node.events.publish(node.site_now(), "node", node.facts().host.as_str(), text);
        }
        if turn == 0 || clock.as_ref().is_some_and(|clock| clock.value > 0) {
            let offsets =
                futures::future::join_all(node.voters().into_iter().map(|voter| ahead_of(&node, voter)))
                    .await;
            clock = clock_offset(offsets.into_iter().flatten().collect());
        }
        all.extend(qb_consensus::sync_time().map(|took| Metric::SyncTime.at(took.as_millis() as u64, "")));
        all.extend(clock.iter().cloned().chain(of_parts()));
        shown.send_replace(Some(noteworthy(&node.site(), all)));
    }
}

/// Milliseconds by which this machine's clock is ahead of a voter's; none if that does not tell its time.
async fn ahead_of(node: &Node, voter: NodeId) -> Option<i64> {
    if voter == node.id() {
        return Some(0);
    }
    let before = events::now();
    let theirs: Millis = node.request(voter, kind::TIME, &(), TIME_DEADLINE).await.ok()?;
    i64::try_from(i128::from(before.0.midpoint(events::now().0)) - i128::from(theirs.0)).ok()
}

/// The offset that more than half of the voters confirm: one wrong voter is one alert, not one for every other machine.
fn clock_offset(mut offsets: Vec<i64>) -> Option<Measure> {
    offsets.sort_by_key(|offset| offset.unsigned_abs());
    let offset = *offsets.get(offsets.len().checked_sub(1)? / 2)?;
    let (ms, way) = (offset.unsigned_abs(), if offset > 0 { "ahead" } else { "behind" });
    Some(Metric::ClockOffset.at(ms / 1_000, format!("{} {way}", span(ms))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_source_that_hangs_stops_no_other_and_is_started_once() {
        // Each value is the number of measurements that its source has started; each takes one permit.
        let source = |permits: Arc<tokio::sync::Semaphore>| {
            let starts = std::sync::atomic::AtomicU64::new(1);
            Source::new("disk", move |_| {
                let (permits, value) =
                    (permits.clone(), starts.fetch_add(1, std::sync::atomic::Ordering::Relaxed));
                tokio::spawn(async move {
                    permits.acquire().await.ok()?.forget();
                    Some((None, vec![Metric::InodesUsed.at(value, "")]))
                })
            })
        };
        let permits = [1, 100].map(|count| Arc::new(tokio::sync::Semaphore::new(count)));
        let mut sources = permits.clone().map(source);
        for (round, expected) in [[1, 1], [1, 2], [1, 3], [1, 4], [2, 5], [3, 6]].into_iter().enumerate() {
            permits[0].add_permits(usize::from(round >= 4));
            let all = measure(&mut sources, SOURCE_DEADLINE).await;
            assert_eq!(Vec::from_iter(all.iter().map(|measure| measure.value)), expected);
        }
    }

    #[test]
    fn the_clock_that_differs_from_most_is_the_wrong_one() {
        assert_eq!(clock_offset(vec![0, -90_000, -90_020]), Some(Metric::ClockOffset.at(90, "90 s behind")));
        for offsets in [vec![0, 90_000, -20], vec![3, 90_000]] {
            assert_eq!(clock_offset(offsets).map(|measure| measure.value), Some(0));
        }
        assert_eq!(clock_offset(Vec::new()), None);
    }
}
