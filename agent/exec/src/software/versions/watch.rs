//! What the executor remembers about a trial between two checks: how long its phase has lasted, and which restart was
//! requested when.

use std::time::Duration;

use qb_model::ids::Millis;
use tokio::time::Instant;

use super::state::Program;
use super::trial::Phase;

/// Shortest and longest pause before the same restart is requested again.
const RETRY_PAUSES: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(60));

/// Remembers a trial between two checks.
#[derive(Default)]
pub(super) struct TrialWatch {
    phase: Option<(Phase, Instant)>,
    /// The last requested restart, when it was requested, and the pause before it is repeated.
    requested: Option<(Program, Instant, Duration)>,
    problem: String,
    /// Why the end of the trial cannot be stored; empty if there is no such problem.
    not_stored: String,
}

impl TrialWatch {
    /// How long this phase has lasted.
    pub(super) fn waited(&mut self, phase: Option<Phase>) -> Millis {
        let Some(phase) = phase else {
            self.phase = None;
            self.not_stored.clear();
            return Millis(0);
        };
        match &self.phase {
            Some((current, since)) if *current == phase => {
                Millis(u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX))
            }
            _ => {
                self.phase = Some((phase, Instant::now()));
                self.problem.clear();
                self.not_stored.clear();
                Millis(0)
            }
        }
    }

    /// Whether to request a restart now.
    pub(super) fn due(&mut self, which: Program) -> bool {
        let pause = match self.requested {
            Some((requested, at, pause)) if requested == which && at.elapsed() < pause => return false,
            Some((requested, _, pause)) if requested == which => (pause * 2).min(RETRY_PAUSES.1),
            _ => RETRY_PAUSES.0,
        };
        self.requested = Some((which, Instant::now(), pause));
        true
    }

    /// No unit needs a restart.
    pub(super) fn no_restart_needed(&mut self) {
        self.requested = None;
    }

    /// The last problem; empty if there was none.
    pub(super) fn problem(&self) -> &str {
        &self.problem
    }

    /// Whether the trial has ended, but that cannot be stored.
    pub(super) fn is_stuck(&self) -> bool {
        !self.not_stored.is_empty()
    }

    /// Records that the end of a trial cannot be stored, and logs it once. It is not a problem of the version on trial,
    /// and not reported as the reason for its end.
    pub(super) fn stuck(&mut self, why: String) {
        if self.not_stored != why {
            tracing::error!("the end of the version's trial cannot be stored yet: {why}");
            self.not_stored = why;
        }
    }

    /// Records a problem, and logs it once.
    pub(super) fn record_problem(&mut self, why: String) {
        if self.problem != why {
            tracing::error!("{why}");
            self.problem = why;
        }
    }
}
