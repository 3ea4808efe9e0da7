//! One unit: its process, the pauses between restarts, its end.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use qb_model::ids::Millis;
use tokio::sync::oneshot;

use super::process::Process;
use super::{UnitHealth, UnitKey, UnitRecord, UnitState};
use crate::host::clock;
use crate::host::dir::Dir;

/// After running this long, a unit starts with the shortest pause again.
const STEADY: Duration = Duration::from_secs(30);
/// How often the pause can double. The bundle limits the pause itself.
const DOUBLINGS: u32 = 16;

enum State {
    Running { process: Process, since: Instant },
    Pausing { until: Instant },
    Stopping { process: Process, kill_at: Instant },
}

/// A unit with its process.
pub(super) struct Unit {
    dir: Arc<Dir>,
    pub(super) record: UnitRecord,
    state: State,
    since: Millis,
    restarts: u32,
    /// Restarts since it last ran for long.
    streak: u32,
    /// The record that replaces this one after the stop.
    next: Option<(Arc<Dir>, UnitRecord)>,
    waiting: Vec<oneshot::Sender<()>>,
}

impl Unit {
    /// A unit that does not run yet.
    pub(super) fn new(dir: Arc<Dir>, record: UnitRecord) -> Self {
        Self {
            dir,
            record,
            state: State::Pausing { until: Instant::now() },
            since: clock::now(),
            restarts: 0,
            streak: 0,
            next: None,
            waiting: Vec::new(),
        }
    }

    /// Its current state.
    pub(super) fn health(&self, key: &UnitKey) -> UnitHealth {
        let (state, pid) = match &self.state {
            State::Running { process, .. } => (UnitState::Running, Some(process.id())),
            State::Pausing { .. } => (UnitState::Restarting, None),
            State::Stopping { process, .. } => (UnitState::Stopping, Some(process.id())),
        };
        UnitHealth {
            name: key.stand_in.name().to_owned(),
            state,
            restarts: self.restarts,
            since: self.since,
            pid,
            detail: String::new(),
            address: None,
        }
    }

    /// Whether it is being stopped.
    pub(super) fn is_stopping(&self) -> bool {
        matches!(self.state, State::Stopping { .. })
    }

    /// Stops it for good, and reports when it has ended.
    pub(super) fn stop_for(&mut self, done: Option<oneshot::Sender<()>>) {
        self.next = None;
        self.waiting.extend(done);
        self.stop();
    }

    /// Replaces its record, unless it is the same.
    pub(super) fn replace(&mut self, dir: Arc<Dir>, record: UnitRecord) {
        if self.is_stopping() || self.record != record {
            self.next = Some((dir, record));
            self.stop();
        }
    }

    fn set(&mut self, state: State) {
        self.state = state;
        self.since = clock::now();
    }

    /// Starts its process. If that fails, it is tried again after a pause.
    pub(super) fn spawn(&mut self, program: &Path, key: &UnitKey, now: Instant) {
        match Process::spawn(program, &self.dir, key.stand_in, &self.record.config) {
            Ok(process) => self.set(State::Running { process, since: now }),
            Err(error) => {
                tracing::warn!(unit = key.stand_in.name(), cluster = %key.cluster, %error, "unit cannot be started");
                self.pause(now);
            }
        }
    }

    /// Waits before the next start, each time twice as long.
    fn pause(&mut self, now: Instant) {
        let defaults = self.record.defaults;
        let grown = u64::from(defaults.restart_first_ms) << self.streak.min(DOUBLINGS);
        let pause = Duration::from_millis(grown.min(u64::from(defaults.restart_most_ms)));
        self.streak = self.streak.saturating_add(1);
        self.set(State::Pausing { until: now + pause });
    }

    /// Asks the process to end. Without a process the next check completes the stop.
    fn stop(&mut self) {
        let state = std::mem::replace(&mut self.state, State::Pausing { until: Instant::now() });
        self.state = match state {
            State::Running { process, .. } => {
                process.terminate();
                self.since = clock::now();
                let patience = Duration::from_millis(u64::from(self.record.defaults.stop_ms));
                State::Stopping { process, kill_at: Instant::now() + patience }
            }
            State::Stopping { process, kill_at } => State::Stopping { process, kill_at },
            // Nothing runs: there is nothing to wait for.
            State::Pausing { .. } => State::Stopping { process: Process::none(), kill_at: Instant::now() },
        };
    }

    /// Checks the process, and restarts or kills it if needed. Returns false if the unit has ended for good.
    pub(super) fn tick(&mut self, program: &Path, key: &UnitKey, now: Instant) -> bool {
        match &mut self.state {
            State::Running { process, since } => {
                process.bound_log(&self.dir, key.stand_in);
                let Some(status) = process.ended() else {
                    return true;
                };
                if now.duration_since(*since) >= STEADY {
                    self.streak = 0;
                }
                tracing::warn!(unit = key.stand_in.name(), cluster = %key.cluster, %status, "unit ended, it is started again");
                self.pause(now);
                true
            }
            State::Pausing { until } if *until <= now => {
                self.restarts = self.restarts.saturating_add(1);
                self.spawn(program, key, now);
                true
            }
            State::Pausing { .. } => true,
            State::Stopping { process, kill_at } => {
                if process.ended().is_none() {
                    if *kill_at <= now {
                        process.kill();
                    }
                    return true;
                }
                process.forget(&self.dir, key.stand_in);
                for done in self.waiting.drain(..) {
                    let _ = done.send(());
                }
                let Some((dir, record)) = self.next.take() else {
                    return false;
                };
                *self = Self::new(dir, record);
                self.spawn(program, key, now);
                true
            }
        }
    }
}
