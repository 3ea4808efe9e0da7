//! The state machine that brings an application to a version, or back to the last one that was ready. Its state is in the
//! cluster, so that any control plane node can go on from any step.
//!
//! ```text
//!   images > namespaces, CRDs > pre hooks > objects > Jobs > custom resources > pods ready > post hooks > prune > done
//!                  ^                                  | a failure, or the time is up
//!                  +---- prune < delete hooks <-------+   the previous version, without hooks and Jobs
//! ```
//!
//! | file | what |
//! |---|---|
//! | `progress/state.rs` | [`Progress`]: what is stored in the cluster |
//! | `progress/step.rs` | the steps, their results, and how a pass ends |
//! | `progress/run_hooks.rs` | the steps for hooks |

mod run_hooks;
mod state;
mod step;
#[cfg(test)]
mod tests;

use qb_model::ids::{Digest, Millis, Version};
use serde::{Deserialize, Serialize};

pub use self::state::Progress;
use self::state::{Attempt, Kind, Stage};
pub use self::step::{Report, Seen, Step};
use super::outline::{Outline, Part};
use crate::addons::Object;

/// Most milliseconds that count between two checks. Time in which nobody checked, as in a power cut, is not the
/// application's fault, and clocks of nodes may differ.
const COUNTED_MS: u64 = 120_000;
/// A version that is done is applied again when it is checked after this many milliseconds.
const REAPPLY_MS: u64 = 300_000;
/// Milliseconds of a version's time, at most half of it, after which its post hooks run if a pod is held by an init
/// container. That may wait for such a hook, since Helm runs them at once. Otherwise they wait for ready pods, which some
/// of them need.
const INIT_MS: u64 = 60_000;
/// How many ready intents are remembered. The site may not have heard of the newest.
const REMEMBERED: usize = 4;

/// A version of an application, as a verified intent orders it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ordered {
    /// The intent.
    pub intent: Digest,
    /// Its bundle. Hooks and Jobs run when this changes.
    pub bundle: Digest,
    /// Its version, for people.
    pub version: Version,
    /// Seconds in which it must become ready.
    pub timeout_s: u32,
}

const SET_AGAIN: &str = "correct the cause and set the add-on again; setting the same version tries it again";
const KEEPS_TRYING: &str = "qb keeps trying; correct the cause, or set another version or remove the add-on";

/// One pass over an application. The caller takes [`Self::next`] and gives its result to [`Self::after`], and stores
/// [`Self::progress`] before every next step, until there is a report.
#[derive(Debug, Clone)]
pub struct Machine {
    ready: Vec<Digest>,
    ready_bundle: Option<Digest>,
    attempt: Attempt,
    current: Ordered,
    previous: Option<Ordered>,
    now: Millis,
    /// A step for the present hook that follows from what was found.
    decided: Option<Step>,
}

impl Machine {
    /// Begins a pass. `previous` is the version that the site names as the last ready one.
    pub fn new(stored: Progress, current: Ordered, previous: Option<Ordered>, now: Millis) -> Self {
        let Progress { ready, ready_bundle, attempt } = stored;
        let kind = match ready_bundle {
            None => Kind::Install,
            Some(bundle) if bundle == current.bundle => Kind::Again,
            Some(_) => Kind::Upgrade,
        };
        let new = Attempt {
            intent: current.intent,
            bundle: current.bundle,
            run: current.intent,
            kind,
            stage: Stage::Images,
            hooks: Default::default(),
            has_early_hooks: false,
            waited_ms: 0,
            at: now,
            failure: None,
            failed_hook: None,
        };
        let attempt = match attempt {
            Some(same) if same.intent == current.intent => same,
            // Other Secrets or another time limit for the bundle that is under way: its hooks do not begin again.
            Some(old) if old.bundle == current.bundle && old.kind == kind && old.failure.is_none() => {
                Attempt { run: old.run, hooks: old.hooks, ..new }
            }
            _ => new,
        };
        let previous = previous.filter(|previous| ready.contains(&previous.intent));
        let mut machine = Self { ready, ready_bundle, attempt, current, previous, now, decided: None };
        if machine.is_timed() && !machine.is_overdue() {
            machine.attempt.waited_ms += now.since(machine.attempt.at).min(COUNTED_MS);
            machine.attempt.at = now;
        }
        machine
    }

    /// The state to store.
    pub fn progress(&self) -> Progress {
        Progress {
            ready: self.ready.clone(),
            ready_bundle: self.ready_bundle,
            attempt: Some(self.attempt.clone()),
        }
    }

