//! Records how grants were used: at once as events, and in batches in the log, where they become part of the
//! audit.

use std::sync::Arc;
use std::time::Duration;

use qb_model::assignment::NodeResult;
use qb_model::grant::AccessRecord;
use qb_model::limits::ACCESS_RECORDS;

use crate::cluster::tunnel::Tunnels;

/// Least time between two batches.
const BATCH: Duration = Duration::from_secs(1);
/// Pause after the log did not accept a batch.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// Most records that wait for the log, which is enough for hours without a leader. Further ones are only
/// events.
const WAITING: usize = 8 * ACCESS_RECORDS;

/// Records the use of a grant.
pub fn record(tunnels: &Tunnels, record: AccessRecord) {
    announce(tunnels, &record);
    enqueue(tunnels, record);
}

/// Publishes it as an event, and in the journal.
pub fn announce(tunnels: &Tunnels, record: &AccessRecord) {
    tunnels.node.events.publish(
        tunnels.node.site_now(),
        "cluster",
        record.cluster.as_str(),
        record.to_string(),
    );
    tracing::info!(grant = %record.grant, key = %record.key, "{record}");
}

/// Has it written to the site's log.
fn enqueue(tunnels: &Tunnels, record: AccessRecord) {
    let mut records = tunnels.records.lock();
    if records.len() < WAITING {
        records.push(record);
    } else {
        tracing::warn!(
            "{WAITING} access records wait for the site's log: this one is published as an event only"
        );
    }
    tunnels.recorded.notify_one();
}

/// Submits waiting records to the log for as long as the agent runs.
pub async fn run(tunnels: Arc<Tunnels>) {
    let of_shells = tunnels.node.cancel.run_until_cancelled(super::shell_audit::run(&tunnels));
    tokio::join!(submit(&tunnels), of_shells);
}

async fn submit(tunnels: &Tunnels) {
    loop {
        tokio::select! {
            () = tunnels.recorded.notified() => {}
            () = tunnels.node.cancel.cancelled() => return,
        }
        while let Some(batch) = next(tunnels) {
            let count = batch.len();
            let pause = match tunnels.commands.submit(None, &NodeResult::Access(batch)).await {
                Ok(()) => {
                    // Only this task removes records; others append.
                    tunnels.records.lock().drain(..count);
                    BATCH
                }
                Err(why) => {
                    tracing::debug!("cannot submit access records: {why}");
                    RETRY_PAUSE
                }
            };
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = tunnels.node.cancel.cancelled() => return,
            }
        }
    }
}

fn next(tunnels: &Tunnels) -> Option<Vec<AccessRecord>> {
    let records = tunnels.records.lock();
    let batch: Vec<AccessRecord> = records.iter().take(ACCESS_RECORDS).cloned().collect();
    (!batch.is_empty()).then_some(batch)
}
