//! Gathers the values that this node reports for alerts: of the machine, of the executor, and of the agent's own parts.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use qb_exec::facts::vitals::Vitals;
use qb_model::alerts::{Metric, noteworthy};
use qb_model::board::Measure;
use qb_model::words::span;
use qb_model::{Millis, NodeId};
use tokio::sync::watch;

use crate::context::events;
use crate::context::node::Node;
use crate::messages::kind;

/// How often everything is measured.
const MEASURE_EVERY: Duration = Duration::from_secs(15);
/// Every so many times the clock is compared, too, while it is right.
const CLOCK_EVERY: u32 = 4;
/// Deadline for a voter's time. Half of it is the largest error of the comparison.
const TIME_DEADLINE: Duration = Duration::from_secs(1);

/// Measures for as long as the agent runs. `of_parts` asks the agent's own parts.
pub async fn run(
    node: Arc<Node>,
    of_parts: impl Fn() -> Vec<Measure>,
    shown: watch::Sender<Option<Vec<Measure>>>,
) {
    let (mut vitals, mut clock, mut of_executor) = (Vitals::default(), None::<Measure>, Vec::new());
    for turn in 0_u32.. {
        node.next_round(MEASURE_EVERY).await;
        let state = node.config.state.clone();
        let measure = move || (vitals.measure(Path::new("/"), &state, Instant::now()), vitals);
        let Ok((mut all, counters)) = tokio::task::spawn_blocking(measure).await else { return };
        vitals = counters;
        if turn % CLOCK_EVERY == 0 || clock.as_ref().is_some_and(|clock| clock.value > 0) {
            let offsets =
                futures::future::join_all(node.voters().into_iter().map(|voter| ahead_of(&node, voter)))
                    .await;
            clock = clock_offset(offsets.into_iter().flatten().collect());
        }
        if let Some(exec) = node.exec.get().and_then(|exec| exec.remote()) {
            match exec.measures().await {
                Ok(measures) => of_executor = measures,
                Err(error) => tracing::debug!("the executor's last measures stay: {error}"),
            }
        }
        all.extend(qb_consensus::sync_time().map(|took| Metric::SyncTime.at(took.as_millis() as u64, "")));
        all.extend(clock.iter().chain(&of_executor).cloned().chain(of_parts()));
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

    #[test]
    fn the_clock_that_differs_from_most_is_the_wrong_one() {
        assert_eq!(clock_offset(vec![0, -90_000, -90_020]), Some(Metric::ClockOffset.at(90, "90 s behind")));
        for offsets in [vec![0, 90_000, -20], vec![3, 90_000]] {
            assert_eq!(clock_offset(offsets).map(|measure| measure.value), Some(0));
        }
        assert_eq!(clock_offset(Vec::new()), None);
    }
}
