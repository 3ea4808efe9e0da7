//! The frame of what the executor does without a request. A loop sets the pace, and each of its rounds is a
//! [`Reconciler`]: observe, decide, act, report.

use std::sync::{Arc, Weak};
use std::time::Duration;

use super::{Exec, Inner};
use crate::host::clock::next_round;
use crate::service::progress::StepError;

/// One round of a control loop.
pub(crate) trait Reconciler {
    type Observed: Send + 'static;
    type Plan: Send + 'static;
    type Outcome;
    type Error: From<StepError>;

    /// Reads what the decision depends on, the time included.
    async fn observe(&mut self, exec: &Exec) -> Result<Self::Observed, Self::Error>;
    /// Decides what to do. Pure.
    fn decide(observed: Self::Observed) -> Self::Plan;
    /// Changes the host or the cluster.
    async fn act(&mut self, exec: &Exec, plan: Self::Plan) -> Result<Self::Outcome, Self::Error>;
    /// Records how the round ended, for alerts, progress and the log.
    fn report(&mut self, exec: &Exec, result: &Result<Self::Outcome, Self::Error>);
}

/// A loop's handle to its executor. It does not keep the executor alive.
pub(crate) struct Ticker(Weak<Inner>);

impl Ticker {
    /// The executor; none once it was dropped.
    pub(crate) fn exec(&self) -> Option<Exec> {
        self.0.upgrade().map(Exec)
    }

    /// The same at the [next round](next_round) of this period.
    pub(crate) async fn next_tick(&self, period: Duration) -> Option<Exec> {
        next_round(period).await;
        self.exec()
    }
}

impl Exec {
    /// Starts a loop, unless this executor has no helpers and so cannot change the host.
    pub(crate) fn spawn_loop<F: Future<Output = ()> + Send + 'static>(&self, run: impl FnOnce(Ticker) -> F) {
        if self.0.helpers().is_ok() {
            tokio::spawn(run(Ticker(Arc::downgrade(&self.0))));
        }
    }

    /// Runs one round. The result has been reported; a loop needs it only to set its pace.
    pub(crate) async fn reconcile<R: Reconciler>(&self, mut round: R) -> Result<R::Outcome, R::Error> {
        let decide: fn(R::Observed) -> R::Plan = R::decide;
        let steps = async {
            let observed = round.observe(self).await?;
            let plan = off_thread(decide, observed).await?;
            round.act(self, plan).await
        };
        let result = steps.await;
        round.report(self, &result);
        result
    }
}

/// Deciding about thousands of pods takes a while, and the executor has to answer meanwhile.
async fn off_thread<O: Send + 'static, P: Send + 'static>(
    decide: fn(O) -> P,
    observed: O,
) -> Result<P, StepError> {
    let plan = tokio::task::spawn_blocking(move || decide(observed)).await;
    plan.map_err(|error| StepError::new(error.to_string(), "see `qb node logs NODE qb-exec`"))
}
