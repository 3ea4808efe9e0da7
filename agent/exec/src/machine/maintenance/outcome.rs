//! How an attempt at a step ends, and how long it waits at most.

use std::time::Duration;

use qb_model::board::MaintenanceStep as Step;

/// Longest pause between two checks of what a step waits for.
pub(super) const PAUSE: Duration = Duration::from_secs(2);

/// How one attempt at a step ended.
pub(super) enum StepOutcome {
    /// The step is done, and this one follows.
    Next(Step),
    /// The step waits for this.
    Waits(String),
    /// The attempt has waited by itself, and the next one follows at once.
    Again,
}
