//! Drains a node that leaves its cluster, from a control plane node that stays.

use std::time::Duration;

use qb_model::ids::{Digest, Name};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::api::NodeApi;
use super::blockers::{CLUSTER, Options};
use super::state::Status;
use super::stored::DrainFile;
use crate::host::clock;
use crate::service::progress::StepError;

/// How long one attempt waits for pods. Then the next node has its turn, and the leader asks for this one again.
const ATTEMPT: Duration = Duration::from_secs(60);
/// Longest pause between two rounds of evictions.
const PAUSE: Duration = Duration::from_secs(1);

/// Held during an attempt. Workers that leave together are drained in turn, since not every workload has a budget.
pub(super) static TURN: Mutex<()> = Mutex::const_new(());

/// Makes one attempt to drain the node for this order, and continues the earlier ones.
///
/// # Errors
/// The node is not drained yet. The error has a remedy if somebody must act.
pub(super) async fn drain(
    node: &mut NodeApi,
    (cluster, order): (&Name, Digest),
    options: &Options,
    file: &DrainFile<'_>,
    on_status: impl Fn(&str),
) -> Result<(), StepError> {
    let until = Instant::now() + ATTEMPT;
    while node.find().await?.is_some() {
        let drain = file.read()?.filter(|(of, _)| *of == order).map(|(_, drain)| drain).unwrap_or_default();
        match node.drain(drain, options, clock::now(), |drain| file.write(order, drain)).await? {
            Status::Drained => break,
            Status::Waiting(text) if Instant::now() > until => return Err(StepError::waiting(text)),
            Status::Waiting(text) => on_status(&text),
            Status::Blocked(report) | Status::TakenBack(report) => {
                let remedy = report.remedy().replace(CLUSTER, cluster.as_str());
                return Err(StepError::new(
                    report.cause(),
                    format!("{remedy}; the node then leaves by itself"),
                ));
            }
        }
        node.await_terminated(PAUSE).await;
    }
    Ok(())
}