    /// The version whose objects the next step is about.
    ///
    /// # Errors
    /// The end of the pass, if nothing is left to do for this intent.
    pub fn active(&self) -> Result<&Ordered, Report> {
        match (self.attempt.stage, self.attempt.kind, &self.previous) {
            (Stage::Halted, ..) | (_, Kind::Back, None) => {
                Err(Report::Failed(self.without_way_back(self.failure()), SET_AGAIN))
            }
            (_, Kind::Back, Some(previous)) => Ok(previous),
            _ => Ok(&self.current),
        }
    }

    /// What identifies this run of hooks and Jobs.
    pub fn run(&self) -> Digest {
        self.attempt.run
    }

    /// An object that is not pruned although the active version may lack it.
    pub fn failed_hook(&self) -> Option<&Object> {
        self.attempt.failed_hook.as_ref()
    }

    /// The next step.
    pub fn next(&self, outline: &Outline) -> Step {
        let part = |part| outline.part(part);
        let jobs = || if self.runs_hooks() { part(Part::Jobs) } else { Vec::new() };
        match self.attempt.stage {
            Stage::Images => Step::AwaitImages,
            Stage::PruneFailed | Stage::Prune => Step::Prune,
            Stage::Foundations if self.runs_hooks() => Step::Apply(part(Part::Foundations)),
            Stage::Foundations => Step::ApplyAgain([Part::Foundations, Part::Settings].map(part).concat()),
            Stage::Established => Step::Await(part(Part::Foundations)),
            Stage::PreHooks | Stage::PostHooks => {
                self.decided.clone().unwrap_or_else(|| self.next_of_hooks(outline))
            }
            Stage::Objects => Step::Apply(part(Part::BuiltIn)),
            Stage::Jobs => Step::StartJobs(jobs()),
            Stage::Custom => Step::Apply(part(Part::Custom)),
            Stage::Webhooks => Step::Await(part(Part::WebhookServers)),
            Stage::Handled => Step::Apply(part(Part::Handled)),
            Stage::Workloads => Step::Await([jobs(), part(Part::Workloads)].concat()),
            Stage::Done if self.now.0.abs_diff(self.attempt.at.0) >= REAPPLY_MS => Step::ApplyAgain(
                [Part::Foundations, Part::BuiltIn, Part::Custom, Part::Handled].map(part).concat(),
            ),
            Stage::Done | Stage::Halted => Step::Check(part(Part::Workloads)),
            Stage::Failing => Step::DeleteHooks(self.hooks_to_delete(outline)),
        }
    }

    /// Takes the result of [`Self::next`]. With a report the pass ends.
    pub fn after(&mut self, outline: &Outline, step: &Step, seen: Seen) -> Option<Report> {
        self.decided = None;
        match (self.attempt.stage, seen) {
            // Nothing may keep the previous version from coming back. What is left is pruned at the end.
            (Stage::Failing, _) => self.turn_back(),
            (Stage::PruneFailed, _) => self.attempt.stage = Stage::Foundations,
            (Stage::PreHooks | Stage::PostHooks, Seen::Hook(found)) => {
                return self.found(outline, step, found);
            }
            (Stage::PreHooks | Stage::PostHooks, Seen::Done) => self.hook_step_done(outline, step),
            (Stage::PreHooks | Stage::PostHooks, Seen::Refused(why)) => self.fail(outline, why),
            (Stage::Done, Seen::Done) if matches!(step, Step::Check(_)) => return Some(self.outcome()),
            (Stage::Done, Seen::Done) => self.attempt.at = self.now,
            (_, Seen::Done | Seen::Hook(_)) => self.advance(),
            (stage, Seen::Missing(object)) => {
                match stage {
                    Stage::Done => self.attempt.at = Millis(0),
                    _ => self.attempt.stage = Stage::Foundations,
                }
                return self.held_up(outline, format!("{object} is missing"), false);
            }
            (Stage::Workloads, Seen::WaitsInInit(_)) if self.may_run_hooks_early(outline) => {
                (self.attempt.stage, self.attempt.has_early_hooks) = (Stage::PostHooks, true);
            }
            (_, Seen::Waits(why) | Seen::WaitsInInit(why)) => return self.held_up(outline, why, false),
            (_, Seen::Refused(why)) => return self.held_up(outline, why, true),
        }
        None
    }

    /// Whether the post hooks are due if a pod is held by an init container.
    pub fn may_run_hooks_early(&self, outline: &Outline) -> bool {
        self.attempt.stage == Stage::Workloads
            && self.attempt.waited_ms >= INIT_MS.min(u64::from(self.current.timeout_s) * 500)
            // A version that cannot go back keeps trying after its time.
            && (!self.is_overdue() || self.previous.is_none())
            && self.attempt.hooks[1].succeeded < self.hooks_of(outline, 1).len()
    }

    /// Whether the next step is about a version that is new to the cluster, so that its hooks and Jobs run.
    pub fn runs_hooks(&self) -> bool {
        matches!(self.attempt.kind, Kind::Install | Kind::Upgrade)
    }

