//! The verified site that a command reads, and that its intent is anchored at.

use std::collections::BTreeSet;

use qb_model::action::Action;
use qb_model::fields::{self, ObjectId};
use qb_model::ids::Generation;
use qb_model::intent::ObjectRef;
use qb_model::proofs::verified::VerifiedSite;
use qb_model::{Millis, NodeId};
use qb_portal::view::Head;

use crate::error::CliError;
use crate::sentence::Hosts;
use crate::text::clean;

/// The verified site at one moment.
#[derive(Debug)]
pub struct Snapshot {
    pub(super) site: VerifiedSite,
    /// The voters of the door's checkpoint; empty if it has none.
    pub voters: BTreeSet<NodeId>,
    /// The time of the checkpoint, or of the last record if that is later.
    pub time: Millis,
    /// Why records are missing that the site is known to have, as a sentence.
    pub incomplete: Option<String>,
    /// What the signer should know about the door's checkpoint, as a sentence.
    pub warning: Option<String>,
    /// Members that got their present name after the checkpoint.
    pub newly_named: BTreeSet<NodeId>,
    pub(super) anchor: Head,
    /// Whether it was read at a relay, whose copy of an offline site can lack the last records.
    pub(super) is_from_relay: bool,
    /// The members and relays that a checkpoint covers.
    pub(super) confirmed: BTreeSet<NodeId>,
}

/// The object by whose generation sites of every release notice that a whole set of labels is outdated.
pub(crate) fn label_guard(action: &Action) -> Option<ObjectRef> {
    match action {
        Action::NodeLabel { node, .. } => Some(ObjectRef::Node(*node)),
        Action::ClusterLabel { cluster, .. } => Some(ObjectRef::Cluster(cluster.clone())),
        _ => None,
    }
}

impl std::ops::Deref for Snapshot {
    type Target = VerifiedSite;
    fn deref(&self) -> &VerifiedSite {
        &self.site
    }
}

impl Snapshot {
    /// The names of members and of revoked nodes.
    pub fn hosts(&self) -> Hosts {
        self.nodes.values().map(|node| (node.id, node.name.clone())).chain(self.revoked.clone()).collect()
    }

    /// Whether a checkpoint covers a member or a relay.
    pub fn is_confirmed(&self, id: &NodeId) -> bool {
        self.confirmed.contains(id)
    }

    /// The head that an intent names if it was built from this snapshot.
    pub fn anchor(&self) -> Head {
        self.anchor.clone()
    }

    /// What an action changes, old and new, as indented lines that are safe to print.
    pub fn difference_lines(&self, action: &Action) -> Vec<String> {
        let mut lines = self.difference(action);
        if matches!(action.inner(), Action::BackupSchedule(_)) && self.current(action).is_none() {
            lines.push("Targets have kept every backup so far. Those that this schedule does not keep will be deleted.".into());
        }
        lines.iter().map(|line| format!("  {}", clean(line))).collect()
    }

    /// A warning if this is the site's first order that an earlier release cannot read.
    pub fn level_warning(&self, action: &Action) -> Option<String> {
        qb_model::plan::level::Rise::of(action, self.level).map(|rise| rise.warning())
    }

    /// The generation that an intent expects of an object; none if the site is not to check it.
    pub(crate) fn expected(&self, action: &Action, object: &ObjectRef) -> Option<Generation> {
        let verified = self.generation(object);
        match object {
            ObjectRef::Admin(_) => Some(verified.unwrap_or_default()),
            _ if label_guard(action).is_some() => verified,
            _ if !action.named_fields().is_empty() => None,
            // The order waits for an offline site, which would refuse an outdated generation.
            _ if self.is_from_relay && self.incomplete.is_some() => None,
            // The door may withhold the cluster's creation. The site refuses 0 for a cluster that exists.
            ObjectRef::Cluster(name) if !self.clusters.contains_key(name) => {
                Some(verified.unwrap_or_default())
            }
            _ => verified,
        }
    }

    /// Whether an action holds only typed values, or the site is sure to refuse it if its other values are outdated.
    fn tolerates_missing_records(&self, action: &Action) -> bool {
        if let Some(object) = label_guard(action) {
            return self.generation(&object).is_some();
        }
        let is_typed = !action.named_fields().is_empty()
            || matches!(
                action,
                Action::ClusterGrant(_) | Action::AlertSilence(_) | Action::AlertAcknowledge(_)
            );
        // Below this level the leader may be of release 0.2, which does not check for changes after the anchor.
        is_typed || (self.level >= fields::LEVEL && self.anchor.hash == self.head.hash)
    }

    /// Checks that an action does not replace a value that this computer may not know.
    ///
    /// # Errors
    /// Records are missing, and the action could undo one of them unnoticed.
    pub fn check_complete_for(&self, action: &Action) -> Result<(), CliError> {
        if self.is_from_relay && self.tolerates_missing_records(action) {
            return Ok(());
        }
        match (&self.incomplete, ObjectId::of(action)) {
            (Some(why), Some(object)) if !fields::removes(action) => {
                let object = object.describe(&self.site);
                Err(CliError::unreachable(format!(
                    "Cannot verify the {object}, so nothing was signed. {why}"
                ))
                .remedy("try again when the site is online, or connect to one of its machines with --door"))
            }
            _ => Ok(()),
        }
    }
}
