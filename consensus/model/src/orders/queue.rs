//! Intents that may wait at the site while another order runs, instead of being refused.
//!
//! Their signer asks for that with a note, which earlier releases ignore. See [`crate::state::Obstacle`] for the rules.

use crate::basics::ids::Name;
use crate::basics::limits::LIFETIME_MAX_MS;
use crate::orders::action::Action;
use crate::orders::intent::{Expect, Intent, ObjectRef};

/// The note of an intent that may be queued. It is signed, so it never changes.
pub const MAY_WAIT: &str = "may be queued";

/// What only one order can change at a time. Each has a queue of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject<'a> {
    /// A cluster.
    Cluster(&'a Name),
    /// The agents of the site.
    Agents,
}

/// The queue in which an action would wait; none if it never does. A restore does not, since it deletes what was written
/// meanwhile, and its backup may be gone or too old by then.
pub fn subject(action: &Action) -> Option<Subject<'_>> {
    match action.inner() {
        Action::ClusterAttach { cluster, .. }
        | Action::ClusterUpgrade { cluster, .. }
        | Action::ClusterRotateCa { cluster, .. }
        | Action::ClusterRelease { cluster } => Some(Subject::Cluster(cluster)),
        Action::ClusterConfigure(options) => Some(Subject::Cluster(&options.cluster)),
        Action::AgentUpgrade { .. } => Some(Subject::Agents),
        _ => None,
    }
}

/// The queue of an intent whose signer lets it wait.
pub fn of(intent: &Intent) -> Option<Subject<'_>> {
    subject(&intent.action).filter(|_| intent.note.as_deref() == Some(MAY_WAIT))
}

/// Lets an unsigned intent wait for a day, if its action can. It then expects no generation of its cluster, since the
/// orders before it raise that.
pub fn prepare(intent: &mut Intent) {
    if subject(&intent.action).is_some() {
        intent.note = Some(MAY_WAIT.to_owned());
        intent.expires_ms = intent.expires_ms.max(intent.issued_ms.plus(LIFETIME_MAX_MS));
        intent.expect.retain(|it| !matches!(it, Expect::Generation { object: ObjectRef::Cluster(_), .. }));
    }
}
