//! Applications: add-ons whose objects were rendered where they were signed, from a chart, a kustomize folder or
//! manifests. The cluster takes them as they are, and fills in only the values of a [`recipe`].
//!
//! ```text
//!   bundle addon-NAME:  files/objects.jsonl   files/secrets.bin   images/*.tar
//!   cluster.addon.set:  a Choice with an Application, then the sealed Secrets or their key
//! ```
//!
//! | file | what |
//! |---|---|
//! | `contents.rs` | [`Contents`]: what goes into a bundle |
//! | `error.rs` | [`ContentsError`]: why objects are refused |
//! | `hooks.rs` | Helm's hooks |
//! | `leftovers.rs` | what Helm 3 upgrades and a server-side apply refuses |
//! | `nulls.rs`, `repeats.rs` | what Helm 3 installs and a server-side apply refuses |
//! | `outline.rs` | the order of the objects |
//! | `path.rs`, `recipe.rs` | the values that each site generates, and where they go |
//! | `pods.rs` | pods that keep a workload from becoming ready |
//! | `progress.rs` | [`Machine`]: the steps to a version, and back |
//! | `takeover.rs` | the fields of objects that Helm installed |

mod contents;
mod error;
#[cfg(test)]
mod helm_tests;
mod hooks;
mod leftovers;
mod nulls;
mod outline;
pub mod path;
mod pods;
mod progress;
pub mod recipe;
mod repeats;
mod takeover;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

pub use contents::{Contents, parse, read_objects};
pub use error::ContentsError;
pub use hooks::{Event, Found, mark_run};
pub use leftovers::{clearing_patch, omit_cleared};
pub use nulls::{drop_nulls, may_refuse_null};
pub use outline::{Outline, Part, unready};
pub use pods::{REVISION_LABEL, pod_selector, stuck_pod, waits_in_init};
pub use progress::{Machine, Ordered, Progress, Report, Seen, Step};
pub use repeats::keep_first_definitions;
pub use takeover::{is_of_release, takeover_patch};

/// The objects in a bundle: one line of JSON for each.
pub const OBJECTS: &str = "files/objects.jsonl";
/// The encrypted Secrets in a bundle, if they are too large for the order.
pub const SECRETS: &str = "files/secrets.bin";
/// Most bytes of [`OBJECTS`]: twenty times those of kube-prometheus-stack.
pub const OBJECTS_BYTES: usize = 64 << 20;
/// Most bytes of one object: the limit of a request to the API server.
pub const OBJECT_BYTES: usize = 3 << 20;
/// Most bytes of the Secrets before they are encrypted.
pub const SECRETS_BYTES: usize = 2 << 20;
/// Seconds in which a version must become ready, unless its order says otherwise.
pub const DEFAULT_TIMEOUT_S: u32 = 600;
/// Most hooks that an order names as not run.
const NAMED_HOOKS: usize = 8;

/// What the order of an application says besides its version and bundle. Agents of 0.2.0 refuse a choice that has it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Application {
    /// Seconds in which a version must become ready, hooks included. They count once all nodes have its images.
    pub timeout_s: u32,
    /// The first of [`Contents::hooks_not_run`], for plans.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hooks_not_run: Vec<String>,
}

impl Application {
    /// The part of the order for these contents.
    pub fn new(contents: &Contents, timeout_s: u32) -> Self {
        let all = &contents.hooks_not_run;
        let more = (all.len() > NAMED_HOOKS).then(|| format!("{} more", all.len() - NAMED_HOOKS));
        Self { timeout_s, hooks_not_run: all.iter().take(NAMED_HOOKS).cloned().chain(more).collect() }
    }
}
