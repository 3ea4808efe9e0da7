//! The progress of an application, as it is stored in the cluster.

use qb_model::ids::{Digest, Millis};
use serde::{Deserialize, Serialize};

use crate::addons::Object;

/// How far an attempt has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Stage {
    Images,
    /// Only on the way back: the objects of the failed version may be in the way.
    PruneFailed,
    Foundations,
    Established,
    PreHooks,
    Objects,
    Jobs,
    Custom,
    Webhooks,
    Handled,
    Workloads,
    PostHooks,
    Prune,
    Done,
    /// The delete policies of the hooks are applied after a failure.
    Failing,
    /// A hook failed, and there is no version to go back to.
    Halted,
}

/// How far the hooks of one event have come.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Hooks {
    pub(super) succeeded: usize,
    /// Whether the next one was created. It is never created again.
    pub(super) is_started: bool,
    pub(super) is_cleaned_up: bool,
}

/// Which hooks an attempt runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Kind {
    Install,
    Upgrade,
    /// None, and no Jobs: its bundle was ready before.
    Again,
    /// The same, for the previous version.
    Back,
}

/// The work on one intent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Attempt {
    pub(super) intent: Digest,
    pub(super) bundle: Digest,
    /// The intent with which its hooks and Jobs began.
    pub(super) run: Digest,
    pub(super) kind: Kind,
    pub(super) stage: Stage,
    /// Before and after the objects.
    pub(super) hooks: [Hooks; 2],
    /// Whether the post hooks run before the pods are ready.
    #[serde(default)]
    pub(super) has_early_hooks: bool,
    pub(super) waited_ms: u64,
    /// When time was last counted; once it is done, when it was last applied.
    pub(super) at: Millis,
    /// Why the intent failed.
    pub(super) failure: Option<String>,
    /// The hook at which it failed. Its object stays for its logs.
    pub(super) failed_hook: Option<Object>,
}

/// The stored state. It stays readable for later releases: add fields with defaults.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    /// The last intents that became ready in this cluster. Only these can be gone back to, whatever the agent says.
    pub(super) ready: Vec<Digest>,
    /// The bundle that was ready last.
    pub(super) ready_bundle: Option<Digest>,
    pub(super) attempt: Option<Attempt>,
}

impl Progress {
    /// Whether a version has been ready, so that the next one is an upgrade.
    pub fn was_ready(&self) -> bool {
        self.ready_bundle.is_some()
    }
}
