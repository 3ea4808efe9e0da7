//! Decides when to stop waiting for a change: after a fixed time, or else when the change stops advancing.

use std::collections::BTreeSet;
use std::time::Duration;

use qb_model::NodeId;
use qb_portal::view::ClusterView;
use tokio::time::Instant;

use crate::error::Error;
use crate::text::elapsed;

/// The end of one wait.
#[derive(Debug)]
pub struct Deadline {
    /// The limit of the whole wait.
    fixed: Option<Duration>,
    /// Without it: for how long nothing may advance.
    stall_limit: Duration,
    begun: Instant,
    advanced: Instant,
    /// States that were seen. A change that goes round in a circle does not advance.
    seen: BTreeSet<String>,
    /// Nodes with a stage that has failed, and is being repeated.
    failed: BTreeSet<(NodeId, String)>,
}

impl Deadline {
    /// For a command that began at `begun`.
    pub fn new(fixed: Option<Duration>, stall_limit: Duration, begun: Instant) -> Self {
        let (seen, failed) = Default::default();
        Self { fixed, stall_limit, begun, advanced: Instant::now(), seen, failed }
    }

    /// Takes note of a state of the change. Only a new one is progress.
    pub fn observe(&mut self, state: String) {
        if self.seen.insert(state) {
            self.advanced = Instant::now();
        }
    }

    /// Takes note of the work of a cluster's nodes.
    pub fn observe_cluster(&mut self, cluster: &ClusterView) {
        // Whose turn it is in a rotation, or how much of its pause is left.
        if let Some(waits) = cluster.waiting_on.as_ref().filter(|waits| waits.code == "rotation.running") {
            self.observe(waits.text.clone());
        }
        for member in &cluster.members {
            self.observe(format!("{} {}", member.node, member.done));
            let Some(work) = &member.work else { continue };
            let stage = (member.node, work.stage.clone());
            if work.error.is_some() {
                self.failed.insert(stage.clone());
            }
            let step = format!("{} {} {}", member.node, work.stage, work.step);
            // What an agent waits for by itself, such as a drain, is a stage of one step.
            let is_executing =
                work.steps > 1 && member.waiting_on.as_ref().is_some_and(|w| w.code == "step.running");
            if self.failed.contains(&stage) {
                // Each attempt prints other lines, so only a further step counts.
                self.observe(step);
            } else if is_executing {
                // The executor sees more than is reported here, and fails a step that hangs.
                self.advanced = Instant::now();
            } else {
                self.observe(format!("{step} {}", work.title));
            }
        }
    }

    /// Checks whether to go on waiting.
    ///
    /// # Errors
    /// The wait is over: the error that `error` makes of the time that was waited.
    pub fn check(&self, error: impl FnOnce(Duration) -> Error) -> Result<(), Error> {
        match self.fixed {
            Some(limit) if self.begun.elapsed() >= limit => Err(error(limit)),
            None if self.advanced.elapsed() >= self.stall_limit => {
                let mut error = error(self.begun.elapsed());
                let idle = elapsed(u64::try_from(self.advanced.elapsed().as_millis()).unwrap_or(u64::MAX));
                error.text = format!("{} There was no progress for {idle}.", error.text);
                Err(error)
            }
            _ => Ok(()),
        }
    }
}
