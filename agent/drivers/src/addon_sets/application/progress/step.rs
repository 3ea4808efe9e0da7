//! What the state machine asks of its caller, and what the caller answers.

use crate::addon_sets::application::hooks::Found;
use crate::addons::Object;

/// What to do next. Numbers are those of the outline of [`Machine::active`](super::Machine::active).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// See whether all nodes have the images.
    AwaitImages,
    /// Apply these objects.
    Apply(Vec<usize>),
    /// The same, but leave CRDs that exist as they are: an older one could drop fields of stored objects.
    ApplyAgain(Vec<usize>),
    /// Start these Jobs, unless they have run for this [`run`](super::Machine::run).
    StartJobs(Vec<usize>),
    /// See whether these objects are ready, and these Jobs complete.
    Await(Vec<usize>),
    /// Look for the object of a hook, with the mark of its run. The answer is [`Seen::Hook`].
    FindHook(usize, String),
    /// Apply the object of a hook with this mark.
    CreateHook(usize, String),
    /// Delete the objects of these hooks, if the add-on created them.
    DeleteHooks(Vec<usize>),
    /// Delete what other versions have left, as far as the rules allow.
    Prune,
    /// See whether each of these workloads has a ready pod.
    Check(Vec<usize>),
}

impl Step {
    /// Whether it is about no object, so that it is done without asking the cluster.
    pub fn is_empty(&self) -> bool {
        match self {
            Self::Apply(all) | Self::ApplyAgain(all) | Self::StartJobs(all) => all.is_empty(),
            Self::Await(all) | Self::DeleteHooks(all) | Self::Check(all) => all.is_empty(),
            Self::AwaitImages | Self::FindHook(..) | Self::CreateHook(..) | Self::Prune => false,
        }
    }
}

/// The result of a step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Seen {
    /// It is done.
    Done,
    /// Not yet, for this reason, which may pass.
    Waits(String),
    /// The same as [`Self::Waits`], and a pod is held by an init container.
    WaitsInInit(String),
    /// It failed, and would fail again.
    Refused(String),
    /// An object that was applied is gone.
    Missing(Object),
    /// The answer to [`Step::FindHook`].
    Hook(Found),
}

impl Seen {
    /// Judges the text of a failed step. Most failures pass, such as that of a webhook whose pods are starting.
    pub fn of_error(text: &str) -> Self {
        const FINAL: [&str; 4] =
            [" is invalid", "is immutable", "typed patch object", "that its type requires"];
        // The report of a node has room for 512 bytes, and the versions must fit in, too.
        let short = qb_model::words::abridged(&text.replace('\n', "; "), 300);
        if FINAL.iter().any(|words| text.contains(words)) { Self::Refused(short) } else { Self::Waits(short) }
    }
}

/// How a pass ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Report {
    /// The ordered version runs.
    Ready,
    /// It waits for this.
    Waits(String),
    /// It failed: what, why and what runs, and the remedy.
    Failed(String, &'static str),
}