    fn is_timed(&self) -> bool {
        (Stage::PruneFailed..=Stage::PostHooks).contains(&self.attempt.stage)
    }

    fn is_overdue(&self) -> bool {
        self.attempt.waited_ms >= u64::from(self.current.timeout_s) * 1_000
    }

    fn advance(&mut self) {
        self.attempt.stage = match self.attempt.stage {
            Stage::Images => {
                self.attempt.at = self.now;
                Stage::Foundations
            }
            Stage::PruneFailed => Stage::Foundations,
            Stage::Foundations => Stage::Established,
            Stage::Established => Stage::PreHooks,
            Stage::PreHooks => Stage::Objects,
            Stage::Objects => Stage::Jobs,
            Stage::Jobs => Stage::Custom,
            Stage::Custom => Stage::Webhooks,
            Stage::Webhooks => Stage::Handled,
            Stage::Handled => Stage::Workloads,
            Stage::Workloads => Stage::PostHooks,
            Stage::PostHooks if self.attempt.has_early_hooks => {
                self.attempt.has_early_hooks = false;
                Stage::Workloads
            }
            Stage::PostHooks => {
                if let Ok(Ordered { intent, bundle, .. }) = self.active().cloned() {
                    self.ready.retain(|earlier| *earlier != intent);
                    self.ready.insert(0, intent);
                    self.ready.truncate(REMEMBERED);
                    self.ready_bundle = Some(bundle);
                }
                Stage::Prune
            }
            Stage::Prune => {
                self.attempt.at = self.now;
                Stage::Done
            }
            last @ (Stage::Done | Stage::Failing | Stage::Halted) => last,
        };
    }

    /// A step did not succeed. Decides between waiting, failing and going back.
    fn held_up(&mut self, outline: &Outline, why: String, is_final: bool) -> Option<Report> {
        let is_over = is_final || (self.is_timed() && self.is_overdue());
        if self.attempt.kind == Kind::Back {
            let (failed, previous) = (self.failed(), self.previous_name());
            return Some(match is_over || !self.is_timed() {
                true => {
                    Report::Failed(format!("{failed}; {previous} is not ready either: {why}"), KEEPS_TRYING)
                }
                false => Report::Waits(format!("{failed}; going back to {previous}: {why}")),
            });
        }
        if !is_over {
            return Some(Report::Waits(why));
        }
        if !self.is_timed() {
            return Some(Report::Failed(why, KEEPS_TRYING));
        }
        let why = if is_final { why } else { format!("after {} s, {why}", self.current.timeout_s) };
        if self.previous.is_none() {
            // It goes on, but the next intent starts over.
            self.attempt.failure.get_or_insert_with(|| why.clone());
            return Some(Report::Failed(self.without_way_back(&why), KEEPS_TRYING));
        }
        self.fail(outline, why);
        None
    }

    fn fail(&mut self, outline: &Outline, why: String) {
        if matches!(self.attempt.stage, Stage::PreHooks | Stage::PostHooks) {
            let hook =
                self.hooks_of(outline, self.side()).get(self.attempt.hooks[self.side()].succeeded).copied();
            self.attempt.failed_hook = hook.and_then(|number| outline.object(number)).cloned();
        }
        (self.attempt.stage, self.attempt.failure) = (Stage::Failing, Some(why));
    }

    fn turn_back(&mut self) {
        if self.previous.is_none() {
            self.attempt.stage = Stage::Halted;
            return;
        }
        self.attempt.has_early_hooks = false;
        let Attempt { kind, stage, waited_ms, at, .. } = &mut self.attempt;
        (*kind, *stage, *waited_ms, *at) = (Kind::Back, Stage::PruneFailed, 0, self.now);
    }

    fn failure(&self) -> &str {
        self.attempt.failure.as_deref().unwrap_or_default()
    }

    fn failed(&self) -> String {
        format!("version {} failed ({})", self.current.version, self.failure())
    }

    fn previous_name(&self) -> String {
        match &self.previous {
            Some(previous) if previous.version != self.current.version => {
                format!("version {}", previous.version)
            }
            _ => "its previous configuration".to_owned(),
        }
    }

    fn without_way_back(&self, why: &str) -> String {
        let lacks = match self.attempt.kind {
            Kind::Install => "a first version has nothing to go back to",
            _ => "the site has no earlier version to go back to",
        };
        format!("version {} failed ({why}), and {lacks}", self.current.version)
    }

    fn outcome(&self) -> Report {
        match self.attempt.kind {
            Kind::Back => Report::Failed(
                format!("{}, and {} runs again", self.failed(), self.previous_name()),
                SET_AGAIN,
            ),
            _ => Report::Ready,
        }
    }
}
